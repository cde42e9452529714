//! The *target* of a rule: the contract function that it defines, the creation code that it names,
//! or the domains of the typed data that it matches.
//!
//! A function's *definition* is its signature and the transfers that a call makes. It decides what
//! approvers see and what limits count.
//!
//! The readers take a TOML value (`v`) and the list of problems (`p`). They return `None` after
//! recording a problem, and read every key first, so that one pass reports all problems.

mod transfers;

use std::collections::{BTreeMap, BTreeSet};

use self::transfers::read_transfers;
use super::check::{Parts, Placed};
use super::{Allowed, CallKey, Document, Match, Rule};
use crate::base::id::{RuleId, WalletId};
use crate::base::problem::Problems;
use crate::base::toml_reader::{Table, Value};
use crate::chains::calls::definition::{FunctionDefinition, TransferTemplate};
use crate::chains::calls::signature::{AbiType, Signature};
use crate::chains::types::{Address, Chain, Selector};

/// The maximum length of a domain name, in bytes.
const MAX_DOMAIN: usize = 256;

/// The function, creation code or typed-data domain that a rule names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RuleTarget {
    /// The function that the rule defines. The rule's `selectors` then has this function's
    /// selector.
    pub(crate) signature: Option<Signature>,
    pub(crate) transfers: Vec<TransferTemplate>,
    /// Hashes of init code, as `0x` and lower-case digits. The rule's `contracts` and `selectors`
    /// are then [`CallKey::MustBeAbsent`].
    pub(crate) code_hashes: Option<BTreeSet<String>>,
    /// The names of EIP-712 domains. Without `contract`, the rule matches only messages that have
    /// no verifying contract.
    pub(crate) domains: Option<BTreeSet<String>>,
}

impl RuleTarget {
    pub(crate) fn definition(&self) -> Option<FunctionDefinition<'_>> {
        let signature = self.signature.as_ref()?;
        Some(FunctionDefinition { signature, transfers: &self.transfers })
    }

    /// Reads the keys that belong to a rule's `match`.
    pub(super) fn read(table: &mut Table<'_, '_>, problems: &mut Problems<'_>) -> Option<Self> {
        let signature = table.optional("function", problems, |v, p| v.parsed(p, Signature::parse));
        let code_hashes =
            table.optional("code_hash", problems, |v, p| v.one_or_more(p, parse_code_hash));
        let domains = table.optional("domain", problems, |v, p| v.one_or_more(p, parse_domain));

        let signature = signature?;
        let code_hashes = code_hashes?;
        let domains = domains?;
        let target = Self { signature, transfers: Vec::new(), code_hashes, domains };
        if target != Self::default() {
            problems.note_schema_2_syntax();
        }
        Some(target)
    }

    /// Checks this against the other keys of the match, and fills in those that it implies.
    pub(super) fn complete(&self, matches: &mut Match) -> Result<(), String> {
        if self.domains.is_some() {
            if matches.types.is_none() {
                return Err("domain applies only to typed data: also set type".to_owned());
            }
            if !matches.contracts.is_specified() {
                matches.contracts = CallKey::MustBeAbsent;
            }
        }

        let names_other = matches.selectors.is_specified() || matches.types.is_some();
        if self.code_hashes.is_some() {
            if names_other || matches.contracts.is_specified() || self.signature.is_some() {
                return Err("code_hash excludes contract, selector, function and type".to_owned());
            }
            matches.contracts = CallKey::MustBeAbsent;
            matches.selectors = CallKey::MustBeAbsent;
        }

        let Some(signature) = &self.signature else {
            return Ok(());
        };
        if names_other || !matches.contracts.is_specified() {
            return Err("function requires contract and excludes selector and type".to_owned());
        }
        matches.selectors = CallKey::OneOf(BTreeSet::from([signature.selector()]));
        matches.fields.iter().try_for_each(|(path, allowed)| check_field(signature, path, allowed))
    }
}

