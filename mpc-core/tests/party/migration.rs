//! Migration of third-party shares. `benches/peers` has the tests with `dkls23` and `cggmp24`.

use std::assert_matches;

use bitcoin::NetworkKind;
use bitcoin::bip32::{ChildNumber, Xpriv, Xpub};
use bitcoin::secp256k1::{Secp256k1, SecretKey};
use frost_ed25519::Identifier;
use frost_ed25519::keys::{IdentifierList, KeyPackage, generate_with_dealer};
use quorate_core::envelope::Envelope;
use quorate_core::frost::{SigningRequest, Tweak};
use quorate_core::id::{Epoch, Purpose};
use quorate_core::party::migration::{ChildKeys, MigrationError, MigrationSpec, OldShare};
use quorate_core::party::{PartyError, ReshareSpec};
use quorate_core::secret::SecretBytes;
use quorate_core::testing::rng;
use quorate_core::{Error, Fault, evidence};

use super::cluster::{Cluster, Crash, FRAME_HEADER, KEY, TestParty, envelope_of, now, sign};
use super::crashes::persist;
use crate::frost::interop::Theirs;

const BOTH: &[usize] = &[0, 1];

/// A key whose holders are nodes 0 and 1.
struct OldKey {
    purpose: Purpose,
    public_key: Vec<u8>,
    children: ChildKeys,
    shares: [OldShare; 2],
}

impl OldKey {
    /// Two of three shares by `frost-ed25519`, at full-width coordinates.
    fn frost(threshold: u16) -> Self {
        let ids = [b"a", b"b", b"c"].map(|name| Identifier::derive(name).unwrap());
        let (dealt, public) =
            generate_with_dealer(3, threshold, IdentifierList::Custom(&ids), Theirs(rng(1)))
                .unwrap();
        let coordinate = |id: Identifier| <[u8; 32]>::try_from(id.serialize()).unwrap();
        let holders = [ids[2], ids[0]];
        let shares = holders.map(|id| {
            let package = KeyPackage::try_from(dealt[&id].clone()).unwrap();
            let secret = &mut package.signing_share().serialize().try_into().unwrap();
            OldShare::shamir(SecretBytes::take(secret), coordinate(id), &holders.map(coordinate))
        });
        let public_key = public.verifying_key().serialize().unwrap();
        Self { purpose: Purpose::Ed25519, public_key, children: ChildKeys::None, shares }
    }

    /// Additive shares of a BIP 32 key with odd y, by rust-bitcoin.
    fn bip32(purpose: Purpose) -> (Self, Xpub) {
        let secp = Secp256k1::new();
        let mut keys =
            (0..=u8::MAX).map(|seed| Xpriv::new_master(NetworkKind::Main, &[seed; 32]).unwrap());
        let xpriv = keys.find(|key| key.private_key.public_key(&secp).serialize()[0] == 3).unwrap();
        let xpub = Xpub::from_priv(&secp, &xpriv);
        let one = SecretKey::from_slice(&[9; 32]).unwrap();
        let other = xpriv.private_key.add_tweak(&one.negate().into()).unwrap();
        let children = ChildKeys::Bip32 {
            chain_code: xpub.chain_code.to_bytes(),
            path: "m/5".parse().unwrap(),
            child_public_key: xpub
                .ckd_pub(&secp, ChildNumber::from(5))
                .unwrap()
                .public_key
                .serialize(),
        };
        let shares =
            [one, other].map(|key| OldShare::additive(SecretBytes::take(&mut key.secret_bytes())));
        (Self { purpose, public_key: xpub.public_key.serialize().to_vec(), children, shares }, xpub)
    }

    fn spec(&self, cluster: &Cluster, members: &[usize]) -> Result<MigrationSpec, PartyError> {
        let holders = [0, 1].map(|node| cluster.keys[node].identity.public());
        MigrationSpec::new(
            self.purpose,
            &self.public_key,
            self.children.clone(),
            &holders,
            cluster.roster(members),
            2,
        )
    }

