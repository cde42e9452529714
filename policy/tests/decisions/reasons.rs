//! The reasons for a loosening name only what differs.
//!
//! A policy is generated as a choice among the values of each key. The oracle compares these choices,
//! and uses nothing of the classifier or of the parsed documents.

use std::collections::{BTreeMap, BTreeSet};

use quorate_policy::chain::Asset;
use quorate_policy::document::PolicyHash;
use quorate_policy::governance::{Change, classify};
use quorate_testkit::edit::EditText as _;

use crate::decisions::model::random::Random;
use crate::decisions::support::{address, document, parse, person, place, wallet};

const CASES: u64 = 3_000;

/// The hash of all verdicts, as the classifier gave them before its reasons were made precise. Nodes
/// of different builds must agree on each.
const VERDICTS: &str = "59c03bf425741bdb82dfd31d7b547563c82c1149c40cb1494f745b445e088305";

/// A key with its values, from strict to lax where they have an order. An empty value omits the key.
type Key = (&'static str, &'static [&'static str]);

const WALLETS: Key = ("match.wallet", &["", "['hot-sol', 'cold-sol']", "'hot-sol'", "'cold-sol'"]);
const INITIATORS: Key = (
    "match.initiator",
    &["", "['alice', 'bob', 'svc:payout']", "['alice', 'svc:payout']", "{ group = 'desk' }"],
);
const RULE: &[Key] = &[
    WALLETS,
    INITIATORS,
    ("match.to", &["", "'allowlist'", "{ list = 'vendors' }"]),
    ("match.amount_over", &["", "'1 SOL'", "'5 SOL'"]),
    (
        "limits",
        &[
            "[{ scope = 'wallet', window = '1d', asset = 'native', max = '50 SOL' }]",
            "[{ scope = 'wallet', window = '1d', asset = 'native', max = '80 SOL' }]",
            "",
        ],
    ),
    ("require", &["[{ group = 'treasury', min = 2 }]", "[{ group = 'treasury', min = 1 }]", ""]),
    ("delay", &["'2h'", "'1h'", ""]),
    ("expires", &["'1d'", "'2d'", "'3d'"]),
];
const BUDGET: &[Key] = &[
    WALLETS,
    INITIATORS,
    ("each", &["'100 USD'", "'200 USD'", ""]),
    ("max", &["'1,000 USD'", "'2,000 USD'"]),
    ("count", &["5", "9", ""]),
    ("window", &["'7d'", "'1d'"]),
    (
        "above.require",
        &["", "[{ group = 'treasury', min = 2 }]", "[{ group = 'treasury', min = 1 }]"],
    ),
];
const PERSON: &[Key] =
    &[("groups", &["", "'desk'", "'treasury'", "'desk', 'treasury'", "'security'"])];
const LIST: &[Key] = &[("add.min", &["2", "1"]), ("delay", &["'2h'", "'1h'"])];

/// Each entry under the name that reasons give it, with its keys and whether it can be absent.
const ENTRIES: &[(&str, &[Key], bool)] = &[
    ("rule small", RULE, true),
    ("rule large", RULE, true),
    ("rule other", RULE, true),
    ("deny rule blocked", &[WALLETS, INITIATORS], true),
    ("budget daily", BUDGET, true),
    ("person heidi", PERSON, true),
    ("person ivan", PERSON, true),
    ("address list vendors", LIST, false),
    ("allow-list entry acme", &[("usable_after", &["2026-11-09", "2026-11-02"])], true),
    ("wallet cold-sol", &[("max_fee", &["100", "200"])], false),
    ("token USDC", &[("decimals", &["6", "9"])], true),
    ("price SOL", &[("SOL", &["'300 USD'", "'200 USD'"])], false),
    ("governance", &[("delay", &["48h", "24h"])], false),
];

#[derive(Clone)]
struct Policy {
    /// The index of the chosen value, by entry and key.
    choices: BTreeMap<&'static str, BTreeMap<&'static str, usize>>,
    is_reversed: bool,
}

impl Policy {
    fn random(random: &Random) -> Self {
        let mut policy = Self { choices: BTreeMap::new(), is_reversed: false };
        for (name, keys, is_optional) in ENTRIES {
            if !is_optional || random.percent(75) {
                policy.add(random, name, keys);
            }
        }
        policy
    }

    fn add(&mut self, random: &Random, name: &'static str, keys: &[Key]) {
        let choices = keys.iter().map(|(key, values)| (*key, random.index(values)));
        self.choices.insert(name, choices.collect());
    }

    fn edit(&mut self, random: &Random) {
        self.is_reversed ^= random.percent(20);
        let (name, keys, is_optional) = random.pick(ENTRIES);
        let (key, values) = random.pick(keys);
        match self.choices.get_mut(name) {
            None => self.add(random, name, keys),
            Some(_) if is_optional && random.percent(20) => drop(self.choices.remove(name)),
            Some(choices) => drop(choices.insert(key, random.index(values))),
        }
    }

    fn choice(&self, name: &str, key: &str) -> Option<usize> {
        self.choices.get(name)?.get(key).copied()
    }

    fn value(&self, name: &str, key: &str) -> Option<&'static str> {
        let (_, keys, _) = ENTRIES.iter().find(|entry| entry.0 == name)?;
        let (_, values) = keys.iter().find(|known| known.0 == key)?;
        Some(values[self.choice(name, key)?])
    }

    /// Returns the generated members of a group.
    fn members(&self, group: &str) -> BTreeSet<&'static str> {
        let is_member =
            |name: &&str| self.value(name, "groups").is_some_and(|groups| groups.contains(group));
        self.choices.keys().copied().filter(is_member).collect()
    }

    fn table(&self, name: &str) -> String {
        let id = name.rsplit(' ').next().unwrap();
        let value = |key| self.value(name, key).unwrap();
        let keys = self.choices[name].keys().filter(|key| !value(key).is_empty());
        let lines: String = keys.map(|key| format!("{key} = {}\n", value(key))).collect();
        match name.split(' ').next().unwrap() {
            "rule" => {
                format!("[[rule]]\nid = '{id}'\neffect = 'allow'\nmatch.asset = 'native'\n{lines}")
            }
            "deny" => format!(
                "[[rule]]\nid = '{id}'\neffect = 'deny'\nmatch.to = '{}'\n{lines}",
                place(9)
            ),
            "budget" => format!("[[budget]]\nid = '{id}'\n{lines}"),
            "person" => person(id, value("groups"), &["laptop"]),
            "address" => format!(
                "[[address_list]]\nid = '{id}'\nchains = ['solana:devnet']\nassets = ['native']\nadd.group = 'treasury'\n{lines}"
            ),
            "allow-list" => address(id, place(1), &format!("{}T00:00:00Z", value("usable_after"))),
            "wallet" => {
                wallet().edit("hot-sol", id).edit("1111", "2222").edit("100000", value("max_fee"))
            }
            "token" => format!(
                "[[asset]]\nchain = 'solana:devnet'\nasset = '{}'\nname = '{id}'\n{lines}",
                Asset::SplMint([9; 32])
            ),
            "price" => format!("[prices]\n{lines}"),
            _ => String::new(),
        }
    }

    fn text(&self) -> String {
        let mut tables = Vec::from_iter(self.choices.keys().map(|name| self.table(name)));
        tables.push(person("judy", "'desk'", &["laptop"]));
        if self.is_reversed {
            tables.reverse();
        }
        let delay = self.value("governance", "delay").unwrap();
        document(&tables.concat()).edit("schema = 1", "schema = 3").edit("48h", delay)
    }
}

