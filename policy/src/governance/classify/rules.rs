//! Compares the rules of two documents.
//!
//! Each change that may allow something new adds one sentence to `loosened`. A version that adds
//! none is a tightening. The rules tighten if:
//!
//! 1. each old deny rule is contained in a new one;
//! 2. each new allow rule is contained in an old one;
//! 3. whatever is still allowed keeps the conditions of each old allow rule that matched it.
//!
//! A rule's *conditions* are its limits, approvals, delay, hours and expiry. Those of all matching
//! rules apply together, so removing an allow rule can loosen the policy. A rule *contains* another
//! if it matches every transfer that the other matches.

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::allow_list::Losses;
use super::approvals::missing_approvals;
use super::definitions::compare_definitions;
use super::matches::{Nesting, Selection, set_contains};
use super::wrapped::coin_limits;
use crate::base::id::{PrincipalId, WalletId};
use crate::base::time::Period;
use crate::rules::document::legacy::Semantics;
use crate::rules::document::{Destinations, Document, Effect, Limit, Match, Rule, Scope, Wallet};
use crate::rules::evaluate::explicit::ExplicitOperation;
use crate::rules::evaluate::wrapped::covers_coins;
use crate::rules::ledger::bucket_ms;

/// Reports each way in which the new rules may allow more. `nesting` and `semantics` select the
/// assumptions of the build whose result is wanted.
pub(super) fn compare_rules(
    old: &Document,
    new: &Document,
    nesting: Nesting,
    semantics: Semantics,
    loosened: &mut Vec<String>,
) {
    compare_definitions(old, new, loosened);

    let old_rules = Rules::of(old, nesting, semantics);
    let new_rules = Rules::of(new, nesting, semantics);
    let losses = Losses::between(old, new);

    for (deny, _) in &old_rules.deny {
        let is_kept = |reach: Cow<'_, Match>| {
            has_container(&new_rules.deny, deny, &Selection::narrowed(old, deny, &reach))
        };
        if !reach(&deny.matches, new).is_none_or(is_kept) {
            let is_narrowed = same_name(&new_rules.deny, deny).is_some();
            let edit = if is_narrowed { "narrowed" } else { "removed" };
            loosened.push(format!("deny rule {} is {edit}", deny.id));
        }
    }

    // A longer allow-list is a loosening by itself, reported for its entries and not for each rule
    // that uses the list.
    for (allow, selection) in &new_rules.allow {
        if !has_container(&old_rules.allow, allow, selection) {
            loosened.push(format!("rule {} allows what no single rule allowed before", allow.id));
            continue;
        }

        // Some operations, such as a passkey's transfer, are allowed only by a rule that names a
        // party explicitly. A narrower rule can therefore allow what its container did not.
        let is_gained = |operation: &ExplicitOperation| {
            operation.exists_in(semantics)
                && operation.is_explicit_in(allow)
                && !old_rules.allows_explicitly(*operation, allow, selection)
                && operation.may_match(new, allow)
        };
        let gained = ExplicitOperation::ALL.into_iter().filter(is_gained);
        loosened.extend(
            gained.map(|operation| format!("rule {} newly allows {}", allow.id, operation.name())),
        );

        // The allowance is part of the total, so a higher one lets smaller payments match.
        let is_raised = |wallet: &Wallet| {
            let before = old.wallets().get(&wallet.id);
            before.is_some_and(|before| wallet.fee_allowance > before.fee_allowance)
        };
        let mut wallets = new.wallets_matching(&allow.matches);
        if semantics == Semantics::Current
            && allow.matches.amount_over.is_some()
            && wallets.any(is_raised)
        {
            loosened.push(format!("rule {} matches more, as more is counted for fees", allow.id));
        }
    }

    let mut is_unproven = false;
    for (allow, _) in &old_rules.allow {
        let Some(reach) = reach(&allow.matches, new) else {
            continue;
        };
        let selection = Selection::narrowed(old, allow, &reach);
        let mut is_list_shorter = reach.to == Destinations::Allowlist && !losses.is_empty();
        let mut drops = new_rules.drops_conditions(allow, &selection, is_list_shorter);
        if is_list_shorter && drops && !losses.affect(&reach, new) {
            // Only entries of other chains or assets were lost, so this rule is not reported. The
            // change is still a loosening: nodes classify their stored history again at each start,
            // and every build must reach the same result.
            is_unproven = true;
            is_list_shorter = false;
            drops = new_rules.drops_conditions(allow, &selection, false);
        }

        let scope = if drops { "" } else { "for wrapped coins, " };
        if drops || new_rules.drops_for_wrapped(allow, &selection) {
            let escapes_list =
                drops && is_list_shorter && new_rules.escapes_list(allow, &selection);
            let edits = new_rules.edits_of(allow, &reach, &selection, escapes_list);
            loosened.extend(edits.iter().map(|edit| format!("rule {}: {scope}{edit}", allow.id)));
        }
    }

    if is_unproven && loosened.is_empty() {
        loosened.push(
            "an allow-list entry is removed or narrowed while a rule allows unlisted addresses"
                .to_owned(),
        );
    }
}

