//! Warnings about a valid document that may not mean what its author intended.

mod address_lists;
pub mod budgets;
mod calls;
mod credentials;
pub mod defaults;
mod hours;
pub mod limits;
pub mod overlaps;
pub mod semantics;
mod smart_accounts;
pub mod transfers;
mod units;
pub mod wallets;

use core::fmt;
use std::collections::BTreeSet;

pub use self::credentials::{Advice, credentials};
use crate::base::id::{GroupId, PrincipalId, RuleId};
use crate::chains::types::{Asset, Chain, Family, Kind};
use crate::governance::classify::rule_contains;
use crate::rules::document::budget::intersects;
use crate::rules::document::relayer::{relayer_of, relayers};
use crate::rules::document::{
    AddressEntry, Destinations, Document, Effect, Gate, Match, Requirement, Rule, Scope, Wallet,
};
use crate::rules::evaluate::wrapped::covers_coins;
use crate::tools::rule_keys::rule_keys;

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Good to know; nothing has to be changed.
    Note,
    /// Probably unintended.
    Warning,
}

impl Level {
    /// Returns the level's name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Note => "note",
            Self::Warning => "warning",
        }
    }
}

/// The category of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lint {
    /// No rule uses an address list, or the entries of the allow-list.
    AllowlistUnused,
    /// An asset that an allow rule moves and none of its limits counts.
    AssetWithoutLimit,
    /// Calls or typed data with an unknown effect are allowed, and no limit counts the tokens that
    /// they move.
    CallNotCounted,
    /// A rule has a delay but requires no approval.
    DelayWithoutApprovals,
    /// A group that no rule and no governance clause names.
    GroupUnused,
    /// A rule's hours do not follow its time zone, never open, or outlast its requests.
    Hours,
    /// The document names no quota holders, so every node in the cluster file is one.
    KeepersUnnamed,
    /// The effective size of a limit that nodes share.
    NodeShare,
    /// An allow rule without limits.
    NoLimit,
    /// One person can loosen the document, or add to an address list.
    OnePersonLoosens,
    /// One person fulfils two requirements of one rule.
    OnePersonTwoGroups,
    /// A rule matches nothing, or only transfers that a deny rule stops.
    RuleNeverMatches,
    /// A per-transaction limit is above a windowed limit.
    TxLimitAboveWindow,
    /// A rule allows any destination without approval.
    Unattended,
    /// A group cannot reach the required number of approvals.
    UnreachableGroup,
    /// Solana payments may wait for longer than a blockhash is valid.
    WaitsOnSolana,
    /// A wallet that no allow rule lets move anything.
    WalletUnused,
}

impl Lint {
    /// Returns the severity.
    #[must_use]
    pub const fn level(self) -> Level {
        match self {
            Self::KeepersUnnamed | Self::NodeShare | Self::WaitsOnSolana => Level::Note,
            _ => Level::Warning,
        }
    }
}

/// One finding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// The category.
    pub lint: Lint,
    /// The rule, if it is about one.
    pub rule: Option<RuleId>,
    /// The finding, in one sentence.
    pub message: String,
    /// Its consequences, a short sentence each; usually empty.
    pub details: Vec<String>,
}

impl Warning {
    /// The first sentence, with the rule that it is about.
    #[must_use]
    pub fn headline(&self) -> String {
        headline(self.rule.as_ref(), &self.message)
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_remark(f, &self.headline(), &self.details)
    }
}

fn headline(rule: Option<&RuleId>, message: &str) -> String {
    match rule {
        Some(rule) => format!("rule {rule}: {message}"),
        None => message.to_owned(),
    }
}

fn write_remark(f: &mut fmt::Formatter<'_>, headline: &str, details: &[String]) -> fmt::Result {
    f.write_str(headline)?;
    for (at, detail) in details.iter().enumerate() {
        f.write_str(if at == 0 { ": " } else { "; " })?;
        f.write_str(detail)?;
    }
    Ok(())
}

/// The size and threshold of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Nodes {
    /// The number of nodes that must sign.
    pub threshold: u16,
    /// The number of nodes.
    pub parties: u16,
}

