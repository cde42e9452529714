//! Input validation of `quorate setup`, signing requests and host names. No service runs here.

mod batches;
mod recovery;
mod renewals;

use std::{fs, path::PathBuf};

use quorate_policy::{cluster::ClusterFile, id::ClusterId};
use quorate_tls::identity::{Leaf, Role};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, KeyPair, PKCS_ED25519,
    SanType,
};
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;

use super::{JOIN, contains};
use crate::verbs::{assert_output, ok, run_json, text_of};

const FOUNDERS: &str = "n1.request n2.request n3.request main.request alice.request bob.request";
const QUORUMS: &str = "--threshold 2 --genesis-min 2";

/// One directory with a subdirectory and a request for each party.
struct Ceremony {
    home: TempDir,
    id: String,
}

impl Ceremony {
    fn empty() -> Self {
        Self { home: tempfile::tempdir().expect("a temporary directory"), id: String::new() }
    }

    /// Runs the ceremony up to the CA's copy of the cluster file.
    fn assembled() -> Self {
        let mut it = Self::empty();
        it.id = it.text("setup ca --dir ca", "cluster_id");
        for party in ["node n1", "node n2", "node n3", "governor alice", "governor bob"] {
            it.party(party, "");
        }
        it.party("coordinator main", "--address localhost:7443");
        it.ok(&format!("setup assemble {FOUNDERS} {QUORUMS} --out out"));
        it.write("ca/cluster.toml", &it.read("out/cluster.toml"));
        it
    }

    fn party(&self, party: &str, more: &str) -> Value {
        let (_, name) = party.split_once(' ').expect("a name");
        self.ok(&format!("setup {party} --cluster-id {} --dir {name} {more}", self.id))
    }

    fn output(&self, line: &str) -> std::process::Output {
        run_json(self.home.path(), line)
    }

    #[track_caller]
    fn ok(&self, line: &str) -> Value {
        ok(&self.output(line))
    }

    #[track_caller]
    fn text(&self, line: &str, field: &str) -> String {
        self.ok(line)[field].as_str().expect(field).to_owned()
    }

    #[track_caller]
    fn refused(&self, line: &str, code: i32, words: &str) {
        assert_output(&self.output(line), code, words);
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).expect(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).expect(name);
    }

    /// Returns a string field of a request or certificate file.
    fn field(&self, name: &str, key: &str) -> String {
        let table: toml::Table = self.read(name).parse().expect("TOML");
        table[key].as_str().expect(key).to_owned()
    }

    /// Writes `forged.request`: the fields of another request, changed by `edit` and signed with a
    /// new key whose signing request asks for a CA certificate and the operator role.
    fn forge(&self, from: &str, edit: impl FnOnce(&str) -> String) {
        let text = self.read(from);
        let fields =
            &text[text.find("format").expect("fields")..text.find("csr =").expect("a CSR")];
        let fields = edit(fields);
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, hex::encode(Sha256::digest(&fields)));
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.subject_alt_names = vec![
            SanType::URI(format!("quorate://{}/operator", self.id).try_into().expect("a URI")),
            SanType::DnsName("intruder.example".try_into().expect("a name")),
        ];
        let key = KeyPair::generate_for(&PKCS_ED25519).expect("a key");
        let csr = params.serialize_request(&key).and_then(|csr| csr.pem()).expect("a request");
        self.write("forged.request", &format!("{fields}csr = '''\n{csr}'''\n"));
    }

    /// Signs a party's request and accepts the answer.
    fn admit(&self, name: &str, holder: &str) {
        let agreed =
            self.text(&format!("cert sign {name}.request {holder} --dir ca"), "fingerprint");
        self.ok(&format!("setup accept {name}.certificate --dir {name} --fingerprint {agreed}"));
    }
}

