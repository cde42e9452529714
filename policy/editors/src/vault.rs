//! Names or removes a vault: an address of a wallet's own cold storage.

use quorate_policy::{
    chain::{Address, Asset},
    document::{Destinations, Document, Wallet},
    id::WalletId,
};

use crate::{Draft, EditError, grants, listed, render::strings, service::sweeper};

/// Returns the wallet with this name, whose main address could be a vault of `wallet`, or `None` if
/// no wallet has the name.
///
/// # Errors
/// It is the same wallet, or on another chain.
pub fn cold_wallet<'d>(
    document: &'d Document,
    wallet: &Wallet,
    name: &str,
) -> Result<Option<&'d Wallet>, EditError> {
    let cold = document.wallets().values().find(|cold| cold.id.as_str() == name);
    if let Some(cold) = cold
        && (cold.id == wallet.id || cold.chain != wallet.chain)
    {
        let message = format!("wallet {} cannot be a vault of wallet {}", cold.id, wallet.id);
        return Err(EditError::invalid(message)
            .hint(format_args!("name another wallet on {}", wallet.chain)));
    }
    Ok(cold)
}

/// A new vault. Limits count only the fee of a payment to it.
#[derive(Clone, Debug)]
pub struct NewVault {
    /// The wallet that pays it.
    pub wallet: WalletId,
    /// The vault. The caller must check that it is no deposit address.
    pub address: Address,
    /// The wallet whose main address the vault is, if any; see [`cold_wallet`].
    pub cold_wallet: Option<WalletId>,
    /// The paying wallet's main address, if the nodes confirm it. Only a sweeper that pays nothing
    /// but that address and vaults gets rules for the new vault.
    pub main_address: Option<Address>,
}

impl NewVault {
    /// Returns the draft with the vault, and with the rules by which sweepers move funds there.
    ///
    /// # Errors
    /// The policy has an older schema, or nothing would bound a sweeper's fees.
    pub fn apply(&self, draft: &Draft) -> Result<Draft, EditError> {
        let document = &draft.document;
        let wallet = draft.wallet(&self.wallet)?;
        let vault = self.address;
        draft.require_current_schema()?;

        let mut edited = draft.edit(|editor| {
            if wallet.vaults.contains(&vault) {
                return Ok(());
            }
            let vaults = strings(wallet.vaults.iter().chain([&vault]));
            editor.set(editor.entry("wallet", &wallet.id), "vaults", &vaults)
        })?;

        if let Some(cold) = self.cold_wallet.as_ref().and_then(|id| document.wallets().get(id)) {
            edited.notes.extend(way_back_note(document, wallet, cold));
        }
        if !grants::rules_of(document, wallet).any(|rule| rule.matches.to == Destinations::Any) {
            edited.notes.push(format!(
                "wallet {} pays only listed recipients; unless {vault} is one, add it with `quorate address add`",
                wallet.id
            ));
        }

        let to_main = Destinations::Addresses(self.main_address.into_iter().collect());
        for machine in grants::sweepers_of(document, wallet) {
            // The rule of a machine that pays one partner has the form of a sweeper's too.
            let own_rules = Vec::from_iter(grants::rules_of_machine(document, wallet, machine));
            let is_confirmed = own_rules
                .iter()
                .all(|rule| rule.matches.to == to_main || grants::vault_of(rule, wallet).is_some());
            if !is_confirmed {
                edited.notes.push(format!(
                    "machine {machine} gets no rule for this vault, because the nodes do not confirm that it pays only the main address; if it is a sweeper, repeat its `quorate relayer add`"
                ));
                continue;
            }

            // The new rules keep any bound on the number of its requests.
            let limits = own_rules.iter().flat_map(|rule| &rule.limits);
            let count = limits.filter_map(|limit| limit.count).min();
            let rules =
                sweeper::vault_rules(document, machine, wallet, vault, count, &mut edited.notes)?;
            edited = edited.append("rule", &rules)?;
        }
        Ok(edited)
    }
}

/// Names the tokens that a wallet can move to a cold wallet of the policy, and that one cannot pay.
fn way_back_note(document: &Document, wallet: &Wallet, cold: &Wallet) -> Option<String> {
    let pays = |payer: &Wallet, asset: Asset| {
        grants::rules_of(document, payer).any(|rule| grants::moves(rule, payer, asset))
    };
    let tokens = document.assets().iter().filter(|token| token.chain == wallet.chain);
    let stuck = tokens.filter(|token| pays(wallet, token.asset) && !pays(cold, token.asset));
    let names = Vec::from_iter(stuck.map(|token| &token.name));
    if names.is_empty() {
        return None;
    }

    Some(format!(
        "wallet {} cannot pay {} back; allow that with `quorate wallet asset add`",
        cold.id,
        listed(names)
    ))
}

/// Returns the draft without the vault, and without the rules by which sweepers move funds there.
///
/// # Errors
/// The address is no vault of the wallet.
pub fn remove(draft: &Draft, wallet: &WalletId, vault: Address) -> Result<Draft, EditError> {
    let wallet = draft.wallet(wallet)?;
    if !wallet.vaults.contains(&vault) {
        let message = format!("{vault} is not a vault of wallet {}", wallet.id);
        return Err(EditError::conflict(message)
            .hint(format_args!("its vaults are: {}", listed(&wallet.vaults))));
    }

    let others = Vec::from_iter(wallet.vaults.iter().filter(|other| **other != vault));
    let mut edited = draft.edit(|editor| {
        let table = editor.entry("wallet", &wallet.id);
        if others.is_empty() {
            editor.remove_key(table, "vaults")
        } else {
            editor.set(table, "vaults", &strings(others))
        }
    })?;

    let document = &draft.document;
    for machine in grants::sweepers_of(document, wallet) {
        for (rule, to) in grants::vault_moves(document, wallet, machine) {
            if to == vault {
                let id = rule.id.as_str();
                edited = edited.edit(|editor| editor.remove(editor.root().key("rule"), id))?;
            }
        }
    }
    Ok(edited)
}