/// Returns every warning about a document. With `nodes`, also explains how the nodes share each
/// limit.
#[must_use]
pub fn lint(document: &Document, nodes: Option<Nodes>) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for rule in document.rules() {
        let mut report = |lint, message: String| {
            warnings.push(Warning {
                lint,
                rule: Some(rule.id.clone()),
                message,
                details: Vec::new(),
            });
        };

        if let Some(why) = never_matches(document, rule).or_else(|| calls::never_matches(rule)) {
            report(Lint::RuleNeverMatches, why);
        }
        if rule.effect == Effect::Allow {
            limits::check(document, rule, &mut report);
            calls::check(document, rule, &mut report);
            hours::check(document, rule, &mut report);
            lint_approvals(document, rule, &mut report);
            if let Some(nodes) = nodes {
                warnings.extend(limits::shares(document, rule, nodes));
            }
        }
    }

    lint_whole(document, &mut warnings);
    if nodes.is_some() {
        warnings.extend(quota_holders_unnamed(document));
    }
    warnings
}

/// Returns a note if Solana payments can wait for approvals or a delay, because an ordinary
/// blockhash expires long before they are signed.
#[must_use]
pub fn waits_on_solana(document: &Document) -> Option<Warning> {
    let waits = |rule: &&Rule| {
        let on_solana = |wallet: &&Wallet| wallet.chain.family() == Family::Solana;
        rule.effect == Effect::Allow
            && (!rule.require.is_empty() || rule.delay.as_ms() > 0 || rule.hours.is_some())
            && wallets_of(document, &rule.matches).iter().any(on_solana)
    };
    let rules: Vec<&str> =
        document.rules().iter().filter(waits).map(|rule| rule.id.as_str()).collect();
    if rules.is_empty() {
        return None;
    }

    Some(Warning {
        lint: Lint::WaitsOnSolana,
        rule: None,
        message: format!(
            "{} {} can delay Solana payments, but an ordinary blockhash expires after about a minute",
            if rules.len() == 1 { "rule" } else { "rules" },
            rules.join(", ")
        ),
        details: vec![
            "build them on a durable nonce".to_owned(),
            "or add the blockhash once all other conditions are met: quorate request submit --wait SECONDS --blockhash-from PROGRAM"
                .to_owned(),
        ],
    })
}

/// Notes that without named quota holders, the quota shares change with the cluster file.
fn quota_holders_unnamed(document: &Document) -> Option<Warning> {
    let mut limits = document.rules().iter().flat_map(|rule| &rule.limits);
    let windowed = limits.any(|limit| limit.scope != Scope::Tx)
        || document.budgets().iter().any(|budget| budget.window.is_some());
    // With attested holders, `check_quota_holders` refuses such a document.
    let is_unnamed = document.quota_holders().is_none() && !document.has_attested_holders();
    (windowed && is_unnamed).then(|| Warning {
        lint: Lint::KeepersUnnamed,
        rule: None,
        message: "no [ledger] nodes are named, so every node of the cluster file holds a quota share of each windowed limit".to_owned(),
        details: vec![
            "a newly enrolled node has no quota until a whole window has passed".to_owned(),
            "name the nodes before another one is enrolled".to_owned(),
        ],
    })
}

/// An allow rule for `transfer` covers these kinds as soon as a wallet gains them, so such a deny
/// rule is useful before it matches.
fn denies_staking_everywhere(rule: &Rule) -> bool {
    let Match { wallets, assets, kinds, contracts, .. } = &rule.matches;
    let is_staking = |kind: &Kind| matches!(kind, Kind::OwnAccount | Kind::Stake);

    rule.effect == Effect::Deny
        && wallets.is_none()
        && assets.is_none()
        && !contracts.is_specified()
        && kinds.as_ref().is_some_and(|kinds| kinds.iter().all(is_staking))
}

