//! Checks a request against the policy and decodes its transaction, before any rule is applied.

use std::collections::BTreeMap;

use super::reason::{Code, Reason};
use super::{Facts, MAX_SKEW_MS};
use crate::amount::{Amount, Units};
use crate::chain::{Address, Asset, Kind};
use crate::chains::context::DecodeContext;
use crate::chains::family::WalletRef;
use crate::conflict;
use crate::document::{Document, Wallet};
use crate::id::{PrincipalId, WalletId};
use crate::intent::SignedIntent;
use crate::ledger::Debit;
use crate::time::format_utc;
use crate::transaction::{self, Remarks, Transaction, Violation, WalletKeys};

/// A request with valid names, signature and transaction.
#[derive(Debug)]
pub(super) struct Request<'d> {
    pub(super) wallet: &'d Wallet,
    pub(super) initiator: PrincipalId,
    pub(super) transaction: Transaction,
    pub(super) remarks: Remarks,
    pub(super) debits: Vec<Debit>,
    totals: BTreeMap<Asset, Amount>,
    document: &'d Document,
}

impl<'d> Request<'d> {
    pub(super) fn check(
        document: &'d Document,
        keys: &dyn WalletKeys,
        signed: &SignedIntent,
        now_ms: u64,
    ) -> Result<Self, Vec<Reason>> {
        let intent = signed.intent();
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
        let initiator = check_initiator(document, signed, &mut reasons);
        let wallet =
            WalletId::parse(&intent.wallet).ok().and_then(|id| document.wallets().get(&id));
        let Some(wallet) = wallet else {
            reasons.push(Reason::new(
                Code::UnknownWallet,
                format!("the policy has no wallet {}", intent.wallet),
            ));
            return Err(reasons);
        };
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
        let transaction = initiator.as_ref().and_then(|_| {
            let decoded = decode(document, wallet, &intent.raw_tx, keys);
            decoded.map_err(|reason| reasons.push(reason)).ok()
        });
        match (transaction, initiator) {
            (Some(transaction), Some(initiator)) if reasons.is_empty() => {
                Self::add_up(document, wallet, initiator, transaction)
                    .map_err(|reason| vec![reason])
            }
            _ => Err(reasons),
        }
    }

    fn add_up(
        document: &'d Document,
        wallet: &'d Wallet,
        initiator: PrincipalId,
        (transaction, remarks): (Transaction, Remarks),
    ) -> Result<Self, Reason> {
        let fee = Debit {
            wallet: wallet.id.clone(),
            chain: wallet.chain,
            destination: None,
            asset: Asset::Native,
            amount: transaction.fee_max.saturating_add(transaction.rent),
        };
        let transfers = transaction.transfers.iter().map(|transfer| Debit {
            destination: Some(transfer.to),
            asset: transfer.asset,
            amount: transfer.amount,
            ..fee.clone()
        });
        let debits: Vec<Debit> = transfers.chain([fee.clone()]).collect();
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
        Ok(Self { wallet, initiator, transaction, remarks, debits, totals, document })
    }

    /// Formats an amount with its unit on the wallet's chain.
    pub(super) fn format(&self, asset: Asset, amount: Amount) -> String {
        Units::of_chain(self.document, self.wallet.chain).format(asset, amount)
    }

    /// Returns the total outflow of an asset, including the highest possible fee and rent.
    pub(super) fn total(&self, asset: Asset) -> Amount {
        self.totals.get(&asset).copied().unwrap_or(Amount::ZERO)
    }

    /// Returns the total of an asset that goes to one destination.
    pub(super) fn total_to(&self, to: Address, asset: Asset) -> Amount {
        let matching = self
            .debits
            .iter()
            .filter(|debit| debit.destination == Some(to) && debit.asset == asset);
        matching.fold(Amount::ZERO, |sum, debit| sum.saturating_add(debit.amount))
    }

    /// Denies a request that shares a conflict key with another that may still be signed, unless
    /// both are versions of one transaction.
    pub(super) fn check_conflicts(&self, facts: &Facts<'_>, denials: &mut Vec<Reason>) {
        let uses = &self.transaction.conflicts;
        let held = |name: &[u8; 32]| facts.ledger.held_version(name, facts.now_ms);
        let version = conflict::version(uses, held);
        for key in uses {
            let name = key.digest();
            let Some(other) = facts.ledger.holder(&name, facts.now_ms) else {
                continue;
            };
            let of = held(&name);
            if of.is_some() && of == version {
                continue;
            }
            let message = format!("request {} uses {key}", hex::encode(other));
            let remedy = "spend all of that request's inputs, so that only one of the two can be confirmed; or wait until it has expired";
            denials.push(Reason::new(Code::Conflict, message).remedy(remedy));
        }
    }

    /// Checks the wallet's own bounds, which no rule can widen.
    pub(super) fn check_wallet_bounds(&self, denials: &mut Vec<Reason>) {
        for transfer in &self.transaction.transfers {
            if !self.wallet.kinds.contains(&transfer.kind) {
                let (wallet, kind) = (&self.wallet.id, transfer.kind);
                let message = format!("wallet {wallet} may not make a {kind}");
                let reason = Reason::new(Code::KindNotAllowed, message);
                denials.push(match kind {
                    Kind::Message | Kind::TypedData => reason.remedy(format!(
                        "\"{kind}\" must be added to the wallet's kinds to allow it"
                    )),
                    _ => reason,
                });
            }
        }
        if let Some(Violation { message, remedy }) = self.remarks.violation.clone() {
            denials.push(Reason::new(Code::KindNotAllowed, message).remedy(remedy));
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

fn check_initiator(
    document: &Document,
    signed: &SignedIntent,
    reasons: &mut Vec<Reason>,
) -> Option<PrincipalId> {
    let name = &signed.intent().initiator;
    let keys = document.initiator_keys(name);
    if keys.is_empty() {
        let message =
            format!("{name} is neither a machine of the policy nor a person with an ed25519 key");
        reasons.push(Reason::new(Code::Initiator, message));
        return None;
    }
    if keys.iter().all(|key| signed.verify(key).is_err()) {
        reasons.push(Reason::new(
            Code::Initiator,
            format!("the request is not signed by a key of {name}"),
        ));
        return None;
    }
    PrincipalId::parse(name).ok()
}

fn decode(
    document: &Document,
    wallet: &Wallet,
    raw: &[u8],
    keys: &dyn WalletKeys,
) -> Result<(Transaction, Remarks), Reason> {
    let context = DecodeContext::of_policy(document, wallet);
    let wallet = WalletRef { chain: wallet.chain, keys, path: &wallet.path, context };
    transaction::decode_with_remarks(&wallet, raw).map_err(|refusal| {
        let code = match refusal.released() {
            transaction::Refusal::Key => Code::KeyMismatch,
            _ => Code::Undecodable,
        };
        Reason::new(code, refusal.to_string())
    })
}
