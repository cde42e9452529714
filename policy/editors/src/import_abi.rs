//! `quorate policy import-abi`: drafts function rules from an ABI or an ERC-7730 descriptor.
//!
//! Neither format says which way funds move, so every role is a guess that is marked for review,
//! and the command never proposes its result.

mod abi;
mod descriptor;
mod embedded;
mod function;
#[cfg(any(test, feature = "fuzzing"))]
pub(in crate::verbs) mod fuzzing;
mod roles;
mod rule;

use std::{collections::BTreeSet, path::Path};

use quorate_policy::{
    chain::{Address, Chain, Kind, family_of_address},
    document::{Document, Wallet},
};
use serde_json::{Value, json};

use self::{
    descriptor::Descriptor,
    function::{Function, Interface, Skipped, plain},
    rule::DraftRule,
};
use super::{
    Draft,
    editor::{Editor, NewTable, string},
    grants, listed,
};
use crate::{
    args::{change::ChangeArgs, import_abi::ImportAbiArgs, signer::SignerArgs},
    bounded,
    context::Context,
    fail::{Exit, Fail},
    output::Reply,
};

const LIMITS_NOTE: &str = "the new rules have no limits or approvals of their own; add them, unless the wallet's other rules cover these transfers";

/// The contracts and the chain that the rules are for.
#[derive(Debug)]
struct Target {
    chain: Chain,
    contracts: BTreeSet<Address>,
}

/// The drafted rules, and everything that the user must know about them.
#[derive(Debug)]
struct Import {
    rules: Vec<DraftRule>,
    skipped: Vec<Skipped>,
    notes: Vec<String>,
}

pub(in crate::verbs) async fn run(context: &Context, args: &ImportAbiArgs) -> Result<Reply, Fail> {
    let json = read_json(&args.file)?;
    if args.draft.is_none() {
        return print_rules(json, args);
    }

    let (draft, previous) = (args.draft.clone(), args.previous.clone());
    let change = ChangeArgs { draft, previous, signer: SignerArgs::default() };
    let draft = Draft::open(context, &change).await?;
    let (import, edited) = import_into(&draft, json, args)?;

    let reviews = import
        .rules
        .iter()
        .flat_map(|rule| rule.review.iter().map(|text| format!("review rule {}: {text}", rule.id)));
    let notes = reviews.chain(import.remarks()).collect();
    Ok(import.add_to(draft.finish(context, &change, edited, notes).await?))
}

/// Replies with the rules as TOML, without reading a policy.
fn print_rules(json: Value, args: &ImportAbiArgs) -> Result<Reply, Fail> {
    let import = import(json, args, None)?;
    let text = import.toml();
    let reply = Reply::new(text.clone(), json!({"toml": text, "notes": import.notes}));
    Ok(import.add_to(reply))
}

/// Returns the rules, and the draft with them.
fn import_into(draft: &Draft, json: Value, args: &ImportAbiArgs) -> Result<(Import, Draft), Fail> {
    let wallet = draft.wallet(&args.wallet)?;
    let import = import(json, args, Some((&draft.document, wallet)))?;
    let edited = draft.edit(|editor| add_rules(editor, wallet, &import.rules))?;
    if !args.widen_existing_rules {
        grants::check_not_widened(&draft.document, &edited.document, edited.wallet(&wallet.id)?)?;
    }
    Ok((import, edited))
}

fn read_json(path: &Path) -> Result<Value, Fail> {
    let text = quorate_client::input::text(&bounded::read(path, bounded::ABI_FILE)?);
    serde_json::from_str(&text.unwrap_or_default()).map_err(|error| {
        Fail::invalid(format_args!("{}: invalid JSON: {error}", plain(&path.to_string_lossy())))
            .hint("pass the contract's ABI as JSON, or its ERC-7730 descriptor")
    })
}

fn import(
    json: Value,
    args: &ImportAbiArgs,
    policy: Option<(&Document, &Wallet)>,
) -> Result<Import, Fail> {
    let chain = policy.map(|(_, wallet)| wallet.chain).or(args.chain);
    let mut notes = vec![LIMITS_NOTE.to_owned()];
    let (target, interface) = if Descriptor::is_one(&json) {
        let descriptor = Descriptor::load(json, &args.file)?;
        let target = descriptor_target(&descriptor, chain, args.contract, &mut notes)?;
        let interface = descriptor.interface(target.chain);
        (target, interface)
    } else {
        let interface = abi::interface(json)
            .map_err(|why| Fail::invalid(format_args!("{}: {why}", args.file.display())))?;
        let contract = args.contract.ok_or_else(|| missing("an ABI does not name its contract"))?;
        (explicit_target(contract, chain)?, interface)
    };

    let mut addresses = target.contracts.iter().chain(&args.token);
    let chain = target.chain;
    if let Some(address) =
        addresses.find(|it| !it.is_on(chain) || family_of_address(it).contracts().is_none())
    {
        return Err(Fail::invalid(format_args!("{address} cannot be a contract on {chain}")));
    }

    let Interface { functions, mut skipped } = select(interface, &args.functions)?;
    let existing = policy.iter().flat_map(|(document, _)| document.rules());
    let mut ids: BTreeSet<String> = existing.map(|rule| rule.id.to_string()).collect();
    let (mut rules, mut selectors) = (Vec::new(), BTreeSet::new());
    for function in &functions {
        let is_repeated = !selectors.insert(function.signature.selector());
        let repeated = is_repeated.then(|| "an earlier function has the same selector".to_owned());
        let rule = match repeated.or_else(|| needs_no_rule(function, &target, policy)) {
            Some(reason) => Err(reason),
            None => DraftRule::new(function, &target, args, &mut ids),
        };
        match rule {
            Ok(rule) => rules.push(rule),
            Err(reason) => skipped.push(Skipped::new(function.signature.name(), reason)),
        }
    }

    if rules.is_empty() {
        let reasons = listed(skipped.iter().map(|it| format!("{} ({})", it.name, it.reason)));
        return Err(Fail::invalid(format_args!(
            "no rule was drafted; skipped functions: {reasons}"
        )));
    }
    Ok(Import { rules, skipped, notes })
}