fn never_matches(document: &Document, rule: &Rule) -> Option<String> {
    let wallets = wallets_of(document, &rule.matches);
    if wallets.is_empty() {
        return Some("it matches no wallet".to_owned());
    }

    let kinds: BTreeSet<Kind> = wallets.iter().flat_map(|wallet| &wallet.kinds).copied().collect();
    let possible = |kind: &Kind| {
        let asset_fits = |asset: &Asset| kind.moves(asset);
        // A rule with selectors matches only those calls, and one with types only typed data. An
        // allow rule with neither matches everything else, but texts only if it names their kind.
        let Match { contracts, types, kinds, .. } = &rule.matches;
        let call_fits = match (contracts.is_specified(), types, rule.effect) {
            (_, Some(_), _) => !matches!(kind, Kind::ContractCall | Kind::Message),
            (true, None, _) => {
                *kind == Kind::ContractCall || calls::has_decoded_calls(document, rule)
            }
            (false, None, Effect::Allow) => match kind {
                Kind::ContractCall | Kind::TypedData => false,
                Kind::Message => kinds.is_some(),
                _ => true,
            },
            (false, None, Effect::Deny) => true,
        };
        call_fits
            && rule.matches.kinds.as_ref().is_none_or(|wanted| wanted.contains(kind))
            && rule.matches.assets.as_ref().is_none_or(|assets| assets.iter().any(asset_fits))
    };
    let governs_wrapped = kinds.contains(&Kind::SplTransfer) && covers_coins(&rule.matches);
    if !kinds.iter().any(possible) && !governs_wrapped && !denies_staking_everywhere(rule) {
        return Some("none of its wallets makes a transfer of these kinds and assets".to_owned());
    }

    // A person can also initiate a transfer with a passkey.
    let has_relayer =
        wallets.iter().any(|wallet| relayer_of(document, wallet.id.as_str()).is_some());
    let can_initiate = |id: &PrincipalId| {
        !document.initiator_keys(id.as_str()).is_empty()
            || (has_relayer && !document.passkeys(id.as_str()).is_empty())
    };
    if rule.matches.initiators.as_ref().is_some_and(|all| !all.iter().any(can_initiate)) {
        return Some("none of its initiators has an ed25519 key to sign a request with".to_owned());
    }

    // Sweeps match such a rule without any entry.
    let can_sweep = wallets.iter().any(|wallet| wallet.children.is_some());
    if rule.matches.to == Destinations::Allowlist && !can_sweep {
        let assets = rule.matches.assets.as_ref();
        let usable = entries_for(document, &wallets)
            .any(|entry| assets.is_none_or(|assets| !assets.is_disjoint(&entry.assets)));
        if !usable {
            return Some("the allow-list has no entry for its wallets and assets".to_owned());
        }
    }
    if !can_sweep && let Some(why) = address_lists::never_matches(document, rule) {
        return Some(why);
    }

    let deny = document.rules().iter().find(|other| {
        other.effect == Effect::Deny && other.id != rule.id && rule_contains(document, other, rule)
    });
    match (rule.effect, deny) {
        (Effect::Allow, Some(deny)) => {
            Some(format!("deny rule {} stops everything it matches", deny.id))
        }
        _ => None,
    }
}

fn wallets_of<'d>(document: &'d Document, matches: &Match) -> Vec<&'d Wallet> {
    document.wallets_matching(matches).collect()
}

/// The `to` of every rule, and the `except_to` of every budget.
fn named_recipients(document: &Document) -> impl Iterator<Item = &Destinations> {
    let exempt = document.budgets().iter().filter_map(|budget| budget.except_to.as_ref());
    document.rules().iter().map(|rule| &rule.matches.to).chain(exempt)
}

/// The opaque wallets that a rule names.
fn undecoded_wallets<'d>(document: &'d Document, rule: &Rule) -> impl Iterator<Item = &'d Wallet> {
    let named = rule.matches.wallets.iter().flatten();
    named
        .filter_map(|id| document.wallets().get(id))
        .filter(|wallet| !wallet.chain.decodes_effects())
}

/// The allow-list entries on the chains of these wallets.
fn entries_for<'d>(
    document: &'d Document,
    wallets: &[&Wallet],
) -> impl Iterator<Item = &'d AddressEntry> + use<'d> {
    let chains: BTreeSet<Chain> = wallets.iter().map(|wallet| wallet.chain).collect();
    let entries = document.addresses().iter();
    entries.filter(move |entry| chains.contains(&entry.chain))
}

/// Returns whether everything that a rule allows stays under the wallet's control.
fn stays_in_wallet(rule: &Rule) -> bool {
    let kinds = rule.matches.kinds.as_ref();
    let keeps = |kind: &Kind| matches!(kind, Kind::Message | Kind::OwnAccount);
    kinds.is_some_and(|kinds| kinds.iter().all(keeps))
}

fn lint_approvals(document: &Document, rule: &Rule, report: &mut impl FnMut(Lint, String)) {
    if let Some(wallet) = undecoded_wallets(document, rule).next()
        && rule.require.is_empty()
    {
        let message = format!("it lets wallet {} sign any bytes without an approval", wallet.id);
        report(Lint::Unattended, message);
    } else if rule.require.is_empty()
        && rule.matches.to == Destinations::Any
        && !stays_in_wallet(rule)
        && !calls::fixes_recipients(rule)
        && !budgets::bound_unapproved_total(document, rule)
    {
        report(
            Lint::Unattended,
            "it lets transfers go to any address without an approval".to_owned(),
        );
    }
    if rule.require.is_empty() && rule.delay.as_ms() > 0 {
        report(
            Lint::DelayWithoutApprovals,
            format!(
                "its delay of {} has no approval requirement, so nobody is asked to review",
                rule.delay.in_words()
            ),
        );
    }

    for message in unreachable_requirements(document, rule, rule.matches.initiators.as_ref()) {
        report(Lint::UnreachableGroup, message);
    }

    for (index, requirement) in rule.require.iter().enumerate() {
        for other in rule.require.iter().skip(index.saturating_add(1)) {
            let both: Vec<String> = document
                .members(&requirement.group)
                .intersection(&document.members(&other.group))
                .map(ToString::to_string)
                .collect();
            if !both.is_empty() {
                let message = format!(
                    "{} counts for {} and for {} at once",
                    both.join(", "),
                    requirement.group,
                    other.group
                );
                report(Lint::OnePersonTwoGroups, message);
            }
        }
    }
}

