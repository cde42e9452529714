//! The history from which a joining member learns its key.

use std::assert_matches;

use quorate_core::Error;
use quorate_core::id::{Epoch, Purpose};
use quorate_core::keys::PublicKeyPackage;
use quorate_core::party::{PartyError, ReshareSpec};

use super::cluster::{Cluster, KEY};

const HISTORY: u8 = 3;
const JOINER: usize = 3;
/// As long as `KEY`, so that the frames of both keys have one layout.
const OTHER: &str = "second";

#[test]
fn a_joining_member_takes_only_the_named_key_and_only_from_a_dealer() {
    let (cluster, key) = Cluster::with_key(4, Purpose::Ed25519);
    let roster = cluster.roster(&[0, 1, 2]);
    let other = cluster
        .agree(&[0, 1, 2], async |party| party.generate(OTHER, Purpose::Ed25519, &roster, 2).await);
    let spec = |key: &PublicKeyPackage| {
        let dealers = [0, 1].map(|node| cluster.keys[node].identity.public());
        ReshareSpec::new(key.key_id(), Epoch(1), dealers, cluster.roster(&[0, JOINER]), 2).unwrap()
    };
    // Node 1 stays away, so every reshare ends in its handshake.
    let [genuine, foreign] = [(KEY, &key), (OTHER, &other)].map(|(name, key)| {
        cluster.call(&[0, JOINER], async |party| party.reshare(name, &spec(key)).await.is_ok());
        let sent = &cluster.network.borrow().sent;
        sent.iter().rfind(|sent| sent.bytes[1] == HISTORY).unwrap().bytes.clone()
    });
    let (body, package) = (6 + KEY.len(), genuine.len() - key.encode().len());
    for (case, sender, frame) in [
        ("genuine", 0, genuine.clone()),
        ("not a dealer", 2, genuine.clone()),
        ("another name", 0, [&foreign[..body], &genuine[body..]].concat()),
        ("another key", 0, [&genuine[..body], &foreign[body..]].concat()),
        (
            "another certificate",
            0,
            [&genuine[..body], &foreign[body..package], &genuine[package..]].concat(),
        ),
    ] {
        let errors = cluster.call(&[JOINER], async |party| {
            cluster.inject(cluster.id(sender), JOINER, frame.clone());
            party.reshare(KEY, &spec(&key)).await.unwrap_err()
        });
        assert_matches!(errors[0], PartyError::Protocol(Error::TimedOut { .. }), "{case}");
        let hello = cluster.network.borrow_mut().sent.pop().unwrap().bytes;
        let has_sharing = hello[body + 100] == 1;
        assert_eq!(has_sharing, case == "genuine", "{case}");
    }
}
