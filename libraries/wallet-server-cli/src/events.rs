//! The names and the JSON of events.

use jiff::Timestamp;
use quorate_core::party::channel::{Charge, Decline, Item, Scheme};
use quorate_core::party::wallet::{PendingRecovery, Wallet, WalletEvent};
use quorate_wallet_server::{ServerEvent, SigningBatch};
use serde_json::{Value, json};

use crate::token::Account;

pub(crate) const RECOVERY_REQUESTED: &str = "recovery.requested";
const SIGNED: &str = "batch.signed";
const DECLINED: &str = "batch.declined";
const BLOCKED: &str = "wallet.blocked";
const CHANGES: [(WalletEvent, &str); 8] = [
    (WalletEvent::Created, "wallet.created"),
    (WalletEvent::Refreshed, "wallet.refreshed"),
    (WalletEvent::GuardiansChanged, "wallet.guardians_changed"),
    (WalletEvent::CopyFetched, "wallet.copy_fetched"),
    (WalletEvent::RecoveryStarted, "recovery.started"),
    (WalletEvent::Vetoed, "recovery.vetoed"),
    (WalletEvent::BackupReleased, "recovery.backup_released"),
    (WalletEvent::Recovered, "recovery.finished"),
];

pub(crate) fn all_types() -> impl Iterator<Item = &'static str> {
    let changes = CHANGES.into_iter().map(|(_, name)| name);
    changes.chain([RECOVERY_REQUESTED, SIGNED, DECLINED, BLOCKED])
}

/// Returns an event's type, and its fields other than the wallet's name and the subject.
pub(crate) fn describe(event: ServerEvent<'_>) -> Option<(&'static str, Value)> {
    Some(match event {
        ServerEvent::Signed { batch: signed, charges: charged, is_repeat } => {
            let (batch, charges) = (batch(signed), charges(charged));
            (SIGNED, json!({"batch": batch, "charges": charges, "is_repeat": is_repeat}))
        }
        ServerEvent::Declined { batch: declined, reason } => {
            (DECLINED, json!({"batch": batch(declined), "reason": decline_reason(reason)}))
        }
        ServerEvent::Blocked => (BLOCKED, json!({})),
        ServerEvent::Changed { change, state } => {
            let (_, name) = CHANGES.into_iter().find(|(known, _)| *known == change)?;
            (name, json!({"wallet": wallet(state)}))
        }
        _ => return None,
    })
}

fn decline_reason(reason: &Decline) -> String {
    match reason {
        Decline::Application(text) => text.clone(),
        other => other.to_string(),
    }
}

pub(crate) fn wallet(wallet: &Wallet) -> Value {
    let public = wallet.public();
    json!({
        "key_type": public.purpose().as_str(),
        "public_key": hex::encode(public.public_key()),
        "epoch": public.epoch().0,
        "device": hex::encode(wallet.device().as_bytes()),
        "is_backup_released": wallet.is_backup_released(),
        "recovery": wallet.pending_recovery().map(recovery),
    })
}

pub(crate) fn recovery(recovery: &PendingRecovery) -> Value {
    let ready_at = i64::try_from(recovery.ready_at_ms()).ok();
    let ready_at = ready_at.and_then(|ms| Timestamp::from_millisecond(ms).ok());
    json!({
        "device": hex::encode(recovery.device().as_bytes()),
        "ready_at": ready_at.map(|time| time.to_string()),
        "replaces_device": recovery.replaces_device(),
    })
}

pub(crate) fn batch(batch: SigningBatch<'_>) -> Value {
    json!({
        "subject": batch.login.get::<Account>().map(|account| &account.subject),
        "idempotency_key": batch.idempotency_key,
        "key_type": batch.public.purpose().as_str(),
        "public_key": hex::encode(batch.public.public_key()),
        "items": batch.items.iter().map(item).collect::<Value>(),
        "context": hex::encode(batch.context),
    })
}

pub(crate) fn charges(charges: &[Charge]) -> Value {
    let charge = |it: &Charge| json!({"counter": it.counter(), "amount": it.amount().to_string()});
    charges.iter().map(charge).collect()
}

fn item(item: &Item) -> Value {
    let (scheme, merkle_root) = match item.scheme {
        Scheme::EcdsaSha256 => ("ecdsa-sha256", None),
        Scheme::EcdsaDoubleSha256 => ("ecdsa-double-sha256", None),
        Scheme::EcdsaKeccak256 => ("ecdsa-keccak256", None),
        Scheme::Ed25519 => ("ed25519", None),
        Scheme::TaprootKeyPath { merkle_root } => ("taproot-key-path", merkle_root),
        Scheme::TaprootScriptPath => ("taproot-script-path", None),
        _ => ("unknown", None),
    };
    json!({
        "scheme": scheme,
        "merkle_root": merkle_root.map(hex::encode),
        "path": item.path.indices(),
        "preimage": hex::encode(&item.preimage),
    })
}