/// Describes each group of a rule that is too small, and each requirement that one of these
/// initiators can never meet.
fn unreachable_requirements(
    document: &Document,
    rule: &Rule,
    initiators: Option<&BTreeSet<PrincipalId>>,
) -> Vec<String> {
    let may_ask = |id: &PrincipalId| initiators.is_none_or(|ids| ids.contains(id));
    let is_reachable = |requirement: &Requirement, initiator: &PrincipalId| {
        let mut members = document.members(&requirement.group);
        members.remove(initiator);
        u32::try_from(members.len()).unwrap_or(u32::MAX) >= requirement.min
    };

    let mut messages = Vec::new();
    for (Requirement { group, min }, alternative) in rule.requirements() {
        let members = document.members(group);
        let size = u32::try_from(members.len()).unwrap_or(u32::MAX);
        let is_stuck = |initiator: &PrincipalId| {
            may_ask(initiator) && alternative.is_none_or(|other| !is_reachable(other, initiator))
        };

        if size < *min {
            messages.push(format!("{min} of group {group} must approve and it has {size}"));
        } else if size == *min && members.iter().any(is_stuck) {
            messages.push(format!(
                "all {size} of group {group} must approve, so a request initiated by a member can never be signed"
            ));
        }

        if let Some(Requirement { group, min }) = alternative {
            let size = document.members(group).len();
            if u32::try_from(size).is_ok_and(|size| size < *min) {
                messages.push(format!(
                    "its alternative needs {min} of group {group}, which has {size}"
                ));
            }
        }
    }
    messages
}

fn lint_whole(document: &Document, warnings: &mut Vec<Warning>) {
    let mut report = |lint, message: String| {
        warnings.push(Warning { lint, rule: None, message, details: Vec::new() });
    };

    for wallet in document.wallets().values() {
        let mut allows = document.rules().iter().filter(|rule| rule.effect == Effect::Allow);
        let covers = |rule: &Rule| match &rule.matches.wallets {
            Some(ids) => ids.contains(&wallet.id),
            None => wallet.chain.decodes_effects(),
        };
        if !allows.any(covers) {
            report(Lint::WalletUnused, format!("no rule lets wallet {} move anything", wallet.id));
        }
    }

    let list_used = named_recipients(document).any(|to| *to == Destinations::Allowlist);
    if !document.addresses().is_empty() && !list_used {
        report(
            Lint::AllowlistUnused,
            "the allow-list has entries and no rule says to = \"allowlist\"".to_owned(),
        );
    }

    let authority = document.authority();
    let mut named: BTreeSet<&GroupId> = authority.freeze.iter().collect();
    named.extend(authority.quorum_groups());
    for list in document.address_lists().values() {
        named.extend(list.remove.iter().flatten().chain([&list.add.group]));
    }
    address_lists::check(document, &mut report);
    smart_accounts::check(document, &mut report);
    named.extend(
        document
            .gate()
            .into_iter()
            .flat_map(Gate::ask)
            .chain(relayers(document).flat_map(|relayer| &relayer.retry_approvals))
            .map(|requirement| &requirement.group),
    );
    named.extend(document.approval_rules().flat_map(Rule::approver_groups));
    named.extend(rule_keys(document).filter_map(|keys| keys.initiator_group));

    let people = document.people().values().flat_map(|person| &person.groups);
    let groups: BTreeSet<&GroupId> =
        people.chain(document.machines().values().flat_map(|machine| &machine.groups)).collect();
    for group in groups.difference(&named) {
        report(Lint::GroupUnused, format!("no rule or quorum uses group {group}"));
    }

    let alone =
        document.people().values().find(|person| {
            authority.loosen.quorum.iter().all(|requirement| {
                requirement.min == 1 && person.groups.contains(&requirement.group)
            })
        });
    if let Some(person) = alone {
        let delay = authority.loosen.delay.in_words();
        report(
            Lint::OnePersonLoosens,
            format!("{} alone can loosen this document, after a delay of {delay}", person.id),
        );
    }
}
