//! A failed check poisons the pair setup, whatever the caller or the disk does next.

use std::assert_matches;
use std::fs;
use std::sync::Arc;

use quorate_core::ecdsa::{Preprocessing, Setup};
use quorate_core::envelope::{Envelope, Header};
use quorate_core::id::{Epoch, PoolId, Purpose, SessionId};
use quorate_core::keys::PublicKeyPackage;
use quorate_core::pair::PairRecord;
use quorate_core::party::{PartyError, RecordStore as _};
use quorate_core::testing::rng;
use quorate_core::{DriveError, Error, Fault, Misuse, drive};

use super::cluster::{Cluster, Crash, FRAME_HEADER, KEY, envelope_of, now, sign};

/// Node 1 changes one bit of each message of this kind, and signs it again.
pub(super) fn cheat(cluster: &Cluster, kind: &'static str, byte: usize) {
    let (identity, roster) = (cluster.load(1).0.identity, cluster.roster(&[0, 1]));
    cluster.network.borrow_mut().tamper = Some(Box::new(move |from, frame| {
        if let Some(bytes) = envelope_of(frame, kind)
            && from == identity.public().node_id()
        {
            let envelope = Envelope::open(&roster, bytes).unwrap();
            let mut body = envelope.body().to_vec();
            body[byte] ^= 1;
            frame.truncate(FRAME_HEADER);
            frame.extend(Envelope::seal(&identity, envelope.header(), &body));
        }
    }));
}

/// The result at node 0 of a signature with `peer`.
fn sign_with(cluster: &Cluster, key: &PublicKeyPackage, peer: usize) -> Result<(), PartyError> {
    let signers = cluster.ids(&[0, peer]);
    let mut results = cluster.call(&[0, peer], async |party| sign(party, KEY, key, &signers).await);
    results.remove(0)
}

fn is_blocked<T>(cluster: &Cluster, result: &Result<T, PartyError>) -> bool {
    matches!(result, Err(PartyError::PeerBlocked(peer)) if *peer == cluster.id(1))
}

fn timed_out(result: &Result<(), PartyError>) -> bool {
    matches!(result, Err(PartyError::Protocol(Error::TimedOut { .. })))
}

#[test]
fn each_failed_check_blocks_the_peer_until_it_is_unblocked_and_refreshed() {
    let (cluster, key) = Cluster::with_key(3, Purpose::Ecdsa);
    let cheats = [("SIG/P1P", 100), ("SIG/P2", 100), ("SIG/S1", 160)];
    for ((kind, byte), epoch) in cheats.into_iter().zip(1..) {
        cheat(&cluster, kind, byte);
        let result = sign_with(&cluster, &key, 1);
        let Err(PartyError::Protocol(Error::Aborted(abort))) = &result else {
            panic!("{result:?}")
        };
        assert_eq!(abort.poisons(), Some(cluster.id(1)), "{kind}");
        assert_eq!(abort.fault == Fault::ExtensionCheck, epoch == 1);
        cluster.network.borrow_mut().tamper = None;

        let sent = cluster.sent(0, "SIG/").len();
        assert!(is_blocked(&cluster, &sign_with(&cluster, &key, 1)));
        assert!(is_blocked(&cluster, &now(cluster.open(0).refresh(KEY, Epoch(epoch)))));
        now(cluster.open(0).unblock(&cluster.id(1))).unwrap();
        assert!(is_blocked(&cluster, &sign_with(&cluster, &key, 1)));
        assert_eq!(cluster.sent(0, "SIG/").len(), sent);

        sign_with(&cluster, &key, 2).unwrap();
        cluster.agree(&[0, 1, 2], async |party| party.refresh(KEY, Epoch(epoch)).await);
        sign_with(&cluster, &key, 1).unwrap();
    }
}

