use std::{
    ops::Range,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorate_audit::{AuditEntry, Kind, Log, LogKey, Options};
use quorate_host::settings::parse;
use quorate_testkit::files::write_private;
use quorate_testkit::http::StubRequest;
use quorate_testkit::skip;
use quorate_testkit::wait::eventually;
use rustls::SignatureScheme;
use serde_json::Value;
use service::sinks::{Health, Settings, Sinks, position::Files, webhook::Key};

use crate::server::{Action, Server, certify, status};

/// RFC 8032, 7.1, test 1.
const SEED: &str = "9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60";
const PUBLIC: &str = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a";
/// 2003-10-11T22:14:15.003Z, the time of RFC 5424's first example.
pub(crate) const AT_MS: u64 = 1_065_910_455_003;
const NOTE: &str = "two\nlines, <13>1 and 中文";

pub(crate) struct Host {
    folder: tempfile::TempDir,
    pub(crate) log: Log,
}

impl Host {
    pub(crate) fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let seed = STANDARD.encode(hex::decode(SEED).unwrap());
        // As an editor on Windows leaves it.
        write_private(&folder.path().join("hook.key"), &format!("\u{feff}whsk_{seed}\r\n"));
        let log = open(&folder.path().join("audit"));
        Self { folder, log }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Odd numbers are freezes, even ones sign-ins that were refused.
    async fn append(&self, numbers: Range<u64>) {
        for n in numbers {
            let entry = match n % 2 {
                0 => AuditEntry::new(Kind::SIGN_IN, AT_MS).with("outcome", "refused"),
                _ => AuditEntry::new(Kind::FREEZE, AT_MS),
            };
            self.log.append(entry.with("n", n).with("note", NOTE));
        }
        self.log.flush().await.unwrap();
    }

    pub(crate) fn start(&self, keys: &str) -> Sinks {
        let text = format!("[sink.out]\nretry = \"10ms\"\n{keys}");
        let (settings, problems) = parse(&text, self.folder.path(), Settings::read);
        assert_eq!(problems, []);
        Sinks::start(&settings.unwrap(), &self.log, &self.path("sinks")).unwrap()
    }

    pub(crate) fn hook(&self, server: &Server, more: &str) -> Sinks {
        let url = server.url();
        self.start(&format!("kind = 'webhook'\nurl = '{url}'\nkey = 'hook.key'\n{more}"))
    }

    fn files(&self) -> Files {
        Files::new(&self.path("sinks"), "out")
    }

    fn lines(&self, name: &str) -> Vec<String> {
        let text = std::fs::read_to_string(self.path(name)).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }
}

fn open(folder: &Path) -> Log {
    let key = LogKey::coordinator(&[7; 32], "test").unwrap();
    Log::open(folder, key, Options::default()).unwrap()
}

fn health(sinks: &Sinks) -> Health {
    sinks.health().remove(0)
}

pub(crate) async fn caught_up(sinks: &Sinks) {
    eventually("caught up", || health(sinks).lag == 0).await;
}

fn number(json: &str, pointer: &str) -> u64 {
    let value: Value = serde_json::from_str(json).unwrap();
    value.pointer(pointer).unwrap().as_u64().unwrap()
}

fn numbers(server: &Server) -> Vec<u64> {
    let seen = server.seen().into_iter();
    seen.map(|seen| number(&seen.body, "/data/details/n")).collect()
}

/// Verifies with AWS-LC, which shares no code with the signer.
fn verifies(seen: &StubRequest, signature: &str, public: &[u8]) -> bool {
    let (id, time) = (&seen.headers["webhook-id"], &seen.headers["webhook-timestamp"]);
    let signature = STANDARD.decode(signature.strip_prefix("v1a,").unwrap()).unwrap();
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    let mut known = provider.signature_verification_algorithms.mapping.iter();
    let (_, ed25519) = known.find(|(scheme, _)| *scheme == SignatureScheme::ED25519).unwrap();
    let content = format!("{id}.{time}.{}", seen.body);
    ed25519[0].verify_signature(public, content.as_bytes(), &signature).is_ok()
}

#[tokio::test]
async fn a_webhook_has_the_form_of_the_standard_and_a_signature_of_each_key() {
    let (host, server) = (Host::new(), Server::start([], None).await);
    let old = Key::from_seed(&[1; 32]);
    write_private(&host.path("old.key"), &old.dangerous_to_text());
    host.append(0..4).await;
    caught_up(&host.hook(&server, "old_key = 'old.key'\nkinds = ['sign-in']")).await;
    assert_eq!(numbers(&server), [0, 2]);
    let seen = &server.seen()[0];
    let (first, second) = seen.headers["webhook-signature"].split_once(' ').unwrap();
    let public = hex::decode(PUBLIC).unwrap();
    assert!(verifies(seen, first, &public) && !verifies(seen, second, &public));
    let old = STANDARD.decode(old.public().strip_prefix("whpk_").unwrap());
    assert!(verifies(seen, second, &old.unwrap()));
    assert!(!seen.headers["webhook-id"].contains('.'));
    let body: Value = serde_json::from_str(&seen.body).unwrap();
    assert_eq!(body["type"], "quorate.sign_in");
    assert_eq!(body["timestamp"], "2003-10-11T22:14:15.003Z");
    assert_eq!(body["data"]["details"]["note"], NOTE);
}

/// Prints for each public key and endpoint ID whether the reference library accepts the delivery.
pub(crate) const REFERENCE_RECEIVER: &str = "
import json, sys
from standardwebhooks import WebhookAsymmetric, WebhookVerificationError
body, headers, *cases = sys.argv[1:]
for key, endpoint in zip(cases[::2], cases[1::2]):
    try:
        print(WebhookAsymmetric(endpoint, [key]).verify(body, json.loads(headers))['type'])
    except WebhookVerificationError:
        print('refused')
";

#[tokio::test]
async fn the_reference_library_verifies_a_webhook_with_an_endpoint_id() {
    let (host, server) = (Host::new(), Server::start([], None).await);
    let (key, old) = (Key::read(&host.path("hook.key")).unwrap(), Key::from_seed(&[1; 32]));
    write_private(&host.path("old.key"), &old.dangerous_to_text());
    host.append(0..1).await;
    caught_up(&host.hook(&server, "old_key = 'old.key'\nendpoint_id = 'ep_siem'")).await;
    let seen = &server.seen()[0];
    let first = seen.headers["webhook-signature"].split(' ').next().unwrap();
    assert!(verifies(seen, first, &hex::decode(PUBLIC).unwrap()), "v1a stays");

    let Some(python) = std::env::var_os("QUORATE_PYTHON") else {
        let remedy = "set QUORATE_PYTHON to a Python that has standardwebhooks[asymmetric]";
        skip::report("standardwebhooks", remedy);
        return;
    };
    let mut receiver = Command::new(python);
    let headers = serde_json::to_string(&seen.headers).unwrap();
    receiver.args(["-c", REFERENCE_RECEIVER, &seen.body, &headers]);
    let unknown = Key::from_seed(&[2; 32]);
    for (key, id) in
        [(&key, "ep_siem"), (&old, "ep_siem"), (&key, "ep_other"), (&unknown, "ep_siem")]
    {
        receiver.args([&key.public(), id]);
    }
    let output = receiver.output().unwrap();
    let expected = "quorate.sign_in\nquorate.sign_in\nrefused\nrefused\n";
    assert_eq!(String::from_utf8_lossy(&output.stdout), expected, "{output:?}");
}

#[test]
fn oversized_files_and_invalid_endpoint_ids_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    certify(folder.path(), "small");
    for name in ["large", "out.position"] {
        let path = folder.path().join(name);
        write_private(&path, "");
        std::fs::File::options().write(true).open(path).unwrap().set_len(5 << 30).unwrap();
    }
    let problems = |keys: &str| {
        let text = format!("[sink.out]\n{keys}");
        let (settings, problems) = parse(&text, folder.path(), Settings::read);
        format!("{:?}", settings.map_or(problems, |it| it.check_files()))
    };
    let syslog = "kind = 'syslog'\naddress = 'localhost'";
    let webhook = "kind = 'webhook'\nurl = 'https://localhost'";
    for (keys, said) in [
        (format!("{syslog}\nca = 'large'"), "larger than"),
        (format!("{syslog}\nca = 'small.pem'\ncert = 'large'\nkey = 'small.key'"), "larger than"),
        (format!("{syslog}\nca = 'small.pem'\ncert = 'small.pem'\nkey = 'large'"), "larger than"),
        (format!("{webhook}\nkey = 'large'"), "larger than"),
        (format!("{webhook}\nkey = 'k'\nendpoint_id = 'siem.example'"), "without dots"),
    ] {
        assert!(problems(&keys).contains(said), "{keys}: {}", problems(&keys));
    }
    let position = Files::new(folder.path(), "out").position().unwrap_err();
    assert_eq!(position.kind(), std::io::ErrorKind::FileTooLarge);
}