#[test]
fn altered_duplicate_and_swapped_requests_are_refused() {
    let it = Ceremony::assembled();
    let assemble = |extra: &str| format!("setup assemble {FOUNDERS} {extra} {QUORUMS} --out bad");
    let (identity, other) =
        (it.field("n1.request", "identity"), it.field("n2.request", "identity"));

    it.write("bad.request", &it.read("n1.request").replace(&identity, &other));
    it.refused(&assemble("bad.request"), 10, "not the ones that its TLS key signed");
    let csr = it.field("n1.request", "csr");
    let at = csr.find("\n-----END").expect("PEM") - 8;
    let flipped =
        format!("{}{}{}", &csr[..at], if &csr[at..=at] == "A" { "B" } else { "A" }, &csr[at + 1..]);
    it.write("bad.request", &it.read("n1.request").replace(&csr, &flipped));
    it.refused("cert sign bad.request --service node-1 --dir ca", 10, "was altered");
    it.refused(&assemble("n1.request"), 3, "have the same TLS key");
    it.forge("n1.request", |fields| fields.replace("\"n1\"", "\"n4\""));
    it.refused(&assemble("forged.request"), 3, "have the same key");
    let alice = it.field("alice.request", "key");
    it.forge("alice.request", |it| it.replace("alice", "eve").replace(&alice, &identity));
    it.refused(&assemble("forged.request"), 3, "have the same key");
    it.forge("main.request", |fields| fields.replace(&it.id, "c-other").replace("main", "far"));
    it.refused(&assemble("forged.request"), 3, "is for cluster c-other");
    it.refused(&assemble("out/cluster.toml"), 3, "is not a request file");
    fs::File::create(it.path("huge.request")).and_then(|it| it.set_len(5 << 30)).expect("a file");
    it.refused(&assemble("huge.request"), 3, "larger than");
    it.write("bad.request", &(it.read("n1.request") + "\"a\\nb\" = 1\n"));
    it.refused(&assemble("bad.request"), 3, "unknown key a b");
    assert!(!it.path("bad").exists());

    it.refused("cert sign n1.request --service node-2 --dir ca", 3, "does not match");
    it.refused("cert sign alice.request --operator alice --dir ca", 3, "does not match");
    it.refused("cert sign alice.request --approver bob --dir ca", 3, "does not match");

    // A request that was replaced on its way: the code reveals it, and otherwise its owner notices.
    let code = it.text("cert sign n1.request --service node-1 --dir ca", "code");
    it.forge("n1.request", str::to_owned);
    let sign = "cert sign forged.request --service node-1 --dir ca";
    it.refused(&format!("{sign} --code {code}"), 10, "another request code");
    it.ok(sign);
    it.refused("setup review forged.certificate --dir n1", 10, "for another key");
    it.refused("setup review n1.certificate --dir n2", 10, "for another key");

    // The CA took nothing but the key from that request.
    let der =
        CertificateDer::from_pem_slice(it.field("forged.certificate", "certificate").as_bytes());
    let der = der.expect("a certificate");
    let leaf = Leaf::read(&der, &ClusterId::parse(&it.id).expect("an id")).expect("a leaf");
    assert_eq!(leaf.role, Role::Node(1));
    // The OID of basic constraints, 2.5.29.19 (RFC 5280, section 4.2.1.9), in DER.
    assert!(!contains(&der, &[6, 3, 85, 29, 19]) && !contains(&der, b"intruder"));
    it.refused(&sign.replace("forged", "n1").replace("node-1", "node-9"), 3, "no service node-9");
}

