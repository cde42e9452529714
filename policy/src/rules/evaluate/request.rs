//! Checks a request against the policy and decodes its transaction, before any rule is applied.
//!
//! A *debit* is an amount that the request counts against limits. A *conflict key* is something
//! that only one transaction can use, such as a nonce or a coin. A request's `remarks` are the
//! decoder's findings that only evaluation needs. An *attempt* is a relayer's request to sign one
//! transaction, with a *claim* for each transfer that the transaction pays.

use std::collections::{BTreeMap, BTreeSet};

use super::Facts;
use super::reason::{Code, Reason};
use crate::base::amount::Amount;
use crate::base::bounds::MAX_SKEW_MS;
use crate::base::digest::{self, Tag};
use crate::base::id::{PrincipalId, WalletId};
use crate::base::time::format_utc;
use crate::chains::conflict;
use crate::chains::context::{DecodeContext, SummaryVersion};
use crate::chains::intent::{Intent, SignedIntent};
use crate::chains::payload::has_authorization;
use crate::chains::refusal::DecodeError;
use crate::chains::transaction::{Remarks, Transaction, Transfer, Violation, WalletKeys};
use crate::chains::types::{Address, Asset, Chain, Kind};
use crate::rules::decode::context::decode_context;
use crate::rules::decode::counting::Counting;
use crate::rules::decode::request::decode_from;
use crate::rules::deposit::{Sender, resolve_sender};
use crate::rules::document::units::Units;
use crate::rules::document::{Document, Wallet};
use crate::rules::ledger::Debit;
use crate::rules::transfers::initiator::check_initiator;

/// A request with valid names, signature and transaction.
#[derive(Debug)]
pub(super) struct Request<'d> {
    pub(super) wallet: &'d Wallet,
    /// The signing path: the wallet's, or that of the deposit address that sends.
    pub(super) path: Vec<u32>,
    /// The version of the decoders; version 1 only when a receipt of an older build is verified.
    pub(super) version: SummaryVersion,
    pub(super) initiator: PrincipalId,
    /// Whether its initiator authorised it with a passkey.
    pub(super) is_by_passkey: bool,
    pub(super) transaction: Transaction,
    pub(super) remarks: Remarks,
    pub(super) debits: Vec<Debit>,
    /// The outflow of each asset that limits count, with the highest possible fee and rent.
    counted_totals: BTreeMap<Asset, Amount>,
    /// The same with the payments to vaults.
    totals: BTreeMap<Asset, Amount>,
    /// The kind, asset, source and recipient of each sweep.
    sweeps: BTreeSet<(Kind, Asset, Address, Address)>,
    pub(super) document: &'d Document,
}

impl<'d> Request<'d> {
    /// Authenticates and decodes a request. The error lists every reason found.
    pub(super) fn check(
        document: &'d Document,
        keys: &dyn WalletKeys,
        signed: &SignedIntent,
        now_ms: u64,
        version: SummaryVersion,
        counting: Counting,
    ) -> Result<Self, Vec<Reason>> {
        let authentication = check_initiator(document, signed);
        Self::check_as(authentication, document, keys, signed.intent(), now_ms, version, counting)
    }

    /// Like [`Self::check`], as if a passkey of its initiator had authorised the intent.
    #[cfg(not(quorate_node_only))]
    pub(super) fn check_draft(
        document: &'d Document,
        keys: &dyn WalletKeys,
        draft: &Intent,
        now_ms: u64,
    ) -> Result<Self, Vec<Reason>> {
        let version = SummaryVersion::V2;
        let request =
            Self::check_as(Ok(()), document, keys, draft, now_ms, version, Counting::Current)?;
        Ok(Self { is_by_passkey: true, ..request })
    }

