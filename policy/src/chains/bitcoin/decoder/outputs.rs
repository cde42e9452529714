//! Classifies each output of a PSBT as a payment, change, `OP_RETURN` data or an anchor.
//!
//! An output is change only if it pays a key that is derived from the wallet's. The keys that the
//! PSBT lists for an output (`claims`) are only hints for that derivation. An *anchor* (P2A) is a
//! small output that anybody can spend without a signature to add a fee.
//!
//! The result also has what a fee bump must keep: the *purpose*, a hash of the payments and data,
//! and the *terms*, which are the version, the lock times and the change addresses.

use core::mem::discriminant;
use std::collections::{BTreeMap, BTreeSet};

use bitcoin::hashes::Hash as _;

use super::anchor::{self, MAX_ANCHOR, is_anchor};
use super::owner::{OwnedKey, Wallet};
use super::psbt::{self, Psbt};
use super::render::{Role, SummaryItem};
use super::spend::{Source, Spend};
use super::{BitcoinRefusal, MAX_DATA, coins, data};
use crate::base::amount::Amount;
use crate::base::digest::{self, Tag};
use crate::base::path::path_text;
use crate::chains::bitcoin::address::{BitcoinAddress, BitcoinScript};
use crate::chains::refusal::DecodeError;
use crate::chains::transaction::change::{AddressRole, Change};
use crate::chains::transaction::{Remarks, Terms, Transfer};
use crate::chains::types::{Address, Asset, Kind, Network};

/// The classified outputs of a transaction.
#[derive(Debug, Default)]
pub(super) struct Outputs {
    pub(super) transfers: Vec<Transfer>,
    pub(super) entries: Vec<SummaryItem>,
    /// The total value in satoshi.
    pub(super) sum: u64,
    /// The value of the anchor, if there is one. It is part of `sum`.
    pub(super) anchor: Option<u64>,
    pub(super) remarks: Remarks,
}

impl Outputs {
    pub(super) fn read(
        parsed: &Psbt,
        wallet: &Wallet<'_>,
        sources: &[Source],
        network: Network,
        from: Address,
    ) -> Result<Self, DecodeError> {
        let spends: Vec<&Spend> = sources.iter().filter_map(Source::spend).collect();
        let spent: BTreeMap<_, &[u32]> = spends
            .iter()
            .map(|spend| (spend.previous.script_pubkey.as_script(), spend.path.as_slice()))
            .collect();
        let mut found = Self::default();
        let mut data = 0_usize;
        let mut unhinted = BTreeSet::new();
        let mut change_by_path = BTreeMap::new();
        let mut purpose: Vec<Vec<u8>> = Vec::new();

        for (index, (tx_out, claims)) in parsed.tx.output.iter().zip(&parsed.outputs).enumerate() {
            let satoshi = tx_out.value.to_sat();
            found.sum = found.sum.checked_add(satoshi).ok_or(BitcoinRefusal::Amounts)?;
            let mut add_entry =
                |role, line| found.entries.push(SummaryItem { role, satoshi, line });
            let mut add_to_purpose = || purpose.push(bitcoin::consensus::serialize(tx_out));

            if is_anchor(&tx_out.script_pubkey) {
                check_anchor(index, satoshi, found.anchor.is_some())?;
                found.anchor = Some(satoshi);
                add_entry(Role::Data, anchor::output_line(index, satoshi));
                continue;
            }

            let Some(script) = BitcoinScript::read(&tx_out.script_pubkey) else {
                let line = match data::render(&tx_out.script_pubkey) {
                    Some(line) if satoshi == 0 => line,
                    _ => return Err(BitcoinRefusal::NotAnAddress { output: index }.into()),
                };
                data = data.saturating_add(line.len());
                add_to_purpose();
                add_entry(Role::Data, line);
                continue;
            };

            let to = Address::Bitcoin(BitcoinAddress::new(network, script));
            let path = match spent.get(tx_out.script_pubkey.as_script()) {
                Some(path) => Some(path.to_vec()),
                None => change(index, script, claims, wallet)?,
            };
            if let Some(path) = path {
                add_entry(
                    Role::Change,
                    format!(
                        "change {satoshi} satoshi ({} BTC) back to {to} at {}",
                        coins(satoshi),
                        path_text(&path)
                    ),
                );
                let first = Change { address: to, output: index, gain: 0 };
                let change = change_by_path.entry(path).or_insert(first);
                change.gain = change.gain.saturating_add(satoshi);
                continue;
            }

            add_to_purpose();
            add_entry(
                Role::Payment,
                format!("transfer {satoshi} satoshi ({} BTC) to {to}", coins(satoshi)),
            );
            // An output of the wallet's script type without a path may be unmarked change.
            let has_path = claims.keys.iter().any(|hint| hint.path.is_some());
            if !has_path && discriminant(&script) == discriminant(&wallet.own.script) {
                unhinted.insert(found.transfers.len());
            }
            found.transfers.push(transfer(from, to, satoshi, index));
        }

        if data > MAX_DATA {
            let why = "its OP_RETURN data is too long to show to approvers";
            return Err(BitcoinRefusal::Malformed(why).into());
        }
        let has_change = !change_by_path.is_empty();
        if found.transfers.is_empty() && !has_change {
            return Err(BitcoinRefusal::NoTransfer.into());
        }

        // An address gains only what it receives beyond what the transaction spends from it.
        for spend in &spends {
            if let Some(change) = change_by_path.get_mut(&spend.path) {
                change.gain = change.gain.saturating_sub(spend.previous.value.to_sat());
            }
        }

        // A transaction with a single output besides its anchor spends its inputs in full
        // (`is_sweep`), so that output is not taken for unmarked change.
        let is_sweep = parsed.outputs.len() == if found.anchor.is_some() { 2 } else { 1 };
        // Wallets shuffle outputs, so the purpose must not depend on their order.
        purpose.sort_unstable();
        found.remarks = Remarks {
            purpose: (!purpose.is_empty()).then(|| digest::hash_list(Tag::PURPOSE, &purpose)),
            terms: terms(&parsed.tx, &spends, change_by_path),
            has_data: data > 0,
            maybe_change: if has_change || is_sweep { BTreeSet::new() } else { unhinted },
            ..Remarks::default()
        };
        Ok(found)
    }
}

