//! Creation, conversion, refresh and exit.

use std::assert_matches;
use std::convert::Infallible;

use curve25519_dalek::{EdwardsPoint, Scalar};
use quorate_core::ecdsa::Payload;
use quorate_core::id::{Epoch, Purpose};
use quorate_core::identity::ExchangeKey;
use quorate_core::party::migration::{ChildKeys, MigrationSpec, OldShare};
use quorate_core::party::wallet::{
    ExitKit, Guardian, GuardianKey, Guardians, PendingRecovery, RecoverySetup, WalletError,
    WalletPolicy, opened_wallet,
};
use quorate_core::party::{Party, PartyError, ReshareSpec};
use quorate_core::secret::SecretBytes;
use quorate_core::session::{Inbound, Outbound};
use quorate_core::{Transport, Zeroizing, os_rng};

use super::fixture::{Fixture, NEW_PHONE, PHONE, SERVER, THIRD_PHONE, refusal};
use crate::party::cluster::{Channel, Crash, KEY, now, sign};

#[test]
fn an_ecdsa_wallet_is_created_in_three_requests_recovers_and_exits() {
    let (fixture, exit_key) = (Fixture::new(), ExchangeKey::generate(&mut os_rng()));
    fixture.backend.exit_key.set(Some(exit_key.public()));
    let setup = fixture.setup().with_exit_key(exit_key.public());
    let wallet = fixture.generate(Purpose::Ecdsa, &setup).unwrap();
    let sent = fixture.cluster.network.borrow().sent.clone();
    assert_eq!(sent.len(), 2 * 3);
    assert!(sent.iter().filter_map(|frame| opened_wallet(&frame.bytes)).eq([KEY]));
    for node in [SERVER, PHONE] {
        let shares = fixture.snapshot(node, "wallet-share.");
        assert!(shares.values().all(|share| share.len() < 2048), "a pair setup was stored");
    }

    fixture.recover(NEW_PHONE, &wallet.card());
    assert!(fixture.can_sign(NEW_PHONE));

    let kit = now(fixture.cluster.open(PHONE).exit_kit(KEY)).unwrap().unwrap();
    let secret = *kit.open(&exit_key).unwrap().expose_secret();
    let secret = secp256k1::SecretKey::from_secret_bytes(secret).unwrap();
    let public = secret.public_key().serialize();
    assert_eq!(wallet.public().public_key(), public);
}

#[test]
fn the_exit_kit_gives_the_key_without_the_server_after_three_refreshes() {
    let fixture = Fixture::new();
    let [exit_key, other] = [(); 2].map(|()| ExchangeKey::generate(&mut os_rng()));
    let generate = |key| fixture.generate(Purpose::Ed25519, &fixture.setup().with_exit_key(key));
    assert_eq!(refusal(generate([0; 32])), WalletError::InvalidExitKey);
    assert_eq!(refusal(generate(exit_key.public())), WalletError::ExitKeyUnconfirmed);
    fixture.backend.exit_key.set(Some(exit_key.public()));
    assert_eq!(refusal(generate(other.public())), WalletError::ExitKeyUnconfirmed);
    assert_eq!(generate(exit_key.public()).unwrap(), generate(exit_key.public()).unwrap());
    fixture.backend.exit_key.set(Some(other.public()));
    assert_eq!(refusal(generate(other.public())), WalletError::NameTaken);

    let kit = now(fixture.cluster.open(PHONE).exit_kit(KEY)).unwrap().unwrap().encode();
    let [.., wallet] = [1, 2, 3].map(|epoch| fixture.refresh(PHONE, epoch).unwrap());
    assert_eq!(fixture.refresh(PHONE, 2).unwrap(), wallet);
    assert_matches!(fixture.refresh(PHONE, 5), Err(PartyError::EpochMismatch { .. }));
    fixture.assert_one_sharing(PHONE);
    drop(fixture);

    let kit = ExitKit::decode(&kit).unwrap();
    assert_eq!(kit.open(&other).unwrap_err(), WalletError::InvalidBackup);
    let secret = Scalar::from_bytes_mod_order(*kit.open(&exit_key).unwrap().expose_secret());
    assert_eq!(wallet.public().public_key(), EdwardsPoint::mul_base(&secret).compress().0);
    assert_eq!(wallet.public().chain_code(), kit.public().chain_code());
}

