//! The table `[http]`.

use std::{path::Path, time::Duration};

use coordinator::{
    Config,
    config::{FULL_EXAMPLE, Http},
};
use quorate_tls::{config::now, identity::Role, web::check_certificate};
use rustls::pki_types::UnixTime;

use crate::service::cluster::Cluster;

fn read(table: &str) -> Result<Http, String> {
    let (config, problems) = Config::parse(
        &format!("{FULL_EXAMPLE}[http]\n{}", table.replace("; ", "\n")),
        Path::new(""),
    );
    config.and_then(|config| config.http).ok_or_else(|| format!("{problems:?}"))
}

#[test]
fn the_example_shows_the_defaults() {
    let (_, shown) = FULL_EXAMPLE.split_once("#[http]").expect("the table");
    let shown: Vec<_> = shown.lines().filter_map(|line| line.split('#').nth(1)).collect();
    let least = "listen = '0.0.0.0:8443'; tls = 'files'; origin = 'https://Pay.example.com:8443/'; cert = 'http.pem'; key = 'http.key'";
    assert_eq!(read(&shown.join("\n")).expect("good"), read(least).expect("good"));
    let local = read("listen = '[::1]:8080'; tls = 'none'").expect("good");
    assert_eq!(local.origin.as_str(), "http://localhost:8080");
}

#[test]
fn insecure_or_ineffective_settings_are_refused() {
    for (table, said) in [
        ("", "http.tls is missing"),
        ("tls = 'none'", "loopback"),
        ("tls = 'none'; origin = 'http://pay.test'", "http.origin must"),
        ("tls = 'proxy'; origin = 'http://localhost'", "http.origin must"),
        ("origin = 'https://pay.test/path'", "http.origin must"),
        ("origin = 'https://me@pay.test'", "http.origin must"),
        ("tls = 'proxy'", "http.proxies must"),
        ("tls = 'proxy'; client_certificates = true", "client_certificates needs"),
        ("tls = 'files'", "http.key is missing"),
        ("cors_origins = ['*']", "must list origins"),
        ("operators = 'erin'", "a list of strings"),
        ("console = 'no'", "must be a boolean"),
    ] {
        let problems = read(&format!("listen = '0.0.0.0:80'; {table}")).expect_err(table);
        assert!(problems.contains(said), "{table}: {problems}");
    }
}

#[test]
fn a_certificate_with_the_wrong_key_host_or_validity_is_refused_before_startup() {
    let cluster = Cluster::new(
        "[http]\nlisten = '127.0.0.1:1'\ntls = 'files'\norigin = 'https://localhost'\ncert = 'coordinator.pem'\nkey = 'client.key'\n",
    );
    let files = cluster.certificates.of_role(Role::Coordinator);
    let later = UnixTime::since_unix_epoch(Duration::from_secs(now().as_secs() + 40 * 86_400));
    assert_eq!(check_certificate(&files, "coordinator.test", now()), Ok(()));
    assert!(check_certificate(&files, "coordinator.test", later).is_err());
    assert!(check_certificate(&files, "localhost", now()).is_err());
    cluster.certificates.of_role(Role::Client);
    let error = Config::load(&cluster.folder().join("coordinator.toml")).expect_err("no pair");
    assert!(error.to_string().contains("http: own key does not match"), "{error}");
}
