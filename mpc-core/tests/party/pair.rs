//! Channels between two holders of a 2-of-3 key. Signatures are verified by libsecp256k1 and dalek.

use std::assert_matches;
use std::collections::BTreeSet;
use std::fs;

use bitcoin::hashes::Hash as _;
use quorate_core::envelope::Envelope;
use quorate_core::id::{Epoch, Purpose};
use quorate_core::keys::PublicKeyPackage;
use quorate_core::party::channel::{
    Frames, Item, PairClient, PairError, PairServer, PairSigner, RoundStep, Scheme, Signed,
};
use quorate_core::party::{PartyError, RecordStore as _, ReshareSpec};
use quorate_core::transcript::{self, Tag};
use quorate_core::{Error, Misuse};
use secp256k1::{Message, PublicKey, ecdsa, schnorr};
use sha3::{Digest as _, Keccak256};

use super::cluster::{Cluster, Crash, KEY, TestParty, now, sign};
use super::poison::cheat;

const ALL: &[usize] = &[0, 1, 2];
/// Offsets in a frame: the lowest byte of the request number, and the message.
const NUMBER: usize = 35;
const MESSAGE: usize = 38;
const SIGNATURE_BYTES: usize = 64;
const FINISH: u8 = 3;

fn items(purpose: Purpose, count: u8) -> Vec<Item> {
    let scheme = match purpose {
        Purpose::Ed25519 => Scheme::Ed25519,
        Purpose::Bip340 => Scheme::TaprootScriptPath,
        Purpose::Ecdsa | Purpose::EcdsaRaw => Scheme::EcdsaKeccak256,
    };
    (0..count).map(|n| Item::new(scheme, format!("m/0/{n}").parse().unwrap(), [n; 40])).collect()
}

fn verify(key: &PublicKeyPackage, items: &[Item], signatures: &[Signed]) {
    assert_eq!(items.len(), signatures.len());
    for (item, signed) in items.iter().zip(signatures) {
        let child = key.derive(&item.path).unwrap().public_key;
        let bytes = signed.to_bytes();
        match item.scheme {
            Scheme::Ed25519 => {
                let child = ed25519_dalek::VerifyingKey::try_from(&child[..]).unwrap();
                child.verify_strict(&item.preimage, &bytes.into()).unwrap();
            }
            Scheme::TaprootScriptPath => {
                let child = PublicKey::from_slice(&child).unwrap().into();
                let sighash = bitcoin::TapSighash::hash(&item.preimage).to_byte_array();
                let signature = schnorr::Signature::from_byte_array(bytes);
                signature.verify(&sighash, &child).unwrap();
            }
            _ => {
                let child = PublicKey::from_slice(&child).unwrap();
                let digest = Message::from_digest(Keccak256::digest(&item.preimage).into());
                let signature = ecdsa::Signature::from_compact(&bytes).unwrap();
                signature.verify(digest, &child).unwrap();
            }
        }
    }
}

/// A signer for each member of a key.
struct Hosts {
    cluster: Cluster,
    key: PublicKeyPackage,
    signers: Vec<PairSigner>,
}

impl Hosts {
    fn new(purpose: Purpose) -> Self {
        let (cluster, key) = Cluster::with_key(3, purpose);
        let signers = ALL.iter().map(|node| signer(&mut cluster.open(*node))).collect();
        Self { cluster, key, signers }
    }

    fn connect(&self, client: usize, server: usize) -> (PairClient, PairServer) {
        let (handshake, hello) = self.signers[client].connect(self.cluster.id(server)).unwrap();
        let (server, reply) = self.signers[server].accept(self.cluster.id(client), &hello).unwrap();
        (handshake.finish(&reply).unwrap(), server)
    }

    /// Changes a message of one frame and signs it again, as a hostile sender can.
    fn forge(&self, node: usize, frames: &mut Frames, change: impl FnOnce(&mut Vec<u8>)) {
        let [frame] = &mut frames[..] else { panic!("more than one frame") };
        frame.truncate(frame.len() - SIGNATURE_BYTES);
        change(frame);
        let digest = transcript::hash(Tag::CHANNEL_FRAME).field(&*frame).digest();
        frame.extend(self.cluster.keys[node].identity.sign(&digest));
    }