/// Returns the name under which a reason is counted if it is true of the edit, and `None` if it is
/// false or unknown.
fn confirm(old: &Policy, new: &Policy, reason: &str) -> Option<&'static str> {
    let entry = ENTRIES.iter().map(|entry| entry.0).find(|name| reason.starts_with(name));
    let name = entry.unwrap_or_default();
    let rest = reason.strip_prefix(name)?.trim_start_matches([':', ' ']);

    let pair = |name: &str, key: &str| old.choice(name, key).zip(new.choice(name, key));
    let differs = |name: &str, key: &str| pair(name, key).is_some_and(|(old, new)| old != new);
    let relaxes = |name: &str, key: &str| pair(name, key).is_some_and(|(old, new)| old < new);
    let is_added = |name: &str| !old.choices.contains_key(name) && new.choices.contains_key(name);
    let is_removed = |name: &str| old.choices.contains_key(name) && !new.choices.contains_key(name);
    let gains = |group: &str| !new.members(group).is_subset(&old.members(group));
    let loses = |group: &str| !old.members(group).is_subset(&new.members(group));

    let is_for_desk = new.value(name, INITIATORS.0).is_some_and(|value| value.contains("desk"));
    let has_fewer_initiators = differs(name, INITIATORS.0) || (is_for_desk && loses("desk"));
    let keys = [WALLETS.0, INITIATORS.0, "match.to", "match.amount_over"];
    let matches_otherwise = keys.iter().any(|key| differs(name, key));
    let entry = "allow-list entry acme";
    let loses_entry = is_removed(entry) || pair(entry, "usable_after") == Some((1, 0));
    let is_for_listed = old.value(name, "match.to") == Some("'allowlist'");

    let claims = [
        ("is new", is_added(name)),
        ("is removed", is_removed(name)),
        ("it is removed", is_removed(name)),
        ("is narrowed", matches_otherwise || has_fewer_initiators),
        ("allows what no", is_added(name) || matches_otherwise || (is_for_desk && gains("desk"))),
        ("newly allows", is_added(name) || matches_otherwise || (is_for_desk && gains("desk"))),
        ("it no longer applies to some initiators", has_fewer_initiators),
        ("it no longer applies to some wallets", differs(name, WALLETS.0)),
        ("it no longer applies to some payments", matches_otherwise),
        ("it no longer applies to some allow-list entries", is_for_listed && loses_entry),
        ("a limit per wallet is raised or removed", relaxes(name, "limits")),
        (
            "fewer approvals of group treasury",
            relaxes(name, "require") || relaxes(name, "above.require"),
        ),
        ("the delay is shortened", relaxes(name, "delay")),
        ("the expiry is extended", relaxes(name, "expires")),
        ("it covers fewer wallets", differs(name, WALLETS.0)),
        ("it covers fewer initiators", has_fewer_initiators),
        ("it no longer covers those who join", differs(name, INITIATORS.0)),
        ("its amount per request is raised", relaxes(name, "each")),
        ("its total is raised", relaxes(name, "max")),
        ("its number of payments is raised", relaxes(name, "count")),
        ("its window is shortened", relaxes(name, "window")),
        (
            "it is no longer a hard cap",
            old.choice(name, "above.require") == Some(0) && relaxes(name, "above.require"),
        ),
        ("additions need another group or fewer signatures", relaxes(name, "add.min")),
        ("somebody gains the right to sign additions", gains("treasury")),
        ("somebody loses the right to remove entries", loses("security")),
        ("is usable earlier", relaxes(name, "usable_after")),
        ("its maximum fee is raised", relaxes(name, "max_fee")),
        ("the name USDC is given", is_added("token USDC")),
        ("an asset on solana:devnet loses the name USDC", is_removed("token USDC")),
        ("the decimals of USDC change", differs("token USDC", "decimals")),
        ("the price of SOL is lowered", relaxes("price SOL", "SOL")),
        ("the delay for loosening changes", differs("governance", "delay")),
        ("the people who sign for", gains("security") || loses("security")),
        ("somebody leaves group security", loses("security")),
        ("group treasury gains a member", gains("treasury")),
    ];
    let (claim, is_true) = claims.into_iter().find(|(claim, _)| rest.starts_with(claim))?;
    is_true.then_some(claim)
}