    /// Makes the call that the party's role asks for.
    async fn join(
        &self,
        cluster: &Cluster,
        members: &[usize],
        party: &mut TestParty,
    ) -> Result<(), PartyError> {
        let (spec, me) = (self.spec(cluster, members)?, party.node_id());
        let share =
            cluster.ids(BOTH).iter().position(|node| *node == me).map(|at| &self.shares[at]);
        match cluster.ids(members).contains(&me) {
            true => party.migrate(KEY, &spec, share).await.map(drop),
            false => party.deal_old_share(KEY, &spec, share.unwrap()).await,
        }
    }
}

fn refusal<T: std::fmt::Debug>(result: Result<T, PartyError>) -> MigrationError {
    match result {
        Err(PartyError::Migration(error)) => error,
        other => panic!("{other:?}"),
    }
}

#[test]
fn frost_ed25519_shares_migrate_reshare_and_sign_under_their_old_key() {
    let (cluster, old) = (Cluster::new(4), OldKey::frost(2));
    let verifier = frost_ed25519::VerifyingKey::deserialize(&old.public_key).unwrap();
    let request = SigningRequest::new(Purpose::Ed25519, b"hello".to_vec(), Tweak::None).unwrap();
    let sign_with = |nodes: &[usize]| {
        let signers = cluster.ids(nodes);
        let signature =
            cluster.agree(nodes, async |party| party.sign(KEY, &signers, &request).await);
        let signature = frost_ed25519::Signature::deserialize(signature.as_bytes()).unwrap();
        verifier.verify(b"hello", &signature).unwrap();
    };
    // Node 0 only deals, node 1 deals and receives, node 2 only receives.
    cluster.agree(&[0, 1, 2], async |party| old.join(&cluster, &[1, 2], party).await);
    assert!(cluster.records(0, "share.").is_empty());
    sign_with(&[1, 2]);

    let key_id = now(cluster.open(1).lineage(KEY)).unwrap().key_id();
    let dealers = [1, 2].map(|node| cluster.keys[node].identity.public());
    let spec = ReshareSpec::new(key_id, Epoch(1), dealers, cluster.roster(&[2, 3]), 2).unwrap();
    cluster.agree(&[1, 2, 3], async |party| party.reshare(KEY, &spec).await);
    sign_with(&[2, 3]);
}

#[test]
fn additive_shares_keep_their_xpub_and_sign_for_a_child() {
    for purpose in [Purpose::Bip340, Purpose::Ecdsa] {
        let (cluster, (old, xpub)) = (Cluster::new(3), OldKey::bip32(purpose));
        let signers = cluster.ids(&[1, 2]);
        cluster.agree(&[0, 1, 2], async |party| old.join(&cluster, &[1, 2], party).await);
        cluster.agree(&[1, 2], async |party| {
            let key = party.sync(KEY).await?;
            assert_eq!(key.xpub().unwrap(), xpub.to_string());
            sign(party, KEY, &key, &signers).await
        });
    }
}

#[test]
fn a_migration_survives_a_crash_at_every_write() {
    let old = OldKey::frost(2);
    for (write, applied) in (0..=4).flat_map(|write| [(write, false), (write, true)]) {
        let cluster = Cluster::new(2);
        cluster.crashes[0].replace(Some(Crash { write, applied }));
        persist(&cluster, BOTH, async |party| old.join(&cluster, BOTH, party).await);
        assert_eq!(cluster.crashes[0].take().is_some(), write == 4);
        let key = cluster.agree(BOTH, async |party| Ok(party.share(KEY).await?.public().clone()));
        assert_eq!(key.public_key(), old.public_key);
    }
}

#[test]
fn a_reshare_erases_the_shares_of_a_failed_migration() {
    const ALL: &[usize] = &[0, 1, 2];
    let (cluster, old) = (Cluster::new(4), OldKey::frost(2));
    cluster.crashes[2].replace(Some(Crash { write: 2, applied: true }));
    cluster.run(ALL, async |node| old.join(&cluster, ALL, &mut cluster.open(node)).await);
    cluster.agree(ALL, async |party| old.join(&cluster, ALL, party).await);
    let prefix = format!("share.{KEY}.0.");
    let first_shares = || [0, 1].map(|node| cluster.records(node, &prefix).len());
    assert_eq!(first_shares(), [2, 2]);

    let key_id = now(cluster.open(0).lineage(KEY)).unwrap().key_id();
    let dealers = [0, 1].map(|node| cluster.keys[node].identity.public());
    let roster = cluster.roster(&[0, 1, 3]);
    let spec = ReshareSpec::new(key_id, Epoch(1), dealers, roster, 2).unwrap();
    cluster.agree(&[0, 1, 3], async |party| party.reshare(KEY, &spec).await);
    assert_eq!(first_shares(), [0, 0]);
}

