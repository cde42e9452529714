//! Finds valid transactions that Bitcoin nodes do not relay. Signing one would count against the
//! wallet's limits and pay nobody.
//!
//! Version 3 transactions (TRUC, BIP 431) have stricter size limits. An *anchor* (P2A) is a small
//! output that anybody can spend without a signature to add a fee. A `Violation` makes evaluation
//! deny the request, whatever the rules say.

use bitcoin::Transaction;

use super::MAX_WEIGHT;
use super::psbt::Psbt;
use super::spend::Source;
use super::weight::SignedWeight;
use crate::chains::transaction::Violation;

/// The maximum virtual size of a version 3 transaction (BIP 431, rule 4).
const MAX_TRUC_VBYTES: u64 = 10_000;
/// The same if its parent is unconfirmed (BIP 431, rule 5).
const MAX_TRUC_CHILD_VBYTES: u64 = 1_000;

/// Returns the reason why the default relay policy of Bitcoin Core rejects the transaction.
///
/// Signer nodes do not see the chain. They assume that a parent is unconfirmed only if this
/// transaction spends its anchor (P2A) output. Only such an input has no `Source::spend`.
pub(super) fn violation(
    parsed: &Psbt,
    sources: &[Source],
    weight: SignedWeight,
    miner_fee: u64,
) -> Option<Violation> {
    let is_child = sources.iter().any(|source| source.spend().is_none());
    size(&parsed.tx, weight, is_child)
        .or_else(|| parent_version(parsed, sources))
        .or_else(|| dust(&parsed.tx, miner_fee))
}

pub(super) const fn is_truc(tx: &Transaction) -> bool {
    tx.version.0 == 3
}

/// Checks the virtual size. Signature operations never raise it for the script types that are
/// decoded.
fn size(tx: &Transaction, weight: SignedWeight, is_child: bool) -> Option<Violation> {
    let (what, limit, source, remedy) = match (is_truc(tx), is_child) {
        (false, _) => ("", u64::from(MAX_WEIGHT / 4), "", "split the transaction"),
        (true, false) => (
            "has version 3 (TRUC) and ",
            MAX_TRUC_VBYTES,
            " (BIP 431)",
            "use version 2, or split the transaction",
        ),
        (true, true) => (
            "has version 3 (TRUC), spends an anchor and ",
            MAX_TRUC_CHILD_VBYTES,
            " (BIP 431)",
            "use fewer inputs or outputs",
        ),
    };

    let vbytes = weight.highest.div_ceil(4);
    (vbytes > limit).then(|| Violation {
        message: format!(
            "the transaction {what}can reach {vbytes} virtual bytes; Bitcoin nodes relay at most {limit}{source}"
        ),
        remedy: match weight.inputs_within(limit.saturating_mul(4)) {
            0 => remedy.to_owned(),
            fit => format!("{remedy}: {fit} inputs fit with these outputs"),
        },
    })
}

/// A transaction and its unconfirmed parent both have version 3, or neither has (BIP 431, rule 2).
fn parent_version(parsed: &Psbt, sources: &[Source]) -> Option<Violation> {
    let inputs = parsed.inputs.iter().zip(sources).enumerate();
    let anchors = inputs.filter(|(_, (_, source))| source.spend().is_none());
    let (input, parent) = anchors
        .filter_map(|(index, (claims, _))| Some((index, claims.previous.as_ref()?)))
        .find(|(_, parent)| is_truc(parent) != is_truc(&parsed.tx))?;
    Some(Violation {
        message: format!(
            "input {input} spends the anchor of a version {} transaction, and Bitcoin nodes relay no child of version {} for it (BIP 431)",
            parent.version.0, parsed.tx.version.0
        ),
        remedy: format!("use version {}", if is_truc(parent) { 3 } else { 2 }),
    })
}

fn dust(tx: &Transaction, miner_fee: u64) -> Option<Violation> {
    let mut dust = tx.output.iter().enumerate().filter_map(|(index, output)| {
        let minimum = output.script_pubkey.minimal_non_dust();
        (output.value < minimum).then(|| (index, output.value.to_sat(), minimum.to_sat()))
    });

    // A transaction without a fee may have one dust output, which its child must spend (ephemeral
    // dust).
    let (index, satoshi, minimum) = dust.nth(usize::from(miner_fee == 0))?;
    Some(Violation {
        message: format!(
            "output {index} is dust: it has {satoshi} satoshi, and Bitcoin nodes relay no less than {minimum} to this address"
        ),
        remedy: "raise the amount or remove the output; only a transaction without a fee may have one dust output (ephemeral dust)".to_owned(),
    })
}
