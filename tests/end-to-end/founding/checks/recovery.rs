//! `quorate setup` after the loss of a node's directory, the coordinator's key, the CA or all
//! governance records.

use serde_json::{Value, json};

use super::{Ceremony, JOIN};

/// The first three words of each line that a review marks as changed.
fn changed(review: &Value) -> Vec<String> {
    let lines = review["changes"].as_array().expect("changes").iter();
    let words = lines.map(|line| line.as_str().expect("a line").split_whitespace().take(3));
    words.map(|words| words.collect::<Vec<_>>().join(" ")).collect()
}

impl Ceremony {
    /// Recreates the directory of node 1 as `r1`.
    fn recreate_node(&self) {
        self.party("node r1", "--restore 1 --from out/cluster.toml");
    }

    /// Assembles a changed cluster file and gives it to the CA.
    fn reassemble(&self, arguments: &str) -> Value {
        let reply =
            self.ok(&format!("setup assemble {arguments} --from out/cluster.toml --out new"));
        self.write("ca/cluster.toml", &self.read("new/cluster.toml"));
        reply
    }
}

#[test]
fn a_lost_node_directory_and_coordinator_key_are_replaced() {
    let it = Ceremony::assembled();
    let restore = "setup node r1 --dir r1 --from out/cluster.toml";
    it.refused(&format!("{restore} --cluster-id {} --restore 4", it.id), 3, "has no node 4");
    it.refused(&format!("{restore} --cluster-id c-other --restore 1"), 3, "has no node 1");
    assert!(!it.path("r1").exists());
    it.recreate_node();
    it.party("coordinator next", "--address localhost:7444");

    let assemble = "setup assemble --from out/cluster.toml --out new";
    it.refused(&format!("{assemble} n1.request"), 3, "is for a new node");
    it.refused(&format!("{assemble} alice.request"), 2, "needs --genesis-min");
    assert_eq!(it.reassemble("r1.request next.request")["policy"], Value::Null);
    it.refused("cert sign r1.request --service node-2 --dir ca", 3, "does not match");
    it.admit("next", "--service coordinator");

    // The recreated directory refuses whatever a running node would.
    it.ok("cert sign r1.request --service node-1 --dir ca");
    let intruder = it.text("approver keygen eve", "public_key");
    for (owner, key, what) in [("n2", "identity", "an existing node"), ("bob", "key", "governors")]
    {
        let honest = it.field(&format!("{owner}.request"), key);
        it.write("bad.certificate", &it.read("r1.certificate").replace(&honest, &intruder));
        it.refused("setup review bad.certificate --dir r1", 10, what);
    }
    let expected = ["REMOVED", "ADDED"]
        .map(|change| ["address", "pin"].map(|what| format!("{change} coordinator {what}")));
    assert_eq!(changed(&it.ok("setup review r1.certificate --dir r1")), expected.concat());
    it.admit("r1", "--service node-1");
    assert!(it.read("r1/node.toml").contains("index = 1"));
    for file in ["store.key", "tls.key", "tls.pem", "ca.pem", "crl.pem"] {
        assert!(it.path("r1").join(file).exists(), "node.toml names {file}");
    }
    assert!(!it.path("r1/node.db").exists());
}

#[test]
fn new_first_governors_need_their_flag_and_the_same_nodes() {
    let it = Ceremony::assembled();
    for (name, holder) in [("n2", "--service node-2"), ("alice", "--approver alice")] {
        it.admit(name, holder);
    }
    it.recreate_node();
    it.party("governor dave", "");
    it.reassemble("alice.request dave.request --genesis-min 2");
    assert!(it.read("new/policy.toml").contains("dave"));
    let agreed = it.text("cert sign r1.request --service node-1 --dir ca", "fingerprint");

    let (honest, intruder) = (it.field("alice.request", "key"), it.field("bob.request", "key"));
    it.write("bad.toml", &it.read("new/cluster.toml").replace(&honest, &intruder));
    it.refused("setup review bad.toml --dir alice --new-governors", 10, "a key that is not yours");
    let alice = it.ok("setup review new/cluster.toml --dir alice --new-governors");
    assert_eq!(alice["own_entry"], "governor alice");

    for target in ["r1.certificate --dir r1", "new/cluster.toml --dir n2"] {
        let accept = format!("setup accept {target} --fingerprint {agreed}");
        it.refused(&accept, 10, "pass --new-governors");
        it.refused(&format!("{accept} --new-ca"), 10, "pass --new-governors");
        let accepted = it.ok(&format!("{accept} --new-governors"));
        assert_eq!(changed(&accepted), ["REMOVED governor bob/key", "ADDED governor dave/key"]);
    }
    assert_eq!(it.read("r1/cluster.toml"), it.read("new/cluster.toml"));

    it.party("node n4", JOIN);
    it.ok("node enroll --minority-threshold --dir ca --from n4.request");
    it.refused("setup review ca/cluster.toml --dir alice --new-governors", 10, "also adds a node");
}

#[test]
fn a_lost_ca_is_replaced_only_with_its_flag_and_a_certificate_for_this_host() {
    let it = Ceremony::assembled();
    it.admit("n1", "--service node-1");
    it.admit("n2", "--service node-2");
    let made = it.ok(&format!("setup ca --dir second --cluster-id {}", it.id));
    assert_eq!(made["cluster_id"], json!(it.id));
    it.write("second/cluster.toml", &it.read("n1/cluster.toml"));
    it.ok("cert request --dir n1");
    let agreed = it.text("cert sign node-1.request --service node-1 --dir second", "fingerprint");

    let accept = format!("setup accept node-1.certificate --fingerprint {agreed}");
    it.refused(&format!("{accept} --dir n1"), 10, "names another CA");
    it.refused(&format!("{accept} --dir n2 --new-ca"), 10, "for another key");
    let accepted = it.ok(&format!("{accept} --dir n1 --new-ca"));
    assert_eq!(changed(&accepted), ["REMOVED CA SHA-256", "ADDED CA SHA-256"]);
    assert_eq!(it.text("setup review --dir n1", "fingerprint"), agreed);
    assert!(!it.path("n1/tls.next.key").exists());
    it.ok("check-config n1/node.toml");
}
