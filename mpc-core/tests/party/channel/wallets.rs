//! Channels of a wallet that is paused, refreshed or recovered, and the example of the manual.

use std::assert_matches;
use std::error::Error;
use std::io;

use quorate_core::id::{Epoch, NodeId, Purpose};
use quorate_core::party::PartyError;
use quorate_core::party::channel::{ChannelError, Charge, CloseReason, Item, Scheme, Signed};
use quorate_core::party::wallet::{
    GuardianKey, Guardians, PendingRecovery, RecoveryProgress, RecoverySetup, Wallet, WalletPolicy,
};

use super::loopback::{DEVICE, KEY, LoopbackParty, MemoryStore, SERVER, TwoParties, deliver};
use super::signing::verify;
use super::{DAY_MS, attempt, channel_error, items, serve, unreleased};

struct LoggedIn;

impl WalletPolicy for LoggedIn {
    fn is_logged_in(&self) -> bool {
        true
    }

    async fn notify(&mut self, _: &PendingRecovery) -> io::Result<()> {
        Ok(())
    }
}

fn call<T>(
    parties: &TwoParties,
    method: impl AsyncFnOnce(&mut LoopbackParty) -> Result<T, PartyError>,
) -> T {
    let server = async |party: &mut LoopbackParty| {
        party.serve_wallet(KEY, parties.id(DEVICE), &mut LoggedIn).await.unwrap();
    };
    parties.run(deliver, method, server).0.unwrap()
}

fn create(purpose: Purpose, guardian: &GuardianKey) -> (TwoParties, Wallet) {
    let parties = TwoParties::default();
    let server = parties.keys(SERVER).identity.public();
    let setup = RecoverySetup::new(Guardians::single(guardian.guardian()));
    let wallet =
        call(&parties, async |party| party.generate_wallet(KEY, purpose, &server, &setup).await);
    (parties, wallet)
}

/// Another device of the same server.
fn with_device(parties: &TwoParties, device: MemoryStore) -> TwoParties {
    TwoParties { stores: [device, parties.stores[SERVER].clone()], elapsed_ms: 0 }
}

/// Runs `change` while one channel is idle, and another waits for the approval of a repeated batch.
fn assert_stops_channels(parties: &TwoParties, reason: CloseReason, change: &dyn Fn()) {
    let items = items(Purpose::Ed25519, 1);
    let sign = async |party: &mut LoopbackParty| {
        unreleased(party.connect(KEY, parties.id(SERVER)).await.unwrap().sign("a", &items).await)
    };
    let approve = async |party: &mut LoopbackParty| {
        let mut channel = party.accept(KEY).await.unwrap();
        let proposal = channel.next().await.unwrap().unwrap();
        change();
        unreleased(proposal.approve(&[], 0).await)
    };
    let expected = (ChannelError::Refused(reason), ChannelError::Stopped(reason));
    let idle_device = async |party: &mut LoopbackParty| {
        let mut channel = party.connect(KEY, parties.id(SERVER)).await.unwrap();
        channel.sign("a", &items).await.unwrap();
        assert_eq!(parties.run(deliver, sign, approve), expected);
        unreleased(channel.sign("b", &items).await)
    };
    let idle_server = async |party: &mut LoopbackParty| {
        let mut channel = party.accept(KEY).await.unwrap();
        channel.next().await.unwrap().unwrap().approve(&[], 0).await.unwrap();
        channel_error(channel.next().await)
    };
    assert_eq!(parties.run(deliver, idle_device, idle_server), expected);
}