fn missing(why: &str) -> Fail {
    Fail::new(Exit::Usage, why).hint("pass the contract's address with --contract")
}

/// Returns the target of `--contract`. Without a chain, the first of its family stands in.
fn explicit_target(contract: Address, chain: Option<Chain>) -> Result<Target, Fail> {
    let first = family_of_address(&contract).info().address_networks.first();
    let chain = chain.or_else(|| Chain::parse(first?).ok());
    let chain = chain.ok_or_else(|| Fail::new(Exit::Usage, "--chain is required"))?;
    Ok(Target { chain, contracts: BTreeSet::from([contract]) })
}

fn descriptor_target(
    descriptor: &Descriptor,
    chain: Option<Chain>,
    contract: Option<Address>,
    notes: &mut Vec<String>,
) -> Result<Target, Fail> {
    let deployments = descriptor.deployments()?;
    let fitting = deployments.iter().filter(|(_, at)| contract.is_none_or(|it| it == *at));
    let chains = BTreeSet::from_iter(fitting.map(|(chain, _)| *chain));
    let only = chains.first().copied().filter(|_| chains.len() == 1);
    let Some(chain) = chain.or(only) else {
        let message =
            format!("cannot tell the chain; the contract is deployed on: {}", listed(&chains));
        return Err(Fail::new(Exit::Usage, message).hint("pass the wallet's chain with --chain"));
    };

    let deployed = deployments.iter().filter(|(on, _)| *on == chain).map(|(_, address)| *address);
    let contracts = BTreeSet::from_iter(deployed);
    match contract {
        Some(contract) => {
            notes.extend((!contracts.contains(&contract)).then(|| {
                format!("{contract} is not among the descriptor's deployments on {chain}; check that the descriptor applies to it")
            }));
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

/// Keeps the functions that `--function` names, or else all that change state.
fn select(mut interface: Interface, wanted: &[String]) -> Result<Interface, Fail> {
    let is_named = |function: &Function, name: &String| {
        let signature = &function.signature;
        signature.name() == name || signature.selector().to_string().eq_ignore_ascii_case(name)
    };
    let Interface { functions, skipped } = &mut interface;
    if wanted.is_empty() {
        functions.retain(|function| !function.is_read_only);
        return Ok(interface);
    }
    if let Some(name) = wanted.iter().find(|name| !functions.iter().any(|it| is_named(it, name))) {
        let known = listed(functions.iter().map(|function| function.signature.name()));
        return Err(match skipped.iter().find(|it| it.name == *name) {
            Some(it) => Fail::invalid(format_args!("cannot import {}: {}", it.name, it.reason)),
            None => Fail::invalid(format_args!("the file has no function {}", plain(name)))
                .hint(format_args!("its functions are: {known}")),
        });
    }
    functions.retain(|function| wanted.iter().any(|name| is_named(function, name)));
    skipped.retain(|it| wanted.contains(&it.name));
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
fn add_rules(editor: &mut Editor<'_>, wallet: &Wallet, rules: &[DraftRule]) -> Result<(), Fail> {
    let root = editor.root();
    let needed: BTreeSet<Kind> = rules.iter().flat_map(|rule| rule.kinds.clone()).collect();
    let kinds = Vec::from_iter(needed.difference(&wallet.kinds).map(string));
    if !kinds.is_empty() {
        let table = root.key("wallet").find(wallet.id.as_str());
        editor.add_value(table.key("kinds"), kinds.join(", "))?;
    }
    // An inline table cannot hold comments. The reviews are printed in any case.
    let is_inline = root.key("rule").item().is_some_and(toml_edit::Item::is_value);
    let lines = |rule: &DraftRule| if is_inline { rule.pairs.clone() } else { rule.lines() };
    let tables = Vec::from_iter(rules.iter().map(|rule| NewTable::from_pairs(lines(rule))));
    editor.add_tables(root, "rule", &tables)
}

impl Import {
    /// The notes and skipped functions, one per line.
    fn remarks(&self) -> impl Iterator<Item = String> {
        let skipped = self.skipped.iter().map(|it| format!("skipped {}: {}", it.name, it.reason));
        self.notes.iter().cloned().chain(skipped)
    }

    fn toml(&self) -> String {
        let kinds = BTreeSet::from_iter(self.rules.iter().flat_map(|rule| &rule.kinds));
        let kinds = format!("the wallet needs these kinds: {}", listed(kinds));
        let remarks = [kinds].into_iter().chain(self.remarks()).map(|it| format!("# {it}\n"));
        let rules = self.rules.iter().map(|it| format!("\n[[rule]]\n{}\n", it.lines().join("\n")));
        remarks.chain(rules).collect()
    }

    fn add_to(&self, reply: Reply) -> Reply {
        let rules = self.rules.iter().map(|rule| {
            json!({
                "id": rule.id, "function": rule.signature.to_string(),
                "selector": rule.signature.selector().to_string(), "review": rule.review,
            })
        });
        let skipped =
            self.skipped.iter().map(|it| json!({"function": it.name, "reason": it.reason}));
        reply.field("rules", Value::from_iter(rules)).field("skipped", Value::from_iter(skipped))
    }
}
