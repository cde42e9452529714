//! Standalone subcommands: the load generator and evidence verification.

use quorate_core::{
    envelope::{Envelope, Header, Kind, Recipient},
    evidence::Evidence,
    id::{PartyIndex, SessionId},
    identity::{ExchangeKey, IdentityKey},
    roster::{Member, Roster},
};
use quorate_policy::cluster::{ClusterFile, NodeEntry};
use rand_core::UnwrapErr;
use serde_json::Value;

use crate::verbs::{ok, quorate, run_ok};

#[test]
fn bench_measures_a_cluster_of_its_own() {
    let home = tempfile::tempdir().expect("a temporary directory");
    let told = run_ok(home.path(), "cluster bench --local --requests 20 --concurrency 4");
    assert_eq!((&told["signed"], &told["failed"]), (&20.into(), &0.into()));
    assert!(told["latency_ms"]["p50"].as_f64().is_some_and(|ms| ms > 0.0));
    assert!(told["mean_ms"]["total"].as_f64().is_some_and(|ms| ms > 0.0));
}

#[test]
fn bench_pays_over_http() {
    let home = tempfile::tempdir().expect("a temporary directory");
    let line = ["cluster", "bench", "--http", "--tokens", "--json", "--requests", "10"];
    let told = ok(&quorate(home.path(), &line));
    assert_eq!(told["transport"], "http-tokens");
    assert_eq!(told["signed"], 10);
}

#[test]
fn evidence_blames_only_a_node_that_equivocated() {
    let home = tempfile::tempdir().expect("a temporary directory");
    run_ok(home.path(), "cluster init --dir .");
    let mut rng = UnwrapErr(getrandom::SysRng);
    let identities: Vec<_> = (0..3).map(|_| IdentityKey::generate(&mut rng)).collect();
    let mut members = Vec::new();
    let mut nodes = Vec::new();
    for (index, identity) in (1..).zip(&identities) {
        let exchange = ExchangeKey::generate(&mut rng).public();
        members.push(Member {
            index: PartyIndex::new(index).expect("an index"),
            identity: identity.public(),
            exchange,
        });
        nodes.push(NodeEntry { index, identity: *identity.public().as_bytes(), exchange });
    }
    let path = home.path().join("cluster.toml");
    let mut file = ClusterFile::parse(&std::fs::read(&path).expect("the file")).expect("a cluster");
    file.nodes = nodes;
    std::fs::write(&path, file.render()).expect("written");

    let roster = Roster::new(members).expect("a roster");
    let header = Header {
        kind: Kind::DkgRound1,
        session: SessionId::from_bytes([7; 32]),
        round: 1,
        from: identities[1].public().node_id(),
        to: Recipient::Everyone,
    };
    let said = |body: &[u8]| {
        let bytes = Envelope::seal(&identities[1], &header, body);
        Envelope::open(&roster, &bytes).expect("a message of node 2")
    };
    let evidence = Evidence::equivocation(&said(b"one"), &said(b"two")).encode();
    let verify = |bytes: &[u8]| {
        std::fs::write(home.path().join("evidence.bin"), bytes).expect("written");
        quorate(home.path(), &["audit", "evidence", "verify", "evidence.bin", "--json"])
    };
    let told = ok(&verify(&evidence));
    assert_eq!((&told["holds"], &told["node"]), (&Value::Bool(true), &2.into()));
    ok(&verify(hex::encode(&evidence).as_bytes()));

    let twice = Evidence::equivocation(&said(b"one"), &said(b"one")).encode();
    assert_eq!(verify(&twice).status.code(), Some(11), "two equal messages are not equivocation");
    for at in (0..evidence.len()).step_by(11) {
        let mut changed = evidence.clone();
        changed[at] ^= 1;
        assert_eq!(verify(&changed).status.code(), Some(11), "byte {at} changed");
    }
}