    fn check_as(
        authentication: Result<(), String>,
        document: &'d Document,
        keys: &dyn WalletKeys,
        intent: &Intent,
        now_ms: u64,
        version: SummaryVersion,
        counting: Counting,
    ) -> Result<Self, Vec<Reason>> {
        let mut reasons = Vec::new();

        if intent.cluster_id != document.cluster_id().as_str() {
            let message = format!(
                "the request is for cluster {}, this is {}",
                intent.cluster_id,
                document.cluster_id()
            );
            reasons.push(Reason::new(Code::ClusterMismatch, message));
        }
        if intent.created_ms > now_ms.saturating_add(MAX_SKEW_MS) {
            let message = format!(
                "the request was made at {}, which is in the future",
                format_utc(intent.created_ms)
            );
            reasons.push(
                Reason::new(Code::FromTheFuture, message).remedy("set the initiator's clock"),
            );
        }

        let initiator = match authentication {
            Ok(()) => PrincipalId::parse(&intent.initiator).ok(),
            Err(message) => {
                reasons.push(Reason::new(Code::Initiator, message));
                None
            }
        };
        let sender = match resolve_sender(document, intent) {
            Ok(sender) => sender,
            Err(error) => {
                reasons.push(Reason::new(Code::UnknownWallet, error.to_string()));
                return Err(reasons);
            }
        };

        let wallet = sender.wallet;
        if intent.key_id != wallet.key_id {
            let message =
                format!("the request names another key than that of wallet {}", wallet.id);
            reasons.push(Reason::new(Code::KeyMismatch, message));
        }
        if intent.chain != wallet.chain.to_string() {
            let message = format!(
                "the request is for chain {}, wallet {} is on {}",
                intent.chain, wallet.id, wallet.chain
            );
            reasons.push(Reason::new(Code::ChainMismatch, message));
        }

        // Decode only for an authenticated initiator.
        let Some(initiator) = initiator else {
            return Err(reasons);
        };
        let decoded = decode(document, &sender, &intent.raw_tx, keys, version, counting);
        let (transaction, remarks) = match decoded {
            Ok(decoded) => decoded,
            Err(reason) => {
                reasons.push(reason);
                return Err(reasons);
            }
        };
        if !reasons.is_empty() {
            return Err(reasons);
        }

        let request =
            Self::new(document, wallet, sender.path, version, initiator, transaction, remarks)
                .map_err(|reason| vec![reason])?;
        Ok(Self { is_by_passkey: has_authorization(&intent.raw_tx), ..request })
    }

    /// Computes the debits and sweeps of a decoded transaction. The caller sets `is_by_passkey`.
    fn new(
        document: &'d Document,
        wallet: &'d Wallet,
        path: Vec<u32>,
        version: SummaryVersion,
        initiator: PrincipalId,
        transaction: Transaction,
        remarks: Remarks,
    ) -> Result<Self, Reason> {
        let sum = |skipped| add_up(&wallet.id, wallet.chain, &transaction, &remarks, skipped);
        let (debits, counted_totals) = sum(&remarks.vault_payments)?;
        let nothing = BTreeSet::new();
        let (_, totals) = sum(&nothing)?;

        let sweeps = transaction.caveats.deposit.sweeps.keys();
        let sweeps = sweeps.filter_map(|index| transaction.transfers.get(*index));
        let sweeps = sweeps.map(|sweep| (sweep.kind, sweep.asset, sweep.from, sweep.to)).collect();
        Ok(Self {
            wallet,
            path,
            version,
            initiator,
            is_by_passkey: false,
            transaction,
            remarks,
            debits,
            counted_totals,
            totals,
            sweeps,
            document,
        })
    }

    /// Replaces the amount that is reserved for the fee and rent.
    pub(super) fn reserve_for_fee(&mut self, amount: Amount) {
        if let Some(fee) = self.debits.iter_mut().find(|debit| debit.destination.is_none()) {
            fee.amount = amount;
        }
    }

