//! Adds a wallet with its rules and its address list.

pub(crate) mod coin;
mod max_fee;

use std::collections::BTreeSet;

use quorate_policy::{
    chain::{Asset, Chain, Kind, implementation},
    child_range::ChildRange,
    document::{
        Document,
        address_list::ListId,
        change_bound::DEFAULT_CHANGE_BOUND,
        relayer::is_top_up_machine,
        units::{Units, written::WrittenAmount},
    },
    id::{PrincipalId, WalletId},
    rule_keys::rule_keys,
    time::Period,
};

use crate::{
    ApprovalTerms, Draft, EditError, Spending,
    conditions::{DAY, DEFAULT_APPROVALS, requirement_table},
    editor::Editor,
    grants, listed, quorums,
    render::{NewTable, array, string, strings},
    spending::{self, Payments},
};

/// A new wallet.
#[derive(Clone, Debug)]
pub struct NewWallet {
    /// The wallet's id.
    pub name: WalletId,
    /// The chain.
    pub chain: Chain,
    /// The child of the key to use, such as `m/0/5`.
    pub path: Option<String>,
    /// The initiators that may request payments or signatures. Without any, the policy's only backend may.
    pub initiators: Vec<PrincipalId>,
    /// The content that the wallet signs.
    pub purpose: Purpose,
}

/// The content that a new wallet signs.
#[derive(Clone, Debug)]
pub enum Purpose {
    /// Payments of the chain's coin.
    Payments(Box<PaymentTerms>),
    /// Opaque messages, each of which needs approvals.
    Messages {
        /// The most messages in any 24 hours.
        daily_count: u32,
        /// The approvals of each.
        approval: ApprovalTerms,
    },
}

/// The terms of a new wallet's payments.
#[derive(Clone, Debug)]
pub struct PaymentTerms {
    /// The limit and approvals.
    pub spending: Spending,
    /// The list of its recipients; `None` allows any address.
    pub list: Option<RecipientList>,
    /// The symbol of the coin, on an EVM chain that is not well known.
    pub coin: Option<String>,
    /// Its deposit addresses.
    pub children: Option<Children>,
    /// The highest index of a Bitcoin change address; by default [`DEFAULT_CHANGE_BOUND`].
    pub max_change_index: Option<u32>,
    /// The highest fee of one transaction. Well-known chains have a default.
    pub max_fee: Option<WrittenAmount>,
}

/// The children of the key that are a wallet's deposit addresses.
#[derive(Clone, Debug)]
pub enum Children {
    /// `PATH/0/*`, where Bitcoin wallets have their receiving addresses. It suits other chains too.
    BelowPath,
    /// A chosen range.
    Range(ChildRange),
}

/// An address list, which is created if it is missing.
#[derive(Clone, Debug, Default)]
pub struct RecipientList {
    /// The list's id; by default `WALLET-recipients`.
    pub name: Option<String>,
    /// The number of approvers who must sign a new address; by default 2.
    pub approvals: Option<u32>,
    /// The time until a new address can be paid; by default 24 hours.
    pub delay: Option<Period>,
}

/// The parts of a paying wallet that do not depend on its key.
struct PaymentPlan {
    /// The draft, with a name for the coin.
    named: Draft,
    list: Option<ListId>,
    rules: Vec<NewTable>,
    max_fee: String,
    max_change_index: Option<u32>,
}

impl NewWallet {
    /// Checks the choices that do not depend on the key, so that a mistake is reported before the
    /// key is looked up. [`Self::apply`] checks them too.
    ///
    /// # Errors
    /// The name is taken, or a choice is missing or does not fit the chain.
    pub fn check(&self, draft: &Draft) -> Result<(), EditError> {
        self.check_name_and_chain(draft)?;
        match &self.purpose {
            Purpose::Payments(terms) => self.plan_payments(draft, terms).map(drop),
            Purpose::Messages { daily_count, approval } => {
                self.message_rule(&draft.document, *daily_count, approval).map(drop)
            }
        }
    }

    /// Returns the draft with the wallet. The caller must know that the nodes hold this key.
    ///
    /// # Errors
    /// As for [`Self::check`]; or existing rules would bypass its limit, or a quorum cannot be met.
    pub fn apply(&self, draft: &Draft, key_id: [u8; 32]) -> Result<Draft, EditError> {
        self.check_name_and_chain(draft)?;
        let wallet = NewTable::of("id", &self.name)
            .with_string("key_id", hex::encode(key_id))
            .with_optional("path", self.path.as_ref().map(string));

        match &self.purpose {
            Purpose::Payments(terms) => self.add_paying(draft, wallet, terms),
            Purpose::Messages { daily_count, approval } => {
                let rule = self.message_rule(&draft.document, *daily_count, approval)?;
                self.add_opaque(draft, wallet, rule)
            }
        }
    }

