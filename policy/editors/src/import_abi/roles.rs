//! Guesses which arguments of a function are the recipient, the token and the amount.

use quorate_policy::{calls::signature::Leaf, chain::Address};

use super::function::{Function, Meaning, Unit};
use crate::listed;

const AMOUNT: [&str; 7] = ["amount", "amounts", "amt", "assets", "value", "values", "wad"];
const RECIPIENT: [&str; 12] = [
    "behalf",
    "beneficiaries",
    "beneficiary",
    "dst",
    "payee",
    "payees",
    "receiver",
    "receivers",
    "recipient",
    "recipients",
    "to",
    "tos",
];
/// Words of an address that gets the funds, or control of them, if no argument is a [`RECIPIENT`].
const HOLDER: [&str; 10] = [
    "account",
    "accounts",
    "dest",
    "destination",
    "destinations",
    "for",
    "owner",
    "spender",
    "user",
    "users",
];
/// Words of a function whose amounts are in the native coin.
const NATIVE: [&str; 3] = ["eth", "ether", "native"];
const TOKEN: [&str; 5] = ["asset", "assets", "currency", "token", "tokens"];
/// Words of an amount or token that the caller receives, or of a side payment.
const SECONDARY: [&str; 11] = [
    "fee", "gas", "min", "minimum", "out", "output", "price", "receive", "received", "refund",
    "return",
];
/// Words of a function whose amount goes to the caller, unless it names a recipient.
const INFLOW: [&str; 5] = ["borrow", "claim", "redeem", "unstake", "withdraw"];
/// Words of the argument that selects another network.
const REMOTE: [&str; 5] = ["dest", "destination", "dst", "target", "to"];
const NETWORK: [&str; 4] = ["chain", "domain", "eid", "network"];

/// A guess at one entry of a rule's `transfers`.
#[derive(Debug)]
pub(super) struct Roles {
    /// `None` for the called contract.
    pub(super) recipient: Option<String>,
    /// `None` for the coins that are attached to the call.
    pub(super) amount: Option<String>,
    pub(super) unit: Unit,
    pub(super) network: Option<String>,
    /// The source of the unit.
    pub(super) grounds: &'static str,
}

/// An argument with the lower-case words of its name and label.
#[derive(Debug)]
struct Candidate<'f> {
    leaf: Leaf,
    words: Vec<String>,
    meaning: Option<&'f Meaning>,
}

impl<'f> Candidate<'f> {
    fn new(function: &'f Function, leaf: Leaf) -> Self {
        let annotation = function.annotations.get(&leaf.path);
        let mut label = annotation.map(|stated| words(&stated.label)).unwrap_or_default();
        // In a label such as "Amount to send", the word "to" is no recipient.
        if label.len() > 1 {
            label.retain(|word| !matches!(word.as_str(), "for" | "to"));
        }

        let mut words = words(leaf.path.rsplit('.').next().unwrap_or_default());
        words.extend(label);
        Self { leaf, words, meaning: annotation.map(|stated| &stated.meaning) }
    }

    fn has(&self, words: &[&str]) -> bool {
        self.words.iter().any(|word| words.contains(&word.as_str()))
    }

    fn is_number(&self) -> bool {
        self.leaf.kind.starts_with("uint")
    }

    fn is_amount(&self) -> bool {
        let is_declared = matches!(self.meaning, Some(Meaning::Amount(_)));
        self.is_number() && (is_declared || self.has(&AMOUNT)) && !self.has(&SECONDARY)
    }

    fn is_recipient(&self) -> bool {
        matches!(self.leaf.kind.as_str(), "address" | "bytes32")
            && self.has(&RECIPIENT)
            && (self.meaning == Some(&Meaning::Account) || !self.has(&TOKEN))
            && !self.has(&["fee", "gas", "refund"])
    }

    fn is_holder(&self) -> bool {
        self.leaf.kind == "address"
            && self.has(&HOLDER)
            && !self.has(&TOKEN)
            && !self.has(&SECONDARY)
    }

    fn is_token(&self) -> bool {
        self.leaf.kind == "address"
            && self.has(&TOKEN)
            && !self.has(&SECONDARY)
            && !self.has(&RECIPIENT)
    }