    /// Returns one payment of an attempt as a request of its transfer's initiator, with the
    /// transfer's fee cap. It keeps the debits of the whole attempt, which windowed limits count.
    pub(super) fn payment(&self, index: usize, transfer: &Self) -> Result<Self, Reason> {
        let mut transaction = transfer.transaction.clone();
        transaction.transfers = Vec::from_iter(self.transaction.transfers.get(index).cloned());
        // The first key identifies the attempts that count once.
        transaction.conflicts = Vec::from_iter(self.transaction.conflicts.first().cloned());
        let sweep = self.transaction.caveats.deposit.sweeps.get(&index);
        transaction.caveats.deposit.sweeps = sweep.map(|own| (0, *own)).into_iter().collect();

        let is_to_vault = self.remarks.vault_payments.contains(&index);
        let remarks = Remarks {
            vault_payments: is_to_vault.then_some(0).into_iter().collect(),
            calls: self.remarks.calls.clone(),
            counted_amounts: transfer.remarks.counted_amounts.clone(),
            violation: transfer.remarks.violation.clone(),
            ..Remarks::default()
        };

        let payment = Self::new(
            self.document,
            self.wallet,
            self.path.clone(),
            self.version,
            transfer.initiator.clone(),
            transaction,
            remarks,
        )?;
        Ok(Self { debits: self.debits.clone(), is_by_passkey: transfer.is_by_passkey, ..payment })
    }

    /// Returns whether one of the request's transfers pays only the wallet's addresses: it is empty,
    /// a sweep or a top-up. It then needs no entry in a list.
    pub(super) fn stays_in_wallet(&self, transfer: &Transfer) -> bool {
        let Transfer { kind, asset, from, to, .. } = *transfer;
        transfer.is_empty() || self.sweeps.contains(&(kind, asset, from, to))
    }

    /// Returns whether the transaction only uses up its conflict keys, and pays nothing but a fee.
    pub(super) fn is_cancellation(&self) -> bool {
        let Transaction { transfers, conflicts, rent, .. } = &self.transaction;
        let pays_nobody = !transfers.is_empty() && transfers.iter().all(Transfer::is_empty);
        pays_nobody && rent.is_zero() && !conflicts.is_empty() && self.remarks.purpose.is_none()
    }

    /// Returns the address under which ledgers count the cancellations of the whole wallet.
    pub(super) fn cancellations_address(&self) -> Address {
        let wallet = self.wallet.id.as_str().as_bytes();
        Address::from_bytes(digest::hash(Tag::CANCELLATIONS, &[wallet]))
    }

    /// Formats an amount with its unit on the wallet's chain.
    pub(super) fn format(&self, asset: Asset, amount: Amount) -> String {
        Units::of_chain(self.document, self.wallet.chain).format(asset, amount)
    }

    /// Returns the total outflow of an asset, including the highest possible fee and rent.
    pub(super) fn total(&self, asset: Asset) -> Amount {
        self.totals.get(&asset).copied().unwrap_or(Amount::ZERO)
    }

    /// Like [`Self::total`], without the payments to vaults.
    pub(super) fn counted_total(&self, asset: Asset) -> Amount {
        self.counted_totals.get(&asset).copied().unwrap_or(Amount::ZERO)
    }

    /// Denies a request that shares a conflict key with another that may still be signed, unless
    /// both are versions of one transaction.
    pub(super) fn check_conflicts(&self, facts: &Facts<'_>, denials: &mut Vec<Reason>) {
        let conflict_keys = &self.transaction.conflicts;
        let held = |digest: &[u8; 32]| facts.ledger.held_version(digest, facts.now_ms);
        let version = conflict::version(conflict_keys, held);
        for key in conflict_keys {
            let digest = key.digest();
            let Some(other) = facts.ledger.holder(&digest, facts.now_ms) else {
                continue;
            };
            let other_version = held(&digest);
            if other_version.is_some() && other_version == version {
                continue;
            }
            let message = format!("request {} uses {key}", hex::encode(other));
            let remedy = "spend all of that request's inputs, so that only one of the two can be confirmed; or wait until it has expired";
            denials.push(Reason::new(Code::Conflict, message).remedy(remedy));
        }
    }

