//! Initialising a cluster with several coordinators, and rotating their certificates.

use std::{collections::BTreeSet, fs, os::unix::fs::PermissionsExt as _, path::Path};

use quorate_policy::cluster::ClusterFile;
use quorate_tls::identity::Leaf;
use rustls::pki_types::{CertificateDer, pem::PemObject as _};

use crate::verbs::{ok, quorate, run_ok};

const URL: &str = "postgres://quorate:pass%20word@db.example/quorate";

fn init(home: &Path, more: &[&str]) -> std::process::Output {
    let usual = ["cluster", "init", "--json", "--dir", "c"];
    quorate(home, &[&usual, more].concat())
}

fn read(dir: &Path) -> ClusterFile {
    let bytes = fs::read(dir.join("cluster.toml")).expect("a cluster file");
    ClusterFile::parse(&bytes).expect("a valid cluster file")
}

fn pins(dir: &Path) -> BTreeSet<[u8; 32]> {
    read(dir).coordinator.pins.into_iter().collect()
}

/// The pin of the key that a coordinator presents.
fn presented(dir: &Path, who: &str) -> [u8; 32] {
    let pem = fs::read(dir.join(who).join("tls.pem")).expect("a certificate");
    let der = CertificateDer::from_pem_slice(&pem).expect("a valid certificate");
    let leaf = Leaf::read(&der, &read(dir).cluster_id).expect("of this cluster");
    *leaf.pin.as_bytes()
}

#[test]
fn each_coordinator_has_its_own_key_port_and_directory() {
    let home = tempfile::tempdir().expect("a temporary directory");
    let listen = ["--listen", "127.0.0.1:7443"];
    let several = ["--coordinators", "3", "--postgres", URL];
    let made = ok(&init(home.path(), &[&listen[..], &several].concat()));
    let addresses = ["127.0.0.1:7443", "127.0.0.1:7444", "127.0.0.1:7445"];
    assert_eq!(made["coordinator"], addresses[0]);
    assert_eq!(made["coordinators"], serde_json::json!(addresses));

    let dir = home.path().join("c");
    let cluster = read(&dir);
    assert!(cluster.coordinator.addresses().eq(addresses));
    let names = ["coordinator", "coordinator-2", "coordinator-3"];
    let keys: BTreeSet<_> = names.iter().map(|who| presented(&dir, who)).collect();
    assert_eq!((keys.len(), &keys), (3, &pins(&dir)));
    for (who, address) in names.iter().zip(addresses) {
        let path = dir.join(who).join("coordinator.toml");
        let text = fs::read_to_string(&path).expect("a configuration");
        let lines = format!(
            "listen = \"{address}\"\nstore = \"coordinator.db\"\npostgres = \"{URL}\"\nlog = "
        );
        assert!(text.contains(&lines), "{text}");
        let mode = fs::metadata(&path).expect("a file").permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "it holds a password");
    }
    // Shared files are copied to every service directory.
    run_ok(&dir, "cert crl --days 120");
    let list = fs::read(dir.join("ca/crl.pem")).expect("a list");
    assert_eq!(fs::read(dir.join("coordinator-3/crl.pem")).ok(), Some(list));
}

#[test]
fn a_coordinator_gets_a_new_key_while_those_of_the_others_stay() {
    let home = tempfile::tempdir().expect("a temporary directory");
    ok(&init(home.path(), &["--coordinators", "2", "--postgres", URL]));
    let dir = home.path().join("c");
    let (first, old) = (presented(&dir, "coordinator"), presented(&dir, "coordinator-2"));
    let step = |step| {
        let args = ["cert", "rotate", "coordinator-2", "--new-key", step, "--json"];
        ok(&quorate(&dir, &args))
    };
    // A key that was prepared but never activated is discarded.
    step("prepare");
    let given_up = pins(&dir);
    step("prepare");
    let prepared = pins(&dir);
    assert_eq!((prepared.len(), given_up.intersection(&prepared).count()), (3, 2));
    step("activate");
    let new = presented(&dir, "coordinator-2");
    assert_eq!(prepared, BTreeSet::from([first, old, new]));
    for _ in 0..2 {
        step("finish");
        assert_eq!(pins(&dir), BTreeSet::from([first, new]));
    }
    // An ordinary renewal keeps the key.
    run_ok(&dir, "cert rotate all");
    assert_eq!(presented(&dir, "coordinator-2"), new);
    let status = run_ok(&dir, "cert status");
    let rows = status["certificates"].as_array().expect("rows");
    assert!(rows.iter().any(|row| row["who"] == "coordinator-2"));
}

#[test]
fn invalid_coordinator_options_are_refused_before_anything_is_written() {
    let home = tempfile::tempdir().expect("a temporary directory");
    for (args, said) in [
        (&["--coordinators", "2"][..], "need a shared database"),
        (&["--coordinators", "9", "--postgres", URL], "9"),
        (&["--postgres", "mysql://secret@h/d"], "postgres://"),
        (&["--postgres", "postgres://secret\"@h/d"], "quote"),
        (&["--postgres", "postgres://u:secret@h/d?sslmode=verify"], "sslmode must be one of"),
        (&["--postgres", "postgres://u:secret@h/d?sslcrl=list.pem"], "unknown option `sslcrl`"),
        (&["--coordinators", "2", "--postgres", URL, "--listen", "127.0.0.1:65535"], "65535"),
    ] {
        let refused = init(home.path(), args);
        let error = String::from_utf8_lossy(&refused.stderr).into_owned();
        let answer = String::from_utf8_lossy(&refused.stdout).into_owned();
        assert_eq!(refused.status.code(), Some(2), "{args:?}: {error}{answer}");
        assert!(format!("{error}{answer}").contains(said), "{error}{answer}");
        assert!(!format!("{error}{answer}").contains("secret"), "{error}");
        assert!(!home.path().join("c").exists());
    }
    // A single coordinator may use PostgreSQL too.
    ok(&init(home.path(), &["--postgres", URL]));
    let dir = home.path().join("c");
    assert_eq!(read(&dir).coordinator.pins.len(), 1);

    // `check-config` loads the URL's certificates, relative to the configuration.
    let path = dir.join("coordinator/coordinator.toml");
    let text = fs::read_to_string(&path).expect("a configuration");
    for (query, code, said) in [
        ("", 11, "on another machine"),
        ("?sslmode=verify-full&sslrootcert=absent.pem", 11, "absent.pem"),
        ("?sslmode=verify-full&sslrootcert=ca.pem&target_session_attrs=primary", 0, ""),
    ] {
        fs::write(&path, text.replace(URL, &format!("{URL}{query}"))).expect("a configuration");
        let checked = quorate(&dir, &["check-config", "coordinator/coordinator.toml", "--json"]);
        let answer = String::from_utf8_lossy(&checked.stdout);
        assert!(checked.status.code() == Some(code) && answer.contains(said), "{query}: {answer}");
    }
}
