//! Moves a policy to the current schema.
//!
//! Each step rewrites what one change of meaning needs, and returns a note for each edit.

use std::collections::BTreeMap;

use quorate_policy::{
    chain::implementation,
    cluster::ClusterFile,
    document::{
        CURRENT_SCHEMA, Document, Rule,
        change_bound::{CHANGE_BOUNDS, DEFAULT_CHANGE_BOUND, max_change_index_of},
    },
    id::WalletId,
    rule_keys::rule_keys,
    time::Period,
};

use crate::{
    Draft, EditError,
    acknowledgements::Acknowledgements,
    editor::{self, Editor},
    listed,
    node::quota_holders,
    render::{array, string},
};

const KEY_HINT: &str = "have each of those people run `quorate approver keygen NAME`, then run `quorate policy upgrade --enrol NAME=NAME.key.pub`, with one --enrol for each";

/// The change addresses that a wallet's bound leaves above the highest one in use.
const SPARE_CHANGE_ADDRESSES: u32 = 10_000;

/// The meanings that change without an edit of the text, each with the schema that introduced it.
const MEANINGS: [(u8, &str); 7] = [
    (
        3,
        "changes that look stricter but can allow more, such as a change of the quota holders, count as loosenings",
    ),
    (
        4,
        "a loosening, an addition to an address list, an unfreeze or a key operation needs one signature that is not a passkey's",
    ),
    (
        4,
        "the longest delay of a payment's rules runs from its last approval, so a payment that is approved late still waits",
    ),
    (
        4,
        "an unfreeze waits at least an hour, unless each person whose freeze it lifts has signed it; a guardian's freeze adds no wait",
    ),
    (4, "rolling limits count the fee with which a transfer is signed, instead of its fee cap"),
    (
        4,
        "those who approve a retry can also end a stopped transfer, and either needs one approval that is not a passkey's",
    ),
    (
        5,
        "only the quota holders in [ledger] nodes sign, and a change of them takes full effect once each earlier one has applied it or is retired",
    ),
];

/// The choices that the current schema needs.
#[derive(Clone, Debug)]
pub struct Upgrade {
    /// The highest change index in use, for each Bitcoin wallet without `max_change_index`.
    pub highest_change_indices: Vec<(WalletId, u32)>,
    /// The acknowledgements that every transfer needs.
    pub acknowledgements: Acknowledgements,
    /// The cluster file, which only a policy without `[ledger] nodes` needs.
    pub cluster: Option<ClusterFile>,
}

impl Upgrade {
    /// Returns a draft of an older schema in the current one.
    ///
    /// # Errors
    /// A change index or the cluster file is missing, or too few governors have a key that is not a
    /// passkey.
    pub fn apply(&self, draft: &Draft) -> Result<Draft, EditError> {
        // This is an edit of its own, because a later step may need the table that it adds.
        let draft = &name_quota_holders(draft, self.cluster.as_ref())?;
        let document = &draft.document;
        let mut notes = draft.notes.clone();

        // The text is valid under neither schema until all of these edits are made.
        let steps = |editor: &mut Editor<'_>| {
            editor.set(editor.root(), "schema", &CURRENT_SCHEMA.to_string())?;
            if !document.has_safe_meanings() {
                notes.extend(start_delays_at_approval(editor, document)?);
                notes.extend(lengthen_expiries(editor, document)?);
            }
            notes.extend(bound_change(editor, document, &self.highest_change_indices)?);
            notes.extend(choose_acknowledgements(editor, document, self.acknowledgements)?);
            Ok(())
        };
        let text = editor::apply(&draft.text, Box::new(steps))?;
        let upgraded =
            Draft::parse(text).map_err(|error| EditError::invalid_result(&error, KEY_HINT))?;

        for (since, meaning) in MEANINGS {
            if since > document.schema() {
                notes.push(format!("under schema {CURRENT_SCHEMA}, {meaning}"));
            }
        }
        Ok(Draft { notes, cautions: draft.cautions.clone(), ..upgraded })
    }
}

/// Lists the nodes of the cluster file as the quota holders, which they already are, unless the policy
/// names others.
fn name_quota_holders(draft: &Draft, cluster: Option<&ClusterFile>) -> Result<Draft, EditError> {
    if draft.document.quota_holders().is_some() {
        return Ok(draft.clone());
    }
    let Some(cluster) = cluster else {
        let message = format!(
            "schema {CURRENT_SCHEMA} names the quota holders, and the policy's cluster file is not available"
        );
        return Err(EditError::usage(message)
            .hint("pass it with --cluster, or list the cluster's nodes in `[ledger] nodes`"));
    };

    let holders = array(quota_holders(&draft.document, cluster));
    let mut named = draft.edit(|editor| editor.set_in("ledger", "nodes", &holders))?;
    named.notes.push(format!("[ledger] nodes now names the quota holders, {holders}"));
    Ok(named)
}

/// Removes the rules' `acknowledgements`, which one choice for all transfers replaces.
fn choose_acknowledgements(
    editor: &mut Editor<'_>,
    document: &Document,
    choice: Acknowledgements,
) -> Result<Vec<String>, EditError> {
    let mut notes = Vec::new();
    for rule in document.rules() {
        let table = editor.entry("rule", &rule.id);
        if table.key("acknowledgements").exists() {
            editor.remove_key(table, "acknowledgements")?;
            notes.push(format!("rule {} no longer chooses its own acknowledgements", rule.id));
        }
    }

    match choice {
        Acknowledgements::Majority => choice.write(editor)?,
        Acknowledgements::Strict if document.accepts_majority() => notes.push(
            "the policy keeps acknowledgements = \"majority\", as a trial's draft once chose, so the relayer, the coordinator and one node together can pay a transfer twice; leave it with `quorate policy acknowledgements strict`".to_owned(),
        ),
        // Such a policy is strict already.
        Acknowledgements::Strict if document.has_safe_meanings() => {}
        Acknowledgements::Strict => notes.push(format!(
            "under schema {CURRENT_SCHEMA}, every transfer needs strict acknowledgements, so paying one twice takes a threshold of nodes"
        )),
    }
    Ok(notes)
}

