//! The CA's decisions about forwarded renewal requests, and installations that fail halfway.

use std::fs;

use quorate_policy::id::ClusterId;
use quorate_tls::{
    config::{Files, now, read_leaf},
    identity::{Leaf, RoleKind},
    reload::Reloader,
};
use rcgen::{
    CertificateParams, DistinguishedName, DnType, KeyPair, PKCS_ED25519, PublicKeyData as _,
};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::Ceremony;

fn new_key() -> KeyPair {
    KeyPair::generate_for(&PKCS_ED25519).expect("a key")
}

impl Ceremony {
    fn cluster_id(&self) -> ClusterId {
        ClusterId::parse(&self.id).expect("an id")
    }

    fn key(&self, identity: &str) -> KeyPair {
        KeyPair::from_pem(&self.read(&format!("{identity}/tls.key"))).expect("a key")
    }

    /// Writes a request to replace the certificate in the directory `identity`.
    fn renewal(&self, identity: &str, current: &KeyPair, next: &KeyPair) -> Value {
        let leaf = read_leaf(&self.path(identity).join("tls.pem"), &self.cluster_id());
        let serial = leaf.expect("a certificate").serial.to_string();
        let pin = hex::encode(Sha256::digest(next.subject_public_key_info()));
        let statement = format!("quorate-renewal-1\n{}\n{serial}\n{pin}\n", self.id);
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, hex::encode(Sha256::digest(statement)));
        let [by_current, by_next] = [current, next]
            .map(|key| params.serialize_request(key).and_then(|it| it.pem()).expect("a request"));
        json!({"replaces": serial, "pin": pin, "by_current_key": by_current, "by_next_key": by_next})
    }

    fn honest_renewal(&self, identity: &str) -> Value {
        self.renewal(identity, &self.key(identity), &new_key())
    }

    /// Signs these requests, and returns the reply if it has this exit code.
    #[track_caller]
    fn sign_renewals(&self, requests: &[&Value], flags: &str, code: i32) -> Value {
        let requests: Vec<String> = requests.iter().map(ToString::to_string).collect();
        let policy = self.read("out/policy.toml");
        let file = json!({"format": "quorate-renewals-1", "policy": policy, "requests": requests});
        self.write("r.json", &format!("\u{feff}{file:#}\n").replace('\n', "\r\n"));
        let output = self.output(&format!("cert sign r.json --dir ca {flags}"));
        let reply = serde_json::from_slice(&output.stdout).expect("JSON");
        assert_eq!(output.status.code(), Some(code), "{reply}");
        reply
    }

    fn signed_certificates(&self) -> Vec<Value> {
        let file: Value = serde_json::from_str(&self.read("r.certificates")).expect("JSON");
        file["certificates"].as_array().expect("a list").clone()
    }

    /// Loads a node's files as its service does.
    #[track_caller]
    fn load(&self, dir: &str) -> Leaf {
        let [ca, crl, cert, key] =
            ["ca.pem", "crl.pem", "tls.pem", "tls.key"].map(|name| self.path(dir).join(name));
        let files = Files { ca, crl, cert, key };
        let loaded = Reloader::load(files, self.cluster_id(), &[RoleKind::Node], now());
        loaded.expect("working files").credential().leaf().clone()
    }
}

#[test]
fn a_request_renews_only_the_holder_whose_newest_key_signed_it() {
    let it = Ceremony::assembled();
    it.admit("n1", "--service node-1");
    it.admit("n2", "--service node-2");
    let honest = it.honest_renewal("n1");
    it.sign_renewals(&[&honest], "", 2);

    // Another next key; a stranger's or another holder's signature; this key for another holder.
    let forged = it.renewal("n1", &new_key(), &new_key());
    let mut swapped = forged.clone();
    swapped["by_current_key"] = honest["by_current_key"].clone();
    let next = new_key();
    let mut adopted = it.renewal("n2", &it.key("n2"), &next);
    adopted["by_next_key"] = it.renewal("n1", &it.key("n1"), &next)["by_next_key"].clone();
    let by_other = it.renewal("n1", &it.key("n2"), &new_key());
    let reply = it.sign_renewals(&[&forged, &swapped, &adopted, &by_other, &json!(1)], "--yes", 11);
    assert_eq!(reply["invalid"].as_array().map(Vec::len), Some(5), "{reply}");
    let stolen = it.honest_renewal("n1");
    it.sign_renewals(&[&honest, &stolen], "--yes", 11);
    assert!(it.signed_certificates().is_empty());

    assert_eq!(it.sign_renewals(&[&honest], "--yes", 0)["holders"][0]["decision"], "renew");
    let signed = it.signed_certificates();
    assert_eq!(it.sign_renewals(&[&honest], "--yes", 0)["holders"][0]["decision"], "signed before");
    assert!(signed.len() == 1 && it.signed_certificates() == signed);
    let late = it.sign_renewals(&[&stolen], "--yes", 11);
    assert!(late["holders"][0]["reason"].to_string().contains("another key"), "{late}");
}

#[test]
fn revoked_and_removed_holders_are_not_renewed() {
    let it = Ceremony::assembled();
    it.party("approver dave", "");
    for name in ["alice", "bob", "dave"] {
        it.admit(name, &format!("--approver {name}"));
    }
    it.ok("cert revoke bob --dir ca");
    let requests =
        ["alice", "bob", "dave"].map(|name| it.honest_renewal(&format!("{name}/client")));
    let decide = |flags: &str, code| {
        let reply = it.sign_renewals(&requests.each_ref(), flags, code);
        [0, 1, 2].map(|at| reply["holders"][at]["decision"].clone())
    };
    decide("--yes --exclude alcie", 3);
    assert_eq!(decide("--yes --exclude alice", 11), ["excluded", "refused", "refused"]);
    assert_eq!(decide("--yes --include bob --include dave", 11), ["renew", "refused", "renew"]);
    assert_eq!(it.signed_certificates().len(), 2);
}

#[test]
fn an_installation_that_fails_halfway_leaves_a_working_certificate() {
    let it = Ceremony::assembled();
    it.admit("n1", "--service node-1");
    let old = it.load("n1");
    let next_pin = it.text("cert request --dir n1", "pin");
    it.ok("cert sign node-1.request --service node-1 --dir ca");

    // The certificate cannot be written.
    fs::create_dir(it.path("n1/tls.pem.new")).expect("an obstacle");
    assert!(!it.output("cert accept node-1.certificate --dir n1").status.success());
    assert_eq!(it.load("n1"), old);
    fs::remove_dir(it.path("n1/tls.pem.new")).expect("removed");

    // The command ends just after it has written the certificate.
    it.write("n1/tls.pem", &it.field("node-1.certificate", "certificate"));
    assert_eq!(it.load("n1").pin.to_string(), next_pin);
    assert_ne!(it.text("cert request --dir n1", "pin"), next_pin);
    assert_eq!(it.load("n1").pin.to_string(), next_pin);
    assert_eq!(it.read("n1/tls.key").matches("BEGIN").count(), 1);
}
