//! Operations, catch-up and refusals.

use std::assert_matches;
use std::fs;

use quorate_core::frost::{SigningRequest, Tweak};
use quorate_core::id::{Epoch, Purpose};
use quorate_core::keys::PublicKeyPackage;
use quorate_core::lineage::{LineageRefusal, Sharing};
use quorate_core::party::{PartyError, RecordStore as _, ReshareSpec};
use quorate_core::{Error, Misuse, Rejection};

use super::cluster::{Cluster, Crash, KEY, TIMEOUT_MS, TestParty, envelope_of, now, sign};

const ALL: &[usize] = &[0, 1, 2];

fn spec(
    cluster: &Cluster,
    key: &PublicKeyPackage,
    dealers: &[usize],
    (threshold, members): (u16, &[usize]),
) -> ReshareSpec {
    let dealers = dealers.iter().map(|node| cluster.keys[*node].identity.public());
    let (epoch, roster) = (Epoch(key.epoch().0 + 1), cluster.roster(members));
    ReshareSpec::new(key.key_id(), epoch, dealers, roster, threshold).unwrap()
}

fn refresh(cluster: &Cluster, epoch: u32) -> PublicKeyPackage {
    cluster.agree(ALL, async |party| party.refresh(KEY, Epoch(epoch)).await)
}

#[test]
fn every_scheme_signs_before_and_after_a_change_of_committee() {
    for purpose in [Purpose::Ed25519, Purpose::Bip340, Purpose::EcdsaRaw] {
        let (cluster, first) = Cluster::with_key(5, purpose);
        let signers = cluster.ids(&[0, 2]);
        cluster.agree(&[0, 2], async |party| sign(party, KEY, &first, &signers).await);

        // Node 0 deals and leaves, node 2 is offline, nodes 3 and 4 join.
        let spec = spec(&cluster, &first, &[0, 1], (3, &[1, 3, 4]));
        let moved = cluster.agree(&[0, 1, 3, 4], async |party| party.reshare(KEY, &spec).await);
        let signers = cluster.ids(&[1, 3, 4]);
        cluster.agree(&[1, 3, 4], async |party| sign(party, KEY, &first, &signers).await);

        cluster.run(&[1, 2], async |node| match node {
            1 => cluster.open(1).serve(TIMEOUT_MS).await.unwrap(),
            _ => assert_eq!(cluster.open(2).sync(KEY).await.unwrap(), moved),
        });
        for node in [0, 2] {
            assert_eq!(cluster.records(node, "share."), [""; 0]);
            let mut party = cluster.open(node);
            assert!(now(party.lineage(KEY)).unwrap().held().is_empty());
            assert_matches!(now(party.share(KEY)), Err(PartyError::NoShare(_)));
            assert_eq!(now(party.roster(KEY)).unwrap(), cluster.roster(&[1, 3, 4]));
        }
    }
}

#[test]
fn consecutive_operations_need_no_pause_and_no_timeout() {
    let (cluster, first) = Cluster::with_key(3, Purpose::Ed25519);
    let (two, three) = (cluster.ids(&[0, 1]), cluster.ids(ALL));
    for order in [[0, 1, 2], [2, 1, 0], [1, 2, 0]] {
        cluster.agree(&order, async |party| {
            let epoch = party.sync(KEY).await?.epoch();
            party.sync(KEY).await?;
            if two.contains(&party.node_id()) {
                sign(party, KEY, &first, &two).await?;
                sign(party, KEY, &first, &two).await?;
            }
            party.refresh(KEY, Epoch(epoch.0 + 1)).await?;
            sign(party, KEY, &first, &three).await?;
            assert_eq!(party.key_names().await?, [KEY]);
            Ok(())
        });
    }
    assert_eq!(cluster.network.borrow().now_ms, 0);
}

#[test]
fn a_signer_that_missed_a_certificate_catches_up_and_signs() {
    let (cluster, first) = Cluster::with_key(3, Purpose::Bip340);
    let (write, applied) = (3, false);
    cluster.crashes[2].replace(Some(Crash { write, applied }));
    let results = cluster.call(ALL, async |party| party.refresh(KEY, Epoch(1)).await.is_ok());
    assert_eq!(results, [true, true, false]);
    assert_eq!(cluster.records(2, "share.").len(), 2);
    let signers = cluster.ids(&[0, 2]);
    cluster.agree(&[0, 2], async |party| sign(party, KEY, &first, &signers).await);
    assert_eq!(cluster.records(2, "share.").len(), 1);
}

