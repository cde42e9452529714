//! Decodes requests into the payments that the rules compare.

use std::collections::BTreeMap;

use quorate_chain_access::{text::printable, tokens::covers};
use quorate_chain_common::cluster::parse_policy;
use quorate_client::{Client, Error, RequestId, Status, admin::Wallet};
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Chain, Kind, implementation, kind_class},
    context::SummaryVersion,
    decode::request::decode_request,
    document::{self, Document, Effect, PolicyHash, units::format::format_amount},
    evaluate::explanation::outflow_of,
    intent::SignedIntent,
    payload::PayloadKind,
    transaction::Transfer,
    wallet_selector::wallet_id,
};

use super::finding::{AnomalyRule, Finding};

/// A request that moves value out of a wallet.
#[derive(Clone, Debug)]
pub(super) struct Payment {
    pub(super) id: RequestId,
    pub(super) wallet: String,
    pub(super) chain: Chain,
    /// The submission time by the coordinator's clock, which the initiator cannot choose.
    pub(super) at_ms: u64,
    pub(super) transfers: Vec<Outgoing>,
}

/// One transfer of a [`Payment`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Outgoing {
    pub(super) recipient: Address,
    pub(super) asset: Asset,
    pub(super) amount: Amount,
}

impl Payment {
    /// Returns the sum of its transfers of an asset, without the fee.
    pub(super) fn total(&self, asset: Asset) -> Amount {
        let own = self.transfers.iter().filter(|transfer| transfer.asset == asset);
        own.fold(Amount::ZERO, |sum, transfer| sum.saturating_add(transfer.amount))
    }

    /// Returns the sum of each asset that it moves.
    pub(super) fn totals(&self) -> BTreeMap<Asset, Amount> {
        let mut totals = BTreeMap::new();
        for transfer in self.transfers.iter().filter(|transfer| !transfer.amount.is_zero()) {
            let total = totals.entry(transfer.asset).or_insert(Amount::ZERO);
            *total = total.saturating_add(transfer.amount);
        }
        totals
    }
}

/// The error for a request that the active policy cannot decode.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("cannot decode the request under the active policy")]
pub(super) struct Undecodable;

/// The active policy and the public keys of its wallets.
#[derive(Debug)]
pub(super) struct Decoder {
    pub(super) policy: Document,
    hash: PolicyHash,
    keys: BTreeMap<String, Wallet>,
}

impl Decoder {
    pub(super) async fn fetch(client: &Client) -> Result<Self, Error> {
        // A forged policy or key would change the amounts and recipients that the gate sees.
        let text = client.confirmed_policy().await?;
        let policy = parse_policy(&text)?;
        let wallets = client.wallets_of(&text).await?.into_iter();
        let keys = wallets.filter_map(|(id, wallet)| Some((id, wallet.ok()?))).collect();
        Ok(Self { policy, hash: PolicyHash::of(&text), keys })
    }

    /// Returns whether this is still the active policy, with the key of every wallet.
    pub(super) async fn is_current(&self, client: &Client) -> Result<bool, Error> {
        let known_keys = self.keys.values().filter(|wallet| wallet.key.is_some()).count();
        // Version 0 asks for the active one.
        let hash = PolicyHash::of(&client.policy(0).await?.document);
        Ok(hash == self.hash && known_keys == self.policy.wallets().len())
    }

    pub(super) fn wallet(&self, id: &str) -> Option<&document::Wallet> {
        self.policy.wallets().values().find(|wallet| wallet.id.as_str() == id)
    }

    /// Returns the payment of a request, or `None` if it has none of its own.
    pub(super) fn decode(&self, status: &Status) -> Result<Option<Payment>, Undecodable> {
        let signed = SignedIntent::decode(&status.signed_intent).map_err(|_| Undecodable)?;
        if signed.digest() != *status.id.as_bytes() {
            return Err(Undecodable);
        }
        let intent = signed.intent();
        // A relayer's attempt pays transfers that are requests themselves.
        if PayloadKind::of(&intent.raw_tx) == Some(PayloadKind::Attempt) {
            return Ok(None);
        }

        let id = wallet_id(&intent.wallet);
        let wallet = self.wallet(id).ok_or(Undecodable)?;
        let keys = self.keys.get(id).ok_or(Undecodable)?;
        if intent.chain != wallet.chain.to_string() {
            return Err(Undecodable);
        }

        let (transaction, sweeps) = match outflow_of(&self.policy, keys, &signed, intent.created_ms)
        {
            Some(outflow) => (outflow.transaction, outflow.sweeps),
            // The initiator may have left the policy since.
            None => {
                let decoded =
                    decode_request(&self.policy, wallet, intent, keys, SummaryVersion::V2);
                (decoded.map_err(|_| Undecodable)?, Vec::new())
            }
        };

        let mut transfers = Vec::new();
        for (index, transfer) in transaction.transfers.iter().enumerate() {
            if !sweeps.contains(&index) && leaves_wallet(transfer) {
                let Transfer { to, asset, amount, .. } = *transfer;
                transfers.push(Outgoing { recipient: to, asset, amount });
            }
        }
        if transfers.is_empty() {
            return Ok(None);
        }

        Ok(Some(Payment {
            id: status.id,
            wallet: id.to_owned(),
            chain: wallet.chain,
            at_ms: status.created_ms,
            transfers,
        }))
    }

    /// Returns the amounts above which the policy requires approvals for a wallet.
    pub(super) fn thresholds(&self, wallet: &str) -> Vec<(Asset, Amount)> {
        let Some(wallet) = self.wallet(wallet) else { return Vec::new() };

        let mut thresholds = Vec::new();
        for rule in self.policy.rules() {
            let needs_approvals = rule.effect == Effect::Allow && !rule.require.is_empty();
            if needs_approvals
                && covers(rule, wallet)
                && let Some(assets) = &rule.matches.assets
                && let Some(&asset) = assets.first()
                && let Some(amount) = rule.matches.amount_over
            {
                thresholds.push((asset, amount));
            }
        }
        thresholds
    }

    /// Words findings with the policy's units.
    pub(super) fn reasons(&self, chain: Chain, findings: &[Finding]) -> Vec<(AnomalyRule, String)> {
        let format = |asset, amount| printable(&format_amount(&self.policy, chain, asset, amount));
        findings.iter().map(|finding| (finding.rule(), finding.sentence(format))).collect()
    }
}

/// Returns whether a request is an opaque message, which can move any amount to anybody.
pub(super) fn is_opaque(status: &Status) -> bool {
    let signed = SignedIntent::decode(&status.signed_intent).ok();
    let chain = signed.and_then(|signed| Chain::parse(&signed.intent().chain).ok());
    chain.is_some_and(|chain| !implementation(chain.family()).decodes_effects())
}

fn leaves_wallet(transfer: &Transfer) -> bool {
    match kind_class(transfer.kind) {
        Kind::Message | Kind::OwnAccount => false,
        Kind::Erc20Approve => !transfer.amount.is_zero(),
        Kind::Transfer => transfer.to != transfer.from || !transfer.amount.is_zero(),
        _ => true,
    }
}