/// Rejects a constraint that no call could satisfy.
fn check_field(signature: &Signature, path: &str, allowed: &Allowed) -> Result<(), String> {
    let Some((kind, _)) = signature.resolve(path) else {
        return Err(format!("fields names {path}, which is not an argument of the function"));
    };
    let has_len = |text: &String, len: usize| {
        let bytes = text.strip_prefix("0x").and_then(|digits| hex::decode(digits).ok());
        bytes.is_some_and(|bytes| bytes.len() == len)
    };

    match (kind, allowed) {
        (AbiType::Tuple(_), _) => {
            Err(format!("fields names the tuple {path}; name one of its members instead"))
        }
        (AbiType::Int(_) | AbiType::Uint(_), _) => Ok(()),
        (_, Allowed::AtMost(_)) => {
            Err(format!("fields gives {path} a max, but it is not an integer; list its values"))
        }
        (AbiType::FixedBytes(len), Allowed::OneOf(all))
            if !all.iter().all(|value| has_len(value, *len)) =>
        {
            Err(format!("each value of {path} must be 0x and the digits of all its {len} bytes"))
        }
        _ => Ok(()),
    }
}

fn parse_code_hash(text: &str) -> Result<String, &'static str> {
    let bytes = text.strip_prefix("0x").and_then(|digits| hex::decode(digits).ok());
    bytes.filter(|bytes| bytes.len() == 32).map(|_| text.to_ascii_lowercase()).ok_or(
        "code_hash must be the Keccak-256 hash of the init code: 0x and 64 hexadecimal digits",
    )
}

fn parse_domain(text: &str) -> Result<String, String> {
    if text.is_empty() || text.len() > MAX_DOMAIN {
        return Err(format!(
            "domain must be the name of an EIP-712 domain, of 1 to {MAX_DOMAIN} bytes"
        ));
    }
    Ok(text.to_owned())
}

impl Document {
    /// Returns the definition that a wallet's rules give to a function of a contract.
    #[cfg(feature = "ethereum")]
    pub(crate) fn function_definition(
        &self,
        wallet: &WalletId,
        contract: &Address,
        selector: Selector,
    ) -> Option<FunctionDefinition<'_>> {
        let names = |Rule { matches, .. }: &&Rule| {
            matches.selectors.names(&selector)
                && matches.contracts.names(contract)
                && matches.wallets.as_ref().is_none_or(|all| all.contains(wallet))
        };
        self.rules.iter().filter(names).find_map(|rule| rule.target.definition())
    }
}

/// A rule that defines a function, with the places where its definition holds.
struct Definer<'p> {
    id: &'p RuleId,
    definition: FunctionDefinition<'p>,
    chains: BTreeSet<Chain>,
    contracts: &'p BTreeSet<Address>,
}

/// Checks that each function has one definition on each chain.
pub(super) fn check_definitions(parts: &Parts, problems: &mut Problems<'_>) {
    let wallets = parts.wallets.iter().map(|wallet| (&wallet.value.id, wallet.value.chain));
    let wallets: BTreeMap<&WalletId, Chain> = wallets.collect();

    let mut seen: BTreeMap<Selector, Vec<Definer<'_>>> = BTreeMap::new();
    for Placed { value: Rule { id, matches, target, .. }, offset, path } in &parts.rules {
        let (Some(definition), Some(contracts)) = (target.definition(), matches.contracts.named())
        else {
            continue;
        };
        let chains: BTreeSet<Chain> = match &matches.wallets {
            Some(named) => named.iter().filter_map(|id| wallets.get(id)).copied().collect(),
            None => wallets.values().copied().collect(),
        };

        let earlier = seen.entry(definition.signature.selector()).or_default();
        let conflict = earlier.iter().find(|other| {
            other.definition != definition
                && !other.chains.is_disjoint(&chains)
                && !other.contracts.is_disjoint(contracts)
        });
        if let Some(Definer { id: other, .. }) = conflict {
            let message = format!(
                "rule {other} defines this function of the same contract differently; give both rules the same function and transfers"
            );
            problems.add(*offset, &format!("{path}.match.function"), message);
        }
        earlier.push(Definer { id, definition, chains, contracts });
    }
}

/// Reads a rule's `transfers` key into its target.
pub(super) fn add_transfers(
    value: &Value<'_, '_>,
    (matches, target): &mut (Match, RuleTarget),
    problems: &mut Problems<'_>,
) -> Option<()> {
    let Some(signature) = &target.signature else {
        return value.fault("transfers describes a function: also set match.function", problems);
    };
    target.transfers = read_transfers(value, signature, matches, problems)?;
    Some(())
}