    /// Checks the wallet's own bounds, which no rule can widen.
    pub(super) fn check_wallet_bounds(&self, denials: &mut Vec<Reason>) {
        if let Some(Violation { message, remedy }) = self.remarks.violation.clone() {
            denials.push(Reason::new(Code::KindNotAllowed, message).remedy(remedy));
        }
        if self.remarks.is_attempt_only {
            let message = "only a relayer's attempt may create or reclaim a marker";
            denials.push(Reason::new(Code::KindNotAllowed, message).remedy("use another seed"));
        }
        if self.transaction.fee_max > self.wallet.max_fee {
            let message = format!(
                "the fee can reach {}, wallet {} pays at most {}",
                self.format(Asset::Native, self.transaction.fee_max),
                self.wallet.id,
                self.format(Asset::Native, self.wallet.max_fee)
            );
            denials.push(
                Reason::new(Code::FeeTooHigh, message)
                    .remedy("lower the transaction's fee or its maximum fee"),
            );
        }
    }
}

/// Returns the debits of a transaction, and the total outflow of each asset. Both leave out the
/// transfers whose indices are `skipped`.
pub(crate) fn add_up(
    wallet: &WalletId,
    chain: Chain,
    transaction: &Transaction,
    remarks: &Remarks,
    skipped: &BTreeSet<usize>,
) -> Result<(Vec<Debit>, BTreeMap<Asset, Amount>), Reason> {
    let fee = Debit {
        wallet: wallet.clone(),
        chain,
        destination: None,
        asset: Asset::Native,
        amount: transaction.fee_max.saturating_add(transaction.rent),
    };

    let is_counted = |index: &usize| {
        !transaction.caveats.deposit.is_exempt(*index)
            && !remarks.calls.is_exempt(*index)
            && !skipped.contains(index)
    };
    let counted = transaction.transfers.iter().enumerate().filter(|(at, _)| is_counted(at));
    let transfers = counted.map(|(index, transfer)| Debit {
        destination: Some(transfer.to),
        asset: transfer.asset,
        amount: remarks.counted_amounts.get(&index).copied().unwrap_or(transfer.amount),
        ..fee.clone()
    });
    let mut debits: Vec<Debit> = transfers.collect();
    super::wrapped::add_coin_debits(&mut debits);

    let mut totals: BTreeMap<Asset, Amount> = BTreeMap::new();
    for debit in &debits {
        let total = totals.entry(debit.asset).or_insert(Amount::ZERO);
        *total = total.checked_add(debit.amount).ok_or_else(|| {
            Reason::new(
                Code::Undecodable,
                format!("the transfers of {} add up to more than 2^256 - 1", debit.asset),
            )
        })?;
    }

    // Saturating, because an unlimited allowance of the native coin is already the maximum.
    let native = totals.entry(Asset::Native).or_insert(Amount::ZERO);
    *native = native.saturating_add(fee.amount);
    debits.push(fee);
    Ok((debits, totals))
}

fn decode(
    document: &Document,
    sender: &Sender<'_>,
    raw: &[u8],
    keys: &dyn WalletKeys,
    version: SummaryVersion,
    counting: Counting,
) -> Result<(Transaction, Remarks), Reason> {
    let context = match version {
        SummaryVersion::V1 => DecodeContext::without_policy(version),
        SummaryVersion::V2 => decode_context(document, sender.wallet),
    };
    decode_from(sender, raw, keys, context, counting).map_err(|refusal| {
        let code = match refusal {
            DecodeError::Key => Code::KeyMismatch,
            _ => Code::Undecodable,
        };
        Reason::new(code, refusal.to_string())
    })
}