    /// Changes one bit of the message's last envelope of this kind, if it has one.
    fn forge_envelope(&self, node: usize, frames: &mut Frames, kind: &str, byte: usize) {
        self.forge(node, frames, |frame| {
            let Some(at) = frame.windows(kind.len()).rposition(|name| name == kind.as_bytes())
            else {
                return;
            };
            let length = u32::from_be_bytes(frame[at - 6..at - 2].try_into().unwrap());
            let end = at - 2 + usize::try_from(length).unwrap();
            let envelope = Envelope::open(&self.cluster.roster(ALL), &frame[at - 2..end]).unwrap();
            let mut body = envelope.body().to_vec();
            body[byte] ^= 1;

            let identity = &self.cluster.keys[node].identity;
            let sealed = Envelope::seal(identity, envelope.header(), &body);
            let length = u32::try_from(sealed.len()).unwrap().to_be_bytes();
            frame.splice(at - 6..end, [&length, &sealed[..]].concat());
        });
    }
}

fn signer(party: &mut TestParty) -> PairSigner {
    now(party.pair_signer(KEY)).unwrap()
}

/// Runs one round. `filter` sees each message, and whether it is a request.
fn round(
    (client, mut server): (PairClient, PairServer),
    items: &[Item],
    approved: &[Item],
    filter: &mut dyn FnMut(bool, &mut Frames),
) -> Result<((PairClient, PairServer), Vec<Signed>), PairError> {
    let (mut round, mut request) = client.sign(items)?;
    loop {
        filter(true, &mut request);
        let (next, mut reply) = server.answer(&request, approved)?;
        server = next;
        filter(false, &mut reply);
        let step = round.advance(&reply)?;
        assert_eq!(server.is_in_round(), matches!(step, RoundStep::Send(..)));
        match step {
            RoundStep::Send(next, frames) => (round, request) = (next, frames),
            RoundStep::Done(client, signatures) => return Ok(((client, server), signatures)),
            other => panic!("an unknown step: {other:?}"),
        }
    }
}

fn deliver(_is_request: bool, _: &mut Frames) {}

fn is_refused<T>(result: &Result<T, PairError>) -> bool {
    matches!(result, Err(PairError::Failed(_)))
}

#[test]
fn every_pair_signs_in_both_directions() {
    for purpose in [Purpose::Ecdsa, Purpose::Ed25519, Purpose::Bip340] {
        let hosts = Hosts::new(purpose);
        let items = items(purpose, 2);
        for (client, server) in [(0, 1), (1, 0), (0, 2), (2, 0), (1, 2), (2, 1)] {
            let mut channel = hosts.connect(client, server);
            for items in [&items[..], &items[1..]] {
                let (next, signatures) = round(channel, items, items, &mut deliver).unwrap();
                verify(&hosts.key, items, &signatures);
                channel = next;
            }
        }
    }
}

#[test]
fn a_message_is_accepted_only_with_exactly_its_frames() {
    let hosts = Hosts::new(Purpose::Ecdsa);
    let items = items(Purpose::Ecdsa, 16);
    let mut most_frames = 0;
    let mut count = |_, frames: &mut Frames| most_frames = frames.len().max(most_frames);
    let (_, signatures) = round(hosts.connect(0, 2), &items, &items, &mut count).unwrap();
    verify(&hosts.key, &items, &signatures);
    assert_eq!(most_frames, 2);

    let changes: [fn(&mut Frames); 4] = [
        Vec::clear,
        |frames| drop(frames.pop()),
        |frames| frames.push(frames[0].clone()),
        |frames| frames[0][MESSAGE + 1] ^= 1,
    ];
    for change in changes {
        let mut filter = |is_request: bool, frames: &mut Frames| {
            if !is_request {
                change(frames);
            }
        };
        assert!(is_refused(&round(hosts.connect(0, 2), &items, &items, &mut filter)));
    }
}