/// A rule and the transfers that it matches.
type Selected<'d> = (&'d Rule, Selection<'d>);

/// The rules of one document by effect.
struct Rules<'d> {
    document: &'d Document,
    allow: Vec<Selected<'d>>,
    deny: Vec<Selected<'d>>,
    nesting: Nesting,
    semantics: Semantics,
}

impl<'d> Rules<'d> {
    fn of(document: &'d Document, nesting: Nesting, semantics: Semantics) -> Self {
        let all = document.rules().iter();
        let (allow, deny) = all
            .map(|rule| (rule, Selection::of(document, rule)))
            .partition(|(rule, _)| rule.effect == Effect::Allow);
        Self { document, allow, deny, nesting, semantics }
    }

    /// Returns whether one of these rules allows an operation wherever `narrow` matches it.
    fn allows_explicitly(
        &self,
        operation: ExplicitOperation,
        like: &Rule,
        narrow: &Selection<'_>,
    ) -> bool {
        let mut candidates = same_name(&self.allow, like).into_iter().chain(&self.allow);
        candidates.any(|(rule, wide)| operation.is_explicit_in(rule) && wide.contains(narrow))
    }

    /// Returns whether these rules allow wrapped coins without a condition of an old rule on the coin.
    /// Deny rules on the coin are not counted, because older builds do not apply them to the token.
    fn drops_for_wrapped(&self, old: &Rule, reach: &Selection<'_>) -> bool {
        if self.nesting == Nesting::Ignored || !covers_coins(&old.matches) {
            return false;
        }

        let missing = |covering: &[&Rule]| match self.semantics {
            Semantics::Legacy => missing_conditions(&coin_limits(old), covering, self.document),
            Semantics::Current => missing_conditions(old, covering, self.document),
        };
        let covers = |(_, selection): &&Selected<'_>| selection.contains(reach);
        let successor = same_name(&self.allow, old).filter(covers).map(|(rule, _)| *rule);
        if missing(successor.as_slice()).is_empty()
            || !self.allow.iter().any(|(_, other)| other.may_allow_wrapped(reach, self.semantics))
        {
            return false;
        }
        let covering = self.allow.iter().filter(covers).map(|(rule, _)| *rule);
        !missing(&covering.collect::<Vec<_>>()).is_empty()
    }

    /// Returns the allow rules that can allow something in an old rule's `reach`.
    fn overlapping(&self, reach: &Selection<'_>) -> impl Iterator<Item = &Selected<'d>> {
        self.allow.iter().filter(move |(_, other)| other.may_allow_part_of(reach, self.nesting))
    }

    /// Returns whether an address that has left the allow-list may be paid without the conditions of
    /// an old rule about the list.
    ///
    /// No rule about the list matches that address. That is harmless only if no other rule allows
    /// it. Even a rule about the list can, if one of the two looks up the called contract and the
    /// other the recipient.
    fn escapes_list(&self, old: &Rule, reach: &Selection<'_>) -> bool {
        self.overlapping(reach).any(|(rule, other)| {
            !is_listed(rule)
                || (self.semantics == Semantics::Current
                    && (other.may_enclose(self.nesting) || reach.may_enclose(self.nesting))
                    && !missing_conditions(old, &[rule], self.document).is_empty())
        })
    }

    /// Returns whether these rules no longer impose each condition of an old allow rule on everything
    /// in its `reach`. `is_list_shorter` says that an address has left the allow-list.
    fn drops_conditions(&self, old: &Rule, reach: &Selection<'_>, is_list_shorter: bool) -> bool {
        let missing = |covering: &[&Rule]| missing_conditions(old, covering, self.document);
        let escapes_list = is_list_shorter && self.escapes_list(old, reach);
        let covers = |(rule, selection): &&Selected<'_>| {
            !(escapes_list && is_listed(rule)) && selection.contains(reach)
        };

        // Fast path: most rules are unchanged, so their own new version covers them.
        let successor = same_name(&self.allow, old).filter(covers);
        if successor.is_some_and(|(rule, _)| missing(&[rule]).is_empty())
            || has_container(&self.deny, old, reach)
            || self.overlapping(reach).next().is_none()
        {
            return false;
        }

        let covering = self.allow.iter().filter(covers).map(|(rule, _)| *rule);
        !missing(&covering.collect::<Vec<_>>()).is_empty()
    }

    /// Names the edits by which an old allow rule's conditions are dropped. A rule that matches less
    /// drops all of them for the rest, although none of them has changed.
    ///
    /// The result is never empty for a rule that drops a condition, because the classification
    /// follows from the reasons.
    fn edits_of(
        &self,
        old: &Rule,
        remaining: &Match,
        reach: &Selection<'_>,
        escapes_list: bool,
    ) -> Vec<String> {
        let Some((rule, selection)) = same_name(&self.allow, old) else {
            let edit =
                if same_name(&self.deny, old).is_some() { "now denies" } else { "is removed" };
            return vec![format!(
                "it {edit}, and another rule may allow payments without its conditions"
            )];
        };

        let mut edits = missing_conditions(old, &[rule], self.document);
        let Match { wallets, initiators, .. } = &rule.matches;
        let mut lost = Vec::new();
        if !set_contains(initiators.as_ref(), remaining.initiators.as_ref()) {
            lost.push("initiators");
        }
        if !set_contains(wallets.as_ref(), remaining.wallets.as_ref()) {
            lost.push("wallets");
        }
        if !selection.contains_payments_of(reach) || (lost.is_empty() && !selection.contains(reach))
        {
            lost.push("payments");
        }
        if lost.is_empty() && (escapes_list || edits.is_empty()) {
            lost.push("allow-list entries");
        }
        for part in lost {
            edits.push(format!(
                "it no longer applies to some {part}, which another rule may allow without its conditions"
            ));
        }
        edits
    }
}

