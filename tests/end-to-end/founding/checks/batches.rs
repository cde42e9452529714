//! Commands that handle several parties at once.

use std::fs;

use quorate_testkit::edit::EditText as _;

use super::{Ceremony, FOUNDERS};

#[test]
fn a_batch_is_signed_only_if_it_is_confirmed_and_every_request_is_acceptable() {
    let it = Ceremony::assembled();
    let sign = |more: &str| format!("cert sign {FOUNDERS} {more} --dir ca");
    it.refused(&sign(""), 2, "confirmation required");
    it.refused(&sign("--service node-1"), 2, "one request file");
    it.refused(&sign("n1.request --yes"), 3, "the same holder");
    it.party("governor eve", "");
    it.refused(&sign("eve.request --yes"), 3, "does not match the cluster file");
    let code = it.party("operator olga", "")["code"].as_str().expect("a code").to_owned();
    it.refused(&sign(&format!("olga.request --code {code}")), 10, "another request code");
    // The right code does not show that its owner asked for the agreed role.
    it.refused(
        &format!("cert sign olga.request --code {code} --dir ca"),
        2,
        "confirmation required",
    );
    assert!(!it.path("ca/ca/issued").exists() && !it.path("n1.certificate").exists());

    it.ok(&format!("cert sign olga.request --code {code} --yes --dir ca"));
    let signed = it.ok(&sign("--yes"));
    let issued = signed["issued"].as_array().expect("a list").iter();
    let names: Vec<&str> = issued.map(|one| one["who"].as_str().expect("a name")).collect();
    assert_eq!(names, ["node-1", "node-2", "node-3", "coordinator", "alice", "bob"]);
    it.ok(&sign("--yes"));

    // A batch gives no known holder another key, and readmits no revoked one.
    it.forge("n1.request", str::to_owned);
    it.refused("cert sign forged.request --yes --dir ca", 8, "already has another key");
    // The same for a service that has a directory at the CA, as after `cluster init`, but no record.
    fs::create_dir(it.path("ca/node-1")).expect("a directory");
    fs::rename(it.path("ca/ca/issued/node-1.service.pem"), it.path("ca/node-1/tls.pem"))
        .expect("moved");
    it.refused("cert sign forged.request --yes --dir ca", 8, "already has another key");
    it.ok("cert revoke bob --dir ca");
    it.refused(&sign("--yes"), 8, "was revoked");
}

#[test]
fn several_files_are_accepted_only_if_all_pass_with_one_fingerprint() {
    let it = Ceremony::assembled();
    let agreed = it.text(&format!("cert sign {FOUNDERS} --yes --dir ca"), "fingerprint");
    let accept = |files: &str| format!("setup accept {files} --fingerprint {agreed}");
    it.write("other", &it.read("alice.certificate").edit("min = 2", "min = 1"));
    it.refused(&accept("n1.certificate other"), 2, "one --dir for each file");
    it.refused(&accept("n1.certificate other --dir n1 --dir alice"), 10, "different fingerprints");
    it.refused(&accept("n1.certificate n2.certificate --dir n1 --dir n3"), 10, "for another key");
    assert!(!it.path("n1/cluster.toml").exists());

    let both = "n1.certificate alice.certificate";
    assert_eq!(it.text(&format!("setup review {both}"), "own_entry"), "node 1, governor alice");
    it.ok(&accept(both));
    assert!(it.path("n1/tls.pem").exists() && it.path("alice/client/tls.pem").exists());
    let updated = it.ok(&accept("ca/cluster.toml --dir n1 --dir alice"));
    assert_eq!(updated["parties"][1]["dir"], "alice");
}

#[test]
fn a_host_with_one_bad_name_gets_no_keys() {
    let it = Ceremony::empty();
    let host = "setup host --cluster-id c-1 --node north";
    it.refused(&format!("{host} --governor north"), 2, "two parties are named north");
    it.refused(&format!("{host} --operator all"), 3, "reserved");
    assert!(!it.path("north").exists());
}
