//! Transfers on Solana. An attempt is accepted only if rebuilding it from its transfer gives the
//! same bytes.
//!
//! An *attempt* is a relayer's transaction for an approved transfer, which its *claim* names.
//! Attempts are grouped in *rounds*. A *marker* is an empty account that each of a relayer's
//! transactions for one transfer creates, so that only one can succeed. An attempt without a claim
//! *reclaims* the balances of old markers.

use super::build::{self, Account, Instruction, TokenTransfer};
use super::derive::{TokenProgram, associated_token_account};
use super::known::{Program, SYSTEM};
use super::marker::{MARKER_LAMPORTS, Marker};
use super::program::{TOKEN_2022_ACCOUNT, seed_of};
use super::wire::Message;
use super::{OPEN, Version, rent};
use crate::base::amount::Amount;
use crate::base::time::format_utc;
use crate::chains::attempts::{AttemptView, TransferSupport, require};
use crate::chains::intent::SignedIntent;
use crate::chains::payload::{RoundKey, TransferIntent};
use crate::chains::token_address;
use crate::chains::types::{Address, Asset, Chain};

/// The most attempts of one round. Each may fail on the chain and still pay its fee.
pub const MAX_NUMBERED_ATTEMPTS: u8 = 8;
/// The lowest compute unit limit of an attempt.
pub const MIN_COMPUTE_UNITS: u32 = 60_000;
/// The most markers that one transaction reclaims.
const MAX_RECLAIMED: usize = 8;

/// The values that a relayer chooses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SolanaOptions {
    /// A recent blockhash.
    pub blockhash: [u8; 32],
    /// The compute unit limit; at least [`MIN_COMPUTE_UNITS`].
    pub unit_limit: u32,
    /// The price of a compute unit, in millionths of a lamport.
    pub unit_price: u64,
}

/// The properties of a mint that a transfer names. The chain verifies both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SolanaToken {
    /// The program that owns the mint.
    pub program: TokenProgram,
    /// The mint's decimals.
    pub decimals: u8,
}

/// Builds the message of an attempt. Returns `None` if the transfer cannot be paid on Solana, or if
/// it pays a token and `token` is missing.
#[must_use]
pub fn solana_attempt(
    wallet: Address,
    marker: &Marker,
    transfer: &TransferIntent,
    token: Option<SolanaToken>,
    options: SolanaOptions,
) -> Option<Vec<u8>> {
    let amount = transfer.amount.to_u64()?;
    let recipient = transfer.recipient;
    recipient.solana()?;

    let mut instructions = vec![create_marker(wallet, marker)?];
    instructions.extend(options.budget());
    if let Some(mint) = token_address(transfer.asset) {
        let SolanaToken { program, decimals } = token?;
        let from = associated_token_account(&wallet, &mint, program)?;
        let to = associated_token_account(&recipient, &mint, program)?;
        let accounts = TokenTransfer { from, mint, to, authority: wallet, decimals };
        let payment = Instruction::token_transfer(&accounts, amount);
        instructions.push(Instruction::open_token_account(wallet, recipient, mint, program)?);
        instructions.push(Instruction { program: program.program().address(), ..payment });
    } else {
        instructions.push(Instruction::transfer(wallet, recipient, amount));
    }
    instructions.extend((!transfer.memo.is_empty()).then(|| Instruction::memo(&transfer.memo)));

    build::message(wallet, &instructions, options.blockhash, Version::Legacy).ok()
}

/// Builds the message that returns the balances of one to eight markers to their wallet.
#[must_use]
pub fn solana_reclaim(
    wallet: Address,
    markers: &[Marker],
    options: SolanaOptions,
) -> Option<Vec<u8>> {
    if !(1..=MAX_RECLAIMED).contains(&markers.len()) {
        return None;
    }
    let mut instructions = Vec::from(options.budget());
    for marker in markers {
        instructions.push(reclaim_marker(wallet, marker)?);
    }
    build::message(wallet, &instructions, options.blockhash, Version::Legacy).ok()
}

/// System `CreateAccountWithSeed` for a marker. The data is the discriminator 3, the base address,
/// the seed, the balance, the size and the owning program.
pub(super) fn create_marker(wallet: Address, marker: &Marker) -> Option<Instruction> {
    let data: [&[u8]; 6] = [
        &[3, 0, 0, 0],
        wallet.solana()?,
        &encode_seed(marker)?,
        &MARKER_LAMPORTS.to_le_bytes(),
        &0_u64.to_le_bytes(),
        SYSTEM.solana()?,
    ];
    Some(system_instruction(&[(wallet, true), (marker.address(wallet)?, true)], &data))
}

/// System `TransferWithSeed` from a marker to its wallet. The data is the discriminator 11, the
/// amount, the seed and the marker's owning program.
pub(super) fn reclaim_marker(wallet: Address, marker: &Marker) -> Option<Instruction> {
    let data: [&[u8]; 4] =
        [&[11, 0, 0, 0], &MARKER_LAMPORTS.to_le_bytes(), &encode_seed(marker)?, SYSTEM.solana()?];
    let accounts = [(marker.address(wallet)?, true), (wallet, false), (wallet, true)];
    Some(system_instruction(&accounts, &data))
}

fn encode_seed(marker: &Marker) -> Option<Vec<u8>> {
    let seed = marker.seed().as_bytes();
    Some([&u64::try_from(seed.len()).ok()?.to_le_bytes(), seed].concat())
}