#[tokio::test]
async fn receiver_failures_never_skip_or_reorder_entries() {
    let elsewhere = Server::start([], None).await;
    let script = [
        status(500, ""),
        status(302, &format!("location: {}\r\n", elsewhere.url())),
        Action::Send("garbage\r\n\r\n".to_owned()),
        Action::HangUp(String::new()),
        Action::Drip,
        status(429, "retry-after: 1\r\n"),
        status(200, ""),
        Action::Silence,
        status(404, ""),
    ];
    let (host, server) = (Host::new(), Server::start(script, None).await);
    host.append(0..300).await;
    let sinks = host.hook(&server, "timeout = '1s'");
    caught_up(&sinks).await;
    let mut numbers = numbers(&server);
    assert_eq!(numbers[..7], [0; 7]);
    numbers.dedup();
    assert_eq!(numbers, Vec::from_iter(0..300));
    let seen = server.seen();
    assert_eq!(seen[0].headers["webhook-id"], seen[6].headers["webhook-id"]);
    assert!(health(&sinks).failures >= 7 && elsewhere.seen().is_empty());
}

#[tokio::test]
async fn a_receiver_that_hangs_holds_up_no_entry_and_shows_as_lag() {
    let (host, server) = (Host::new(), Server::start([Action::Silence], None).await);
    let sinks = host.hook(&server, "timeout = '5m'");
    host.append(0..1).await;
    eventually("called", || server.seen().len() == 1).await;
    host.append(1..1000).await;
    assert_eq!(health(&sinks).lag, 1000);
}