#[test]
fn the_methods_for_ordinary_keys_refuse_a_wallet() {
    let (fixture, _) = Fixture::with_wallet();
    let (cluster, nodes) = (&fixture.cluster, [PHONE, SERVER]);
    let (roster, signers) = (cluster.roster(&nodes), cluster.ids(&nodes));
    let public = fixture.wallet(PHONE).unwrap().public().clone();
    let dealers = nodes.map(|node| fixture.identity(node));
    let spec = ReshareSpec::new(public.key_id(), Epoch(1), dealers, roster.clone(), 2).unwrap();
    let path = "m/0".parse().unwrap();
    for node in nodes {
        let party = &mut cluster.open(node);
        let errors = [
            refusal(now(sign(party, KEY, &public, &signers))),
            refusal(now(party.sign_ecdsa(KEY, &signers, &path, &Payload::Sha256(b"payment")))),
            refusal(now(party.refresh(KEY, Epoch(1)))),
            refusal(now(party.reshare(KEY, &spec))),
            refusal(now(party.share(KEY))),
            refusal(now(party.sync(KEY))),
            refusal(now(party.generate(KEY, Purpose::Ed25519, &roster, 2))),
        ];
        assert_eq!(errors, [WalletError::IsWallet; 7]);
    }
}

#[test]
fn migrated_shares_become_a_recoverable_wallet() {
    let (fixture, nodes) = (Fixture::new(), [SERVER, PHONE]);
    let terms = [7, 9].map(|byte| Scalar::from_bytes_mod_order([byte; 32]));
    let public = EdwardsPoint::mul_base(&(terms[0] + terms[1])).compress().0;
    let (holders, roster) =
        (nodes.map(|node| fixture.identity(node)), fixture.cluster.roster(&nodes));
    let spec = MigrationSpec::new(Purpose::Ed25519, &public, ChildKeys::None, &holders, roster, 2)
        .unwrap();
    fixture.cluster.run(&nodes, async |node| {
        let share = OldShare::additive(SecretBytes::take(&mut terms[node].to_bytes()));
        fixture.cluster.open(node).migrate(KEY, &spec, Some(&share)).await.unwrap();
    });
    let wallet = fixture.convert().unwrap();
    assert_eq!(wallet.public().public_key(), public);
    fixture.assert_one_sharing(PHONE);
    fixture.recover(NEW_PHONE, &wallet.card());
    assert!(fixture.can_sign(NEW_PHONE));
}

#[test]
fn a_wallet_never_replaces_another_key_of_its_name() {
    for nodes in [&[SERVER, NEW_PHONE][..], &[PHONE, NEW_PHONE], &[SERVER, PHONE, NEW_PHONE]] {
        let fixture = Fixture::new();
        fixture.generate_ordinary_key(nodes);
        assert_eq!(
            refusal(fixture.generate(Purpose::Ed25519, &fixture.setup())),
            WalletError::NameTaken
        );
        if nodes.contains(&SERVER) {
            assert_eq!(refusal(fixture.convert()), WalletError::NotConvertible);
        }
    }
    let ((fixture, card), (_, other_card)) = (Fixture::with_wallet(), Fixture::with_wallet());
    assert_eq!(
        refusal(fixture.request(PHONE, &other_card, &fixture.guardians)),
        WalletError::NameTaken
    );
    fixture.generate_ordinary_key(&[NEW_PHONE, THIRD_PHONE]);
    assert_eq!(
        refusal(fixture.request(NEW_PHONE, &card, &fixture.guardians)),
        WalletError::NameTaken
    );
}

/// The vector is from the interoperability tests of decentralized-identity/decentralized-web-node.
#[test]
fn a_guardian_is_named_by_its_did_key() {
    let seed = hex::decode("7052adea8f9823817065456ecad5bf24dcd31a698f7bc9a0b5fc170849af4226");
    let did = "did:key:z6MkwJSaEMnE4u6LiqrZV1BJHSkc9x8S4mTm3ArNL1m19BZR";
    let key = GuardianKey::from_seed(Zeroizing::new(seed.unwrap().try_into().unwrap()));
    let (own, other) = (key.guardian().encode(), GuardianKey::generate().guardian().encode());
    assert_eq!(Guardian::from_did(did, &own), Ok(key.guardian()));
    let other_exchange_key = [&own[..33], &other[33..65], &own[65..]].concat();
    for encoded in [other, other_exchange_key] {
        assert_eq!(Guardian::from_did(did, &encoded), Err(WalletError::InvalidGuardian));
    }
}

#[test]
fn invalid_guardian_sets_are_refused() {
    let all: Vec<_> = (0..17).map(|_| GuardianKey::generate().guardian()).collect();
    let twice = [all[0].clone(), all[0].clone()];
    for (threshold, members) in [(0, &all[..2]), (3, &all[..2]), (2, &all), (2, &twice)] {
        assert_eq!(
            Guardians::new(threshold, members.to_vec()),
            Err(WalletError::InvalidGuardianSet)
        );
    }
    let largest = Guardians::new(16, all[..16].to_vec()).unwrap();
    assert_eq!(Guardians::decode(&largest.encode()), Ok(largest));
    let fixture = Fixture::new();
    for node in [SERVER, PHONE] {
        let key = GuardianKey::from_seed(fixture.cluster.keys[node].identity.dangerous_to_seed());
        let setup = RecoverySetup::new(Guardians::single(key.guardian()));
        assert_eq!(
            refusal(fixture.generate(Purpose::Ed25519, &setup)),
            WalletError::InvalidGuardianSet
        );
    }
}

