//! Connection strings against a real PostgreSQL with TLS, compared with psql.

use std::process::Command;

use quorate_coordinator::store::{Store, postgres};
use quorate_testkit::postgres::query;

use super::postgres::Instance;

/// Certificates as PostgreSQL's manual and cloud services make them.
const CERTIFICATES: &str = r#"
key() { openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$1.key"; }
root() { key "$1"; openssl req -x509 -key "$1.key" -subj "/CN=$2" -out "$1.pem" "${@:3}"; }
issue() { # NAME ISSUER COMMON_NAME [EXTENSION [DAYS]]
  key "$1"
  openssl req -new -key "$1.key" -subj "/CN=$3" |
    openssl x509 -req -CA "$2.pem" -CAkey "$2.key" -days "${5:-9}" -out "$1.pem" ${4:+-extfile /dev/fd/3} 3<<<"${4-}"
}
root ca ca
root other ca
root self-signed localhost
root leaf leaf -addext basicConstraints=CA:FALSE
root constrained constrained -addext 'nameConstraints=permitted;DNS:example.com'
issue alternative ca 127.0.0.1 subjectAltName=DNS:localhost,IP:192.0.2.1
issue version-1 ca localhost
issue common-name ca localhost basicConstraints=CA:FALSE
issue instance ca project:instance basicConstraints=CA:FALSE
issue expired ca localhost '' -1
issue from-leaf leaf localhost subjectAltName=DNS:localhost
issue client ca quorate basicConstraints=CA:FALSE
chain() { # NAME ISSUER EXTENSIONS: a server certificate, followed by the intermediate CA that issued it
  issue "$1-ca" "$2" "$1-ca" "$3"
  issue "$1" "$1-ca" localhost subjectAltName=DNS:localhost
  cat "$1-ca.pem" >>"$1.pem"
}
root short short -addext basicConstraints=CA:TRUE,pathlen:0
root clients localhost -addext extendedKeyUsage=clientAuth
chain chained ca basicConstraints=CA:TRUE
chain too-long short basicConstraints=CA:TRUE
chain not-issuer ca $'basicConstraints=CA:TRUE\nkeyUsage=digitalSignature'
issue from-clients clients server subjectAltName=DNS:localhost
issue not-for-tls ca localhost keyUsage=nonRepudiation
cat self-signed.pem short.pem ca.pem >bundle.pem
key outside
openssl req -new -key outside.key -subj /CN=localhost |
  openssl x509 -req -CA constrained.pem -CAkey constrained.key -out outside.pem
"#;

/// Connects with both programs. `cases` has a host, parameters, and a part of the expected error,
/// which is empty for success. In the parameters, `@` stands for the certificates' folder.
fn check(server: &Instance, cases: &[(&str, &str, &str)]) {
    let folder = format!("{}/", server.folder.display());
    let check = |(host, parameters, error): &(&str, &str, &str)| {
        let (port, parameters) = (server.port, parameters.replace('@', &folder));
        let url = format!("postgres://quorate@{host}:{port}/postgres?{parameters}");
        let pairs = parameters.replace('=', " = '").replace('&', "' ");
        let pairs = format!("host={host} port={port} user=quorate dbname=postgres {pairs}'");
        let mut psql = Command::new("psql");
        let psql = psql.args(["-Xwc", "", &url]).env("HOME", &folder).output().expect("psql");
        assert_eq!(psql.status.success(), error.is_empty(), "{url}: {psql:?}");
        let opened = [url, pairs].map(|text| {
            (
                postgres::address(&text, None).and_then(|address| Store::open_postgres(&address)),
                text,
            )
        });
        for (opened, text) in opened {
            let found = opened.err().map(|error| error.to_string()).unwrap_or_default();
            assert!(
                found.is_empty() == error.is_empty() && found.contains(error),
                "{text}: {found}"
            );
        }
    };
    std::thread::scope(|scope| {
        for case in cases {
            scope.spawn(move || check(case));
        }
    });
}

#[test]
#[ignore = "slow: tries many certificates with two clients"]
fn certificates_are_accepted_and_rejected_as_by_psql() {
    let Some(server) = Instance::primary() else {
        return;
    };
    let (name, address) = ("localhost", "127.0.0.1");
    check(
        &server,
        &[(name, "sslmode=require", "does not support TLS"), (name, "sslmode=prefer", "")],
    );

    server.shell(CERTIFICATES);
    let present = |certificate: &str, more: &str| {
        server.shell(&format!(
            "echo \"ssl=on\nssl_cert_file='$PWD/{certificate}.pem'\nssl_key_file='$PWD/{certificate}.key'\n\
             ssl_ca_file='$PWD/ca.pem'\n{more}\" >data/postgresql.auto.conf"
        ));
        server.run("pg_ctl", "-m immediate stop");
        server.start();
    };
    let full = "sslmode=verify-full&sslrootcert=@ca.pem";
    let ca_only = "sslmode=verify-ca&sslrootcert=@ca.pem";
    let other = "sslmode=verify-ca&sslrootcert=@other.pem";

    server.shell("echo 'hostssl all all 127.0.0.1/32 trust' >data/pg_hba.conf");
    present("alternative", "");
    check(
        &server,
        &[
            (name, &format!("{full}&target_session_attrs=primary"), ""),
            (name, "sslmode=require", ""),
            (name, "sslmode=disable", "no encryption"),
            (name, "sslmode=verify-full", "needs trusted certificates"),
            (name, "sslrootcert=system&sslmode=verify-full", "certificate"),
            (name, "sslmode=require&sslrootcert=@other.pem", "set sslrootcert"),
            (address, full, "not valid for name"),
            (address, ca_only, ""),
        ],
    );
    for more in ["", "ssl_max_protocol_version='TLSv1.2'"] {
        present("version-1", more);
        check(
            &server,
            &[(name, full, ""), (address, full, "ForName"), (name, other, "UnknownIssuer")],
        );
    }
    present("self-signed", "");
    let pinned = "sslmode=verify-full&sslrootcert=@self-signed.pem";
    check(
        &server,
        &[
            (name, pinned, ""),
            (address, pinned, "not valid for name"),
            (name, full, "invalid peer certificate"),
        ],
    );
    present("instance", "");
    check(&server, &[(name, ca_only, ""), (name, full, "verify-ca")]);
    present("expired", "");
    check(&server, &[(name, full, "Expired")]);
    present("from-leaf", "");
    check(&server, &[(name, "sslmode=verify-ca&sslrootcert=@leaf.pem", "UnknownIssuer")]);
    for (certificate, trusted, error) in [
        ("chained", "bundle", ""),
        ("too-long", "bundle", "UnknownIssuer"),
        ("not-issuer", "ca", "UnknownIssuer"),
        ("from-clients", "clients", "UnknownIssuer"),
        ("clients", "clients", "InvalidPurpose"),
        ("not-for-tls", "ca", "InvalidPurpose"),
    ] {
        present(certificate, "");
        check(
            &server,
            &[(name, &format!("sslmode=verify-full&sslrootcert=@{trusted}.pem"), error)],
        );
    }
    present("outside", "");
    // Stricter than psql, which applies name constraints only to common names with a dot.
    let url = format!("postgres://quorate@localhost:{}/postgres", server.port);
    let constrained = postgres::address(&url, Some(&server.folder.join("constrained.pem")));
    let error = Store::open_postgres(&constrained.expect("an address"))
        .expect_err("outside the constraints");
    assert!(error.to_string().contains("UnknownIssuer"), "{error}");

    server.shell("echo 'hostssl all all 127.0.0.1/32 cert' >data/pg_hba.conf");
    present("common-name", "");
    let identified = format!("{full}&sslcert=@client.pem&sslkey=@client.key");
    check(&server, &[(name, &identified, ""), (name, full, "valid client certificate")]);
}

#[test]
fn renewed_certificates_are_read_for_each_connection() {
    let Some(server) = Instance::primary() else {
        return;
    };
    let renew = || {
        server.shell(
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost \
             -keyout data/server.key -out data/server.crt; cp data/server.crt trusted.pem; \
             echo ssl=on >data/postgresql.auto.conf",
        );
        server.run("pg_ctl", "-m immediate stop");
        server.start();
    };
    renew();

    // Both other forms of the address are libpq's too.
    let parameters = format!("port={}&sslmode=verify-ca&sslrootcert=", server.port);
    let parameters = format!("{parameters}{}/trusted.pem", server.folder.display());
    let addresses = [
        format!("postgres://quorate@localhost/postgres?{parameters}"),
        format!("postgres://quorate@/postgres?hostaddr=127.0.0.1&{parameters}"),
    ];
    let addresses = addresses.map(|url| {
        assert_eq!(query(&url, "SELECT 1"), "1");
        postgres::address(&url, None).expect("an address")
    });

    renew();
    for address in &addresses {
        Store::open_postgres(address).expect("the new certificate is trusted");
    }

    server.shell("echo 'half written' >trusted.pem");
    for address in &addresses {
        Store::open_postgres(address).expect("the last valid file is used");
    }
}

/// Nothing is contacted: these addresses are refused when they are parsed.
#[test]
fn unauthenticated_remote_servers_and_unsupported_parameters_are_refused() {
    for (parameters, error) in [
        ("", "another machine"),
        ("sslmode=prefer", "another machine"),
        ("sslmode=disable", "only on this machine"),
        ("sslmode=verify-ca", "needs trusted certificates"),
        ("sslmode=require&sslrootcert=system", "needs sslmode=verify-full"),
        ("sslmode=verify-full&sslrootcert=/absent%20+.pem", "/absent +.pem"),
        ("sslmode=require&sslcert=client.pem", "together"),
        ("sslmode=require&sslcrl=list.pem", "unknown option `sslcrl`"),
        ("sslmode=require&target_session_attrs=standby", "must be primary"),
    ] {
        let url = format!("postgres://quorate:secret?@db.invalid/quorate?{parameters}");
        let found = postgres::address(&url, None).expect_err(parameters).to_string();
        assert!(found.contains(error) && !found.contains("secret"), "{parameters}: {found}");
    }
    for parameters in ["sslmode=verify-full&password=secret&user", "application_name"] {
        let url = format!("postgres://db.invalid/quorate?{parameters}=me@localhost");
        let found = postgres::address(&url, None).expect_err("another host").to_string();
        assert!(found.contains("%40") && !found.contains("secret"), "{found}");
    }
}