#[tokio::test]
async fn a_receiver_that_stalls_in_the_handshake_times_out_and_is_named() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap();
    for destination in [
        format!("kind = 'syslog'\naddress = '{address}'"),
        format!("kind = 'webhook'\nurl = 'https://{address}/secret'\nkey = 'hook.key'"),
    ] {
        let host = Host::new();
        certify(&host.path(""), "server");
        let sinks = host.start(&format!("{destination}\nca = 'server.pem'\ntimeout = '200ms'"));
        host.append(0..1).await;
        eventually("failed", || health(&sinks).failures > 0).await;
        let failure = host.files().position().unwrap().unwrap().failure.unwrap();
        assert!(failure.contains(&format!("{address}: no answer within")), "{failure}");
    }
}

#[tokio::test]
async fn a_sink_gives_up_and_is_resumed_from_any_entry() {
    let (host, server) = (Host::new(), Server::start([status(410, "")], None).await);
    host.append(0..3).await;
    let sinks = host.hook(&server, "give_up = '100ms'");
    eventually("gone", || health(&sinks).paused).await;
    let position = host.files().position().unwrap().unwrap();
    assert!(position.paused && position.failure.unwrap().contains("410"));
    host.files().resume(None).unwrap();
    caught_up(&sinks).await;
    assert_eq!(numbers(&server), [0, 0, 1, 2]);

    server.script.lock().extend((0..100).map(|_| status(503, "")));
    host.append(3..5).await;
    eventually("given up", || health(&sinks).paused).await;
    server.script.lock().clear();
    host.files().resume(Some(1)).unwrap();
    caught_up(&sinks).await;
    assert!(numbers(&server).ends_with(&[3, 1, 2, 3, 4]));
}

#[tokio::test]
async fn a_file_goes_on_after_a_restart_a_rotation_a_failure_and_a_new_log() {
    let mut host = Host::new();
    let file = "kind = 'file'\npath = 'out/lines'";
    let numbers =
        |lines: &[String]| Vec::from_iter(lines.iter().map(|line| number(line, "/details/n")));
    host.append(0..2).await;
    let sinks = host.start(file);
    eventually("failed", || health(&sinks).failures > 0).await;
    std::fs::create_dir(host.path("out")).unwrap();
    caught_up(&sinks).await;
    drop(sinks);
    assert_eq!(numbers(&host.lines("out/lines")), [0, 1]);

    std::fs::write(host.path("out/lines"), "{\"cut").unwrap();
    host.append(2..4).await;
    caught_up(&host.start(file)).await;
    assert_eq!(numbers(&host.lines("out/lines")[1..]), [2, 3]);

    std::fs::remove_file(host.path("out/lines")).unwrap();
    host.log = open(&host.path("another"));
    host.append(10..16).await;
    caught_up(&host.start(file)).await;
    assert_eq!(numbers(&host.lines("out/lines")), Vec::from_iter(10..16));
}

#[tokio::test]
async fn a_sink_never_skips_archived_entries_unless_it_is_new() {
    let (host, file) = (Host::new(), "kind = 'file'\npath = 'lines'");
    let first = || number(&host.lines("lines")[0], "/details/n");
    host.append(0..2).await;
    caught_up(&host.start(file)).await;
    host.append(2..600).await;
    quorate_audit::archive(host.log.dir(), &host.path("archive"), 600, &mut || ()).unwrap();
    std::fs::remove_file(host.path("lines")).unwrap();
    let sinks = host.start(file);
    eventually("failed", || health(&sinks).failures > 0).await;
    assert_eq!(health(&sinks).lag, 598);
    assert!(host.files().position().unwrap().unwrap().failure.unwrap().contains("archived"));
    host.files().resume(Some(512)).unwrap();
    caught_up(&sinks).await;
    assert_eq!(first(), 512);
    drop(sinks);

    std::fs::remove_file(host.path("lines")).unwrap();
    std::fs::remove_dir_all(host.path("sinks")).unwrap();
    caught_up(&host.start(file)).await;
    assert_eq!(first(), 512);
}

