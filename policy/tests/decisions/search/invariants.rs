//! The governance invariants of docs/internals/threat-model.md, stated over what a node shows.

use std::collections::BTreeMap;
use std::rc::Rc;

use quorate_policy::governance::Phase;

use super::catalogue::{Action, Item, MACHINE, moment};
use super::explore::{Node, State, View, has};
use super::replica::{Delivery, Replica};

/// The invariant that does not hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Violation {
    /// Applied stays applied.
    G1,
    /// Only a loosening loosens.
    G2,
    /// Waits cannot be shortened.
    G3,
    /// A revoked key is powerless.
    G4,
    /// No silent disagreement.
    G5,
    /// No dead end.
    G6,
    /// Suspended keys alone decide nothing.
    G7,
    /// A machine has suspended somebody else.
    MachineSuspends,
    /// A version has taken effect without the votes of a quorum.
    Uncertified,
}

pub(super) fn require(holds: bool, violation: Violation) -> Result<(), Violation> {
    holds.then_some(()).ok_or(violation)
}

/// The freeze and the policy with which operators recover a node, by its newest version and the
/// tick. Signing them for each node state would take a large part of the search.
pub(super) type Recoveries = BTreeMap<(usize, u8), (Item, Item)>;

/// Checks that a restart changes nothing, and that the node's operator and an honest quorum can
/// freeze it and install a policy.
pub(super) fn of_node(
    node: &Replica,
    view: &View,
    items: &[Item],
    tick: u8,
    recoveries: &mut Recoveries,
) -> Result<(), Violation> {
    let restarted = View::of(&node.restarted(), items, tick);
    require(restarted == *view, Violation::G1)?;
    let Some(newest) = view.pending.or(view.policy) else {
        return Ok(());
    };
    let recover = |node: &Replica, item: &Item, tick: u8| {
        let (after, _) = node.deliver(item, Delivery::DespiteSuspension, moment(tick));
        after.ok_or(Violation::G6)
    };
    let activate = |node: &Replica, version: &Item, tick: u8| {
        let (after, _) = node.deliver(version, Delivery::Override, moment(tick));
        after.unwrap_or_else(|| node.clone())
    };
    let (freeze, next) = recoveries.entry((newest, tick)).or_insert_with(|| {
        let issued_ms = moment(tick + 1).wall_ms;
        (
            Item::freeze(&["erin"], moment(tick).wall_ms + 1_000),
            items[newest].next(&["erin", "frank"], issued_ms, |next| next.max_fee = 77_000),
        )
    });
    let phase = recover(node, freeze, tick)?.book().phase(&moment(tick + 2));
    require(matches!(phase, Phase::Frozen { .. }), Violation::G6)?;
    let settled = activate(node, &items[newest], tick + 1);
    let after = activate(&recover(&settled, next, tick + 1)?, next, tick + 2);
    let policy = after.book().in_force(&moment(tick + 2));
    let is_installed = policy.is_some_and(|it| it.hash().as_bytes() == next.id.as_bytes());
    require(is_installed, Violation::G6)
}

/// Checks how a node changes when it accepts a record or time passes. `tick` is that of `after`.
pub(super) fn of_change(
    state: &State,
    node: &Node,
    before: &View,
    after: &View,
    items: &[Item],
    tick: u8,
) -> Result<(), Violation> {
    let has_waited = |item: usize| state.first_accepted[item].is_some_and(|first| first < tick);
    require(before.accepted & !after.accepted == 0, Violation::G1)?;
    if let Some(old) = before.policy.filter(|_| before.policy != after.policy) {
        let new = after.policy.ok_or(Violation::G1)?;
        let terms = items[new].terms();
        let is_later = terms.version > items[old].terms().version;
        require(is_later && !has(node.vetoed, new), Violation::G1)?;
        if !terms.tightens(&items[old]) {
            require(items[new].signers.len() >= 2, Violation::G2)?;
            require(has_waited(new), Violation::G3)?;
        }
    }
    let accepted = || (0..items.len()).filter(|item| has(after.accepted, *item));
    for addition in accepted().filter(|item| matches!(items[*item].action, Action::Add(_))) {
        let (is_applied, is_vetoed) =
            (after.attested[addition].is_some(), has(node.vetoed, addition));
        require(is_applied || before.attested[addition].is_none(), Violation::G1)?;
        require(
            has(after.vetoed, addition) == is_vetoed && !(is_vetoed && is_applied),
            Violation::G1,
        )?;
        require(!is_applied || has_waited(addition), Violation::G3)?;
        // Only the set of records matters, so additions and removals commute.
        let is_removed = accepted().any(|item| items[item].covers(&items[addition]));
        require(has(after.in_force, addition) == (is_applied && !is_removed), Violation::G2)?;
    }
    for ended in accepted().filter(|item| !has(after.in_force, *item)) {
        let id = items[ended].id;
        let frozen_ms = state.first_accepted[ended].map(|tick| moment(tick).wall_ms);
        let ends = |item: &usize| match (items[ended].action, items[*item].action) {
            (Action::Freeze, Action::Unfreeze(named)) => named == id,
            (Action::Freeze, Action::UnfreezeByDate) => {
                frozen_ms < Some(items[*item].record.signed_ms())
            }
            (Action::Suspend(_), Action::Version(terms)) => terms.reinstates == Some(id),
            _ => false,
        };
        if let Action::Freeze | Action::Suspend(_) | Action::Restrict = items[ended].action {
            require(accepted().any(|item| ends(&item)), Violation::G2)?;
            require(accepted().filter(ends).any(has_waited), Violation::G3)?;
        }
    }
    Ok(())
}

