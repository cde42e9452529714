//! Decodes transfers, attempts and retries into the form of any other request.
//!
//! An *attempt* is a relayer's request to sign one transaction, with a *claim* for each transfer
//! that the transaction pays. A *round* is a group of attempts for one transfer that share a
//! *conflict key*, such as a nonce or a coin, so the chain confirms at most one of them. A *retry*
//! is a request by which approvers declare a round unpaid, so that the next may start.
//!
//! A transfer or retry has no transaction, so this module describes its payment as one with nothing
//! to sign. Approvers sign the `rendering`, so its text must not change.
//!
//! On Solana the conflict key is a *marker*: an account that the payment creates, so that it cannot
//! be made twice.

use super::decode_with_remarks;
use crate::base::amount::{Amount, decimal};
use crate::base::digest::{self, Tag};
use crate::base::time::format_utc;
use crate::chains::conflict::ConflictKey;
use crate::chains::context::SummaryVersion;
use crate::chains::family::{Decoded, WalletRef};
use crate::chains::message;
use crate::chains::payload::{
    Attempt, Payload, PayloadError, RetryIntent, RoundKey, TransferIntent,
};
use crate::chains::refusal::DecodeError;
use crate::chains::transaction::wording::Wording;
use crate::chains::transaction::{Caveats, Remarks, Transaction, Transfer};
use crate::chains::types::{Asset, Chain};
use crate::rules::document::units::format::{in_unit, network_unit_among};
use crate::rules::transfers::terms::{TransferError, check_transfer};

const MAY_BE_PAID: &str = "the transfer MAY ALREADY BE PAID; approve only if no earlier transaction has paid it or still can";

const ALLOWS_REFUND: &str = "the transfer will be declared UNPAID and may be REFUNDED; approve only if that round has not paid it and never can";

/// The lines after the hashes of an unverified retry. Its initiator gets those from the
/// coordinator, and nodes cannot check them.
const UNVERIFIED_CHECKS: [&str; 3] = [
    "the list of earlier transactions is UNVERIFIED and may omit the one that paid",
    "on the chain, check that the sender has not paid this amount to this recipient",
    "a signed transaction can still pay until it expires or its nonce or coin is used in a final block",
];

/// Decodes the payload of a transfer, an attempt or a retry. Returns `None` for any other.
pub(crate) fn decode(wallet: &WalletRef<'_>, raw: &[u8]) -> Result<Option<Decoded>, DecodeError> {
    let mut decoded = match Payload::decode(raw).map_err(malformed)? {
        None => return Ok(None),
        Some(_) if wallet.context.version == SummaryVersion::V1 => {
            return Err(malformed(PayloadError::Invalid("it needs version 2 of the summary")));
        }
        Some(Payload::Transfer(transfer)) => decode_transfer(wallet, &transfer, "")?,
        Some(Payload::Retry(retry)) => decode_retry(wallet, &retry)?,
        Some(Payload::Attempt(attempt)) => decode_attempt(wallet, &attempt)?,
    };

    decoded.transaction.caveats.requires_v2 = true;
    decoded.remarks.is_relayed = true;
    Ok(Some(decoded))
}

fn malformed(cause: impl core::error::Error) -> DecodeError {
    DecodeError::Request(cause.to_string())
}

/// Describes a transfer as a transaction with one payment. `warning` opens its headline.
fn decode_transfer(
    wallet: &WalletRef<'_>,
    transfer: &TransferIntent,
    warning: &str,
) -> Result<Decoded, DecodeError> {
    let chain = wallet.chain;
    let policy = wallet.context.policy;
    let family = chain.implementation();
    let from = wallet.address()?;
    let assets = policy.map(|policy| policy.assets);
    let (kind, rent) = check_transfer(assets, chain, transfer).map_err(malformed)?;
    let TransferIntent { asset, amount, recipient: to, ref memo, .. } = *transfer;
    // A payment to the sender is refused, unless the wallet spends from its child keys too: `from`
    // then stands for all of them.
    if to == from && !family.info().owns_child_keys {
        return Err(malformed(TransferError::SelfPayment));
    }

    let cap = transfer.fee_cap.or_else(|| policy.map(|policy| policy.default_fee_cap));
    let cap_text =
        cap.map_or_else(|| "the wallet's default cap".to_owned(), |cap| coins(chain, cap));
    let mut rendering = vec![match asset {
        Asset::Native => format!("transfer {} from {from} to {to}", coins(chain, amount)),
        _ => format!("transfer {amount} base units of {asset} from {from} to {to}"),
    }];

    let mut remarks = Remarks { is_plain_transfer: true, names_owners: true, ..Remarks::default() };
    let memo = (!memo.is_empty()).then(|| memo.clone());
    if let Some(memo) = &memo {
        rendering.push(format!("memo: {memo:?}"));
        remarks.calls.mention("the memo", memo.as_bytes());
    }
    rendering.push(format!("fee up to {cap_text}; the relayer builds the transaction"));
    if let Some(attempts) = family.transfers().and_then(|hook| hook.numbered_attempts()) {
        rendering.push(format!("each of up to {attempts} attempts may be charged that fee"));
    }
    if !rent.is_zero() {
        rendering.push(format!("rent up to {} for new accounts", coins(chain, rent)));
    }

    let in_units = assets.zip(cap).map(|(assets, cap)| {
        in_unit(network_unit_among(assets, chain, Asset::Native), Asset::Native, cap)
    });
    let headline = format!(
        "{warning}{{amount}} to {{to}}, on {}, fee up to {}",
        family.network_name(chain),
        in_units.unwrap_or(cap_text)
    );

    let transaction = Transaction {
        transfers: vec![Transfer { kind, asset, from, to, amount, instruction: 0, selector: None }],
        fee_max: cap.unwrap_or(Amount::ZERO),
        rent,
        conflicts: Vec::new(),
        rendering,
        tasks: Vec::new(),
        caveats: Caveats {
            has_memo: memo.is_some(),
            memo,
            wordings: [(0, Wording::new(headline))].into(),
            ..Caveats::default()
        },
    };
    Ok(Decoded { transaction, remarks })
}

