//! The audit entry of a share: the decoded transaction, the policy, and who authorised it.
//!
//! A share leaves only after its entry is durable, so the log misses no signature. The `attest_`
//! methods therefore return a [`Promise`] to wait for, while nobody waits for the `note_` methods.

use quorate_audit::{AuditEntry, Kind};
use quorate_core::id::{KeyId, NodeId};
use quorate_node_state::authorize::AuditContext;
use quorate_node_state::id::key_id_of;
use quorate_node_state::refusal::NodeRefusal;
use quorate_policy::evaluate::Approved;
use quorate_policy::intent::SignedIntent;
use quorate_policy::ledger::Debit;
use quorate_policy::payload::{Attempt, Claim};
use quorate_policy::statement::{KeyExport, SignedStatement};
use quorate_policy::wallet_selector::{WalletSelector, wallet_id};
use quorate_service::record::Promise;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::AuditLog;
use super::decisions::approver_names;

/// Identifies a signature share among those of its request.
pub(crate) struct ShareLabel {
    /// The index of the signature among those that the request needs.
    pub(crate) task: u32,
    pub(crate) attempt: u32,
    pub(crate) signers: Vec<NodeId>,
}

fn unwritable(error: &quorate_audit::Error) -> NodeRefusal {
    NodeRefusal::unavailable(
        format!("this node's audit log cannot be written: {error}"),
        "check the disk of the audit folder; no share is released until the log is writable again",
    )
}

fn debit(debit: &Debit) -> Value {
    json!({
        "asset": debit.asset.to_string(),
        "amount": debit.amount.to_string(),
        "to": debit.destination.map(|to| to.to_string()),
    })
}

fn claim(claim: &Claim) -> Value {
    json!({
        "transfer": hex::encode(claim.transfer.digest()),
        "initiator": claim.transfer.intent().initiator,
        "round": claim.round(),
        "conflict_key": hex::encode(claim.conflict_key),
    })
}

fn to_strings<'a, T: ToString + 'a>(items: impl IntoIterator<Item = &'a T>) -> Vec<String> {
    items.into_iter().map(T::to_string).collect()
}

impl AuditLog {
    /// Refuses before any quota is reserved if the log has failed and has not recovered.
    pub(crate) async fn ensure_writable(&self) -> Result<(), NodeRefusal> {
        if !self.recorder().is_failing() {
            return Ok(());
        }
        let flushed = self.recorder().flush().await;
        flushed.map_err(|error| unwritable(&error))
    }

    /// Waits until the entry of a share is durable.
    pub(crate) async fn wait_until_durable(entry: Promise) -> Result<(), NodeRefusal> {
        entry.kept().await.map_err(|error| unwritable(&error))
    }

    pub(crate) fn note_announced(&self, signed: &SignedIntent) {
        let entry = self.request_entry(Kind::REQUEST, "announced", signed);
        let intent = signed.intent();
        let entry = entry
            .with("idempotency_key", intent.idempotency_key.as_str())
            .with("expires_ms", intent.expires_ms);
        self.recorder().note(entry);
    }

    pub(crate) fn note_reservation_proof(&self, approved: &Approved, audit_context: AuditContext) {
        let entry = self.verdict_entry(Kind::BOOKING, "vouched", approved, audit_context);
        self.recorder().note(with_summary(entry, approved));
    }

    /// Appends an entry for each of a request's shares; `scheme` is their event.
    pub(crate) fn attest_shares<'a>(
        &self,
        scheme: &str,
        approved: &Approved,
        audit_context: AuditContext,
        shares: impl ExactSizeIterator<Item = &'a ShareLabel>,
    ) -> Vec<Promise> {
        let common = self
            .verdict_entry(Kind::SHARE, scheme, approved, audit_context)
            .with("tasks", approved.tasks().len());
        let entries = core::iter::repeat_n(common, shares.len());

        let mut promises = Vec::with_capacity(shares.len());
        for (position, (share, entry)) in shares.zip(entries).enumerate() {
            let mut signers = self.local.indices(&share.signers);
            signers.sort_unstable();
            let mut entry = entry
                .with("task", share.task)
                .with("attempt", share.attempt)
                .with("signers", signers);
            // A transaction with hundreds of inputs has as many shares; do not repeat its details in
            // each.
            if share.task == 0 || (audit_context.is_first && position == 0) {
                entry = with_summary(entry, approved);
            }
            promises.push(self.recorder().promise(entry));
        }
        promises
    }

    /// Appends the entry of an exported key share.
    pub(crate) fn attest_export(
        &self,
        order: &KeyExport,
        statements: &[SignedStatement],
    ) -> Promise {
        let entry = self
            .key_entry(Kind::SHARE, "exported", &KeyId::from_bytes(order.key.key), None)
            .with("order", hex::encode(order.request))
            .with("recipient", hex::encode(order.recipient))
            .with("reason", order.reason.as_str())
            .with("people", approver_names(statements));
        self.recorder().promise(entry)
    }

    fn request_entry(&self, kind: Kind, event: &str, signed: &SignedIntent) -> AuditEntry {
        let intent = signed.intent();
        let selector = WalletSelector::parse(&intent.wallet).ok();
        let attempt = Attempt::decode(&intent.raw_tx).ok();
        let claims = attempt.map(|attempt| attempt.claims.iter().map(claim).collect::<Vec<_>>());
        self.key_entry(kind, event, &key_id_of(intent), None)
            .request(signed.digest())
            .actor(intent.initiator.as_str())
            .with("wallet", wallet_id(&intent.wallet))
            .with("child", selector.and_then(|selector| selector.child))
            .with("to_child", selector.and_then(|selector| selector.to_child))
            .with("chain", intent.chain.as_str())
            .with("transfers", claims)
    }

    fn verdict_entry(
        &self,
        kind: Kind,
        event: &str,
        approved: &Approved,
        audit_context: AuditContext,
    ) -> AuditEntry {
        let outline = approved.outline();
        let lines = outline
            .lines
            .iter()
            .fold(Sha256::new(), |hash, line| hash.chain_update(line).chain_update("\n"));

        self.request_entry(kind, event, approved.signed_intent())
            .with("epoch", audit_context.epoch)
            .with("policy", approved.policy().to_string())
            .with("policy_version", audit_context.policy_version)
            .with("rules", to_strings(&outline.rules))
            .with("approvers", to_strings(&outline.approvers))
            .with("replaces", approved.replaced().map(hex::encode))
            .with("transaction", hex::encode(approved.raw_digest()))
            .with("lines_sha256", hex::encode(lines.finalize()))
    }
}

fn with_summary(entry: AuditEntry, approved: &Approved) -> AuditEntry {
    let debits: Vec<Value> = approved.debits().iter().map(debit).collect();
    entry.with("lines", approved.outline().lines.clone()).with("debits", debits)
}