#[test]
fn a_party_accepts_only_the_agreed_cluster_with_its_own_entry() {
    let it = Ceremony::assembled();
    let agreed = it.text("cert sign n1.request --service node-1 --dir ca", "fingerprint");
    it.ok("cert sign alice.request --approver alice --dir ca");
    it.ok("cert sign main.request --service coordinator --dir ca");
    let accept =
        |file: &str, dir: &str| format!("setup accept {file} --dir {dir} --fingerprint {agreed}");
    let alter = |name: &str, from: &str, to: &str| {
        let text = it.read(&format!("{name}.certificate"));
        assert!(text.contains(from), "{from} in {text}");
        it.write("altered", &text.replace(from, to));
        accept("altered", name)
    };

    // Changes to other parties' entries show in the fingerprint.
    for (from, to) in
        [("min = 2", "min = 1"), ("threshold = 2", "threshold = 3"), (":7443", ":7444")]
    {
        it.refused(&alter("n1", from, to), 10, "different files");
    }
    let intruder = it.text("approver keygen eve", "public_key");
    let identity = it.field("n1.request", "identity");
    it.refused(&alter("n1", &identity, &intruder), 10, "does not list this node's keys");
    it.refused(&alter("n1", &it.field("bob.request", "key"), &identity), 10, "same key as node 1");
    it.refused(&alter("n1", "localhost", "0.0.0.0"), 10, "wildcard");
    it.refused(&alter("main", ":7443", ":7444"), 10, "does not list the address");
    it.refused(&alter("alice", &it.field("alice.request", "key"), &intruder), 10, "not yours");
    let second = format!(
        "min = 2\n[[genesis.governor]]\nperson = \"alice\"\ncredential = \"spare\"\nkind = \"ed25519\"\nkey = \"{intruder}\""
    );
    it.refused(&alter("alice", "min = 2", &second), 10, "not yours");
    it.ok("setup ca --dir other");
    let (ca, other) = (it.read("ca/ca/ca.pem"), it.read("other/ca/ca.pem"));
    it.refused(&alter("n1", &ca, &format!("{ca}{other}")), 10, "more than one CA");
    it.refused(&alter("n1", &ca, &other), 10, "not signed by an authority");
    // Another CA can issue a valid certificate, but not under the agreed fingerprint.
    it.write("other/cluster.toml", &it.read("out/cluster.toml"));
    it.ok("cert sign n1.request --service node-1 --dir other --out foreign");
    it.refused(&accept("foreign", "n1"), 10, "different files");
    let short = format!("setup accept n1.certificate --dir n1 --fingerprint {}", &agreed[..32]);
    it.refused(&short, 2, "all 64");

    // Neither a review nor a refusal lets a service start.
    assert_eq!(it.ok("setup review n1.certificate --dir n1")["own_entry"], "node 1");
    it.refused("node run --config n1/node.toml", 3, "node.toml");
    it.refused("coordinator run --config main/coordinator.toml", 3, "cluster.toml");
    assert!(!it.path("n1/tls.pem").exists());

    it.write("mailed", &format!("\u{feff}{}", it.read("n1.certificate").replace('\n', "\r\n")));
    it.ok(&accept("mailed", "n1"));
    it.ok(&accept("n1.certificate", "n1"));
    assert_eq!(it.read("n1/cluster.toml"), it.read("out/cluster.toml"));
    it.ok("check-config n1/node.toml");

    // The store that `setup node` made takes another seal.
    it.ok("approver keygen spare --out n1/spare.key");
    let seal = "[seal.spare]\nkind = \"key-file\"\npath = \"spare.key\"\n";
    it.write("n1/node.toml", &(it.read("n1/node.toml") + seal));
    it.ok("node seal add spare --config n1/node.toml");
    it.ok("node seal test --config n1/node.toml");
}

