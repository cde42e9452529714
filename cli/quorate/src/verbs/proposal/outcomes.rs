//! The reply to signatures that were sent: what is installed, and who must still sign the rest.

use quorate_client::Error;
use quorate_node_cli::clock::now_ms;
use quorate_policy::statement::Statement;
use quorate_proto::v1::{NodePolicy, ProposalOutcome, WaitingItem};
use serde_json::{Value, json};

use crate::{
    fail::{Exit, Fail},
    output::{Reply, printable},
    verbs::{
        policy::{answers, review::Review},
        waiting::{self, is_collecting, short_id},
    },
};

struct Outcome {
    change: WaitingItem,
    nodes: Vec<NodePolicy>,
    /// The JSON fields of the local review; empty if the change was not reviewed here.
    review: Vec<(&'static str, Value)>,
}

/// The latest state of each proposal that a subcommand has signed.
#[derive(Default)]
pub(super) struct Outcomes(Vec<Outcome>);

impl Outcomes {
    /// Records the coordinator's answer. A refusal names the proposals that were sent before it.
    pub(super) fn add(
        &mut self,
        answer: Result<ProposalOutcome, Error>,
        review: Option<&Review>,
    ) -> Result<(), Fail> {
        let outcome = answer.map_err(|error| {
            let mut fail = Fail::from(error);
            if !self.0.is_empty() {
                let sent = Vec::from_iter(self.0.iter().map(|it| short_id(&it.change))).join(" ");
                fail.message.push_str(&format!("; accepted before that: {sent}"));
            }
            fail
        })?;
        let change = outcome.change.unwrap_or_default();
        // Others will sign by this id, so it must not be the coordinator's choice.
        if review.is_some_and(|review| change.id != review.id[..]) {
            let message = "the coordinator answered with the id of another proposal";
            return Err(Fail::new(Exit::Security, message));
        }
        self.0.retain(|earlier| earlier.change.id != change.id);
        let review = review.into_iter().flat_map(Review::fields).collect();
        self.0.push(Outcome { change, nodes: outcome.nodes, review });
        Ok(())
    }

    /// Returns whether the change that a statement consents to is recorded as complete.
    pub(super) fn is_installed(&self, statement: &Statement) -> bool {
        let mut complete = self.0.iter().map(|it| &it.change).filter(|it| !is_collecting(it));
        complete.any(|change| match statement {
            Statement::Policy(consent) => change.id == consent.policy[..],
            Statement::Lift(_) | Statement::Unfreeze(_) => change.kind == "unfreeze",
            _ => false,
        })
    }

    pub(super) fn reply(self) -> Result<Reply, Fail> {
        let (now_ms, mut exit) = (now_ms()?, Exit::Done);
        let (mut text, mut objects, mut open) = (String::new(), Vec::new(), Vec::new());
        for Outcome { change, nodes, review } in self.0 {
            let refusals = nodes.iter().filter(|node| node.failure.is_some()).count();
            let is_accepted = change.missing.is_empty() && refusals <= nodes.len() / 2;
            let state = match change.effective_ms {
                0 => "open",
                ms if ms <= now_ms && is_accepted => "in force",
                _ => "installed",
            };
            let (id, summary) = (short_id(&change), printable(&change.summary));
            text.push_str(&format!("proposal {id} is {state}: {summary}\n"));
            text.extend(waiting::progress(&change).iter().map(|line| format!("  {line}\n")));

            let (node_lines, node_objects) = answers(&nodes);
            text.push_str(&node_lines);
            if change.kind == "policy" && nodes.iter().any(|node| node.failure.is_some()) {
                exit = Exit::CheckFailed;
            }

            // `proposal sign --yes` trusts a whole id, so print one only if it was computed here.
            let id = if review.is_empty() { id } else { hex::encode(&change.id) };
            let mut object = waiting::object(&change);
            if let Value::Object(fields) = &mut object {
                let added = review.into_iter().chain([("nodes", node_objects.into())]);
                fields.extend(added.map(|(name, value)| (name.to_owned(), value)));
            }
            objects.push(object);
            open.extend(is_collecting(&change).then_some(id));
        }

        let next = (!open.is_empty()).then(|| format!("quorate proposal sign {}", open.join(" ")));
        text.extend(next.iter().map(|next| format!("the next signer runs:\n  {next}\n")));
        let json = json!({"proposals": objects, "complete": next.is_none(), "next": next});
        Ok(Reply::new(text, json).exit(exit))
    }
}
