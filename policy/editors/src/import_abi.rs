//! Drafts function rules from an ABI or an ERC-7730 descriptor.
//!
//! Neither format says which way funds move, so every role is a guess that is marked for review.
//! The result must never be proposed before a person has read it.

mod abi;
mod descriptor;
mod embedded;
mod file;
mod function;
mod roles;
mod rule;

use std::collections::BTreeSet;

use quorate_policy::{
    chain::{Address, Chain, Kind, family_of_address},
    document::{Document, Wallet},
    id::{PrincipalId, WalletId},
};

use self::{
    descriptor::Descriptor,
    function::{Function, Interface, plain},
};
pub use self::{file::ContractFile, function::Skipped, rule::DraftRule};
use crate::{
    Draft, EditError,
    editor::Editor,
    grants, listed,
    render::{NewTable, string},
    widening,
};

const LIMITS_NOTE: &str = "the new rules have no limits or approvals of their own; add them, unless the wallet's other rules cover these transfers";

/// The calls of a contract that a wallet may make.
#[derive(Clone, Debug)]
pub struct AbiImport {
    /// The wallet that makes the calls.
    pub wallet: WalletId,
    /// The contract; by default a descriptor's deployments on the wallet's chain.
    pub contract: Option<Address>,
    /// The functions to allow, by name or by selector. Without any, all that change state are.
    pub functions: Vec<String>,
    /// The token of amounts for which the file names none.
    pub token: Option<Address>,
    /// The address list that recipients must be on; by default the policy's allow-list.
    pub list: Option<String>,
    /// The initiators that may request the calls. Without any, everybody may.
    pub initiators: Vec<PrincipalId>,
    /// Whether existing rules may allow more once the wallet has the kinds that the calls need.
    pub widen_existing_rules: bool,
}

/// The drafted rules, and everything that their author must know about them.
#[derive(Debug)]
pub struct ImportedRules {
    /// One rule for each function.
    pub rules: Vec<DraftRule>,
    /// The functions that get no rule.
    pub skipped: Vec<Skipped>,
    /// The points to check that concern all rules.
    pub notes: Vec<String>,
}

/// The contracts and the chain that the rules are for.
#[derive(Debug)]
struct Target {
    chain: Chain,
    contracts: BTreeSet<Address>,
}

impl AbiImport {
    /// Drafts the rules without a policy. `chain` selects among a descriptor's deployments.
    ///
    /// # Errors
    /// The file is invalid, the contract is unclear, or no function can have a rule.
    pub fn rules(
        &self,
        file: ContractFile,
        chain: Option<Chain>,
    ) -> Result<ImportedRules, EditError> {
        import(file, self, chain, None)
    }

    /// Returns the draft with the rules, and the rules themselves.
    ///
    /// # Errors
    /// As for [`Self::rules`]; or existing rules would allow more.
    pub fn apply(
        &self,
        draft: &Draft,
        file: ContractFile,
    ) -> Result<(Draft, ImportedRules), EditError> {
        let wallet = draft.wallet(&self.wallet)?;
        let imported = import(file, self, Some(wallet.chain), Some((&draft.document, wallet)))?;
        let mut edited = draft.edit(|editor| add_rules(editor, wallet, &imported.rules))?;
        if !self.widen_existing_rules {
            widening::check(&draft.document, &edited.document, &wallet.id)?;
        }

        for DraftRule { id, review, .. } in &imported.rules {
            edited.notes.extend(review.iter().map(|text| format!("review rule {id}: {text}")));
        }
        edited.notes.extend(imported.remarks());
        Ok((edited, imported))
    }
}

