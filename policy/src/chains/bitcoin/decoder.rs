//! Decodes a partially signed Bitcoin transaction (PSBT) into payments, a fee, summary lines and
//! one signing task for each input of the wallet.
//!
//! Nothing that the PSBT claims is trusted: ownership is checked by deriving the wallet's keys. An
//! *anchor* (P2A) is a small output that anybody can spend without a signature to add a fee. Each
//! spent coin is a *conflict key*: the chain confirms only one transaction that uses it.
//!
//! `Remarks` are facts for evaluation, and `Caveats` are details for approvers. A `violation` in
//! the remarks makes evaluation deny the request.

mod anchor;
pub(super) mod attempt;
mod bip322;
mod data;
mod outputs;
mod owner;
mod psbt;
mod refusal;
mod relay;
mod render;
mod spend;
mod unsupported;
#[cfg(test)]
mod vectors;
mod weight;

use bitcoin::consensus;
use bitcoin::policy::MAX_STANDARD_TX_WEIGHT;

use self::anchor::is_anchor;
pub(crate) use self::bip322::Proof;
use self::outputs::{Outputs, transfer};
use self::owner::Wallet;
use self::psbt::Psbt;
#[cfg(not(quorate_node_only))]
pub use self::psbt::slim;
pub(crate) use self::psbt::split_advice;
pub use self::refusal::BitcoinRefusal;
use self::render::{Role, SummaryItem};
use self::spend::{Source, sources, tasks};
use self::weight::SignedWeight;
use super::address::BitcoinAddress;
use crate::base::amount::{Amount, decimal};
use crate::base::path::path_text;
use crate::chains::conflict::ConflictKey;
use crate::chains::context::SummaryVersion;
use crate::chains::family::WalletRef;
use crate::chains::refusal::DecodeError;
use crate::chains::transaction::change::{MAX_CHANGE_INDEX, PAYS_NOBODY};
use crate::chains::transaction::{AssembleError, Caveats, Remarks, Scheme, Transaction};
use crate::chains::types::{Address, Chain, Network};

/// The maximum weight of a signed transaction: the relay limit of Bitcoin nodes.
pub const MAX_WEIGHT: u32 = MAX_STANDARD_TX_WEIGHT;
/// The maximum number of inputs, and of outputs, that is parsed. No standard transaction has as
/// many.
pub const MAX_ENDS: usize = 10_000;
/// The maximum length of the rendered `OP_RETURN` data in characters. Approvers are shown all of
/// it.
pub const MAX_DATA: usize = 6_000;
/// The maximum depth of a key below the wallet's path: a change flag and an index.
pub const MAX_BELOW: usize = 2;
/// The highest index of a change address. Wallet software would not find higher ones.
pub const MAX_CHANGE_NUMBER: u32 = MAX_CHANGE_INDEX;
/// The highest fee rate in satoshi per virtual byte, regardless of the wallet's `max_fee`.
pub const MAX_RATE: u64 = 5_000;
/// Decimals of the coin.
const DECIMALS: u8 = 8;
/// The first index that BIP 32 calls hardened.
const HARDENED: u32 = 1 << 31;

/// A decoded transaction with the data needed to add its signatures.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) transaction: Transaction,
    pub(crate) remarks: Remarks,
    tx: bitcoin::Transaction,
    sources: Vec<Source>,
}