#[test]
fn a_share_answers_only_the_approved_items() {
    for purpose in [Purpose::Ecdsa, Purpose::Bip340] {
        let hosts = Hosts::new(purpose);
        let approved = items(purpose, 2);
        let changes: [fn(&mut Vec<Item>); 6] = [
            |items| items[1].preimage[39] ^= 1,
            |items| items[1].path = "m/0/9".parse().unwrap(),
            |items| {
                items[1].scheme = match items[1].scheme {
                    Scheme::EcdsaKeccak256 => Scheme::EcdsaSha256,
                    _ => Scheme::TaprootKeyPath { merkle_root: None },
                };
            },
            |items| items.swap(0, 1),
            |items| items.truncate(1),
            |items| items.push(items[0].clone()),
        ];

        for change in changes {
            let mut items = approved.clone();
            change(&mut items);
            assert!(is_refused(&round(hosts.connect(0, 1), &items, &approved, &mut deliver)));
        }
        assert!(is_refused(&round(hosts.connect(0, 1), &approved, &[], &mut deliver)));
    }
}

#[test]
fn no_nonce_outlives_its_round() {
    let hosts = Hosts::new(Purpose::Ecdsa);
    let items = items(Purpose::Ecdsa, 2);
    let after_extend = || {
        let (client, server) = hosts.connect(0, 1);
        let (round, extend) = client.sign(&items).unwrap();
        let (server, reply) = server.answer(&extend, &items).unwrap();
        let RoundStep::Send(_, sign) = round.advance(&reply).unwrap() else { panic!("done") };
        (server, extend, sign)
    };
    // The offset of the items in `sign`, the length of one, and the offset of the openings.
    let list = MESSAGE + 1 + 4 + "pair".len() + 4;
    let item_bytes = 4 + items[0].encode().len();
    let opening_list = |frame: &[u8]| {
        let at = frame.windows(6).position(|name| name == b"SIG/S1").unwrap();
        at - 7
    };

    // `sign` with fewer items than `extend` had, and all its P2 messages.
    let (server, _, mut sign) = after_extend();
    hosts.forge(0, &mut sign, |frame| {
        let openings = opening_list(frame);
        let opening_bytes = (frame.len() - openings - 1) / 2;
        frame.truncate(openings + 1 + opening_bytes);
        frame[openings] = 1;
        frame.drain(list + 1 + item_bytes..list + 1 + 2 * item_bytes);
        frame[list] = 1;
    });
    assert!(is_refused(&server.answer(&sign, &items[..1])));

    // `finish` with the same P2 messages.
    let (server, _, mut finish) = after_extend();
    hosts.forge(0, &mut finish, |frame| {
        frame.truncate(opening_list(frame));
        frame.splice(MESSAGE..list + 1 + 2 * item_bytes, [FINISH]);
    });
    assert!(is_refused(&server.answer(&finish, &items)));

    // A second `extend`, without the base OT reply.
    let (server, mut extend, _) = after_extend();
    hosts.forge(0, &mut extend, |frame| {
        frame[NUMBER] += 1;
        frame.drain(MESSAGE + 1..MESSAGE + 1 + 8192);
    });
    assert!(is_refused(&server.answer(&extend, &items)));
}

#[test]
fn a_hello_is_accepted_only_between_the_ends_that_it_names() {
    let hosts = Hosts::new(Purpose::Ed25519);
    let [me, peer] = [0, 1].map(|node| hosts.cluster.id(node));
    let (_, hello) = hosts.signers[0].connect(peer).unwrap();
    assert!(is_refused(&hosts.signers[2].accept(me, &hello)));

    let mut reflected = hello.clone();
    hosts.forge(1, &mut reflected, |_| {});
    assert!(is_refused(&hosts.signers[0].accept(peer, &reflected)));
    assert!(is_refused(&hosts.signers[0].accept(me, &hello)));
    assert!(is_refused(&hosts.signers[0].connect(me)));
    hosts.signers[1].accept(me, &hello).unwrap();
}