/// Checks that node `at` may accept a record.
pub(super) fn of_acceptance(
    state: &State,
    views: &[Rc<View>],
    at: usize,
    items: &[Item],
    item: usize,
    delivery: Delivery,
) -> Result<(), Violation> {
    let Item { action, signers, .. } = items[item];
    if let Action::Suspend(holder) = action {
        let is_allowed = signers != [MACHINE] || holder == MACHINE;
        require(is_allowed, Violation::MachineSuspends)?;
    }
    // A suspension cancels no certified version: an honest voter has checked its signers.
    let ignores_suspensions = matches!(delivery, Delivery::DespiteSuspension | Delivery::Certified);
    if item == 0 || ignores_suspensions || has(views[at].accepted, item) {
        return Ok(());
    }
    let is_new = state.first_accepted[item].is_none();
    let is_revoked = |view: &Rc<View>| has(view.all_revoked, item);
    match action {
        Action::Freeze
        | Action::Suspend(_)
        | Action::Restrict
        | Action::Remove
        | Action::RemoveAddition(_) => {
            require(!(is_new && views.iter().all(is_revoked)), Violation::G4)
        }
        _ => {
            let is_barred = is_new || has(state.nodes[at].barred, item);
            require(!(is_barred && is_revoked(&views[at])), Violation::G7)
        }
    }
}

/// Checks a node that has finished replicating from its honest peers, of which `peers` attest
/// `item`.
pub(super) fn of_exchange(
    node: &Node,
    view: &View,
    items: &[Item],
    item: usize,
    peers: usize,
    alerts: bool,
) -> Result<(), Violation> {
    let follows = has(view.accepted & !node.vetoed, item);
    let Some(policy) = view.policy.filter(|_| !follows) else {
        return require(view.policy.is_some() || peers < 2, Violation::G5);
    };
    let id = items[item].id;
    let accepted = |test: &dyn Fn(Action) -> bool| {
        (0..items.len()).any(|one| has(view.accepted, one) && test(items[one].action))
    };
    let is_disqualified = has(view.some_revoked, item);
    let (is_excused, is_superseded) = match items[item].action {
        Action::Version(terms) => {
            let is_fork = terms.parent != Some(items[policy].id) || view.pending.is_some();
            let is_older = terms.version < items[policy].terms().version;
            (is_fork || is_disqualified, is_older)
        }
        Action::Unfreeze(named) => {
            let freeze = items.iter().position(|one| one.id == named).unwrap();
            (is_disqualified, !has(view.in_force, freeze))
        }
        Action::UnfreezeByDate => {
            let stands =
                |one: usize| has(view.in_force, one) && matches!(items[one].action, Action::Freeze);
            (is_disqualified, !(0..items.len()).any(stands))
        }
        Action::Freeze => {
            let names = |one| matches!(one, Action::Unfreeze(named) if named == id);
            (false, accepted(&names))
        }
        Action::Suspend(_) => (false, items[policy].terms().reinstates == Some(id)),
        Action::Restrict | Action::Remove | Action::RemoveAddition(_) => (false, false),
        Action::Add(_) => {
            let first = items[0].terms().list_delay_minutes;
            let changes_list =
                |one| matches!(one, Action::Version(it) if it.list_delay_minutes != first);
            let names = |one| matches!(one, Action::RemoveAddition(named) if named == id);
            (is_disqualified || accepted(&changes_list), accepted(&names))
        }
    };
    require(peers < 2 || is_excused, Violation::G5)?;
    require(alerts || is_superseded, Violation::G5)
}