#[tokio::test]
async fn csv_file_has_one_header() {
    let host = Host::new();
    let sinks = host.start("kind = 'file'\npath = 'table'\nformat = 'csv'");
    for n in 0..2 {
        host.append(n..n + 1).await;
        caught_up(&sinks).await;
    }
    let lines = host.lines("table");
    assert_eq!((lines.len(), lines.iter().filter(|line| **line == lines[0]).count()), (3, 1));
    assert!(lines[1].contains("sign-in") && lines[2].contains("freeze"));
}

#[test]
fn every_settings_problem_is_reported() {
    let text = "[sink.a]\nkind = 'webhook'\nurl = 'http://siem.example'\nkey = 'k'\nformat = 'csv'\n\
                [sink.b]\nkind = 'syslog'\naddress = 'siem.example'\ncert = 'c'\nkinds = ['freezes']\npath = 'p'\n";
    let (settings, problems) = parse(text, Path::new(""), Settings::read);
    assert_eq!(settings, None);
    let lines: Vec<usize> = problems.iter().map(|problem| problem.line).collect();
    assert_eq!(lines, [3, 5, 9, 10, 11]);
}

struct Rsyslog(Child);

impl Drop for Rsyslog {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

#[tokio::test]
async fn rsyslog_reads_every_field_and_refuses_an_unknown_client() {
    const PROGRAM: &str = "/usr/sbin/rsyslogd";
    let mut libraries = std::fs::read_dir("/usr/lib").unwrap().flatten();
    if !libraries.any(|folder| folder.path().join("rsyslog/lmnsd_gtls.so").exists()) {
        skip::report("rsyslog", "install the packages rsyslog and rsyslog-gnutls");
        return;
    }
    let host = Host::new();
    for name in ["server", "client", "unknown"] {
        certify(host.folder.path(), name);
    }
    let at = host.folder.path().display();
    let config = format!(
        r#"global(workDirectory="{at}" defaultNetstreamDriverCAFile="{at}/client.pem"
                  defaultNetstreamDriverCertFile="{at}/server.pem" defaultNetstreamDriverKeyFile="{at}/server.key")
           module(load="imtcp" streamDriver.name="gtls" streamDriver.mode="1" streamDriver.authMode="x509/certvalid")
           template(name="t" type="string"
                    string="%protocol-version%|%syslogfacility-text%|%syslogseverity-text%|%timereported:::date-rfc3339%|%app-name%|%procid%|%msgid%|%msg%\n")
           ruleset(name="r") {{ action(type="omfile" file="{at}/received" template="t") }}
           input(type="imtcp" address="127.0.0.1" port="0" listenPortFileName="{at}/port" ruleset="r")
           action(type="omfile" file="{at}/own")"#
    );
    std::fs::write(host.path("rsyslog.conf"), config).unwrap();
    let mut command = Command::new(PROGRAM);
    command.args(["-n", "-iNONE", "-f"]).arg(host.path("rsyslog.conf"));
    let _rsyslog = Rsyslog(command.stdin(Stdio::null()).spawn().unwrap());
    eventually("listening", || !host.lines("port").is_empty()).await;
    let port = host.lines("port").remove(0);
    let start = |name: &str| {
        let files = format!("ca = 'server.pem'\ncert = '{name}.pem'\nkey = '{name}.key'");
        host.start(&format!("kind = 'syslog'\naddress = 'localhost:{port}'\n{files}"))
    };
    host.append(0..300).await;
    let sinks = start("unknown");
    eventually("refused", || health(&sinks).failures >= 3).await;
    assert_eq!(health(&sinks).lag, 300);
    drop(sinks);

    caught_up(&start("client")).await;
    eventually("written", || host.lines("received").len() >= 300).await;
    let mut numbers = Vec::new();
    for line in host.lines("received") {
        let (header, json) = line.rsplit_once('|').unwrap();
        let n = number(json, "/details/n");
        let (severity, kind) =
            if n.is_multiple_of(2) { ("warning", "sign-in") } else { ("info", "freeze") };
        let time = "2003-10-11T22:14:15.003Z";
        assert_eq!(header, format!("1|audit|{severity}|{time}|quorate|coordinator|{kind}"));
        let entry: Value = serde_json::from_str(json).unwrap();
        assert_eq!(entry["details"]["note"], NOTE);
        numbers.push(n);
    }
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter(0..300));
}
