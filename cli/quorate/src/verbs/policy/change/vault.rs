//! `quorate wallet vault`.

use quorate_formats::address_book::entry::read_recipient;
use quorate_policy_editors::{
    grants, listed,
    vault::{self, NewVault},
};

use super::Change;
use crate::{
    args::change::VaultCommand, context::Context, fail::Fail, output::Reply,
    verbs::policy::vaults::main_address,
};

pub(in crate::verbs) async fn run(
    context: &Context,
    command: &VaultCommand,
) -> Result<Reply, Fail> {
    let (VaultCommand::Add(args) | VaultCommand::Remove(args)) = command;
    let change = Change::open(context, &args.change).await?;
    let document = change.draft.document();
    let wallet = change.draft.wallet(&args.wallet)?;

    let cold_wallet = vault::cold_wallet(document, wallet, &args.vault)?;
    let text = match cold_wallet {
        Some(cold) => main_address(context, cold).await?,
        None => args.vault.clone(),
    };
    let address = read_recipient(&text, wallet.chain, None).map_err(|error| {
        Fail::invalid(format_args!("the vault is no wallet of the policy, and no address: {error}"))
            .hint(format_args!("the policy's wallets are: {}", listed(document.wallets().keys())))
    })?;

    let edited = match command {
        VaultCommand::Remove(_) => vault::remove(&change.draft, &wallet.id, address)?,
        VaultCommand::Add(_) => {
            let mut vault = NewVault {
                wallet: wallet.id.clone(),
                address,
                cold_wallet: cold_wallet.map(|cold| cold.id.clone()),
                main_address: None,
            };
            let has_sweeper = grants::sweepers_of(document, wallet).next().is_some();
            if has_sweeper && let Ok(main) = main_address(context, wallet).await {
                vault.main_address = read_recipient(&main, wallet.chain, None).ok();
            }
            vault.apply(&change.draft)?
        }
    };
    change.finish(context, &args.change, edited).await
}
