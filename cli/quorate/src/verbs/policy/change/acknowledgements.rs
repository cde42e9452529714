//! `quorate policy acknowledgements`: chooses the quorum that acknowledges each transfer.

use quorate_policy::transfers::rounds::acknowledgement_quorum;

use super::{
    Draft,
    editor::{Editor, string},
};
use crate::{
    args::change::{Acknowledgements, PolicyAcknowledgementsArgs},
    context::Context,
    fail::Fail,
    output::Reply,
};

const KEY: &str = "acknowledgements";

pub(in crate::verbs) async fn run(
    context: &Context,
    args: &PolicyAcknowledgementsArgs,
) -> Result<Reply, Fail> {
    let draft = Draft::open(context, &args.change).await?;
    draft.require_current_schema()?;
    let edited = draft.edit(|editor| match args.quorum {
        Acknowledgements::Majority if !draft.document.accepts_majority() => accept_majority(editor),
        Acknowledgements::Strict if draft.document.accepts_majority() => {
            editor.set(editor.root().key("ledger"), KEY, &string("strict"))
        }
        _ => Ok(()),
    })?;
    draft.finish(context, &args.change, edited, Vec::new()).await
}

/// Writes `acknowledgements = "majority"` into `[ledger]`.
pub(super) fn accept_majority(editor: &mut Editor<'_>) -> Result<(), Fail> {
    let root = editor.root();
    let value = string("majority");
    match root.key("ledger") {
        ledger if ledger.exists() => editor.set(ledger, KEY, &value),
        _ => editor.set(root, "ledger", &format!("{{ {KEY} = {value} }}")),
    }
}

/// Returns a warning if strict transfers need all of these quota holders. `majority_command` is the
/// command that chooses a majority instead.
pub(in crate::verbs) fn no_spare_warning(
    holders: usize,
    threshold: u16,
    majority_command: &str,
) -> Option<String> {
    if acknowledgement_quorum(holders, threshold, true) < holders {
        return None;
    }

    let enough = threshold.saturating_add(2);
    let mut warning = format!(
        "no node is spare: each transfer needs all {holders} quota holders, and waits while one is away; to keep paying, use {enough} nodes (`quorate node enroll`; see \"Add a node\" in docs/guides/committee.md)"
    );
    if holders > usize::from(threshold) {
        warning.push_str(&format!(
            ", or run `{majority_command}`, after which the relayer, the coordinator and one node together may be able to pay a transfer twice"
        ));
    }
    Some(warning)
}