#[test]
fn a_crash_before_the_poison_is_stored_does_not_hide_it() {
    let (cluster, key) = Cluster::with_key(3, Purpose::Ecdsa);
    cheat(&cluster, "SIG/P1P", 100);
    let (write, applied) = (2, false);
    cluster.crashes[0].replace(Some(Crash { write, applied }));
    assert_matches!(sign_with(&cluster, &key, 1), Err(PartyError::Store(_)));
    assert_eq!(cluster.records(0, "poison."), [""; 0]);
    assert!(is_blocked(&cluster, &sign_with(&cluster, &key, 1)));
    assert_eq!(cluster.records(0, "poison.").len(), 1);
}

#[test]
fn a_corrupt_key_stops_no_other_and_its_repair_hides_no_failed_check() {
    let (cluster, key) = Cluster::with_key(3, Purpose::Ecdsa);
    let (roster, signers) = (cluster.roster(&[0, 1]), cluster.ids(&[0, 1]));
    let other = cluster
        .agree(&[0, 1], async |party| party.generate("other", Purpose::Ecdsa, &roster, 2).await);
    cheat(&cluster, "SIG/P1P", 100);
    cluster.crashes[0].replace(Some(Crash { write: 2, applied: false }));
    assert_matches!(sign_with(&cluster, &key, 1), Err(PartyError::Store(_)));
    cluster.network.borrow_mut().tamper = None;

    for record in ["key.wallet", &cluster.records(0, "share.wallet.")[0]] {
        let intact = now(cluster.load(0).1.get(record)).unwrap().unwrap();
        now(cluster.load(0).1.put(record, &[1])).unwrap();
        cluster.agree(&[0, 1], async |party| sign(party, "other", &other, &signers).await);
        assert_matches!(sign_with(&cluster, &key, 1), Err(PartyError::CorruptRecord { .. }));
        now(cluster.load(0).1.put(record, &intact)).unwrap();
    }
    assert!(is_blocked(&cluster, &sign_with(&cluster, &key, 1)));
    assert!(cluster.records(0, "recheck.").is_empty());
}

#[test]
fn a_poison_that_the_store_refused_is_written_before_a_retry() {
    let (cluster, key) = Cluster::with_key(3, Purpose::Ecdsa);
    cheat(&cluster, "SIG/P2", 100);
    let (write, applied) = (2, false);
    cluster.crashes[0].replace(Some(Crash { write, applied }));
    let signers = cluster.ids(&[0, 1]);
    let results = cluster.call(&[0, 1], async |party| {
        let first = sign(party, KEY, &key, &signers).await;
        (first, sign(party, KEY, &key, &signers).await)
    });
    assert_matches!(results[0].0, Err(PartyError::Store(_)));
    assert!(is_blocked(&cluster, &results[0].1));
    assert_eq!(cluster.records(0, "poison.").len(), 1);
}

#[test]
fn drive_refuses_a_pair_record_that_it_has_seen_poisoned() {
    let cluster = Cluster::new(2);
    let (nodes, roster) = ([cluster.id(0), cluster.id(1)], cluster.roster(&[0, 1]));
    let pairs = PairRecord::deal(nodes, 1, &mut rng(1)).map(Arc::new);
    let preprocess = |run: u8| {
        let task = async |node: usize| {
            let setup = Setup {
                roster: roster.clone(),
                me: nodes[node],
                signers: nodes.into(),
                pool_id: PoolId::from_bytes([run; 32]),
                pairs: [(nodes[1 - node], Arc::clone(&pairs[node]))].into(),
            };
            let ((keys, mut store), mut channel) = (cluster.load(node), cluster.channel(node));
            let (identity, now_ms) = (Arc::new(keys.identity), cluster.network.borrow().now_ms);
            let rng = &mut rng(run.into());
            let started = Preprocessing::start(setup, identity, rng, now_ms, 1000).unwrap();
            match drive(started, &mut channel, &mut store).await {
                Err(DriveError::Protocol(error)) => Some(error),
                _ => None,
            }
        };
        cluster.run(&[0, 1], task).remove(0)
    };
    let (identity, keys) = (cluster.load(1).0.identity, roster.clone());
    cluster.network.borrow_mut().tamper = Some(Box::new(move |_, bytes| {
        let envelope = Envelope::open(&keys, bytes).unwrap();
        let mut body = envelope.body().to_vec();
        if envelope.header().from == nodes[1] && body.len() > 100 {
            body[100] ^= 1;
            *bytes = Envelope::seal(&identity, envelope.header(), &body);
        }
    }));
    assert_matches!(preprocess(1), Some(Error::Aborted(abort)) if abort.poisons().is_some());
    cluster.network.borrow_mut().tamper = None;
    assert_matches!(preprocess(2), Some(Error::Misuse(Misuse::InvalidSigners(_))));
}