#[test]
fn a_wrong_term_or_too_few_holders_deal_nothing() {
    let mut wrong = OldKey::frost(2);
    wrong.shares[1] = OldShare::additive(SecretBytes::take(&mut [1; 32]));
    for old in [wrong, OldKey::frost(3)] {
        let cluster = Cluster::new(2);
        for result in cluster.call(BOTH, async |party| old.join(&cluster, BOTH, party).await) {
            assert_eq!(refusal(result), MigrationError::KeyMismatch);
        }
        assert!(cluster.sent(0, "DKG/").is_empty());
        assert_eq!(cluster.records(0, ""), ["identity"]);
    }
}

#[test]
fn a_wrong_chain_code_key_share_or_coordinate_is_refused() {
    let (cluster, (mut old, xpub)) = (Cluster::new(2), OldKey::bip32(Purpose::Bip340));
    let spec = old.spec(&cluster, BOTH).unwrap();
    let migrate =
        |share: Option<&OldShare>| refusal(now(cluster.open(0).migrate(KEY, &spec, share)));
    assert_eq!(migrate(None), MigrationError::WrongRole);
    for byte in [0, 0xFF] {
        let share = OldShare::additive(SecretBytes::take(&mut [byte; 32]));
        assert_eq!(migrate(Some(&share)), MigrationError::InvalidShare);
    }
    for all in [&[1][..], &[1, 1], &[1, 0], &[1, 0xFF], &[2, 3], &[1, 2, 2], &[1, 2, 3]] {
        let all: Vec<_> = all.iter().map(|byte| [*byte; 32]).collect();
        let share = OldShare::shamir(SecretBytes::take(&mut [1; 32]), [1; 32], &all);
        assert_eq!(migrate(Some(&share)), MigrationError::InvalidCoordinates);
    }
    let ChildKeys::Bip32 { child_public_key: child, .. } = old.children else { panic!() };
    for (path, child_public_key) in [("m/5", child), ("m", xpub.public_key.serialize())] {
        old.children =
            ChildKeys::Bip32 { chain_code: [1; 32], path: path.parse().unwrap(), child_public_key };
        assert_eq!(refusal(old.spec(&cluster, BOTH)), MigrationError::ChildMismatch);
    }
    old.public_key.remove(0);
    assert_eq!(refusal(old.spec(&cluster, BOTH)), MigrationError::InvalidPublicKey);
}

#[test]
fn a_key_migrates_once_and_its_name_returns_no_other_key() {
    let (cluster, (mut old, _)) = (Cluster::new(3), OldKey::bip32(Purpose::Bip340));
    cluster.agree(BOTH, async |party| old.join(&cluster, BOTH, party).await);
    let spec = old.spec(&cluster, BOTH).unwrap();
    now(cluster.open(0).migrate(KEY, &spec, None)).unwrap();

    let spec = old.spec(&cluster, &[0, 1, 2]).unwrap();
    let mut results = cluster.run(&[0, 1, 2], async |node| {
        cluster.open(node).migrate("second", &spec, old.shares.get(node)).await
    });
    assert_matches!(refusal(results.remove(0)), MigrationError::AlreadyMigrated(_));
    assert_eq!(cluster.sent(0, "DKG/R1").len(), 1);

    let mut party = cluster.open(0);
    let generated = now(party.generate(KEY, old.purpose, &cluster.roster(BOTH), 2));
    assert_matches!(generated, Err(PartyError::NameTaken(_)));
    old.children = ChildKeys::None;
    assert_matches!(now(old.join(&cluster, BOTH, &mut party)), Err(PartyError::NameTaken(_)));
}