fn import(
    file: ContractFile,
    choices: &AbiImport,
    chain: Option<Chain>,
    policy: Option<(&Document, &Wallet)>,
) -> Result<ImportedRules, EditError> {
    let mut notes = vec![LIMITS_NOTE.to_owned()];
    let (target, interface) = if file.is_descriptor() {
        let descriptor = Descriptor::new(file.merged()?)?;
        let target = descriptor_target(&descriptor, chain, choices.contract, &mut notes)?;
        let interface = descriptor.interface(target.chain);
        (target, interface)
    } else {
        let interface = abi::interface(file.json)
            .map_err(|why| EditError::invalid(format_args!("{}: {why}", file.origin)))?;
        let contract =
            choices.contract.ok_or_else(|| missing("an ABI does not name its contract"))?;
        (explicit_target(contract, chain)?, interface)
    };

    let chain = target.chain;
    for address in target.contracts.iter().chain(&choices.token) {
        if !address.is_on(chain) || family_of_address(address).contracts().is_none() {
            let message = format!("{address} cannot be a contract on {chain}");
            return Err(EditError::invalid(message));
        }
    }

    let Interface { functions, mut skipped } = select(interface, &choices.functions)?;
    let existing = policy.iter().flat_map(|(document, _)| document.rules());
    let mut ids: BTreeSet<String> = existing.map(|rule| rule.id.to_string()).collect();
    let mut selectors = BTreeSet::new();
    let mut rules = Vec::new();
    for function in &functions {
        let rule = if !selectors.insert(function.signature.selector()) {
            Err("an earlier function has the same selector".to_owned())
        } else if let Some(reason) = needs_no_rule(function, &target, policy) {
            Err(reason)
        } else {
            DraftRule::new(function, &target, choices, &mut ids)
        };
        match rule {
            Ok(rule) => rules.push(rule),
            Err(reason) => skipped.push(Skipped::new(function.signature.name(), reason)),
        }
    }

    if rules.is_empty() {
        let reasons = skipped.iter().map(|Skipped { name, reason }| format!("{name} ({reason})"));
        let message = format!("no rule was drafted; skipped functions: {}", listed(reasons));
        return Err(EditError::invalid(message));
    }
    Ok(ImportedRules { rules, skipped, notes })
}

fn missing(why: &str) -> EditError {
    EditError::usage(why).hint("pass the contract's address with --contract")
}

/// Returns the target of a chosen contract. Without a chain, the first of its family stands in.
fn explicit_target(contract: Address, chain: Option<Chain>) -> Result<Target, EditError> {
    let first = family_of_address(&contract).info().address_networks.first();
    let chain = chain.or_else(|| Chain::parse(first?).ok());
    let chain = chain.ok_or_else(|| EditError::usage("--chain is required"))?;
    Ok(Target { chain, contracts: BTreeSet::from([contract]) })
}

fn descriptor_target(
    descriptor: &Descriptor,
    chain: Option<Chain>,
    contract: Option<Address>,
    notes: &mut Vec<String>,
) -> Result<Target, EditError> {
    let deployments = descriptor.deployments()?;
    let fitting = deployments.iter().filter(|(_, at)| contract.is_none_or(|chosen| chosen == *at));
    let chains = BTreeSet::from_iter(fitting.map(|(chain, _)| *chain));
    let chain = match (chain, chains.first()) {
        (Some(chosen), _) => chosen,
        (None, Some(only)) if chains.len() == 1 => *only,
        (None, _) => {
            let message =
                format!("cannot tell the chain; the contract is deployed on: {}", listed(&chains));
            return Err(EditError::usage(message).hint("pass the wallet's chain with --chain"));
        }
    };

    let deployed = deployments.iter().filter(|(on, _)| *on == chain).map(|(_, address)| *address);
    let contracts = BTreeSet::from_iter(deployed);
    match contract {
        Some(contract) => {
            if !contracts.contains(&contract) {
                notes.push(format!("{contract} is not among the descriptor's deployments on {chain}; check that the descriptor applies to it"));
            }
            explicit_target(contract, Some(chain))
        }
        None if contracts.is_empty() => {
            Err(missing(&format!("the descriptor has no deployment on {chain}")))
        }
        None => {
            notes.push(format!("the contract addresses on {chain} are the descriptor's; check them with the contract's publisher"));
            Ok(Target { chain, contracts })
        }
    }
}

