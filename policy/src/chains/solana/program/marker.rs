//! The System instructions that create and reclaim a *marker*: an empty account that every attempt
//! of a transfer creates, so that at most one attempt succeeds.
//!
//! An *attempt* is a relayer's transaction for the transfer. Reclaiming returns the marker's
//! balance to the wallet. The markers' seeds have a reserved prefix, and an instruction with that
//! prefix is accepted only if rebuilding it gives the same data and accounts.

use super::system::read_seed;
use super::{Action, Context, address, number};
use crate::base::codec::Reader;
use crate::chains::solana::SolanaRefusal;
use crate::chains::solana::attempt::{create_marker, reclaim_marker};
use crate::chains::solana::marker::{Marker, SEED_PREFIX};

const CREATE_WITH_SEED: u32 = 3;
const ALLOCATE_WITH_SEED: u32 = 9;
const TRANSFER_WITH_SEED: u32 = 11;

/// Decodes a System instruction whose seed has the reserved prefix. Returns `None` for any other.
pub(super) fn interpret(context: &Context<'_>) -> Result<Option<Action>, SolanaRefusal> {
    let Some((code, seed)) = seed_of(context.data) else {
        return Ok(None);
    };
    if !seed.starts_with(SEED_PREFIX.as_bytes()) {
        return Ok(None);
    }

    let wallet = *context.wallet;
    let action = Marker::from_seed(seed).and_then(|marker| {
        let account = marker.address(wallet)?;
        let (expected, action) = match code {
            CREATE_WITH_SEED if context.instruction == 0 => {
                (create_marker(wallet, &marker)?, Action::CreateMarker(account))
            }
            TRANSFER_WITH_SEED => {
                (reclaim_marker(wallet, &marker)?, Action::ReclaimMarker(account))
            }
            _ => return None,
        };
        let accounts = expected.accounts.iter().map(|account| &account.address);
        (expected.data == context.data && accounts.eq(&context.accounts)).then_some(action)
    });
    action.map(Some).ok_or(SolanaRefusal::ReservedSeed { instruction: context.instruction })
}

/// Returns the discriminator and the seed in the data of a System instruction that has one.
pub(in crate::chains::solana) fn seed_of(data: &[u8]) -> Option<(u32, &[u8])> {
    let mut reader = Reader::new(data);
    let code = u32::from_le_bytes(reader.array("code").ok()?);
    match code {
        // Skip the field before the seed: the base address, or the amount.
        CREATE_WITH_SEED | ALLOCATE_WITH_SEED => address(&mut reader).map(drop).ok()?,
        TRANSFER_WITH_SEED => number(&mut reader).map(drop).ok()?,
        _ => return None,
    }
    Some((code, read_seed(&mut reader).ok()?))
}