fn is_listed(rule: &Rule) -> bool {
    rule.matches.to == Destinations::Allowlist
}

fn same_name<'r, 'd>(rules: &'r [Selected<'d>], like: &Rule) -> Option<&'r Selected<'d>> {
    rules.iter().find(|(rule, _)| rule.id == like.id)
}

/// Returns whether one of the rules matches everything that `narrow` does. The rule with the same
/// id as `like` is the most likely one and is tried first.
fn has_container(rules: &[Selected<'_>], like: &Rule, narrow: &Selection<'_>) -> bool {
    let mut candidates = same_name(rules, like).into_iter().chain(rules);
    candidates.any(|(_, selection)| selection.contains(narrow))
}

/// Narrows an old rule's match to the wallets and initiators that still exist; `None` if none do.
/// Requests of any others are denied before rules are evaluated.
pub(super) fn reach<'r>(matches: &'r Match, new: &Document) -> Option<Cow<'r, Match>> {
    let has_wallet = |id: &WalletId| new.wallets().contains_key(id);
    let has_voter = |id: &PrincipalId| new.voter(id.as_str()).is_some();

    let mut left = Cow::Borrowed(matches);
    if !matches.wallets.iter().flatten().all(has_wallet)
        && let Some(wallets) = &mut left.to_mut().wallets
    {
        wallets.retain(has_wallet);
    }
    if !matches.initiators.iter().flatten().all(has_voter)
        && let Some(initiators) = &mut left.to_mut().initiators
    {
        initiators.retain(has_voter);
    }

    let empty = left.wallets.as_ref().is_some_and(BTreeSet::is_empty)
        || left.initiators.as_ref().is_some_and(BTreeSet::is_empty);
    (!empty).then_some(left)
}

/// Lists the old rule's conditions that none of the covering rules of `document` imposes at least
/// as strictly.
fn missing_conditions(old: &Rule, covering: &[&Rule], document: &Document) -> Vec<String> {
    let mut missing = Vec::new();
    for limit in &old.limits {
        let kept = |part: &Limit| {
            covering.iter().flat_map(|rule| &rule.limits).any(|new| implies(new, part))
        };
        let parts = [Limit { count: None, ..limit.clone() }, Limit { max: None, ..limit.clone() }];
        if parts.iter().any(|part| (part.max.is_some() || part.count.is_some()) && !kept(part)) {
            let scope = match limit.scope {
                Scope::Asset => "for all wallets",
                Scope::Destination => "per recipient",
                Scope::Tx => "per payment",
                Scope::Wallet => "per wallet",
            };
            missing.push(format!("a limit {scope} is raised or removed"));
        }
    }

    missing.extend(missing_approvals(old, covering, document));

    if old.delay.as_ms() > 0 && !covering.iter().any(|rule| rule.delay >= old.delay) {
        missing.push("the delay is shortened or removed".to_owned());
    }
    if let Some(expires) = old.expires
        && !covering.iter().any(|rule| rule.expires.is_some_and(|new| new <= expires))
    {
        missing.push("the expiry is extended or removed".to_owned());
    }
    if let Some(hours) = &old.hours
        && !covering.iter().filter_map(|rule| rule.hours.as_ref()).any(|new| new.is_within(hours))
    {
        missing.push("the hours are widened, removed or in another time zone".to_owned());
    }
    if old.is_strict
        && !document.has_strict_transfers()
        && !covering.iter().any(|rule| rule.is_strict)
    {
        missing.push("strict acknowledgements are no longer required".to_owned());
    }
    missing
}

/// Returns whether satisfying the new limit implies satisfying the old one, which has exactly one
/// of `max` and `count`.
fn implies(new: &Limit, old: &Limit) -> bool {
    let windows = match (new.window, old.window) {
        (None, None) => true,
        (Some(new), Some(old)) => is_window_kept(new, old),
        _ => false,
    };
    let max = old.max.is_none_or(|old| new.max.is_some_and(|new| new <= old));
    let count = old.count.is_none_or(|old| new.count.is_some_and(|new| new <= old));
    new.scope == old.scope && new.asset == old.asset && windows && max && count
}

/// Returns whether the new window never starts later than the old one. A window slides in steps of
/// `bucket_ms`, so a longer one must be longer by a whole step of the old one.
pub(super) fn is_window_kept(new: Period, old: Period) -> bool {
    new == old || new.as_ms() >= old.as_ms().saturating_add(bucket_ms(old))
}