#[test]
fn a_share_that_is_repaired_under_an_open_handle_is_checked_before_its_next_use() {
    let (cluster, key) = Cluster::with_key(3, Purpose::Ecdsa);
    cheat(&cluster, "SIG/P1P", 100);
    cluster.crashes[0].replace(Some(Crash { write: 2, applied: false }));
    assert_matches!(sign_with(&cluster, &key, 1), Err(PartyError::Store(_)));
    let path = cluster.path(0).join(&cluster.records(0, "share.")[0]);
    let intact = fs::read(&path).unwrap();
    fs::write(&path, [1]).unwrap();
    let (damaged, repair) = (path.clone(), move || fs::write(&path, &intact).unwrap());
    let on_send = repair.clone();
    cluster.network.borrow_mut().tamper = Some(Box::new(move |_, _| on_send()));
    assert!(is_blocked(&cluster, &sign_with(&cluster, &key, 1)));

    // A refresh would replace the pair setup that the check needs.
    fs::write(damaged, [1]).unwrap();
    let mut party = cluster.open(0);
    repair();
    assert!(is_blocked(&cluster, &now(party.refresh(KEY, Epoch(1)))));
}

#[test]
fn a_second_extension_does_not_replace_the_one_that_is_stored_for_the_recheck() {
    let (cluster, key) = Cluster::two_of_two(Purpose::Ecdsa);
    let (identity, roster) = (cluster.load(1).0.identity, cluster.roster(&[0, 1]));
    let (peer, mut second) = (cluster.id(1), Vec::new());
    cluster.network.borrow_mut().tamper = Some(Box::new(move |from, frame| {
        if let Some(bytes) = envelope_of(frame, "SIG/P1P").filter(|_| from == peer) {
            let first = Envelope::open(&roster, bytes).unwrap();
            second = Envelope::seal(&identity, first.header(), b"nothing to check");
        } else if from == peer && envelope_of(frame, "SIG/P2").is_some() {
            frame.truncate(FRAME_HEADER);
            frame.append(&mut second);
        }
    }));
    assert!(timed_out(&sign_with(&cluster, &key, 1)));

    let stored = now(cluster.load(0).1.get(&format!("recheck.{peer}"))).unwrap().unwrap();
    let network = cluster.network.borrow();
    let frames = network.sent.iter().filter(|sent| sent.from == peer);
    let extensions = frames.filter_map(|sent| envelope_of(&sent.bytes, "SIG/P1P"));
    let is_stored = |bytes: &[u8]| stored.windows(bytes.len()).any(|part| part == bytes);
    assert_eq!(extensions.map(is_stored).collect::<Vec<_>>(), [true, false]);
}

#[test]
fn an_extension_of_another_session_is_not_stored_for_the_recheck() {
    let (cluster, key) = Cluster::two_of_two(Purpose::Ecdsa);
    let (identity, roster) = (cluster.load(1).0.identity, cluster.roster(&[0, 1]));
    let peer = cluster.id(1);
    cluster.network.borrow_mut().tamper = Some(Box::new(move |from, frame| {
        if let Some(bytes) = envelope_of(frame, "SIG/P1P").filter(|_| from == peer) {
            let envelope = Envelope::open(&roster, bytes).unwrap();
            let header = Header { session: SessionId::from_bytes([9; 32]), ..*envelope.header() };
            frame.truncate(FRAME_HEADER);
            frame.extend(Envelope::seal(&identity, &header, envelope.body()));
        }
    }));
    assert!(timed_out(&sign_with(&cluster, &key, 1)));
    assert_eq!([0, 1].map(|node| cluster.records(node, "recheck.").len()), [0, 1]);
}