    /// Returns the name of the wallet's address list, if it has one.
    #[must_use]
    pub fn list_name(&self) -> Option<String> {
        let Purpose::Payments(terms) = &self.purpose else { return None };
        let chosen = terms.list.as_ref()?.name.clone();
        Some(chosen.unwrap_or_else(|| format!("{}-recipients", self.name)))
    }

    fn check_name_and_chain(&self, draft: &Draft) -> Result<(), EditError> {
        draft.require_current_schema()?;
        if draft.document.wallets().contains_key(&self.name) {
            return Err(EditError::conflict(format_args!("wallet {} exists already", self.name)).hint(
                "choose another name, or change it with `quorate wallet limit set` or `quorate wallet asset add`",
            ));
        }

        let is_opaque = !implementation(self.chain.family()).decodes_effects();
        match self.purpose {
            Purpose::Messages { .. } if !is_opaque => {
                Err(EditError::usage("--daily-count is only for opaque wallets")
                    .hint("pass --daily-limit and --approve-above instead"))
            }
            Purpose::Payments(_) if is_opaque => {
                Err(EditError::usage("no amount is known for an opaque wallet")
                    .hint("replace --daily-limit and --approve-above with --daily-count N"))
            }
            _ => Ok(()),
        }
    }

    fn plan_payments(&self, draft: &Draft, terms: &PaymentTerms) -> Result<PaymentPlan, EditError> {
        // The amounts can be read only once the policy names the coin.
        let named =
            coin::name(draft, self.chain, &terms.spending.daily_limit, terms.coin.as_deref())?;
        let document = &named.document;
        let units = Units::of_chain(document, self.chain);

        let list = self.list_name().as_deref().map(ListId::parse).transpose();
        let list = list.map_err(|error| EditError::invalid(format_args!("--list: {error}")))?;
        let recipients = match &list {
            Some(list) => NewTable::of("list", list).to_string(),
            None => string("any"),
        };
        let matches = NewTable::of("wallet", &self.name)
            .with_string("kind", Kind::Transfer)
            .with("to", recipients)
            .with("initiator", self.initiators(document)?);
        let payments = Payments {
            prefix: self.name.to_string(),
            asset: Asset::Native,
            matches,
            conditions: Vec::new(),
            large_conditions: Vec::new(),
        };

        let rules = payments.rules(document, &units, &terms.spending)?;
        let max_fee = max_fee::choose(&units, self.chain, terms.max_fee.as_ref())?;
        let max_change_index = change_bound(self.chain, terms.max_change_index)?;
        Ok(PaymentPlan { named, list, rules, max_fee, max_change_index })
    }

    fn add_paying(
        &self,
        draft: &Draft,
        wallet: NewTable,
        terms: &PaymentTerms,
    ) -> Result<Draft, EditError> {
        let plan = self.plan_payments(draft, terms)?;
        let children = terms.children.as_ref().map(|children| match children {
            Children::BelowPath => format!("{}/0/*", self.path.as_deref().unwrap_or("m")),
            Children::Range(range) => range.to_string(),
        });
        let wallet = wallet
            .with_optional("children", children.map(string))
            .with_optional("max_change_index", plan.max_change_index)
            .with_string("chain", self.chain)
            .with("kinds", strings([Kind::Transfer]))
            .with_string("max_fee", &plan.max_fee);

        let mut edited = plan.named.edit(|editor| {
            editor.add_tables(editor.root(), "wallet", &[wallet])?;
            if let (Some(id), Some(list)) = (&plan.list, &terms.list) {
                list.write(editor, &draft.document, id, self.chain, &terms.spending.approval)?;
            }
            editor.add_tables(editor.root(), "rule", &plan.rules)
        })?;
        terms.spending.check_edit(&draft.document, &edited.document, &self.name)?;

        edited.notes.extend(self.payment_notes(&plan, &terms.spending));
        Ok(edited)
    }

    fn payment_notes(&self, plan: &PaymentPlan, spending: &Spending) -> Vec<String> {
        let name = &self.name;
        let document = &plan.named.document;
        let mut notes = vec![match &plan.list {
            Some(list) => format!(
                "wallet {name} pays only addresses in list {list}; once this change is in force, add them with `quorate address add`"
            ),
            None => spending.any_recipient_caution(name).to_string(),
        }];

        if let Some(bound) = plan.max_change_index {
            notes.push(format!(
                "wallet {name} may send change up to index {bound}; raise its max_change_index before your wallet software gets there"
            ));
        }
        if let Some(gate) = document.gate()
            && !gate.covers(name)
        {
            notes.push(format!("risk gate {} does not screen this wallet", gate.id()));
        }
        for keys in rule_keys(document) {
            if keys.part == "budget" && keys.wallets.is_some() {
                notes.push(format!("budget {} does not cover this wallet", keys.id));
            }
        }
        notes
    }