#[test]
fn an_old_member_that_missed_a_replacement_catches_up_with_the_new_one() {
    let (cluster, key) = Cluster::with_key(4, Purpose::Ed25519);
    let dealers = [0, 1].map(|node| cluster.keys[node].identity.public());
    let roster = cluster.roster(&[0, 1, 3]);
    let spec = ReshareSpec::new(key.key_id(), Epoch(1), dealers, roster, 2).unwrap();
    cluster.crashes[0].replace(Some(Crash { write: 3, applied: false }));
    let results = cluster.call(&[0, 1, 3], async |party| party.reshare(KEY, &spec).await.is_ok());
    assert_eq!(results, [false, true, true]);

    let [old, new] = [0, 3].map(|node| cluster.id(node));
    let stale = signer(&mut cluster.open(0));
    let (_, hello) = signer(&mut cluster.open(3)).connect(old).unwrap();
    assert_matches!(stale.connect(new), Err(PairError::StaleSharing));
    assert_matches!(stale.accept(new, &hello), Err(PairError::StaleSharing));

    cluster.agree(&[0, 3], async |party| {
        let peer = if party.node_id() == old { new } else { old };
        party.sync_with(KEY, peer).await
    });
    signer(&mut cluster.open(0)).accept(new, &hello).unwrap();
}

#[test]
fn with_a_repeating_generator_no_two_channels_draw_the_same_values() {
    let hosts = Hosts::new(Purpose::Ed25519);
    let cluster = &hosts.cluster;
    let (_, hello) = hosts.signers[1].connect(cluster.id(0)).unwrap();
    let mut nonces = BTreeSet::new();
    let mut start = || {
        let mut party = cluster.open(0).dangerous_without_entropy();
        for signer in [signer(&mut party), signer(&mut party)] {
            for peer in [1, 1, 2] {
                nonces.insert(signer.connect(cluster.id(peer)).unwrap().1[0][..32].to_vec());
            }
            for _ in 0..2 {
                let (_, reply) = signer.accept(cluster.id(1), &hello).unwrap();
                nonces.insert(reply[0][MESSAGE + 1..][..32].to_vec());
            }
        }
        nonces.len()
    };

    let starts = cluster.path(0).join("starts");
    let backup = fs::read(&starts).unwrap();
    assert_eq!([start(), start()], [10, 20]);
    // The documented limit, which also shows that the generator does repeat.
    fs::write(&starts, backup).unwrap();
    assert_eq!(start(), 20);

    cluster.crashes[0].replace(Some(Crash { write: 0, applied: true }));
    assert_matches!(now(cluster.open(0).pair_signer(KEY)), Err(PartyError::Store(_)));
}

#[test]
fn a_failed_check_at_either_end_blocks_the_peer_at_once_and_after_a_restart() {
    let cheats = [("SIG/P1P", 14_415), ("SIG/P2", 73_823), ("SIG/S1", 160)];
    let mut hosts = Hosts::new(Purpose::Ecdsa);
    let items = items(Purpose::Ecdsa, 1);
    let cheater = hosts.cluster.id(1);

    for ((kind, byte), is_client) in cheats.into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let mut party = hosts.cluster.open(0);
        now(party.unblock(&cheater)).unwrap();
        hosts.signers[0] = signer(&mut party);
        let (idle, _) = hosts.connect(0, 1);

        let channel = if is_client { hosts.connect(1, 0) } else { hosts.connect(0, 1) };
        let result = round(channel, &items, &items, &mut |is_request, frames| {
            if is_request == is_client {
                hosts.forge_envelope(1, frames, kind, byte);
            }
        });
        let Err(PairError::CheckFailed(failed)) = result else { panic!("{kind}: {result:?}") };

        assert_matches!(idle.sign(&items), Err(PairError::Blocked));
        assert_matches!(signer(&mut party).connect(cheater), Err(PairError::Blocked));
        let in_turn = now(sign(&mut party, KEY, &hosts.key, &hosts.cluster.ids(&[0, 1])));
        assert_matches!(in_turn, Err(PartyError::PeerBlocked(peer)) if peer == cheater);
        round(hosts.connect(2, 0), &items, &items, &mut deliver).unwrap();

        now(failed.save(&mut party.into_parts().0)).unwrap();
        assert_eq!(hosts.cluster.open(0).blocked_peers(), [cheater].into());
    }
}

