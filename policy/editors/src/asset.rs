//! Lets a wallet pay a token as it pays its coin.

use std::iter;

use quorate_policy::{
    chain::{Address, Asset, Chain, Kind, all_kinds, kind_class, token_at},
    document::{Destinations, Document, Effect, Rule, Wallet, units::Units},
    id::{RuleId, WalletId},
};

use crate::{
    Cause, Caution, Draft, EditError, Spending, TokenGap,
    conditions::Conditions,
    editor::Editor,
    error::printable,
    grants::{self, includes},
    listed,
    render::{NewTable, string},
    spending::Payments,
};

/// A token that a wallet may pay, with its own daily limit and approvals.
#[derive(Clone, Debug)]
pub struct NewToken {
    /// The token's symbol.
    pub name: String,
    /// The wallet that pays it.
    pub wallet: WalletId,
    /// Optional if the policy already names the token.
    pub contract: Option<TokenContract>,
    /// The limit and approvals.
    pub spending: Spending,
    /// The rule whose recipients, initiators and conditions are copied; by default the wallet's only
    /// rule for payments of its coin.
    pub like: Option<RuleId>,
    /// The labels of the `[[address]]` entries that may receive the token. Without any, all that
    /// may receive the coin do.
    pub address_labels: Vec<String>,
}

/// A token on its chain.
#[derive(Clone, Copy, Debug)]
pub struct TokenContract {
    /// The mint or contract.
    pub address: Address,
    /// The number of decimals.
    pub decimals: u8,
}

impl NewToken {
    /// Returns the token as an asset of a chain.
    ///
    /// # Errors
    /// The chain has no such token.
    pub fn asset(&self, document: &Document, chain: Chain) -> Result<Asset, EditError> {
        let Some(TokenContract { address, .. }) = self.contract else {
            return Units::of_chain(document, chain).asset_named(&self.name).map_err(|_| {
                let name = printable(&self.name);
                EditError::usage(format_args!("the policy has no token {name} on {chain}"))
                    .because(Cause::UnknownToken)
                    .hint("pass --token and --decimals")
            });
        };
        match token_at(address) {
            Some(asset) if address.is_on(chain) => Ok(asset),
            _ => Err(EditError::invalid(format_args!("{address} is not a token on {chain}"))),
        }
    }

    /// Returns the draft with the token's name, rules and recipients.
    ///
    /// # Errors
    /// The wallet already pays it, no rule can be copied, or existing rules would bypass its limit.
    pub fn apply(&self, draft: &Draft) -> Result<Draft, EditError> {
        let wallet = draft.wallet(&self.wallet)?;
        let asset = self.asset(&draft.document, wallet.chain)?;
        let kind = transfer_kind(asset).ok_or_else(|| {
            let message = format!("{} is the coin of {}, not a token", self.name, wallet.chain);
            EditError::invalid(message).hint("`quorate wallet limit set` changes its limit")
        })?;

        // The amounts can be read only once the policy names the token.
        let named = self.add_name(draft, wallet.chain, asset)?;
        let document = &named.document;
        self.check_is_new(document, wallet, asset)?;

        let model = self.model_rule(document, wallet)?;
        let units = Units::of_chain(document, wallet.chain);
        let mut cautions = Vec::new();
        let mut edited = named.edit(|editor| {
            let payments = self.payments(editor, document, wallet, model, (asset, kind));
            let rules = payments.rules(document, &units, &self.spending)?;
            cautions = self.cautions(editor, document, wallet, model, asset);

            if !wallet.kinds.contains(&kind) {
                editor.add_value(editor.entry("wallet", &wallet.id).key("kinds"), string(kind))?;
            }
            if model.matches.to == Destinations::Allowlist {
                self.add_to_addresses(editor, document, wallet.chain, asset)?;
            } else {
                self.add_to_list(editor, document, model, asset)?;
            }
            editor.add_tables(editor.root(), "rule", &rules)
        })?;
        self.spending.check_edit(&draft.document, &edited.document, &wallet.id)?;

        edited.cautions.extend(cautions);
        if let Some(TokenContract { decimals, .. }) = self.contract
            && document.assets().len() > draft.document.assets().len()
        {
            edited.cautions.push(Caution::UncheckedDecimals { token: self.name.clone(), decimals });
        }
        Ok(edited)
    }