    /// Renders the only rule of an opaque wallet, which asks for approvals of every message.
    fn message_rule(
        &self,
        document: &Document,
        daily_count: u32,
        approval: &ApprovalTerms,
    ) -> Result<NewTable, EditError> {
        let matches =
            NewTable::of("wallet", &self.name).with("initiator", self.initiators(document)?);
        let rule = NewTable::allow_rule(format_args!("{}-messages", self.name), &matches)
            .with("limits", array([spending::daily_count_limit(daily_count)]));
        let conditions = approval.apply_to(document, Vec::new())?;
        Ok(conditions.iter().fold(rule, |rule, conditions| conditions.add_to(rule)))
    }

    fn add_opaque(
        &self,
        draft: &Draft,
        wallet: NewTable,
        rule: NewTable,
    ) -> Result<Draft, EditError> {
        let wallet = wallet
            .with_string("chain", self.chain)
            .with("kinds", strings(implementation(self.chain.family()).info().kinds));
        let mut edited = draft.edit(|editor| {
            editor.add_tables(editor.root(), "wallet", &[wallet])?;
            editor.add_tables(editor.root(), "rule", &[rule])
        })?;
        quorums::check_added(&draft.document, &edited.document)?;

        edited.notes.push(format!(
            "wallet {} signs any bytes that its approvers accept: no amount or recipient is verified, and its key can never serve a decoded wallet",
            self.name
        ));
        Ok(edited)
    }

    /// Renders the initiators of the new rules. A sweeper can look like a backend, so among several
    /// machines the default is only one that already makes payments.
    fn initiators(&self, document: &Document) -> Result<String, EditError> {
        if !self.initiators.is_empty() {
            return Ok(strings(BTreeSet::from_iter(&self.initiators)));
        }

        let mut machines = Vec::from_iter(document.machines().keys());
        machines.retain(|id| !is_top_up_machine(document, id.as_str()));
        let mut backends = machines.clone();
        backends.retain(|id| !grants::only_sweeps(document, id));
        if let [only] = backends[..]
            && (machines.len() == 1 || grants::makes_payments(document, only))
        {
            return Ok(strings([only]));
        }

        Err(EditError::usage("pass --initiator to say who may request payments").hint(
            format_args!(
                "the policy's machines are: {}; `quorate approver add` adds a backend's key",
                listed(machines)
            ),
        ))
    }
}

impl RecipientList {
    /// Creates the list, or makes an existing one cover the chain's coin.
    fn write(
        &self,
        editor: &mut Editor<'_>,
        document: &Document,
        id: &ListId,
        chain: Chain,
        approval: &ApprovalTerms,
    ) -> Result<(), EditError> {
        let Some(list) = document.address_lists().get(id) else {
            let approvals = self.approvals.unwrap_or(DEFAULT_APPROVALS);
            let list = NewTable::of("id", id)
                .with("chains", strings([chain]))
                .with("assets", strings([Asset::Native]))
                .with("add", requirement_table(approval.group(document)?, approvals))
                .with_string("delay", self.delay.unwrap_or(DAY));
            return editor.add_tables(editor.root(), "address_list", &[list]);
        };

        let differs = self.approvals.is_some_and(|min| min != list.add.min)
            || self.delay.is_some_and(|delay| delay != list.delay);
        if differs {
            let message =
                format!("address list {id} exists, with other approvals or another delay");
            return Err(EditError::conflict(message)
                .hint("omit --list-approvals and --list-delay, or name a new list"));
        }

        let table = editor.entry("address_list", id);
        if !list.chains.contains(&chain) {
            editor.add_value(table.key("chains"), string(chain))?;
        }
        if !list.assets.contains(&Asset::Native) {
            editor.add_value(table.key("assets"), string(Asset::Native))?;
        }
        Ok(())
    }
}

/// Returns the `max_change_index`, which only a Bitcoin wallet has.
fn change_bound(chain: Chain, chosen: Option<u32>) -> Result<Option<u32>, EditError> {
    if implementation(chain.family()).info().owns_child_keys {
        return Ok(Some(chosen.unwrap_or(DEFAULT_CHANGE_BOUND)));
    }
    if chosen.is_some() {
        return Err(
            EditError::usage("--max-change-index is only for Bitcoin wallets").hint("omit it")
        );
    }
    Ok(None)
}
