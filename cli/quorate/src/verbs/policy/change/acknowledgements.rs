//! `quorate policy acknowledgements`: chooses the quorum that acknowledges each transfer.

use quorate_policy::transfers::rounds::acknowledgement_quorum;
use quorate_policy_editors::acknowledgements::Acknowledgements;

use super::Change;
use crate::{
    args::change::PolicyAcknowledgementsArgs, context::Context, fail::Fail, output::Reply,
};

pub(in crate::verbs) async fn run(
    context: &Context,
    args: &PolicyAcknowledgementsArgs,
) -> Result<Reply, Fail> {
    let change = Change::open(context, &args.change).await?;
    let edited = Acknowledgements::from(args.quorum).apply(&change.draft)?;
    change.finish(context, &args.change, edited).await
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