#[test]
fn every_reason_for_a_random_edit_names_something_that_differs() {
    let mut verdicts = String::new();
    let mut confirmed = BTreeSet::new();
    let mut false_reasons = Vec::new();
    for seed in 0..CASES {
        let random = Random::new(seed);
        let old = Policy::random(&random);
        let mut new = old.clone();
        for _ in 0..=random.below(3) {
            new.edit(&random);
        }

        let found = classify(&parse(&old.text()), &parse(&new.text()));
        verdicts.push_str(&found.change.to_string());
        assert_eq!(found.change == Change::Loosen, !found.loosened.is_empty(), "seed {seed}");
        for reason in found.loosened {
            match confirm(&old, &new, &reason) {
                Some(claim) => drop(confirmed.insert(claim)),
                None => false_reasons.push(format!("seed {seed}: {reason}")),
            }
        }
    }

    assert_eq!(PolicyHash::of(verdicts.as_bytes()).to_string(), VERDICTS);
    assert!(false_reasons.is_empty(), "{false_reasons:#?}");
    assert!(confirmed.len() >= 34, "the edits reach only {confirmed:#?}");
}

#[test]
fn removing_an_initiator_from_two_rules_names_no_condition() {
    let rule = |id: &str, conditions: &str| {
        format!(
            "[[rule]]\nid = '{id}'\neffect = 'allow'\nmatch = {{ initiator = ['alice', 'bob'] }}\n{conditions}\n"
        )
    };
    let limited = rule("small", "limits = [{ scope = 'tx', asset = 'native', max = '5 SOL' }]");
    let approved = rule("large", "require = [{ group = 'treasury', min = 2 }]\ndelay = '1h'");
    let old = document(&(limited + &approved));
    let new = old.edit("['alice', 'bob']", "['alice']");

    let reason = "it no longer applies to some initiators, which another rule may allow without its conditions";
    assert_eq!(
        classify(&parse(&old), &parse(&new)).loosened,
        [format!("rule small: {reason}"), format!("rule large: {reason}")]
    );
}

#[test]
fn a_removed_initiator_does_not_hide_a_raised_threshold() {
    let old = document(
        "[[rule]]\nid = 'any'\neffect = 'allow'\nmatch = {}\n\
         [[rule]]\nid = 'large'\neffect = 'allow'\nrequire = [{ group = 'treasury', min = 2 }]\n\
         match = { initiator = ['alice', 'bob'], asset = 'native', amount_over = '1 SOL' }\n",
    );
    let new = old.edit("['alice', 'bob']", "['alice']").edit("'1 SOL'", "'11 SOL'");

    let reason = |part: &str| {
        format!(
            "rule large: it no longer applies to some {part}, which another rule may allow without its conditions"
        )
    };
    assert_eq!(
        classify(&parse(&old), &parse(&new)).loosened,
        [reason("initiators"), reason("payments")]
    );
}