#[test]
fn a_joining_member_that_missed_the_certificate_gets_it_by_sync() {
    let (cluster, first) = Cluster::with_key(4, Purpose::Ed25519);
    let spec = spec(&cluster, &first, &[0, 1], (2, &[0, 3]));
    let (write, applied) = (3, false);
    cluster.crashes[3].replace(Some(Crash { write, applied }));
    let results = cluster.call(&[0, 1, 3], async |party| party.reshare(KEY, &spec).await.is_ok());
    assert_eq!(results, [true, true, false]);
    let public = cluster.agree(&[0, 3], async |party| party.sync(KEY).await);
    assert_eq!(public.epoch(), Epoch(1));
}

#[test]
fn sync_takes_a_missing_certificate_from_a_member_of_the_new_committee() {
    let (cluster, first) = Cluster::with_key(4, Purpose::Ed25519);
    let spec = spec(&cluster, &first, &[0, 1], (2, &[0, 3]));
    cluster.crashes[0].replace(Some(Crash { write: 3, applied: false }));
    cluster.call(&[0, 1, 3], async |party| party.reshare(KEY, &spec).await);
    // Node 0 knows only the old committee, whose other members have gone.
    let public = cluster.agree(&[0, 3], async |party| party.sync(KEY).await);
    assert_eq!(public.epoch(), Epoch(1));
}

#[test]
fn a_former_member_rejoins_several_epochs_later() {
    let (cluster, mut public) = Cluster::with_key(3, Purpose::Ed25519);
    for members in [&[0, 1], &[0, 1], &[0, 1], &[0, 1], ALL] {
        let spec = spec(&cluster, &public, &[0, 1], (2, members));
        public = cluster.agree(members, async |party| party.reshare(KEY, &spec).await);
    }
    let signers = cluster.ids(&[1, 2]);
    cluster.agree(&[1, 2], async |party| sign(party, KEY, &public, &signers).await);
}

#[test]
fn a_stale_signer_names_both_sharings_and_sends_nothing_of_its_share() {
    let (cluster, first) = Cluster::with_key(3, Purpose::Ecdsa);
    let spec = spec(&cluster, &first, &[0, 1], (2, &[0, 1]));
    let second = cluster.agree(&[0, 1], async |party| party.reshare(KEY, &spec).await);
    // Certificates get lost: history frames are of type 3.
    cluster.network.borrow_mut().tamper = Some(Box::new(|_, frame| {
        if frame[1] == 3 {
            frame.clear();
        }
    }));
    let signers = cluster.ids(&[0, 2]);
    let results = cluster.call(&[0, 2], async |party| sign(party, KEY, &first, &signers).await);
    let (old, new) = (Sharing::of(&first), Sharing::of(&second));
    for (result, expected) in results.into_iter().zip([(&new, &old), (&old, &new)]) {
        let error = result.unwrap_err();
        let PartyError::SharingMismatch { local, remote, .. } = &error else { panic!("{error}") };
        assert_eq!(local.as_deref().zip(remote.as_deref()), Some(expected));
        let text = error.to_string();
        assert!(text.contains(&old.to_string()) && text.contains(&new.to_string()));
    }
    assert!(cluster.sent(0, "SIG/").is_empty() && cluster.sent(2, "SIG/").is_empty());
}

#[test]
fn two_sharings_for_one_attempt_stop_the_key_and_erase_nothing() {
    let (cluster, first) = Cluster::with_key(4, Purpose::Ed25519);
    let copy = |node| -> Vec<_> {
        let files = fs::read_dir(cluster.path(node)).unwrap();
        let paths = files.map(|file| file.unwrap().path());
        paths.map(|path| (fs::read(&path).unwrap(), path)).collect()
    };
    let backups = [copy(0), copy(1)].concat();
    refresh(&cluster, 1);
    // Two nodes that were restored from copies sign another sharing 1.0.
    for (bytes, path) in backups {
        fs::write(path, bytes).unwrap();
    }
    let spec = spec(&cluster, &first, &[0, 1], (2, &[0, 1]));
    cluster.agree(&[0, 1], async |party| party.reshare(KEY, &spec).await);
    let signers = cluster.ids(&[0, 2]);
    let mut results = cluster.call(&[0, 2], async |party| sign(party, KEY, &first, &signers).await);
    results.push(now(sign(&mut cluster.open(2), KEY, &first, &signers)));
    for result in results {
        assert_matches!(result, Err(PartyError::Lineage(LineageRefusal::Conflict { .. })));
    }
    assert_eq!(cluster.records(2, "share.").len(), 1);
    assert_eq!(cluster.records(2, "conflict."), ["conflict.wallet"]);
}