    /// Copies the coin's rules. Each copy matches what `model` does, with the token for the coin: the
    /// match of a wider rule would also allow payments outside the new limit.
    fn payments<'d>(
        &self,
        editor: &Editor<'_>,
        document: &'d Document,
        wallet: &Wallet,
        model: &'d Rule,
        (asset, kind): (Asset, Kind),
    ) -> Payments<'d> {
        let matches = editor
            .entry("rule", &model.id)
            .key("match")
            .copy_table()
            .replacing("wallet", string(&wallet.id))
            .replacing("kind", string(kind));

        let wider = grants::rules_of(document, wallet).filter(|rule| {
            rule.id != model.id && grants::covers(rule, model, wallet, Asset::Native)
        });
        let large = grants::rules_of(document, wallet).filter(|rule| {
            rule.matches.amount_over.is_some() && grants::moves(rule, wallet, Asset::Native)
        });
        let copy =
            |rule: &'d Rule| Some(Conditions::of(editor, rule)).filter(|copy| !copy.is_empty());

        Payments {
            prefix: rule_prefix(wallet, &self.name),
            asset,
            matches,
            conditions: iter::once(model).chain(wider).filter_map(copy).collect(),
            large_conditions: large.filter_map(copy).collect(),
        }
    }

    /// Adds the `[[asset]]` entry, unless the policy has the same one.
    fn add_name(&self, draft: &Draft, chain: Chain, asset: Asset) -> Result<Draft, EditError> {
        let Some(TokenContract { decimals, .. }) = self.contract else {
            return Ok(draft.clone());
        };

        let mut entries = draft.document.assets().iter();
        let Some(known) = entries.find(|entry| entry.chain == chain && entry.asset == asset) else {
            return draft.append("asset", &[asset_table(chain, asset, &self.name, decimals)]);
        };
        if known.name.eq_ignore_ascii_case(&self.name) && known.decimals == decimals {
            return Ok(draft.clone());
        }
        let message =
            format!("the policy names this token {}, with {} decimals", known.name, known.decimals);
        let cause = Cause::TokenNamed { name: known.name.clone(), decimals: known.decimals };
        Err(EditError::conflict(message)
            .because(cause)
            .hint("use that name, without --token and --decimals"))
    }

    fn check_is_new(
        &self,
        document: &Document,
        wallet: &Wallet,
        asset: Asset,
    ) -> Result<(), EditError> {
        let existing = grants::rules_of(document, wallet).find(|rule| {
            grants::moves(rule, wallet, asset)
                && rule.limits.iter().any(|limit| limit.asset == Some(asset))
        });
        let Some(rule) = existing else { return Ok(()) };
        let message =
            format!("wallet {} already pays {}, under rule {}", wallet.id, self.name, rule.id);
        Err(EditError::conflict(message)
            .because(Cause::TokenAlreadyPaid)
            .hint("`quorate wallet limit set` changes its limit"))
    }

    /// Returns the rule for the wallet's coin payments that the token's rule copies.
    fn model_rule<'d>(
        &self,
        document: &'d Document,
        wallet: &Wallet,
    ) -> Result<&'d Rule, EditError> {
        let rules = Vec::from_iter(grants::rules_of(document, wallet).filter(|rule| {
            grants::moves(rule, wallet, Asset::Native)
                && includes(rule.matches.kinds.as_ref(), &Kind::Transfer)
                && rule.matches.amount_over.is_none()
                && !rule.matches.contracts.is_specified()
        }));

        let mut candidates = rules.clone();
        if let Some(id) = &self.like {
            candidates.retain(|rule| rule.id == *id);
        } else {
            candidates.retain(|rule| !grants::is_for_top_ups(document, rule));
            // A wallet's only rule may merely look like one for sweeps.
            if candidates.len() > 1 {
                candidates.retain(|rule| !grants::is_for_sweeps(document, rule, wallet));
            }
        }
        if let [only] = candidates[..] {
            return Ok(only);
        }

        let message = format!(
            "cannot tell whom wallet {} may pay; its rules for coin payments are: {}",
            wallet.id,
            listed(rules.iter().map(|rule| &rule.id))
        );
        Err(EditError::usage(message)
            .because(Cause::UnclearRule)
            .hint("name one of them with --like, or write the rule with `quorate policy edit`"))
    }

    /// Adds the token to the rule's address list, if it has one.
    fn add_to_list(
        &self,
        editor: &mut Editor<'_>,
        document: &Document,
        rule: &Rule,
        asset: Asset,
    ) -> Result<(), EditError> {
        if !self.address_labels.is_empty() {
            let message =
                format!("rule {} does not use the policy's `[[address]]` entries", rule.id);
            return Err(EditError::usage(message).hint("omit --address-label"));
        }
        if let Some(list) = document.list_of(rule)
            && !list.assets.contains(&asset)
        {
            editor
                .add_value(editor.entry("address_list", &list.id).key("assets"), string(asset))?;
        }
        Ok(())
    }

    /// Adds the token to the `[[address]]` entries that may receive it.
    fn add_to_addresses(
        &self,
        editor: &mut Editor<'_>,
        document: &Document,
        chain: Chain,
        asset: Asset,
    ) -> Result<(), EditError> {
        let entries = document.addresses();
        for label in &self.address_labels {
            if !entries.iter().any(|entry| entry.chain == chain && entry.label == *label) {
                let message = format!("no address on {chain} has the label {label:?}");
                return Err(
                    EditError::invalid(message).hint("`quorate policy show` lists the addresses")
                );
            }
        }

        for (index, entry) in entries.iter().enumerate() {
            let receives = if self.address_labels.is_empty() {
                entry.assets.contains(&Asset::Native)
            } else {
                self.address_labels.contains(&entry.label)
            };
            if entry.chain == chain && receives && !entry.assets.contains(&asset) {
                let table = editor.root().key("address").at(index);
                editor.add_value(table.key("assets"), string(asset))?;
            }
        }
        Ok(())
    }

    /// Says whom the token can be paid to, and which rules treat it differently from the coin.
    fn cautions(
        &self,
        editor: &Editor<'_>,
        document: &Document,
        wallet: &Wallet,
        model: &Rule,
        asset: Asset,
    ) -> Vec<Caution> {
        let token = &self.name;
        let under = |rule: &Rule, gap| Caution::TokenUnderRule {
            rule: rule.id.clone(),
            token: token.clone(),
            gap,
        };

        let mut cautions = Vec::new();
        if let Some(list) = document.list_of(model) {
            cautions.push(Caution::UnlistedToken { list: list.id.clone(), token: token.clone() });
        }
        if model.matches.to == Destinations::Any {
            cautions.push(self.spending.any_recipient_caution(&wallet.id));
        }

        let for_any_amount =
            || grants::rules_of(document, wallet).filter(|rule| rule.matches.amount_over.is_none());
        for rule in for_any_amount() {
            if rule.id != model.id && grants::moves(rule, wallet, asset) {
                cautions.push(under(rule, TokenGap::AlreadyAllowed));
            }
        }

        // Rules that cover the model, and those for large payments, are copied; narrower ones are not.
        let not_copied = for_any_amount().filter(|rule| {
            !Conditions::of(editor, rule).is_empty()
                && !grants::is_for_top_ups(document, rule)
                && grants::moves(rule, wallet, Asset::Native)
                && !grants::covers(rule, model, wallet, Asset::Native)
                && !matches_asset(rule, asset)
        });
        for rule in not_copied {
            let is_for_sweeps = grants::is_for_sweeps(document, rule, wallet);
            let gap = if is_for_sweeps { TokenGap::NotSwept } else { TokenGap::NoConditions };
            cautions.push(under(rule, gap));
        }

        for rule in document.rules() {
            if rule.effect == Effect::Deny
                && includes(rule.matches.wallets.as_ref(), &wallet.id)
                && includes(rule.matches.kinds.as_ref(), &Kind::Transfer)
                && matches_asset(rule, Asset::Native)
                && !matches_asset(rule, asset)
            {
                cautions.push(under(rule, TokenGap::NotDenied));
            }
        }
        cautions
    }
}

pub(crate) fn asset_table(chain: Chain, asset: Asset, name: &str, decimals: u8) -> NewTable {
    NewTable::of("chain", chain)
        .with_string("asset", asset)
        .with_string("name", name)
        .with("decimals", decimals)
}

/// Returns the start of the ids of a wallet's rules for the token with this name.
pub(crate) fn rule_prefix(wallet: &Wallet, name: &str) -> String {
    format!("{}-{}", wallet.id, name.to_ascii_lowercase().replace('+', "-"))
}

/// Returns the kind of a token's payments, or `None` for the coin.
pub(crate) fn transfer_kind(asset: Asset) -> Option<Kind> {
    let is_payment = |kind| matches!(kind_class(kind), Kind::SplTransfer | Kind::Erc20Transfer);
    all_kinds().find(|kind| is_payment(*kind) && kind.moves(&asset))
}

/// Returns whether the rule's `kind` and `asset` match the asset, whichever kinds a wallet has.
fn matches_asset(rule: &Rule, asset: Asset) -> bool {
    let kinds = rule.matches.kinds.as_ref();
    kinds.is_none_or(|kinds| kinds.iter().any(|kind| kind.moves(&asset)))
        && includes(rule.matches.assets.as_ref(), &asset)
}
