//! The subcommands that show or change single wallets.

use hex::FromHex;
use quorate_core::identity::IdentityPublic;
use quorate_wallet_server::{ServerError, Storage};
use serde_json::json;

use super::retire::public_key;
use crate::args::WalletCommand;
use crate::config::Config;
use crate::failure::{Failure, Result};
use crate::output::{Report, extend};
use crate::{events, storage};

pub(super) async fn list(config: &Config, after: Option<&str>, count: u16) -> Result<Report> {
    let storage = storage::open(config).await?;
    let names = storage.wallets(after, count).await?;
    let Report { mut text, json: mut page } = report(&storage, &names).await?;

    let next = names.last().filter(|_| names.len() == usize::from(count));
    if let Some(next) = next {
        text += &format!("\nFor more, pass --after {next}");
    }
    extend(&mut page, json!({"next": next}));
    Ok(Report { text, json: page })
}

pub(super) async fn show(
    config: &Config,
    wallet: Option<&str>,
    subject: Option<&str>,
) -> Result<Report> {
    let names = match subject {
        None => wallet.map(str::to_owned).into_iter().collect(),
        Some(subject) if config.login.rules.name_claim.is_none() => {
            config.login.rules.derived_names(subject)
        }
        Some(_) => {
            let message = "with login.name_claim, only the provider knows an account's wallets; \
                pass the wallet's name";
            return Err(Failure::Invalid(message.to_owned()));
        }
    };
    report(&storage::open(config).await?, &names).await
}

pub(super) async fn change(config: &Config, command: &WalletCommand) -> Result<Report> {
    let (WalletCommand::Revoke { wallet, .. }
    | WalletCommand::Reinstate { wallet, .. }
    | WalletCommand::Unblock { wallet }
    | WalletCommand::CancelRecovery { wallet }
    | WalletCommand::AcceptRollback { wallet }
    | WalletCommand::Freeze { wallet }) = command;
    let storage = storage::open(config).await?;

    // A mistyped name must not look like a success. Only `freeze` also serves a lost creation.
    let may_be_absent = matches!(command, WalletCommand::Freeze { .. });
    if !may_be_absent && matches!(storage.wallet(wallet).await, Ok(None)) {
        return Err(Failure::Invalid(format!("there is no wallet {wallet}; see `list`")));
    }

    match command {
        WalletCommand::Revoke { device, .. } => {
            storage.revoke_device(wallet, device_key(device)?).await
        }
        WalletCommand::Reinstate { rollback_only: true, .. } => {
            storage.undo_rollback_revocation(wallet).await
        }
        WalletCommand::Reinstate { .. } => storage.reinstate_device(wallet).await,
        WalletCommand::Unblock { .. } => storage.unblock(wallet).await,
        WalletCommand::CancelRecovery { .. } => storage.cancel_recovery(wallet).await,
        WalletCommand::AcceptRollback { .. } => accept_rollback(&storage, wallet).await,
        WalletCommand::Freeze { .. } => storage.freeze_wallet(wallet).await,
    }?;
    report(&storage, std::slice::from_ref(wallet)).await
}

/// The vault does not record which change was lost, so only the operator knows of a retirement.
async fn accept_rollback(storage: &Storage, wallet: &str) -> Result<(), ServerError> {
    storage.accept_rollback(wallet).await?;
    if storage.wallet(wallet).await?.is_some() {
        tracing::warn!(
            wallet,
            "the restored guardians can recover this wallet; if it was retired or erased since the \
            backup, repeat that now, and for other wallets before `accept-rollback`"
        );
    }
    Ok(())
}

fn device_key(text: &str) -> Result<IdentityPublic> {
    let bytes = <[u8; 32]>::from_hex(text.trim()).ok();
    let key = bytes.and_then(|bytes| IdentityPublic::from_bytes(&bytes).ok());
    key.ok_or_else(|| Failure::Invalid("--device is not a key; copy it from `show`".to_owned()))
}

pub(super) async fn report(storage: &Storage, names: &[String]) -> Result<Report> {
    let (mut lines, mut entries) = (Vec::new(), Vec::new());
    for name in names {
        let Report { text, json } = describe(storage, name).await?;
        lines.push(text);
        entries.push(json);
    }

    let text = if lines.is_empty() { "No wallets.".to_owned() } else { lines.join("\n") };
    Ok(Report { text, json: json!({"wallets": entries}) })
}

async fn describe(storage: &Storage, name: &str) -> Result<Report> {
    let retired = match storage.retired_wallets(name).await {
        // `verify` reports damaged ones.
        Err(ServerError::Corrupt | ServerError::EpochKeyDestroyed) => Vec::new(),
        result => Vec::from_iter(result?.iter().map(public_key)),
    };
    let (state, wallet) = match storage.wallet(name).await {
        Ok(Some(wallet)) => ("active", Some(wallet)),
        Ok(None) if retired.is_empty() => ("absent", None),
        Ok(None) => ("retired", None),
        Err(ServerError::Frozen) => ("frozen", None),
        // One damaged wallet must not hide the others of a list.
        Err(ServerError::Corrupt) => ("corrupt", None),
        Err(error) => return Err(error.into()),
    };
    let revoked = if state == "corrupt" { None } else { storage.revoked_device(name).await? };
    let is_revoked = wallet.as_ref().is_some_and(|wallet| Some(wallet.device()) == revoked);
    let state = if is_revoked { "revoked" } else { state };

    let revoked = revoked.map(|key| hex::encode(key.as_bytes()));
    let mut json =
        json!({"name": name, "state": state, "revoked_device": revoked, "retired": retired});
    let mut text = format!("{name}  {state}");
    if let Some(wallet) = &wallet {
        extend(&mut json, events::wallet(wallet));
        text += &format!("  device {}", hex::encode(wallet.device().as_bytes()));
        if wallet.pending_recovery().is_some() {
            text += "  recovery pending";
        }
    }
    for key in retired {
        text += &format!("  retired key {key}");
    }
    Ok(Report { text, json })
}