#[test]
fn a_node_follows_a_deep_fork_and_retains_its_share_until_told() {
    let (cluster, first) = Cluster::with_key(3, Purpose::Ed25519);
    let lineage = |node| now(cluster.open(node).lineage(KEY)).unwrap();
    assert!(lineage(2).requires_possession_proofs());
    let miss_certificate = || {
        for node in [0, 1] {
            let (write, applied) = (3, false);
            cluster.crashes[node].replace(Some(Crash { write, applied }));
        }
    };
    // Nodes 0 and 1 sign attempt 0 without learning its certificate, and are then copied.
    miss_certificate();
    cluster.call(ALL, async |party| party.refresh(KEY, Epoch(1)).await);
    let files = [0, 1].map(|node| fs::read_dir(cluster.path(node)).unwrap());
    let paths = files.into_iter().flatten().map(|file| file.unwrap().path());
    let copies: Vec<_> = paths.map(|path| (fs::read(&path).unwrap(), path)).collect();
    (2..=3).for_each(|epoch| drop(refresh(&cluster, epoch)));
    for (bytes, path) in copies {
        fs::write(path, bytes).unwrap();
    }
    // The copies continue without node 2, with a higher attempt in every epoch.
    let mut public = first;
    for _ in 1..=4 {
        let spec = spec(&cluster, &public, &[0, 1], (2, &[0, 1]));
        miss_certificate();
        cluster.call(&[0, 1], async |party| party.reshare(KEY, &spec).await);
        public = cluster.agree(&[0, 1], async |party| party.reshare(KEY, &spec).await);
    }
    let held = lineage(2).sharing();
    cluster.run(&[0, 2], async |node| match node {
        0 => cluster.open(0).serve(TIMEOUT_MS).await.unwrap(),
        _ => assert_eq!(cluster.open(2).sync(KEY).await.unwrap(), public),
    });
    assert_eq!(cluster.records(2, "share.").len(), 1);
    assert_eq!(now(cluster.open(2).erase_retained(KEY)).unwrap(), [held]);
    assert!(cluster.records(2, "share.").is_empty());
}

#[test]
fn a_reshare_spec_has_one_encoding() {
    let (cluster, first) = Cluster::with_key(3, Purpose::Ed25519);
    let spec = spec(&cluster, &first, &[0, 1], (3, ALL));
    let mut bytes = spec.encode();
    assert_eq!(ReshareSpec::decode(&bytes).unwrap(), spec);
    assert_eq!(spec.threshold(), 3);
    let end = bytes.len();
    for length in [0, 40, end - 32, end - 1] {
        assert!(ReshareSpec::decode(&bytes[..length]).is_err());
    }
    assert!(ReshareSpec::decode(&[&bytes[..], &bytes[end - 32..]].concat()).is_err());
    bytes[end - 64..].rotate_left(32);
    assert!(ReshareSpec::decode(&bytes).is_err());
}

#[test]
fn an_outsider_gets_no_history() {
    let (cluster, first) = Cluster::with_key(4, Purpose::Ed25519);
    let spec = spec(&cluster, &first, &[0, 1], (2, &[0, 3]));
    let before = cluster.network.borrow().sent.len();
    cluster.run(&[0, 3], async |node| match node {
        0 => cluster.open(0).serve(TIMEOUT_MS).await.unwrap(),
        _ => drop(cluster.open(3).reshare(KEY, &spec).await.unwrap_err()),
    });
    let network = cluster.network.borrow();
    assert!(network.sent[before..].iter().all(|sent| sent.from == cluster.id(3)));
}

