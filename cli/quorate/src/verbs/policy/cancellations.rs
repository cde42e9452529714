//! The waiting changes and approvals that a new policy version cancels.

use quorate_policy::{
    document::{
        Document, PolicyHash,
        address_list::{ListId, vetoes_additions},
    },
    time::format_utc,
};
use quorate_proto::v1::WaitingItem;

use crate::{
    fail::{Exit, Fail},
    output::printable,
    verbs::waiting::{Waiting, is_collecting, short_id},
};

/// Maximum cancelled changes that are named one by one.
const MAX_NAMED: usize = 10;

/// Returns the pending version, unless it is the document with this hash.
pub(super) fn other_pending<'w>(
    waiting: &'w Waiting,
    hash: &PolicyHash,
) -> Option<&'w WaitingItem> {
    waiting.pending_version().filter(|pending| pending.id != hash.as_bytes()[..])
}

/// The refusal of a loosening while another version is pending.
pub(super) fn blocked_by(pending: &WaitingItem) -> Fail {
    let version = pending.version;
    let end = if pending.missing.is_empty() {
        format_utc(pending.effective_ms)
    } else {
        "the nodes certify it".to_owned()
    };
    let message = format!(
        "version {version} is pending until {end}; until then only a tightening is accepted, so nothing was signed"
    );
    Fail::new(Exit::Conflict, message).hint(format_args!(
        "make this change after that; or veto version {version} with an unchanged draft from `quorate policy edit`, then propose both changes together"
    ))
}

/// Lists what `new` cancels as the successor of `old`, one sentence each.
pub(super) fn of(
    waiting: &Waiting,
    old: Option<&Document>,
    new: &Document,
    hash: &PolicyHash,
) -> Vec<String> {
    let is_vetoed = |change: &WaitingItem| match (old, ListId::parse(&change.list)) {
        (Some(old), Ok(list)) => vetoes_additions(old, new, &list),
        _ => false,
    };

    let cancelled = |change: &WaitingItem| {
        let summary = printable(&change.summary);
        let id = short_id(change);
        let delayed =
            || format!("{summary}, which would take effect at {}", format_utc(change.effective_ms));
        match (change.kind.as_str(), is_collecting(change)) {
            ("policy" | "addition", true) => {
                Some(format!("proposal {id} ({summary}), unless it is completed first"))
            }
            ("policy", false) if change.version > 1 => Some(format!("the pending {}", delayed())),
            ("addition", false) if is_vetoed(change) => {
                Some(format!("the waiting addition {id} of {}", delayed()))
            }
            _ => None,
        }
    };

    let others = waiting.list.changes.iter().filter(|change| change.id != hash.as_bytes()[..]);
    let mut all: Vec<String> = others.filter_map(cancelled).collect();
    let more = all.len().saturating_sub(MAX_NAMED);
    all.truncate(MAX_NAMED);
    if more > 0 {
        all.push(format!("{more} more proposals and additions"));
    }
    if waiting.is_derived || waiting.list.omitted > 0 || waiting.list.store_unavailable {
        all.push("any other proposal, and any waiting addition whose list it changes".to_owned());
    }

    let whose = match waiting.list.approved_requests {
        0 if waiting.is_derived => "all pending requests".to_owned(),
        0 => return all,
        1 => "1 pending request".to_owned(),
        count => format!("{count} pending requests"),
    };
    all.push(format!(
        "the approvals of {whose}, when it takes effect; approvers must approve again"
    ));
    all
}