#[test]
fn a_failed_check_of_the_party_blocks_only_its_ecdsa_signers() {
    let (cluster, key) = Cluster::with_key(3, Purpose::Ecdsa);
    let roster = cluster.roster(ALL);
    cluster.agree(ALL, async |party| party.generate("other", Purpose::Ed25519, &roster, 2).await);
    cheat(&cluster, "SIG/P1P", 100);

    let results = cluster.call(&[0, 1], async |party| {
        let signers = [party.pair_signer(KEY).await, party.pair_signer("other").await];
        sign(party, KEY, &key, &cluster.ids(&[0, 1])).await.unwrap_err();
        signers.map(|signer| signer.unwrap().is_blocked(&cluster.id(1)))
    });
    assert_eq!(results[0], [true, false]);
}

#[test]
fn a_member_that_missed_a_certificate_catches_up_with_one_peer() {
    let mut hosts = Hosts::new(Purpose::Ed25519);
    let cluster = &hosts.cluster;
    // The write of the key record with the certificate.
    cluster.crashes[0].replace(Some(Crash { write: 3, applied: false }));
    let results = cluster.call(ALL, async |party| party.refresh(KEY, Epoch(1)).await.is_ok());
    assert_eq!(results, [false, true, true]);

    let (_, hello) = signer(&mut cluster.open(0)).connect(cluster.id(1)).unwrap();
    let result = signer(&mut cluster.open(1)).accept(cluster.id(0), &hello);
    assert_matches!(result, Err(PairError::StaleSharing));

    hosts.signers = cluster.run(&[0, 1], async |node| {
        let mut party = cluster.open(node);
        let public = party.sync_with(KEY, cluster.id(1 - node)).await.unwrap();
        assert_eq!(public.epoch(), Epoch(1));
        party.pair_signer(KEY).await.unwrap()
    });
    let items = items(Purpose::Ed25519, 1);
    let (_, signatures) = round(hosts.connect(0, 1), &items, &items, &mut deliver).unwrap();
    verify(&hosts.key, &items, &signatures);
}

#[test]
fn only_a_usable_key_with_threshold_two_has_a_signer() {
    let (cluster, _) = Cluster::with_key(3, Purpose::EcdsaRaw);
    let roster = cluster.roster(ALL);
    for (name, threshold) in [("three", 3), ("stopped", 2), ("device", 2)] {
        let purpose = Purpose::Ed25519;
        cluster.agree(ALL, async |party| party.generate(name, purpose, &roster, threshold).await);
    }
    let error = |name| now(cluster.open(0).pair_signer(name)).unwrap_err();

    assert_matches!(error(KEY), PartyError::Protocol(Error::Misuse(Misuse::InvalidRequest(_))));
    assert_matches!(error("three"), PartyError::Protocol(Error::Misuse(Misuse::InvalidSigners(_))));
    assert_matches!(error("missing"), PartyError::UnknownKey(_));

    now(cluster.load(0).1.put("wallet.device", &[1])).unwrap();
    assert_matches!(error("device"), PartyError::Wallet(_));

    cluster.agree(ALL, async |party| party.refresh("stopped", Epoch(1)).await);
    let certificate = now(cluster.open(0).lineage("stopped")).unwrap().chain()[0].encode();
    now(cluster.load(0).1.put("conflict.stopped", &certificate)).unwrap();
    assert_matches!(error("stopped"), PartyError::Lineage(_));
}