    fn is_network(&self) -> bool {
        self.is_number() && self.has(&REMOTE) && self.has(&NETWORK)
    }
}

/// Splits a name or label into lower-case words.
fn words(text: &str) -> Vec<String> {
    let mut spaced = String::new();
    let mut was_lower = false;
    for c in text.chars() {
        if was_lower && c.is_ascii_uppercase() {
            spaced.push(' ');
        }
        was_lower = c.is_ascii_lowercase();
        spaced.push(if c.is_ascii_alphabetic() { c.to_ascii_lowercase() } else { ' ' });
    }
    spaced.split_whitespace().map(str::to_owned).collect()
}

/// Returns the only argument that fits a role, if any. The error says that several do.
fn only<'c, 'f>(
    all: &'c [Candidate<'f>],
    role: &str,
    fits: impl Fn(&Candidate<'f>) -> bool,
) -> Result<Option<&'c Candidate<'f>>, String> {
    let fitting = Vec::from_iter(all.iter().filter(|candidate| fits(candidate)));
    if fitting.len() > 1 {
        let paths = listed(fitting.iter().map(|candidate| &candidate.leaf.path));
        return Err(format!("several arguments could be the {role}: {paths}"));
    }
    Ok(fitting.first().copied())
}

/// Guesses the roles. The error says why there is no guess. `token` is for an amount whose token the
/// function does not name.
pub(super) fn guess(function: &Function, token: Option<Address>) -> Result<Roles, String> {
    let leaves = function.signature.leaves();
    let all = Vec::from_iter(leaves.into_iter().map(|leaf| Candidate::new(function, leaf)));
    let name = words(function.signature.name());
    let is_named = |words: &[&str]| name.iter().any(|word| words.contains(&word.as_str()));
    let is_inflow = is_named(&INFLOW);

    // A withdrawal or loan on behalf of an account is charged to it, and does not pay it.
    let mut recipient = only(&all, "recipient", |candidate| {
        candidate.is_recipient() && !(is_inflow && candidate.has(&["behalf"]))
    })?;
    if recipient.is_none() && !is_inflow {
        recipient = only(&all, "recipient", Candidate::is_holder).unwrap_or_default();
    }
    let mut amount = only(&all, "amount", Candidate::is_amount)?;
    if recipient.is_none() && is_inflow {
        return Err("by its name it pays the caller".to_owned());
    }

    let has_one_recipient = recipient.is_some_and(|found| !found.leaf.is_in_array);
    let (unit, grounds) = match amount {
        Some(Candidate { meaning: Some(Meaning::Amount(Some(unit))), .. }) => {
            (unit.clone(), "the descriptor gives the token")
        }
        Some(found) => match (only(&all, "token", Candidate::is_token)?, token) {
            (Some(token), _) => (Unit::Argument(token.leaf.path.clone()), "the token too"),
            (None, _) if function.is_payable && found.meaning.is_none() && is_named(&NATIVE) => {
                (Unit::Native, "the function's name gives the native coin")
            }
            (None, Some(token)) => (Unit::Token(token), "the token is that of --token"),
            // Routers and bridges are payable although their amounts are in tokens. Taken for the
            // native coin, a million tokens with 6 decimals would look like dust.
            (None, None) if function.is_payable && has_one_recipient => {
                amount = None;
                (
                    Unit::Native,
                    "only the coin sent with the call is counted; pass --token if the amount argument is in a token",
                )
            }
            (None, None)
                if function.is_payable && found.meaning.is_none() && recipient.is_some() =>
            {
                (Unit::Native, "a payable batch without a token is taken to pay the native coin")
            }
            (None, None) => {
                let path = &found.leaf.path;
                return Err(format!("the token of {path} is unknown (pass --token)"));
            }
        },
        None if function.is_payable && has_one_recipient => {
            (Unit::Native, "the amount is the coin sent with the call")
        }
        None => return Err("no argument is named like an amount that the wallet pays".to_owned()),
    };

    let network = only(&all, "network", Candidate::is_network)?;
    let path = |found: &Candidate<'_>| found.leaf.path.clone();
    Ok(Roles {
        recipient: recipient.map(path),
        amount: amount.map(path),
        unit,
        network: if recipient.is_some() { network.map(path) } else { None },
        grounds,
    })
}
