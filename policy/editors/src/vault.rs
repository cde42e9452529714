//! `quorate wallet vault`: names or removes an address of a wallet's own cold storage.

use quorate_formats::address_book::entry::read_recipient;
use quorate_policy::{
    chain::{Address, Asset},
    document::{Destinations, Document, Wallet},
    id::WalletId,
};

use super::{Draft, editor::strings, grants, listed, service};
use crate::{
    args::change::{VaultArgs, VaultCommand},
    context::Context,
    fail::{Exit, Fail},
    output::Reply,
    verbs::policy::vaults::main_address,
};

pub(in crate::verbs) async fn run(
    context: &Context,
    command: &VaultCommand,
) -> Result<Reply, Fail> {
    let (VaultCommand::Add(args) | VaultCommand::Remove(args)) = command;
    let draft = Draft::open(context, &args.change).await?;
    let wallet = draft.wallet(&args.wallet)?;
    let vault = read_vault(context, &draft, wallet, args).await?;

    let mut notes = Vec::new();
    let edited = match command {
        VaultCommand::Add(_) => {
            notes.extend(way_back_note(&draft.document, wallet, &args.vault));
            add(context, &draft, wallet, vault, &mut notes).await?
        }
        VaultCommand::Remove(_) => remove(&draft, wallet, vault)?,
    };
    draft.finish(context, &args.change, edited, notes).await
}

/// Returns the main address of the wallet that the argument names, or else reads it as an address.
async fn read_vault(
    context: &Context,
    draft: &Draft,
    wallet: &Wallet,
    args: &VaultArgs,
) -> Result<Address, Fail> {
    let wallets = draft.document.wallets();
    let text = match WalletId::parse(&args.vault).ok().and_then(|id| wallets.get(&id)) {
        Some(cold) if cold.id == wallet.id || cold.chain != wallet.chain => {
            let message = format!("wallet {} cannot be a vault of wallet {}", cold.id, wallet.id);
            return Err(Fail::invalid(message)
                .hint(format_args!("name another wallet on {}", wallet.chain)));
        }
        Some(cold) => main_address(context, cold).await?,
        None => args.vault.clone(),
    };

    read_recipient(&text, wallet.chain, None).map_err(|error| {
        Fail::invalid(format_args!("the vault is no wallet of the policy, and no address: {error}"))
            .hint(format_args!("the policy's wallets are: {}", listed(wallets.keys())))
    })
}

/// Names the tokens that a wallet can move to a cold wallet of the policy, and that one cannot pay.
fn way_back_note(document: &Document, wallet: &Wallet, cold: &str) -> Option<String> {
    let cold = document.wallets().get(&WalletId::parse(cold).ok()?)?;
    let pays = |payer: &Wallet, asset: Asset| {
        grants::rules_of(document, payer).any(|rule| grants::moves(rule, payer, asset))
    };
    let tokens = document.assets().iter().filter(|token| token.chain == wallet.chain);
    let stuck = tokens.filter(|token| pays(wallet, token.asset) && !pays(cold, token.asset));
    let names = Vec::from_iter(stuck.map(|token| &token.name));

    (!names.is_empty()).then(|| {
        format!(
            "wallet {} cannot pay {} back; allow that with `quorate wallet asset add`",
            cold.id,
            listed(names)
        )
    })
}

async fn add(
    context: &Context,
    draft: &Draft,
    wallet: &Wallet,
    vault: Address,
    notes: &mut Vec<String>,
) -> Result<Draft, Fail> {
    draft.require_current_schema()?;
    let mut edited = draft.edit(|editor| {
        if wallet.vaults.contains(&vault) {
            return Ok(());
        }
        let table = editor.root().key("wallet").find(wallet.id.as_str());
        editor.set(table, "vaults", &strings(wallet.vaults.iter().chain([&vault])))
    })?;

    let document = &draft.document;
    if !grants::rules_of(document, wallet).any(|rule| rule.matches.to == Destinations::Any) {
        notes.push(format!(
            "wallet {} pays only listed recipients; unless {vault} is one, add it with `quorate address add`",
            wallet.id
        ));
    }
    for sweeper in grants::sweepers_of(document, wallet) {
        let own = || grants::rules_of(document, wallet).filter(|rule| grants::names(rule, sweeper));
        // The rule of a machine that pays one partner has the form of a sweeper's too.
        let main = main_address(context, wallet).await.ok();
        let main = main.and_then(|main| read_recipient(&main, wallet.chain, None).ok());
        let to_main = Destinations::Addresses(main.into_iter().collect());
        if !own().all(|rule| rule.matches.to == to_main || grants::vault_of(rule, wallet).is_some())
        {
            notes.push(format!(
                "machine {sweeper} gets no rule for this vault, because the nodes do not confirm that it pays only the main address; if it is a sweeper, repeat its `quorate relayer add`"
            ));
            continue;
        }

        // The new rules keep any bound on the number of its requests.
        let count = own().flat_map(|rule| &rule.limits).filter_map(|limit| limit.count).min();
        let rules = service::vault_rules(document, sweeper, (wallet, vault), count, notes)?;
        edited = service::append(edited, "rule", &rules)?;
    }
    Ok(edited)
}

/// Also removes the rules by which sweepers move funds there.
fn remove(draft: &Draft, wallet: &Wallet, vault: Address) -> Result<Draft, Fail> {
    if !wallet.vaults.contains(&vault) {
        let message = format!("{vault} is not a vault of wallet {}", wallet.id);
        return Err(Fail::new(Exit::Conflict, message)
            .hint(format_args!("its vaults are: {}", listed(&wallet.vaults))));
    }

    let others = Vec::from_iter(wallet.vaults.iter().filter(|other| **other != vault));
    let mut edited = draft.edit(|editor| {
        let table = editor.root().key("wallet").find(wallet.id.as_str());
        if others.is_empty() {
            editor.remove_key(table, "vaults")
        } else {
            editor.set(table, "vaults", &strings(others))
        }
    })?;

    let document = &draft.document;
    for sweeper in grants::sweepers_of(document, wallet) {
        let moves = grants::vault_moves(document, wallet, sweeper);
        for (rule, _) in moves.filter(|(_, to)| *to == vault) {
            let id = rule.id.as_str();
            edited = edited.edit(|editor| editor.remove(editor.root().key("rule"), id))?;
        }
    }
    Ok(edited)
}