/// Returns the rules whose delay runs only from the submission.
fn delayed_from_submission(document: &Document) -> impl Iterator<Item = &Rule> {
    // `rule_keys` lists the rules first, in the same order.
    let rules = document.rules().iter().zip(rule_keys(document));
    let delayed =
        rules.filter(|(rule, keys)| rule.delay != Period::ZERO && !keys.delays_from_approval);
    delayed.map(|(rule, _)| rule)
}

/// Removes `delay_from`, and names the rules that then wait longer.
fn start_delays_at_approval(
    editor: &mut Editor<'_>,
    document: &Document,
) -> Result<Vec<String>, EditError> {
    let mut notes = Vec::new();
    for rule in document.rules() {
        let table = editor.entry("rule", &rule.id);
        if table.key("delay_from").exists() {
            editor.remove_key(table, "delay_from")?;
            notes.push(format!("rule {} no longer has or needs delay_from", rule.id));
        }
    }

    notes.extend(delayed_from_submission(document).map(|rule| {
        format!(
            "rule {} will wait {} after the last approval that a payment needs, instead of after its submission; a backend that sets its own `lifetime` must allow for that",
            rule.id, rule.delay
        )
    }));
    Ok(notes)
}

/// Adds the delay to each `expires` of which it would otherwise take more than half. `expires`
/// still runs from the submission, and applies to a request whichever rule delays it.
fn lengthen_expiries(
    editor: &mut Editor<'_>,
    document: &Document,
) -> Result<Vec<String>, EditError> {
    let mut notes = Vec::new();
    for rule in document.rules() {
        let Some(expires) = rule.expires else {
            continue;
        };
        let delays = delayed_from_submission(document)
            .filter(|delayed| share_a_wallet(rule, delayed) && delayed.delay < expires)
            .map(|delayed| delayed.delay);
        let delay = delays.max().unwrap_or(Period::ZERO);
        if expires.as_ms() >= delay.as_ms().saturating_mul(2) {
            continue;
        }

        let longer = Period::from_ms(expires.as_ms().saturating_add(delay.as_ms()));
        editor.set(editor.entry("rule", &rule.id), "expires", &string(longer))?;
        notes.push(format!(
            "rule {} expires after {longer} instead of {expires}, so that approvers still have {expires} before the delay of {delay}",
            rule.id
        ));
    }
    Ok(notes)
}

fn share_a_wallet(first: &Rule, second: &Rule) -> bool {
    match (&first.matches.wallets, &second.matches.wallets) {
        (Some(first), Some(second)) => !first.is_disjoint(second),
        _ => true,
    }
}

/// Writes a `max_change_index` for each Bitcoin wallet that has none. Only the wallet's software
/// knows which change addresses it has used, so the author must say.
fn bound_change(
    editor: &mut Editor<'_>,
    document: &Document,
    stated: &[(WalletId, u32)],
) -> Result<Vec<String>, EditError> {
    let unbounded = document.wallets().values().filter(|wallet| {
        implementation(wallet.chain.family()).info().owns_child_keys
            && max_change_index_of(document, &wallet.id).is_none()
    });
    let unbounded = Vec::from_iter(unbounded.map(|wallet| &wallet.id));
    let in_use = highest_change_indices(&unbounded, stated)?;

    let mut notes = Vec::new();
    for (wallet, index) in in_use {
        let wanted = index.saturating_add(SPARE_CHANGE_ADDRESSES);
        let bound = wanted.clamp(DEFAULT_CHANGE_BOUND, *CHANGE_BOUNDS.end());
        let table = editor.entry("wallet", wallet);
        editor.set(table, "max_change_index", &bound.to_string())?;
        notes.push(format!(
            "wallet {wallet} may send change up to index {bound}, and watchers and recovery cover those addresses; raise its max_change_index before your wallet software gets there"
        ));
    }
    Ok(notes)
}

/// Returns the stated indices, which must name each of `unbounded` once.
fn highest_change_indices<'a>(
    unbounded: &[&WalletId],
    stated: &'a [(WalletId, u32)],
) -> Result<BTreeMap<&'a WalletId, u32>, EditError> {
    let mut indices = BTreeMap::new();
    for (wallet, index) in stated {
        if !unbounded.contains(&wallet) || indices.insert(wallet, *index).is_some() {
            let message = format!("unexpected --highest-change-index for wallet {wallet}");
            return Err(EditError::usage(message).hint(format_args!(
                "pass it once for each Bitcoin wallet without max_change_index: {}",
                listed(unbounded)
            )));
        }
    }

    let missing = Vec::from_iter(unbounded.iter().filter(|wallet| !indices.contains_key(**wallet)));
    if missing.is_empty() {
        return Ok(indices);
    }
    let flags = unbounded.iter().map(|wallet| format!(" --highest-change-index {wallet}=N"));
    let message = format!(
        "schema {CURRENT_SCHEMA} bounds Bitcoin change, and the highest change index in use is unknown for these wallets: {}",
        listed(missing)
    );
    Err(EditError::usage(message).hint(format_args!(
        "run `quorate policy upgrade{}`; take N from the software that builds the wallet's transactions, or use 19 if only relayers and sweepers do",
        String::from_iter(flags)
    )))
}