/// Keeps the functions that are wanted, or else all that change state.
fn select(mut interface: Interface, wanted: &[String]) -> Result<Interface, EditError> {
    let is_named = |function: &Function, name: &String| {
        let signature = &function.signature;
        signature.name() == name || signature.selector().to_string().eq_ignore_ascii_case(name)
    };
    let Interface { functions, skipped } = &mut interface;
    if wanted.is_empty() {
        functions.retain(|function| !function.is_read_only);
        return Ok(interface);
    }

    for name in wanted {
        if functions.iter().any(|function| is_named(function, name)) {
            continue;
        }
        if let Some(Skipped { reason, .. }) = skipped.iter().find(|skipped| skipped.name == *name) {
            return Err(EditError::invalid(format_args!("cannot import {name}: {reason}")));
        }
        let known = listed(functions.iter().map(|function| function.signature.name()));
        return Err(EditError::invalid(format_args!("the file has no function {}", plain(name)))
            .hint(format_args!("its functions are: {known}")));
    }

    functions.retain(|function| wanted.iter().any(|name| is_named(function, name)));
    skipped.retain(|skipped| wanted.contains(&skipped.name));
    Ok(interface)
}

/// Says why a function gets no rule: the decoder knows it, or the policy already names it.
fn needs_no_rule(
    function: &Function,
    target: &Target,
    policy: Option<(&Document, &Wallet)>,
) -> Option<String> {
    let selector = function.signature.selector();
    let is_built_in = |contract: &Address| {
        family_of_address(contract).contracts().is_some_and(|calls| {
            calls.is_decoded(contract, selector)
                || calls.built_in_function(target.chain, contract, selector).is_some()
        })
    };
    if target.contracts.iter().any(is_built_in) {
        return Some("nodes decode it without a definition, and ordinary rules apply".to_owned());
    }

    let (document, wallet) = policy?;
    let existing = grants::rules_of(document, wallet).find(|rule| {
        let matches = &rule.matches;
        matches.selectors.names(&selector)
            && matches.contracts.named().is_some_and(|all| !all.is_disjoint(&target.contracts))
    })?;
    Some(format!("rule {} already names it; edit or remove that rule", existing.id))
}

/// Appends the rules, and gives the wallet the kinds of transfer that they need.
fn add_rules(
    editor: &mut Editor<'_>,
    wallet: &Wallet,
    rules: &[DraftRule],
) -> Result<(), EditError> {
    let needed: BTreeSet<Kind> = rules.iter().flat_map(|rule| rule.kinds.clone()).collect();
    let kinds = Vec::from_iter(needed.difference(&wallet.kinds).map(string));
    if !kinds.is_empty() {
        editor.add_value(editor.entry("wallet", &wallet.id).key("kinds"), kinds.join(", "))?;
    }

    // An inline table cannot hold comments. The reviews are among the notes in any case.
    let is_inline = editor.root().key("rule").item().is_some_and(toml_edit::Item::is_value);
    let tables = Vec::from_iter(rules.iter().map(|rule| {
        let lines = if is_inline { rule.pairs.clone() } else { rule.lines() };
        NewTable::default().with_lines(&lines)
    }));
    editor.add_tables(editor.root(), "rule", &tables)
}

impl ImportedRules {
    /// The notes and skipped functions, one per line.
    fn remarks(&self) -> impl Iterator<Item = String> {
        let skipped = self.skipped.iter();
        let skipped = skipped.map(|Skipped { name, reason }| format!("skipped {name}: {reason}"));
        self.notes.iter().cloned().chain(skipped)
    }

    /// Renders the rules as TOML, with the notes as comments.
    #[must_use]
    pub fn toml(&self) -> String {
        let kinds = BTreeSet::from_iter(self.rules.iter().flat_map(|rule| &rule.kinds));
        let mut text = format!("# the wallet needs these kinds: {}\n", listed(kinds));
        text.extend(self.remarks().map(|remark| format!("# {remark}\n")));
        for rule in &self.rules {
            text.push_str(&format!("\n[[rule]]\n{}\n", rule.lines().join("\n")));
        }
        text
    }
}