#[test]
fn later_nodes_renewals_and_pin_changes_use_requests() {
    let it = Ceremony::assembled();
    it.admit("n1", "--service node-1");
    it.admit("main", "--service coordinator");
    it.party("operator olga", "");
    it.admit("olga", "--operator olga");
    let update = |dir: &str| {
        let agreed = it.text("setup review --dir ca", "fingerprint");
        it.ok(&format!("setup accept ca/cluster.toml --dir {dir} --fingerprint {agreed}"))
    };

    // Only a store that is marked as late can join, and it cannot found.
    let enroll = "node enroll --dir ca --minority-threshold --from";
    it.party("node early", "");
    it.refused(&format!("{enroll} early.request"), 3, "--join");
    let code = it.party("node n4", JOIN)["code"].as_str().expect("a code").to_owned();
    it.refused(
        &format!("setup assemble {FOUNDERS} n4.request {QUORUMS} --out bad"),
        3,
        "later node",
    );
    let wrong_code = format!("--code {}", "0".repeat(32));
    it.refused(&format!("{enroll} n4.request {wrong_code}"), 10, "another request code");
    it.refused(&format!("{enroll} out/cluster.toml {wrong_code}"), 2, "needs a request file");
    let enrolled = it.ok(&format!("{enroll} n4.request --code {code}"));
    let agreed = enrolled["fingerprint"].as_str().expect("a fingerprint");
    it.ok(&format!("setup accept n4.certificate --dir n4 --fingerprint {agreed}"));
    assert!(enrolled["index"] == 4 && !it.path("ca/node-4").exists());
    it.ok("check-config n4/node.toml");
    it.refused(&format!("{enroll} n4.request"), 3, "node 4 already has these keys");
    assert!(update("n1")["changes"].to_string().contains("ADDED        node 4"));
    let intruder = it.text("approver keygen eve", "public_key");
    for (owner, key, what) in [("n2", "identity", "an existing node"), ("bob", "key", "governors")]
    {
        let honest = it.field(&format!("{owner}.request"), key);
        it.write("swapped.toml", &it.read("ca/cluster.toml").replace(&honest, &intruder));
        it.refused("setup review swapped.toml --dir n1", 10, what);
    }

    // An operator renews; the old key is revoked for good, and the CA generates no key for them.
    let old_key = it.read("olga/operator/tls.key");
    let code = it.text("cert request --dir olga", "code");
    assert_eq!(it.text("cert request --dir olga", "code"), code, "a repeat keeps the next key");
    it.refused("cert sign operator.request --client olga --dir ca", 3, "does not match");
    let signed = it.ok("cert sign operator.request --operator olga --revoke-old --dir ca");
    assert_eq!(signed["revoked"].as_array().map(Vec::len), Some(1));
    it.refused("cert sign operator.request --operator omar --dir ca", 8, "belongs to olga");
    it.refused("cert sign olga.request --operator olga --dir ca", 8, "was revoked");
    it.refused("cert accept operator.certificate --dir n1", 10, "for another key");
    it.ok("cert accept operator.certificate --dir olga");
    assert_ne!(it.read("olga/operator/tls.key"), old_key);
    assert_eq!(it.read("olga/ca/crl.pem"), it.read("ca/ca/crl.pem"));
    for who in ["olga", "node-1", "all", "coordinator --new-key prepare"] {
        it.refused(&format!("cert rotate {who} --dir ca"), 8, "cert request");
    }

    // A certificate from another CA is refused, and an old file does not roll the list back.
    it.ok("cert request --dir n1");
    it.ok("setup ca --dir other");
    it.write("other/cluster.toml", &it.read("ca/cluster.toml"));
    it.ok("cert sign node-1.request --service node-1 --dir other");
    it.refused("cert accept node-1.certificate --dir n1", 10, "failed verification");
    it.write("n1/crl.pem", &it.read("ca/ca/crl.pem"));
    it.ok("cert accept n1.certificate --dir n1");
    assert_eq!(it.read("n1/crl.pem"), it.read("ca/ca/crl.pem"));

    // The coordinator's new key is pinned before it is used, and unpinned only afterwards.
    let cluster = ClusterFile::parse(it.read("ca/cluster.toml").as_bytes()).expect("a cluster");
    let old_pin = hex::encode(cluster.coordinator.pins[0]);
    it.refused(&format!("cert unpin {old_pin} --dir ca"), 8, "without a pinned key");
    it.ok("cert request --dir main");
    let revoke_old = "cert sign coordinator.request --service coordinator --revoke-old --dir ca";
    it.refused(revoke_old, 8, "needs a request for a new key");
    let new_pin = it.text("cert request --dir main --new-key", "pin");
    let foreign_pin = format!("\"{old_pin}\", \"{}\"", "ab".repeat(32));
    let swapped = it.read("ca/cluster.toml").replace(&format!("\"{old_pin}\""), &foreign_pin);
    it.write("swapped.toml", &swapped);
    let own = it.text("setup review swapped.toml --dir main", "own_entry");
    assert!(own.contains("does NOT pin your next key"), "{own}");
    it.refused("cert sign coordinator.request --service coordinator --dir ca", 8, "--pin");
    it.ok("cert sign coordinator.request --service coordinator --pin --dir ca");
    it.refused("cert accept coordinator.certificate --dir main", 8, "does not pin the new key");
    let own = format!("the coordinator with pin {old_pin} and next pin {new_pin}");
    assert_eq!(update("main")["own_entry"], own);
    assert_eq!(it.text("cert accept coordinator.certificate --dir main", "old_pin"), old_pin);
    it.refused(&format!("cert unpin {new_pin} --dir ca"), 8, "without a pinned key");
    assert_eq!(it.ok(&format!("cert unpin {old_pin} --dir ca"))["pins"], json!([new_pin]));
    update("main");
    it.ok("check-config main/coordinator.toml");
    assert_eq!(it.ok("cert status --dir ca")["good"], true);
}