/// Describes a retry or an ending as its transfer, preceded by the checks that approvers must make on the chain.
fn decode_retry(wallet: &WalletRef<'_>, retry: &RetryIntent) -> Result<Decoded, DecodeError> {
    let original = retry.transfer.intent();
    let transfer = TransferIntent::decode(&original.raw_tx).map_err(malformed)?;
    let (warning, action) = match (retry.is_ending, retry.can_pay_twice()) {
        (true, _) => ("DECLARE UNPAID, FOR A REFUND: ", "end"),
        (false, true) => ("RETRY, MAY ALREADY BE PAID: ", "retry after"),
        (false, false) => ("RETRY: ", "retry after"),
    };
    let mut decoded = decode_transfer(wallet, &transfer, warning)?;

    let mut lines = vec![format!(
        "{action} round {} of transfer {} by {}",
        retry.round,
        hex::encode(retry.transfer.digest()),
        original.initiator
    )];

    if let Some(key) = &retry.conflict_key {
        let fits = key.fits(wallet.chain, &retry.transfer, wallet.address()?);
        let misfit = PayloadError::Invalid("the conflict key is not one of this transfer");
        match key_checks(wallet.chain, key, retry.is_ending) {
            Some(checks) if fits => lines.extend(checks),
            _ => return Err(malformed(misfit)),
        }
    } else {
        lines.push(MAY_BE_PAID.to_owned());
        lines.extend(retry.earlier_hashes.iter().map(|hash| format!("earlier transaction {hash}")));
        lines.extend(UNVERIFIED_CHECKS.map(str::to_owned));
    }
    decoded.transaction.rendering.splice(..0, lines);
    Ok(decoded)
}

/// Returns the lines that name a round's conflict key and what approvers must check about it.
fn key_checks(chain: Chain, key: &RoundKey, is_ending: bool) -> Option<Vec<String>> {
    let (name, check) = match key {
        RoundKey::Nonce { sender, nonce } => (
            format!("nonce {nonce} of {sender}"),
            "a transaction in a final block has used this nonce and did not make this payment",
        ),
        RoundKey::Coin { txid, vout } => (
            format!("output {vout} of {}", hex::encode(txid)),
            "a transaction in a final block has spent this output and did not make this payment",
        ),
        RoundKey::Transaction { id, .. } => {
            let expiry = format_utc(key.expires_ms(chain)?);
            (
                format!("transaction {} (expires {expiry})", hex::encode(id)),
                "it is in a final block and did not make this payment, or is in no block although a final one is later than its expiry",
            )
        }
        RoundKey::Marker(address) => {
            return Some(vec![
                format!("all rounds use marker {address} and at most one can pay"),
                "on the chain, check that the marker does not exist; if it does, no attempt can pay".to_owned(),
            ]);
        }
    };

    let (warning, refused) =
        if is_ending { (ALLOWS_REFUND, "this ending") } else { (MAY_BE_PAID, "the next round") };
    Some(vec![
        warning.to_owned(),
        format!("that round used {name}"),
        format!("on the chain, check that {check}"),
        format!("the nodes refuse {refused} if that round used anything else"),
    ])
}

/// Decodes the transaction and puts a key for its set of rounds first among its conflict keys.
/// Ledgers then count the attempts of those rounds as versions of each other.
fn decode_attempt(wallet: &WalletRef<'_>, attempt: &Attempt) -> Result<Decoded, DecodeError> {
    let chain = wallet.chain;
    if message::is_message(chain.family(), &attempt.transaction) {
        return Err(malformed(PayloadError::Invalid("an attempt must hold a transaction")));
    }

    let (mut transaction, mut remarks) = decode_with_remarks(wallet, &attempt.transaction)?;
    remarks.is_attempt_only = false;
    if !attempt.claims.is_empty() {
        if let Some(hook) = chain.implementation().transfers() {
            let claims = attempt.claims.len();
            hook.add_own_payments(chain, &attempt.transaction, claims, &mut transaction);
        }

        // Every attempt of these rounds consumes this key, so their cancellation finds them by it.
        // On a chain without nonces, it also keeps two transfers from sharing one transaction.
        let synthetic = |id: &[u8; 32]| ConflictKey::synthetic(chain, id);
        let common = attempt.claims.iter().map(|claim| &claim.conflict_key).min();
        transaction.conflicts.extend(common.map(synthetic));

        let mut rounds: Vec<_> =
            attempt.claims.iter().map(crate::chains::payload::Claim::round_id).collect();
        rounds.sort_unstable();
        transaction
            .conflicts
            .insert(0, synthetic(&digest::hash_list(Tag::TRANSFER_BATCH, &rounds)));
    }
    Ok(Decoded { transaction, remarks })
}

/// Formats an amount of the native coin without the policy's names.
fn coins(chain: Chain, amount: Amount) -> String {
    let coin = chain.coin();
    let symbol = chain.implementation().coin_symbol(chain);
    format!("{amount} {} ({} {symbol})", coin.base_unit, decimal(amount, coin.decimals))
}