#[test]
fn a_holder_that_cannot_prove_its_term_is_blamed_with_evidence() {
    let (cluster, old) = (Cluster::new(2), OldKey::frost(2));
    let (identity, roster) = (cluster.load(1).0.identity, cluster.roster(BOTH));
    cluster.network.borrow_mut().tamper = Some(Box::new(move |from, frame| {
        if let Some(bytes) = envelope_of(frame, "DKG/R2")
            && from == identity.public().node_id()
        {
            let envelope = Envelope::open(&roster, bytes).unwrap();
            let mut body = envelope.body().to_vec();
            // The first proof's response precedes two more proofs and two encrypted shares.
            let response = body.len() - 32 - 2 * 64 - 2 * 32;
            body[response] ^= 1;
            frame.truncate(FRAME_HEADER);
            frame.extend(Envelope::seal(&identity, envelope.header(), &body));
        }
    }));
    let result = cluster.call(BOTH, async |party| old.join(&cluster, BOTH, party).await).remove(0);
    let Err(PartyError::Protocol(Error::Aborted(abort))) = result else { panic!("{result:?}") };
    let (culprit, fault) =
        evidence::verify(&cluster.roster(BOTH), &abort.evidence.unwrap().encode()).unwrap();
    assert!(culprit == cluster.id(1) && matches!(fault, Fault::InvalidProof { number: 0, .. }));
    assert!(cluster.records(0, "share.").is_empty());
}

#[test]
fn holders_deal_each_key_to_only_one_committee() {
    let cluster = Cluster::new(6);
    let deal = |old: &OldKey, members: &[usize]| {
        let nodes = [BOTH, members].concat();
        cluster.call(&nodes, async |party| old.join(&cluster, members, party).await).remove(0)
    };
    deal(&OldKey::frost(2), &[2, 3]).unwrap();
    let again = refusal(deal(&OldKey::frost(2), &[4, 5]));
    assert_matches!(again, MigrationError::AlreadyMigrated(_));
    deal(&OldKey::bip32(Purpose::Bip340).0, &[4, 5]).unwrap();
}

#[test]
fn an_import_does_not_replace_the_binding_of_a_migration() {
    let (cluster, (old, xpub)) = (Cluster::new(5), OldKey::bip32(Purpose::Bip340));
    cluster.agree(&[0, 1, 2, 3], async |party| old.join(&cluster, &[2, 3], party).await);

    // Node 4 offers the whole key to a committee of the two holders.
    let mut masters =
        (0..=u8::MAX).map(|seed| Xpriv::new_master(NetworkKind::Main, &[seed; 32]).unwrap());
    let xpriv = masters.find(|key| key.chain_code == xpub.chain_code).unwrap();
    let whole = OldShare::additive(SecretBytes::take(&mut xpriv.private_key.secret_bytes()));
    let (holder, roster) = (cluster.keys[4].identity.public(), cluster.roster(BOTH));
    let chain_code = xpub.chain_code.to_bytes();
    let spec =
        MigrationSpec::whole_key(old.purpose, &old.public_key, chain_code, holder, roster, 2)
            .unwrap();
    let mut results = cluster.run(&[0, 1, 4], async |node| match node {
        4 => cluster.open(node).deal_old_share(KEY, &spec, &whole).await,
        _ => cluster.open(node).migrate(KEY, &spec, None).await.map(drop),
    });

    assert_matches!(refusal(results.remove(0)), MigrationError::AlreadyMigrated(_));
}

#[test]
fn a_migration_needs_at_least_two_holders_and_each_once() {
    let (cluster, old) = (Cluster::new(2), OldKey::frost(2));
    let [one, other] = [0, 1].map(|node| cluster.keys[node].identity.public());
    for holders in [&[one][..], &[one, other, one]] {
        let (key, roster) = (&old.public_key, cluster.roster(BOTH));
        let spec = MigrationSpec::new(old.purpose, key, ChildKeys::None, holders, roster, 2);
        assert_matches!(spec, Err(PartyError::Protocol(Error::Misuse(_))));
    }
}