#[test]
fn an_outsider_gets_no_frame_from_a_party_in_a_reshare() {
    let (cluster, first) = Cluster::with_key(4, Purpose::Ed25519);
    let spec = spec(&cluster, &first, &[0, 1], (2, &[0, 3]));
    cluster.network.borrow_mut().sent.clear();
    cluster.run(&[0, 3], async |node| match node {
        0 => cluster.open(0).refresh(KEY, Epoch(1)).await.unwrap_err(),
        _ => cluster.open(3).reshare(KEY, &spec).await.unwrap_err(),
    });
    let network = cluster.network.borrow();
    let own = network.sent.iter().filter(|sent| sent.from == cluster.id(0));
    assert_eq!(own.count(), 2, "a hello for each other member");
}

#[test]
fn a_signer_cannot_pass_off_the_commitment_of_another() {
    let (cluster, key) = Cluster::two_of_two(Purpose::Ed25519);
    let (signers, mut first) = (cluster.ids(&[0, 1]), None);
    cluster.network.borrow_mut().tamper = Some(Box::new(move |_, frame| {
        if envelope_of(frame, "FROST.C").is_some() {
            *frame = first.get_or_insert_with(|| frame.clone()).clone();
        }
    }));
    let results = cluster.call(&[0, 1], async |party| sign(party, KEY, &key, &signers).await);
    assert!(results.iter().any(|result| {
        matches!(result, Err(PartyError::InvalidMessage { source: Rejection::WrongSender, .. }))
    }));
}

#[test]
fn a_share_of_another_generation_stays_until_all_members_have_reshared() {
    let cluster = Cluster::new(3);
    let roster = cluster.roster(ALL);
    let generate =
        async |party: &mut TestParty| party.generate(KEY, Purpose::Ed25519, &roster, 2).await;
    for crash in &cluster.crashes {
        crash.replace(Some(Crash { write: 2, applied: false }));
    }
    cluster.call(ALL, generate);
    let unfinished = cluster.records(0, "share.wallet.0.");
    assert_eq!(unfinished.len(), 1);
    let mut public = cluster.agree(ALL, generate);
    for (members, kept) in [(&[0, 1][..], unfinished), (ALL, Vec::new())] {
        let spec = spec(&cluster, &public, &[0, 1], (2, members));
        public = cluster.agree(members, async |party| party.reshare(KEY, &spec).await);
        assert_eq!(cluster.records(0, "share.wallet.0."), kept);
    }
}

#[test]
fn a_peer_cannot_use_up_the_attempts_of_an_epoch() {
    let (cluster, _) = Cluster::with_key(3, Purpose::Ed25519);
    // Every hello asks for the last attempt, the field that precedes the 41 bytes of its sharing.
    cluster.network.borrow_mut().tamper = Some(Box::new(|_, frame| {
        if frame[1] == 1 {
            let end = frame.len() - 41;
            frame[end - 4..end].fill(0xFF);
        }
    }));
    for result in cluster.call(ALL, async |party| party.refresh(KEY, Epoch(1)).await) {
        assert_matches!(result, Err(PartyError::AttemptTooHigh(_)));
    }
}

#[test]
fn refreshing_another_key_keeps_a_raised_attempt_margin() {
    let (cluster, _) = Cluster::with_key(3, Purpose::Ed25519);
    let roster = cluster.roster(ALL);
    cluster.agree(ALL, async |party| party.generate("other", Purpose::Ed25519, &roster, 2).await);
    // Hellos for the first key ask for an attempt between one and two margins ahead.
    cluster.network.borrow_mut().tamper = Some(Box::new(|_, frame| {
        if frame[1] == 1 && frame.windows(KEY.len()).any(|name| name == KEY.as_bytes()) {
            let end = frame.len() - 41;
            frame[end - 4..end].copy_from_slice(&1500_u32.to_be_bytes());
        }
    }));
    cluster.agree(ALL, async |party| {
        let refused = party.refresh(KEY, Epoch(1)).await;
        assert_matches!(refused, Err(PartyError::AttemptTooHigh(_)));
        party.refresh("other", Epoch(1)).await?;
        party.refresh(KEY, Epoch(1)).await
    });
}