/// Decodes an unsigned PSBT for a wallet. Does not panic on any input.
pub(crate) fn plan(
    raw: &[u8],
    network: Network,
    scheme: Scheme,
    owner: &WalletRef<'_>,
) -> Result<Plan, DecodeError> {
    let parsed = Psbt::parse(raw)?;
    let tx = &parsed.tx;
    let weight = check_envelope(&parsed, scheme)?;
    let wallet = Wallet::new(owner.keys, scheme, owner.path)
        .ok_or(BitcoinRefusal::Malformed("the wallet has no key at its path"))?;
    let from = Address::Bitcoin(BitcoinAddress::new(network, wallet.own.script));

    let sources = sources(&parsed, &wallet)?;
    let mut outputs = Outputs::read(&parsed, &wallet, &sources, network, from)?;

    // An anchor has no recipient that rules could check, so its value counts as fee.
    let spent = sources
        .iter()
        .try_fold(0_u64, |sum, source| sum.checked_add(source.previous().value.to_sat()));
    let miner_fee =
        spent.and_then(|spent| spent.checked_sub(outputs.sum)).ok_or(BitcoinRefusal::Amounts)?;
    let fee = miner_fee.checked_add(outputs.anchor.unwrap_or(0)).ok_or(BitcoinRefusal::Amounts)?;
    // `usual` assumes the signature size that wallets estimate. A virtual byte is 4 weight units.
    let vbytes = weight.usual.div_ceil(4);
    if fee > MAX_RATE.saturating_mul(vbytes) {
        return Err(BitcoinRefusal::FeeRate { fee, vbytes }.into());
    }
    outputs.remarks.violation = relay::violation(&parsed, &sources, weight, miner_fee);

    let mut conflicts = Vec::new();
    let mut anchors = Vec::new();
    for (source, input) in sources.iter().zip(&tx.input) {
        let satoshi = source.previous().value.to_sat();
        let bitcoin::OutPoint { txid, vout } = input.previous_output;
        // Any wallet can spend an anchor, so it must not tie requests together as a conflict key.
        let Some(spend) = source.spend() else {
            anchors.push((input, satoshi));
            continue;
        };
        let line = format!(
            "spends output {vout} of {txid}: {satoshi} satoshi at {}, sequence {:#010x}",
            path_text(&spend.path),
            input.sequence.to_consensus_u32(),
        );
        outputs.entries.push(SummaryItem { role: Role::Input, satoshi, line });
        let chain = Chain::Bitcoin(network);
        conflicts.push(ConflictKey::Outpoint { chain, txid: txid.to_string(), vout });
    }

    let mut trailer = Vec::from_iter(anchor::input_line(&anchors));
    // Rules match transfers, so a transaction with only change gets a zero transfer to the wallet.
    if outputs.transfers.is_empty() {
        trailer.push(PAYS_NOBODY.to_owned());
        outputs.transfers.push(transfer(from, from, 0, 0));
    }
    trailer.push(format!(
        "fee exactly {fee} satoshi ({} BTC), {} for each virtual byte, paid by {from}",
        coins(fee),
        fee.checked_div(vbytes).unwrap_or(fee)
    ));
    trailer.push(envelope(&parsed, owner));

    let tasks = tasks(tx, &sources, scheme)?;
    Ok(Plan {
        transaction: Transaction {
            transfers: outputs.transfers,
            fee_max: Amount::from_u64(fee),
            rent: Amount::ZERO,
            conflicts,
            rendering: render::lines(&outputs.entries, &trailer),
            tasks,
            caveats: Caveats { has_memo: outputs.remarks.has_data, ..Caveats::default() },
        },
        remarks: outputs.remarks,
        tx: parsed.tx,
        sources,
    })
}

/// Checks the size and the version before any key is derived, and returns the signed weight.
fn check_envelope(parsed: &Psbt, scheme: Scheme) -> Result<SignedWeight, DecodeError> {
    let tx = &parsed.tx;
    if tx.input.is_empty() || tx.output.is_empty() {
        return Err(BitcoinRefusal::Malformed("no inputs or no outputs").into());
    }

    let inputs = tx.input.iter().zip(&parsed.inputs);
    let spent = inputs.filter_map(|(outer, claims)| claims.claimed_output(outer));
    let anchors = spent.filter(|output| is_anchor(&output.script_pubkey)).count();
    let weight = SignedWeight::of(parsed, scheme, anchors);
    if tx.input.len().max(tx.output.len()) > MAX_ENDS || weight.usual > MAX_WEIGHT.into() {
        let refusal = match weight.relayable_inputs() {
            0 => BitcoinRefusal::TooMany { max: MAX_ENDS },
            fit => BitcoinRefusal::TooManyInputs { inputs: tx.input.len(), fit },
        };
        return Err(refusal.into());
    }

    if !matches!(tx.version.0, 1..=3) {
        return Err(BitcoinRefusal::TransactionVersion(tx.version.0).into());
    }
    Ok(weight)
}

/// Formats an amount in BTC.
fn coins(satoshi: u64) -> String {
    decimal(Amount::from_u64(satoshi), DECIMALS)
}

/// Renders the summary line about the network, the versions and the lock time.
fn envelope(parsed: &Psbt, wallet: &WalletRef<'_>) -> String {
    let tx = &parsed.tx;
    let chain = wallet.chain;
    let (network, signals_by_version) = match wallet.context.version {
        SummaryVersion::V1 => (chain.to_string(), false),
        // Version 3 always signals (BIP 431, rule 1).
        SummaryVersion::V2 => (chain.implementation().network_name(chain), relay::is_truc(tx)),
    };

    // Any unconfirmed transaction can be replaced, but more nodes relay the replacement if it
    // signals.
    let signals = if signals_by_version || tx.is_explicitly_rbf() {
        "signals that it may be replaced"
    } else {
        "does not signal that it may be replaced"
    };
    format!(
        "{network} transaction of version {} in psbt version {}, {signals}, lock time {}, {} inputs, {} outputs",
        tx.version.0,
        parsed.version,
        tx.lock_time.to_consensus_u32(),
        tx.input.len(),
        tx.output.len(),
    )
}

impl Plan {
    /// Returns the signed transaction.
    pub(crate) fn assemble(mut self, signatures: &[Vec<u8>]) -> Result<Vec<u8>, AssembleError> {
        let needed = self.transaction.tasks.len();
        let got = signatures.len();
        if needed != got {
            return Err(AssembleError::Count { needed, got });
        }

        let inputs = self.tx.input.iter_mut().zip(&self.sources);
        let signed = inputs.filter_map(|(input, source)| Some((input, source.spend()?)));
        for (index, ((input, spend), signature)) in signed.zip(signatures).enumerate() {
            input.witness =
                spend.witness(signature).map_err(|why| AssembleError::Signature { index, why })?;
        }
        Ok(consensus::serialize(&self.tx))
    }
}
