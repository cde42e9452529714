//! Channels between a device and a server.

mod approval;
mod checks;
mod frames;
pub(super) mod loopback;
mod signing;
mod stores;
mod wallets;

use quorate_core::id::Purpose;
use quorate_core::party::channel::{ChannelError, Charge, Item, Outcome, Scheme, Signed};
use quorate_core::party::{PartyError, SignError};

use self::loopback::{KEY, LoopbackParty, SERVER, TwoParties};

const DAY_MS: u64 = 86_400_000;
const LEDGER: &str = "ledger.wallet";
/// Offsets in a frame: the lowest byte of the request number, and the message.
const NUMBER: usize = 37;
const MESSAGE: usize = 40;
const SUCCESS: u8 = 5;

fn items(purpose: Purpose, count: u8) -> Vec<Item> {
    let scheme = match purpose {
        Purpose::Ed25519 => Scheme::Ed25519,
        Purpose::Bip340 => Scheme::TaprootScriptPath,
        Purpose::Ecdsa | Purpose::EcdsaRaw => Scheme::EcdsaKeccak256,
    };
    (0..count).map(|n| Item::new(scheme, format!("m/0/{n}").parse().unwrap(), [n; 40])).collect()
}

/// Accepts one channel, and approves up to three batches a day.
async fn serve(party: &mut LoopbackParty) -> Result<Vec<Outcome>, PartyError> {
    let (mut channel, mut outcomes) = (party.accept(KEY).await?, Vec::new());
    while let Some(proposal) = channel.next().await? {
        let outcome = proposal.approve(&[Charge::new("batches", 1, 3, DAY_MS)], 0).await;
        outcomes.push(outcome.map_err(|error| error.cause)?);
    }
    Ok(outcomes)
}

/// The results of one batch on a new channel.
#[derive(Debug)]
struct Attempt {
    device: Result<Vec<Signed>, PartyError>,
    share_released: bool,
    server: Result<Vec<Outcome>, PartyError>,
}

fn attempt(
    parties: &TwoParties,
    idempotency_key: &str,
    items: &[Item],
    filter: &mut dyn FnMut(usize, Vec<u8>) -> Vec<Vec<u8>>,
) -> Attempt {
    let mut share_released = false;
    let device = async |party: &mut LoopbackParty| {
        let mut channel = party.connect(KEY, parties.id(SERVER)).await?;
        channel.sign(idempotency_key, items).await.map_err(|error| {
            let is_declined = matches!(error.cause, PartyError::Channel(ChannelError::Declined(_)));
            assert_eq!(channel.is_open(), is_declined, "{error}");
            share_released = error.share_released;
            error.cause
        })
    };
    let (device, server) = parties.run(filter, device, serve);
    Attempt { device, share_released, server }
}

#[track_caller]
fn channel_error<T>(result: Result<T, PartyError>) -> ChannelError {
    match result.map(drop) {
        Err(PartyError::Channel(error)) => error,
        other => panic!("expected a channel error, got {other:?}"),
    }
}

/// The error of a call that reports that no share has left.
#[track_caller]
fn unreleased<T>(result: Result<T, SignError>) -> ChannelError {
    assert!(result.as_ref().is_err_and(|error| !error.share_released));
    channel_error(result.map_err(|error| error.cause))
}