#[test]
fn signers_are_warned_of_later_outages() {
    let it = Ceremony::assembled();
    let printed = |line: &str| text_of(it.home.path(), line, 0);
    let (sign, warning) =
        ("cert sign n1.request --service node-1 --dir ca", "list expires earlier");
    assert!(!printed(sign).contains(warning));
    assert!(printed(&format!("{sign} --days 92")).contains(warning));

    // This directory has no certificate, so the signer is offline.
    let signer = "--person alice --credential key --signing-key alice/alice.key";
    let shown = printed(&format!(
        "policy sign out/policy.toml --cluster out/cluster.toml {signer} --out s"
    ));
    assert!(shown.contains("cannot check that all nodes have started"), "{shown}");
}

#[test]
fn the_pin_of_a_coordinator_from_cluster_init_stays_while_in_use() {
    let it = Ceremony::empty();
    it.ok("cluster init --dir trial");
    it.ok("cert rotate coordinator --new-key prepare --dir trial");
    let pins = it.ok("setup review --dir trial")["pins"].clone();
    let unpin = |at: usize| format!("cert unpin {} --dir trial", pins[at].as_str().expect("a pin"));
    it.refused(&unpin(0), 8, "without a pinned key");
    it.ok(&unpin(1));
}

#[test]
fn host_names_are_addresses_and_wildcards_are_never_dialled() {
    let it = Ceremony::empty();
    let init = |dir: &str, flags: &str| it.ok(&format!("cluster init --dir {dir} {flags}"));
    let named = init("named", "--listen localhost:7443");
    assert_eq!((&named["coordinator"], &named["trial"]), (&json!("localhost:7443"), &json!(true)));
    let config = "named/coordinator/coordinator.toml";
    let tables = "[metrics]\nlisten = \"localhost:9464\"\n[http]\nlisten = \"localhost:8080\"\ntls = \"none\"\n";
    it.write(config, &(it.read(config) + tables));
    it.ok(&format!("check-config {config}"));

    assert_eq!(init("any", "--listen 0.0.0.0:7443")["coordinator"], "127.0.0.1:7443");
    assert!(it.read("any/coordinator/coordinator.toml").contains("listen = \"0.0.0.0:7443\""));
    it.write("old.toml", &it.read("any/cluster.toml").replace("127.0.0.1", "0.0.0.0"));
    it.refused("check-config old.toml", 11, "cannot connect to 0.0.0.0:7443");
    let public = init("public", "--listen [::]:7443 --address Coord.Example.com:443");
    assert_eq!(public["coordinator"], "coord.example.com:443");

    let setup = "setup coordinator main --cluster-id c-1 --dir main --address";
    for address in ["0.0.0.0:7443", "[::]:7443", "[::ffff:0.0.0.0]:7443"] {
        it.refused(&format!("{setup} {address}"), 2, "wildcard");
    }
    for address in ["0:7443", "0x0:7443", "host", "host:0", "a..b:1", "a\"b:1", "a,b:1"] {
        it.refused(&format!("{setup} {address}"), 2, "HOST:PORT");
    }
}