#[test]
fn a_pause_refresh_or_recovery_stops_open_channels() {
    let guardian = GuardianKey::generate();
    let (base, wallet) = create(Purpose::Ed25519, &guardian);
    let (card, next) = (wallet.card(), Guardians::single(guardian.guardian()));
    let recover = |parties: &TwoParties| {
        call(parties, async |party| party.recover_with_key(&card, &guardian, &next).await)
    };
    let items = items(Purpose::Ed25519, 1);
    let sign = |parties: &TwoParties| attempt(parties, "c", &items, &mut deliver).device;

    let old = base.copy();
    let new = with_device(&old, MemoryStore::default());
    assert_stops_channels(&old, CloseReason::Paused, &|| drop(recover(&new)));
    assert_eq!(channel_error(sign(&old)), ChannelError::Refused(CloseReason::Paused));
    call(&old, async |party| party.veto_recovery(KEY).await);
    sign(&old).unwrap();

    let old = base.copy();
    let new = with_device(&old, old.copy().stores[DEVICE].clone());
    assert_stops_channels(&old, CloseReason::StaleSharing, &|| {
        call(&new, async |party| party.refresh_wallet(KEY, Epoch(1)).await);
    });
    assert_eq!(channel_error(sign(&old)), ChannelError::Refused(CloseReason::StaleSharing));
    sign(&new).unwrap();

    let new = with_device(&base, MemoryStore::default());
    assert_stops_channels(&base, CloseReason::StaleSharing, &|| {
        drop(recover(&new));
        let progress = recover(&TwoParties { elapsed_ms: 2 * DAY_MS + 1, ..new.clone() });
        assert_matches!(progress, RecoveryProgress::Restored(_));
    });
    assert_eq!(channel_error(sign(&base)), ChannelError::Refused(CloseReason::WrongWallet));
    // The old device's failed checks do not block the new one.
    base.stores[SERVER].disk.borrow_mut().get_mut("channels.wallet").unwrap()[41] = 3;
    verify(wallet.public(), &items, &sign(&new).unwrap());
}

#[test]
fn roles_are_fixed_and_a_wallet_method_can_follow_a_channel() {
    let (parties, _) = create(Purpose::Ed25519, &GuardianKey::generate());
    let mut swapped = parties.clone();
    swapped.stores.reverse();
    let result = attempt(&swapped, "a", &items(Purpose::Ed25519, 1), &mut deliver);
    assert_matches!(result.device, Err(PartyError::Protocol(quorate_core::Error::Misuse(_))));

    let device = async |party: &mut LoopbackParty| {
        party.connect(KEY, parties.id(SERVER)).await.unwrap();
        party.sync_wallet(KEY).await.unwrap();
    };
    let server = async |party: &mut LoopbackParty| {
        serve(party).await.unwrap();
        party.serve_wallet(KEY, parties.id(DEVICE), &mut LoggedIn).await.unwrap();
    };
    parties.run(deliver, device, server);
}

async fn pay(
    party: &mut LoopbackParty,
    server: NodeId,
    transaction: &[u8],
) -> Result<Vec<Signed>, Box<dyn Error>> {
    // ANCHOR: device
    let mut channel = party.connect("wallet", server).await?;
    let item = Item::new(Scheme::EcdsaKeccak256, "m/0/0".parse()?, transaction);
    let signatures = channel.sign("payment-17", &[item]).await?;
    // ANCHOR_END: device
    Ok(signatures)
}

async fn approve_payments(party: &mut LoopbackParty) -> Result<(), Box<dyn Error>> {
    let (total_wei, now_unix_ms) = (|_: &[Item]| Some(1), || 0);
    // ANCHOR: server
    let mut channel = party.accept("wallet").await?;
    while let Some(proposal) = channel.next().await? {
        let Some(wei) = total_wei(proposal.items()) else {
            proposal.decline("only plain transfers are allowed").await?;
            continue;
        };
        let charge = Charge::new("eth/day", wei, 10_u128.pow(18), 86_400_000);
        proposal.approve(&[charge], now_unix_ms()).await?;
    }
    // ANCHOR_END: server
    Ok(())
}

#[test]
fn the_example_of_the_manual_signs_with_an_ecdsa_wallet() {
    let (parties, wallet) = create(Purpose::Ecdsa, &GuardianKey::generate());
    let items = items(Purpose::Ecdsa, 1);
    let device =
        async |party: &mut LoopbackParty| pay(party, parties.id(SERVER), &items[0].preimage).await;
    verify(wallet.public(), &items, &parties.run(deliver, device, approve_payments).0.unwrap());
}
