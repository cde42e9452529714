//! Tests against a real server, and against loopback hosts that fail in one way each.

use std::{
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpListener, TcpStream},
    sync::mpsc::{self, Receiver},
    thread,
    time::Duration,
};

use quorate_testkit::{postgres::database, wait::eventually_blocking};
use rustls::server::Acceptor;

use super::{Connection, Connector, PemReader, TlsRules, check_url};

/// A deadline that no passing test reaches.
const PATIENT: Duration = Duration::from_secs(600);

fn load(text: &str) -> Connector {
    Connector::load(text, TlsRules::Coordinator, None, "".as_ref(), PemReader::default()).unwrap()
}

/// Starts a host that passes each connection to `serve`, and yields the results.
fn host<T: Send + 'static>(serve: fn(TcpStream) -> T) -> (SocketAddr, Receiver<T>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let (sender, results) = mpsc::channel();
    thread::spawn(move || listener.incoming().try_for_each(|tcp| sender.send(serve(tcp.unwrap()))));
    (address, results)
}

fn run(connection: &Connection, sql: &str) -> Result<(), String> {
    let result = connection.call(async |client| client.batch_execute(sql).await);
    result.map_err(|error| error.to_string())
}

#[test]
fn a_silent_host_is_skipped_and_not_tried_again() {
    let Some(url) = database() else { return };
    let (silent, accepted) = host(|tcp| tcp);
    let connector = load(&url.replace('@', &format!("@{silent},")));

    for _ in 0..2 {
        run(&connector.connect(PATIENT).unwrap(), "SELECT 1").unwrap();
    }
    assert_eq!(accepted.try_iter().count(), 1);
}

#[test]
fn a_failed_search_names_every_host_and_pauses_all_connections() {
    let (silent, _open) = host(|tcp| tcp);
    let (closing, accepted) = host(drop);
    let connector = load(&format!("postgres://quorate@{silent},{closing}/quorate"));

    let error = connector.connect(PATIENT).unwrap_err().to_string();
    assert!(error.contains(&format!("{silent}: no answer within")), "{error}");
    assert!(error.contains(&format!("; {closing}: ")), "{error}");

    let clones = vec![connector; 3];
    for clone in clones {
        assert_eq!(clone.connect(PATIENT).unwrap_err().to_string(), error);
    }
    accepted.recv().unwrap();
    assert_eq!(accepted.try_iter().count(), 0);
}

#[test]
fn a_missed_deadline_names_the_server_and_ends_the_other_calls() {
    let Some(url) = database() else { return };
    let connector = load(&url);
    let [mut hasty, patient, idle] = [(); 3].map(|()| connector.connect(PATIENT).unwrap());
    let server = hasty.server();

    // The lock belongs to another connector, so it outlasts the deadline.
    let holder = load(&url).connect(PATIENT).unwrap();
    let lock = "SELECT pg_advisory_lock(1)";
    run(&holder, lock).unwrap();
    let waiting = thread::spawn(move || run(&patient, lock));
    let waiters = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory'";
    eventually_blocking("the call waits", || {
        quorate_testkit::postgres::query(&url, waiters) == "1"
    });

    hasty.timeout = Duration::from_millis(100);
    let error = run(&hasty, lock).unwrap_err();
    assert!(url.contains(&server) && error.starts_with(&format!("{server}: no answer")), "{error}");
    assert!(waiting.join().unwrap().unwrap_err().contains("given up"));
    assert!(hasty.is_closed() && idle.is_closed());
    run(&connector.connect(PATIENT).unwrap(), "SELECT 1").unwrap();
}

#[test]
fn hosts_and_ports_pair_up_as_in_libpq() {
    for (text, expected) in [
        ("postgres://localhost/db?port=6432", "localhost:6432"),
        ("postgres://localhost:1,[::1]:2/db?port=6432", "localhost:6432 [::1]:6432"),
        ("postgres://localhost,[::1]/db?port=1,2", "localhost:1 [::1]:2"),
        ("postgres://localhost:1,127.0.0.1/db", "localhost:1 127.0.0.1:5432"),
        ("host=localhost port=1 port=2", "localhost:2"),
        ("postgres:///db?host=localhost,::1&port=1,2", "localhost:1 [::1]:2"),
        ("postgres:///db?host=localhost%2C%2Frun&port=1", "localhost:1 /run:1"),
        ("postgres://localhost:1/db?host=127.0.0.1,::1&port=2", "127.0.0.1:2 [::1]:2"),
        // The replaced host is remote, and would need TLS.
        ("postgres://db.example:1/db?host=localhost", "localhost:1"),
        ("host=db.example port=1 host=localhost port=2", "localhost:2"),
        ("hostaddr=192.0.2.1 hostaddr=::1", "[::1]:5432"),
        ("hostaddr=127.0.0.1,::1 port=7", "127.0.0.1:7 [::1]:7"),
        ("host=/run/postgresql", "/run/postgresql:5432"),
    ] {
        let hosts: Vec<String> = load(text).hosts.iter().map(ToString::to_string).collect();
        assert_eq!(hosts.join(" "), expected, "{text}");
    }

    for text in ["host=a,b,c port=1,2", "host=a,b hostaddr=127.0.0.1", "postgres://:5432/db"] {
        assert!(check_url(text, TlsRules::Coordinator).is_err(), "{text}");
    }
}

#[test]
fn a_remote_host_that_replaces_a_local_one_needs_tls() {
    let text = "postgres://localhost/db?host=::1,db.example&sslmode=disable";
    let loaded =
        Connector::load(text, TlsRules::Coordinator, None, "".as_ref(), PemReader::default());
    assert!(loaded.unwrap_err().contains("only on this machine"));
}

#[test]
fn the_number_of_keepalives_has_its_name_in_libpq() {
    for (text, expected) in [
        ("postgres://localhost/db?keepalives_count=3", Some(3)),
        ("host=localhost keepalives_count=3", Some(3)),
        ("host=localhost keepalives_count=0", None),
    ] {
        assert_eq!(load(text).config.get_keepalives_retries(), expected, "{text}");
    }
    assert!(check_url("host=localhost keepalives_count=many", TlsRules::Coordinator).is_err());
}

/// Returns the ALPN names of a client's first TLS message.
fn offered_protocols(mut tcp: TcpStream) -> Vec<Vec<u8>> {
    let mut acceptor = Acceptor::default();
    loop {
        assert!(acceptor.read_tls(&mut tcp).unwrap() > 0, "the client sent no TLS handshake");
        if let Some(accepted) = acceptor.accept().ok().unwrap() {
            return accepted.client_hello().alpn().into_iter().flatten().map(Vec::from).collect();
        }
    }
}

/// The name is that of PostgreSQL 17's manual, "SSL Session Encryption".
#[test]
fn direct_negotiation_offers_the_registered_protocol() {
    let (address, offered) = host(offered_protocols);
    let url = format!("postgres://quorate@{address}/db?sslnegotiation=direct&sslmode=require");
    load(&url).connect(PATIENT).unwrap_err();
    assert_eq!(offered.recv().unwrap(), [b"postgresql"]);
}

#[test]
fn an_address_without_a_name_can_use_tls() {
    let (address, offered) = host(|mut tcp| {
        let mut tls_request = [0; 8];
        tcp.read_exact(&mut tls_request).unwrap();
        tcp.write_all(b"S").unwrap();
        offered_protocols(tcp)
    });
    let text = format!("hostaddr=127.0.0.1 port={} user=quorate sslmode=require", address.port());
    load(&text).connect(PATIENT).unwrap_err();
    assert!(offered.recv().unwrap().is_empty());
}
