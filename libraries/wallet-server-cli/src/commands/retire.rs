//! `retire`: frees a wallet's name, undoes that, or erases the wallet.

use std::collections::BTreeSet;
use std::io::{self, BufRead as _, Read as _, Write as _};

use quorate_core::party::wallet::Wallet;
use quorate_policy::address;

use super::wallets;
use crate::args::RetireArgs;
use crate::config::Config;
use crate::failure::{Failure, Result};
use crate::output::Report;
use crate::storage;

const MAX_ANSWER_BYTES: u64 = 64;

pub(super) async fn retire(config: &Config, args: &RetireArgs) -> Result<Report> {
    let name = &args.wallet;
    let storage = storage::open(config).await?;
    let is_chosen = |wallet: &Wallet| {
        args.public_key.as_ref().is_none_or(|key| key.eq_ignore_ascii_case(&public_key(wallet)))
    };
    let refuse = |problem: &str| Err(Failure::Invalid(format!("{name} {problem}")));

    let active = storage.wallet_even_if_frozen(name).await?;
    let is_used = active.is_some();
    let active = active.filter(is_chosen);
    let mut retired = storage.retired_wallets(name).await?;
    retired.retain(is_chosen);

    match (&active, retired.as_slice()) {
        (None, []) => return refuse("has no such wallet; see `list`"),
        (Some(_), [_, ..]) if args.erase => {
            return refuse(
                "has an active and a retired wallet, so nothing was erased; choose one with \
                --public-key, or retire the active one first to erase all",
            );
        }
        _ if args.erase => {
            let chosen = Vec::from_iter(active.iter().chain(&retired));
            confirm_erasure(config, args, &chosen)?;
            let keys = Vec::from_iter(chosen.iter().map(|wallet| wallet.public().key_id()));
            storage.erase_wallets(name, &keys).await?;
        }
        _ if args.undo && is_used => {
            return refuse("has an active wallet, so nothing was undone; see `show`");
        }
        (_, [wallet]) if args.undo => {
            storage.undo_retirement(name, wallet.public().key_id()).await?;
        }
        _ if args.undo => {
            return refuse("has several retired wallets; choose one with --public-key");
        }
        (Some(wallet), _) => storage.retire_wallet(name, wallet.public().key_id()).await?,
        // An earlier run has retired it.
        (None, _) => {}
    }
    wallets::report(&storage, std::slice::from_ref(name)).await
}

/// Names the addresses, and fails unless the operator agrees.
#[expect(clippy::disallowed_methods, reason = "`take` limits the read")]
fn confirm_erasure(config: &Config, args: &RetireArgs, wallets: &[&Wallet]) -> Result<()> {
    let chains = BTreeSet::from_iter(config.reviewer.limits().iter().map(|limit| &limit.chain));
    let mut text = format!("Erasing {} deletes the server's share of:\n", args.wallet);
    for wallet in wallets {
        text += &format!("  public key {}\n", public_key(wallet));
        let public = wallet.public();
        for chain in &chains {
            if let Ok(address) = address::of(chain, public.purpose().as_str(), &public.public_key())
            {
                text += &format!("    {chain}  {address}\n");
            }
        }
    }
    text +=
        "Without an exit kit, all funds are lost, also at derived addresses and on other chains.";

    let question = if args.yes { "" } else { "Type yes to erase: " };
    write!(io::stderr(), "{text}\n{question}").map_err(Failure::system("name the addresses"))?;
    if args.yes {
        return Ok(());
    }

    let mut answer = String::new();
    let mut input = io::stdin().lock().take(MAX_ANSWER_BYTES);
    input.read_line(&mut answer).map_err(Failure::system("read the answer"))?;
    if answer.trim() != "yes" {
        return Err(Failure::Invalid("nothing was erased; answer yes, or pass --yes".to_owned()));
    }
    Ok(())
}

pub(super) fn public_key(wallet: &Wallet) -> String {
    hex::encode(wallet.public().public_key())
}