#[test]
fn joining_a_key_keeps_the_pending_share_of_another_key_with_its_name() {
    let (cluster, first) = Cluster::with_key(5, Purpose::Ed25519);
    let roster = cluster.roster(&[3, 4]);
    cluster.agree(&[3, 4], async |party| party.generate(KEY, Purpose::Ed25519, &roster, 2).await);
    // Node 3 has voted for that key but, as after a crash, has not stored its certificate.
    now(cluster.load(3).1.erase("key.wallet")).unwrap();
    let pending = cluster.records(3, "share.wallet.0.");
    assert_eq!(pending.len(), 1);

    let spec = spec(&cluster, &first, &[0, 1], (2, &[0, 1, 3]));
    cluster.agree(&[0, 1, 3], async |party| party.reshare(KEY, &spec).await);
    assert_eq!(cluster.records(3, "share.wallet.0."), pending);
    assert!(cluster.records(0, "share.wallet.0.").is_empty());
}

#[test]
fn truncated_frames_fail_an_operation_without_harm() {
    let (cluster, first) = Cluster::with_key(3, Purpose::Ed25519);
    let (sender, signers) = (cluster.id(0), cluster.ids(&[0, 1]));
    for length in [0, 1, 2, 5, 33, 100, 200] {
        cluster.network.borrow_mut().tamper = Some(Box::new(move |from, frame| {
            if from == sender {
                frame.truncate(length);
            }
        }));
        let results = cluster.call(&[0, 1], async |party| sign(party, KEY, &first, &signers).await);
        assert!(results[1].is_err(), "{length}");
    }
    cluster.network.borrow_mut().tamper = None;
    refresh(&cluster, 1);
}

#[test]
fn different_messages_and_absent_peers_are_named() {
    let (cluster, _) = Cluster::with_key(3, Purpose::Ed25519);
    let signers = cluster.ids(&[0, 1]);
    let sign_own_name = async |party: &mut TestParty| {
        let message = party.node_id().as_bytes().to_vec();
        let request = SigningRequest::new(Purpose::Ed25519, message, Tweak::None).unwrap();
        party.sign(KEY, &signers, &request).await.unwrap_err()
    };
    let errors = cluster.call(&[0, 1], sign_own_name);
    assert_matches!(errors[0], PartyError::OperationMismatch(peer) if peer == signers[1]);
    assert!(cluster.sent(0, "FROST").is_empty());
    let errors = cluster.call(&[0], sign_own_name);
    let missing = [signers[1]].into();
    assert_matches!(
        &errors[0],
        PartyError::Protocol(error) if *error == Error::TimedOut { missing }
    );
}

#[test]
fn wrong_arguments_are_refused() {
    let (cluster, first) = Cluster::with_key(3, Purpose::Ed25519);
    let (roster, ids) = (cluster.roster(ALL), cluster.ids(ALL));
    let mut party = cluster.open(0);
    let mut generate = |name, purpose| now(party.generate(name, purpose, &roster, 2));
    assert_eq!(generate(KEY, Purpose::Ed25519).unwrap(), first);
    assert_matches!(generate(KEY, Purpose::Bip340), Err(PartyError::NameTaken(_)));
    for name in ["", "../x", "a.b", "A", &"x".repeat(65)] {
        assert_matches!(now(party.sync(name)), Err(PartyError::InvalidName));
    }
    assert_matches!(now(party.sync("other")), Err(PartyError::UnknownKey(_)));
    for signers in [&ids[..1], &[ids[0], ids[0]], &ids[1..]] {
        let result = now(sign(&mut party, KEY, &first, signers));
        let Err(PartyError::Protocol(Error::Misuse(misuse))) = result else { panic!("{result:?}") };
        assert_matches!(misuse, Misuse::InvalidSigners(_) | Misuse::NotAMember);
    }
    drop(party);

    let skipped = cluster.call(ALL, async |party| party.refresh(KEY, Epoch(2)).await);
    assert_matches!(skipped[0], Err(PartyError::EpochMismatch { .. }));
    refresh(&cluster, 1);
    let other = spec(&cluster, &first, &[0, 1], (3, ALL));
    let taken = now(cluster.open(0).reshare(KEY, &other));
    assert_matches!(taken, Err(PartyError::EpochMismatch { .. }));

    now(cluster.load(0).1.put("key.wallet", b"\x01")).unwrap();
    let corrupt = now(cluster.open(0).sync(KEY));
    assert_matches!(corrupt, Err(PartyError::CorruptRecord { .. }));
    assert_eq!(cluster.records(0, "share.").len(), 1);
}