fn check_anchor(output: usize, satoshi: u64, is_second: bool) -> Result<(), DecodeError> {
    let cause = if is_second {
        BitcoinRefusal::SecondAnchor { output }
    } else if satoshi > MAX_ANCHOR {
        BitcoinRefusal::AnchorValue { output, satoshi }
    } else {
        return Ok(());
    };
    Err(cause.into())
}

fn terms(
    tx: &bitcoin::Transaction,
    spends: &[&Spend],
    change: BTreeMap<Vec<u32>, Change>,
) -> Terms {
    let relative_lock = |input: &bitcoin::TxIn| {
        let lock = input.sequence.to_relative_lock_time()?.to_consensus_u32();
        let bitcoin::OutPoint { txid, vout } = input.previous_output;
        // Version 1 has no relative locks, and a lock of zero blocks has no effect.
        (tx.version.0 >= 2 && lock > 0).then(|| ((txid.to_byte_array(), vout), lock))
    };

    Terms {
        version: tx.version.0,
        lock_time: if tx.is_lock_time_enabled() { tx.lock_time.to_consensus_u32() } else { 0 },
        relative_locks: tx.input.iter().filter_map(relative_lock).collect(),
        input_paths: spends.iter().map(|spend| spend.path.clone()).collect(),
        change,
        counted_gains: BTreeMap::new(),
    }
}

/// Returns the derivation path of an output if it is change.
fn change(
    output: usize,
    script: BitcoinScript,
    claims: &psbt::Output,
    wallet: &Wallet<'_>,
) -> Result<Option<Vec<u32>>, BitcoinRefusal> {
    let Some(OwnedKey { path, .. }) = wallet.owner(script, &claims.keys) else {
        // Keys of other wallets are ignored, and so are scripts that combine our key with others.
        return match claims.keys.as_slice() {
            [only] if wallet.find(only).is_some() => Err(BitcoinRefusal::ForeignChange { output }),
            _ => Ok(None),
        };
    };
    // Refuse change at a `Remote` path, where wallet software would not find it. A refusal may not
    // depend on the policy, so deposit addresses are told apart only later.
    if AddressRole::of(&path, &wallet.own.path, None) == AddressRole::Remote {
        return Err(BitcoinRefusal::FarChange { output, path: path_text(&path) });
    }
    Ok(Some(path))
}

pub(super) fn transfer(from: Address, to: Address, satoshi: u64, output: usize) -> Transfer {
    Transfer {
        kind: Kind::Transfer,
        asset: Asset::Native,
        from,
        to,
        amount: Amount::from_u64(satoshi),
        instruction: output,
        selector: None,
    }
}