#[test]
fn a_key_that_channels_cannot_use_does_not_become_a_wallet() {
    let (fixture, nodes) = (Fixture::new(), [SERVER, PHONE]);
    let generated = fixture.generate(Purpose::EcdsaRaw, &fixture.setup()).map(drop);
    assert_eq!(refusal(generated), WalletError::UnsupportedPurpose);
    let (cluster, roster) = (&fixture.cluster, fixture.cluster.roster(&nodes));
    cluster.agree(&nodes, async |party| party.generate(KEY, Purpose::EcdsaRaw, &roster, 2).await);
    let before = nodes.map(|node| fixture.snapshot(node, ""));
    assert_eq!(refusal(fixture.convert()), WalletError::UnsupportedPurpose);
    assert_eq!(nodes.map(|node| fixture.snapshot(node, "")), before);
}

/// Sends only when it is flushed or starts to wait.
struct BufferedTransport(Channel, Vec<Outbound>);

impl Transport for BufferedTransport {
    type Error = Infallible;

    fn now_ms(&self) -> u64 {
        self.0.now_ms()
    }

    async fn send(&mut self, message: Outbound) -> Result<(), Infallible> {
        self.1.push(message);
        Ok(())
    }

    async fn receive(&mut self, deadline_ms: u64) -> Result<Option<Inbound>, Infallible> {
        self.flush().await?;
        self.0.receive(deadline_ms).await
    }

    async fn flush(&mut self) -> Result<(), Infallible> {
        for message in self.1.drain(..) {
            self.0.send(message).await?;
        }
        self.0.flush().await
    }
}

#[test]
fn the_server_flushes_its_last_reply() {
    let fixture = Fixture::new();
    let (cluster, server) = (&fixture.cluster, fixture.identity(SERVER));
    let generate = async |node| {
        if node == PHONE {
            let (mut party, setup) = (cluster.open(node), fixture.setup());
            return party.generate_wallet(KEY, Purpose::Ed25519, &server, &setup).await.map(drop);
        }
        let (keys, store) = cluster.load(node);
        let transport = BufferedTransport(cluster.channel(node), Vec::new());
        let mut party = Party::open(keys.identity, store, transport).await?;
        party.serve_wallet(KEY, cluster.id(PHONE), &mut &fixture.backend).await
    };
    fixture.backend.is_logged_out.set(true);
    assert_eq!(
        refusal(cluster.run(&[PHONE, SERVER], generate).remove(0)),
        WalletError::LoginRequired
    );
    fixture.backend.is_logged_out.set(false);
    cluster.run(&[PHONE, SERVER], generate).remove(0).unwrap();
}

#[test]
fn a_backend_confirms_no_exit_key_by_default() {
    struct DefaultBackend;

    impl WalletPolicy for DefaultBackend {
        fn is_logged_in(&self) -> bool {
            true
        }

        async fn notify(&mut self, _: &PendingRecovery) -> std::io::Result<()> {
            Ok(())
        }
    }

    assert_eq!(DefaultBackend.exit_key(), None);
}

#[test]
fn a_device_keeps_the_share_that_another_server_has_committed_under_the_same_name() {
    let fixture = Fixture::new();
    let (cluster, other_server) = (&fixture.cluster, THIRD_PHONE);
    // The device stores the session and its share, but not the wallet.
    cluster.crashes[PHONE].replace(Some(Crash { write: 2, applied: false }));
    cluster.run(&[other_server, PHONE], async |node| {
        let (mut party, server) = (cluster.open(node), fixture.identity(other_server));
        if node == PHONE {
            let setup = fixture.setup();
            party.generate_wallet(KEY, Purpose::Ed25519, &server, &setup).await.unwrap_err();
        } else {
            party.serve_wallet(KEY, cluster.id(PHONE), &mut &fixture.backend).await.unwrap();
        }
    });
    fixture.wallet(other_server).unwrap();
    let (record, share) = fixture.snapshot(PHONE, "wallet-share.").pop_first().unwrap();
    fixture.generate(Purpose::Ed25519, &fixture.setup()).unwrap();
    assert_eq!(fixture.snapshot(PHONE, "wallet-share.").get(&record), Some(&share));
}

#[test]
fn a_device_does_not_replace_a_wallet_that_the_server_has_lost() {
    let (fixture, _) = Fixture::with_wallet();
    let before = fixture.snapshot(PHONE, "");
    fixture.roll_back(SERVER, &fixture.snapshot(SERVER, "identity"));
    let again = fixture.generate(Purpose::Ed25519, &fixture.setup());
    assert_eq!(refusal(again), WalletError::NameTaken);
    assert_eq!(fixture.snapshot(PHONE, ""), before);
}