/// Builds an instruction from accounts, each with whether it is writable.
fn system_instruction(accounts: &[(Address, bool)], data: &[&[u8]]) -> Instruction {
    let accounts = accounts.iter().map(|&(address, writable)| Account { address, writable });
    Instruction { program: SYSTEM, accounts: accounts.collect(), data: data.concat() }
}

impl SolanaOptions {
    fn budget(self) -> [Instruction; 2] {
        [Instruction::unit_limit(self.unit_limit), Instruction::unit_price(self.unit_price)]
    }

    fn of(message: &Message) -> Option<Self> {
        let mut values = data_of(message, Program::ComputeBudget).filter_map(|data| data.get(1..));
        Some(Self {
            blockhash: message.blockhash,
            unit_limit: u32::from_le_bytes(values.next()?.try_into().ok()?),
            unit_price: u64::from_le_bytes(values.next()?.try_into().ok()?),
        })
    }
}

impl SolanaToken {
    fn of(message: &Message) -> Option<Self> {
        [TokenProgram::Token, TokenProgram::Token2022].into_iter().find_map(|program| {
            // The decimals are the last byte of `TransferChecked`.
            let decimals = *data_of(message, program.program()).next()?.last()?;
            Some(Self { program, decimals })
        })
    }
}

/// Returns the data of a program's instructions.
fn data_of(message: &Message, program: Program) -> impl Iterator<Item = &[u8]> {
    let calls = message.instructions.iter().filter(move |instruction| {
        message.accounts.get(usize::from(instruction.program)) == Some(&program.address())
    });
    calls.map(|instruction| instruction.data.as_slice())
}

pub(super) struct SolanaTransfers;

impl TransferSupport for SolanaTransfers {
    /// Checks the amount, and returns the most that an attempt deposits in new accounts: the marker
    /// and, for a token, the recipient's token account.
    fn check_transfer(&self, _: Chain, transfer: &TransferIntent) -> Result<Amount, &'static str> {
        transfer.amount.to_u64().ok_or("the amount does not fit 64 bits; check its unit")?;
        let account = if transfer.asset == Asset::Native { 0 } else { rent(TOKEN_2022_ACCOUNT) };
        Ok(Amount::from_u64(MARKER_LAMPORTS.saturating_add(account)))
    }

    fn numbered_attempts(&self) -> Option<u8> {
        Some(MAX_NUMBERED_ATTEMPTS)
    }

    /// The marker follows from the transfer, so the round's id serves as the conflict key, the
    /// value that all its attempts must share.
    fn conflict_keys(&self, attempt: &AttemptView<'_>) -> Vec<[u8; 32]> {
        attempt.claims.iter().map(|(claim, _)| claim.round_id()).collect()
    }

    fn round_key(&self, transfer: &SignedIntent, sender: Address, _: &[u8]) -> Option<RoundKey> {
        Marker::of(transfer).address(sender).map(RoundKey::Marker)
    }

    fn check_attempt(&self, attempt: &AttemptView<'_>) -> Result<(), String> {
        let wallet = attempt.wallet.address().map_err(|error| error.to_string())?;
        let message = Message::parse(attempt.raw).map_err(|error| error.to_string())?;
        let options = SolanaOptions::of(&message)
            .ok_or("it must set the compute unit limit and then the unit price")?;

        let is_attempt = |expected: Option<Vec<u8>>| expected.as_deref() == Some(attempt.raw);
        let is_exact = if let [(claim, transfer)] = attempt.claims {
            let token = SolanaToken::of(&message);
            let matches_with =
                |marker| is_attempt(solana_attempt(wallet, &marker, transfer, token, options));
            if matches_with(Marker::of(&claim.transfer)) {
                true
            } else if matches_with(Marker::legacy(&claim.transfer, claim.round())) {
                // Older builds gave each round its own marker, which does not exclude other rounds.
                // That form is accepted only when a receipt is verified.
                let outdated =
                    "it has a marker for its round, not for its transfer; upgrade the relayer";
                require([(attempt.is_historical, outdated)])?;
                true
            } else {
                false
            }
        } else {
            let markers = reclaimed_markers(&message, attempt.reached_ms)?;
            is_attempt(solana_reclaim(wallet, &markers, options))
        };

        require([
            (
                is_exact,
                "it must hold exactly its transfer's marker, the compute budget and the payment, or only reclaim markers",
            ),
            (options.blockhash != OPEN, "it needs a recent blockhash"),
            (
                options.unit_limit >= MIN_COMPUTE_UNITS,
                &format!("its compute unit limit must be at least {MIN_COMPUTE_UNITS}"),
            ),
        ])
    }
}

/// Returns the markers that a message names, if all of them may be reclaimed.
fn reclaimed_markers(message: &Message, reached_ms: u64) -> Result<Vec<Marker>, String> {
    let seeds = data_of(message, Program::System).filter_map(seed_of);
    let markers: Vec<Marker> = seeds.filter_map(|(_, seed)| Marker::from_seed(seed)).collect();
    match markers.iter().map(Marker::reclaimable_from_ms).max() {
        Some(from_ms) if reached_ms < from_ms => {
            Err(format!("a marker cannot be reclaimed before {}", format_utc(from_ms)))
        }
        _ => Ok(markers),
    }
}
