//! The reply to signatures that were sent: what is installed, and who must still sign the rest.

use quorate_client::{Client, Error, stops::confirm_document};
use quorate_node_cli::clock::now_ms;
use quorate_policy::{records::RecordId, statement::Statement};
use quorate_proto::v1::{NodePolicy, ProposalOutcome, WaitingItem};
use serde_json::{Value, json};

use crate::{
    fail::{Exit, Fail},
    output::{Reply, printable},
    verbs::{
        freeze::hint_document_bypass,
        policy::{confirm_tightening, node_lines, node_objects, review::Review},
        waiting::{self, is_collecting, short_id},
    },
};

struct Outcome {
    change: WaitingItem,
    nodes: Vec<NodePolicy>,
    /// The JSON fields of the review, if the change was reviewed on this machine.
    review: Option<[(&'static str, Value); 3]>,
    /// Whether the review found a tightening.
    is_tightening: bool,
}

impl Outcome {
    fn refusals(&self) -> usize {
        self.nodes.iter().filter(|node| node.failure.is_some()).count()
    }

    fn lines(&self, now_ms: u64) -> String {
        let change = &self.change;
        let is_accepted = change.missing.is_empty() && self.refusals() <= self.nodes.len() / 2;
        let state = if is_collecting(change) {
            "open"
        } else if change.effective_ms <= now_ms && is_accepted {
            "in force"
        } else {
            "installed"
        };

        let summary = printable(&change.summary);
        let mut text = format!("proposal {} is {state}: {summary}\n", short_id(change));
        text.extend(waiting::progress(change).iter().map(|line| format!("  {line}\n")));
        text.push_str(&node_lines(&self.nodes));
        text
    }

    /// `proposal sign --yes` trusts a whole id, so this returns one only if it was computed here.
    fn id_to_sign(&self) -> String {
        if self.review.is_some() { hex::encode(&self.change.id) } else { short_id(&self.change) }
    }

    fn into_object(self) -> Value {
        let mut object = waiting::object(&self.change);
        if let Value::Object(fields) = &mut object {
            let review = self.review.into_iter().flatten();
            fields.extend(review.map(|(name, value)| (name.to_owned(), value)));
            fields.insert("nodes".to_owned(), node_objects(&self.nodes));
        }
        object
    }
}

/// The latest state of each proposal that a subcommand has signed.
#[derive(Default)]
pub(super) struct Outcomes {
    sent: Vec<Outcome>,
    /// The first stop that the nodes did not confirm. It must not keep later ones from being sent.
    unconfirmed: Option<Fail>,
}

impl Outcomes {
    /// Records the coordinator's answer to a consent, and has the nodes confirm a stop that it
    /// completes. A refusal names the proposals that were sent before it.
    pub(super) async fn add(
        &mut self,
        client: &Client,
        consent: Option<&Statement>,
        answer: Result<ProposalOutcome, Error>,
        review: Option<&Review>,
    ) -> Result<(), Fail> {
        let outcome = answer.map_err(|error| {
            let mut fail = Fail::from(error);
            if !self.sent.is_empty() {
                let sent =
                    Vec::from_iter(self.sent.iter().map(|sent| short_id(&sent.change))).join(" ");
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

        let mut nodes = outcome.nodes;
        if let Some(Statement::Policy(consent)) = consent
            && !is_collecting(&change)
        {
            let id = RecordId::from_bytes(consent.policy);
            let confirmed = if review.is_some_and(Review::is_removal) {
                let confirmed = confirm_document(client, id, &mut nodes).await;
                confirmed.map_err(|error| hint_document_bypass(error.into()))
            } else {
                confirm_tightening(client, id, consent.version, &mut nodes).await
            };
            self.unconfirmed = self.unconfirmed.take().or_else(|| confirmed.err());
        }

        self.sent.retain(|earlier| earlier.change.id != change.id);
        let is_tightening = review.is_some_and(Review::is_tightening);
        self.sent.push(Outcome {
            change,
            nodes,
            review: review.map(Review::fields),
            is_tightening,
        });
        Ok(())
    }

    /// Returns whether the change that a statement consents to is recorded as complete.
    pub(super) fn is_installed(&self, statement: &Statement) -> bool {
        let changes = self.sent.iter().map(|outcome| &outcome.change);
        changes.filter(|change| !is_collecting(change)).any(|change| match statement {
            Statement::Policy(consent) => change.id == consent.policy[..],
            Statement::Lift(_) | Statement::Unfreeze(_) => change.kind == "unfreeze",
            _ => false,
        })
    }

    pub(super) fn reply(self) -> Result<Reply, Fail> {
        if let Some(fail) = self.unconfirmed {
            return Err(fail);
        }

        let now_ms = now_ms()?;
        let mut exit = Exit::Done;
        let mut text = String::new();
        let mut objects = Vec::new();
        let mut open = Vec::new();
        for outcome in self.sent {
            text.push_str(&outcome.lines(now_ms));
            if outcome.change.kind == "policy" && outcome.refusals() > 0 {
                exit = Exit::CheckFailed;
            }
            if is_collecting(&outcome.change) {
                open.push(outcome.id_to_sign());
                // Only the coordinator says that signatures are missing, so this is no success.
                if outcome.is_tightening && exit == Exit::Done {
                    exit = Exit::Waiting;
                }
            }
            objects.push(outcome.into_object());
        }

        let mut next = None;
        if !open.is_empty() {
            let command = format!("quorate proposal sign {}", open.join(" "));
            text.push_str(&format!("the next signer runs:\n  {command}\n"));
            next = Some(command);
        }
        let json = json!({"proposals": objects, "complete": open.is_empty(), "next": next});
        Ok(Reply::new(text, json).exit(exit))
    }
}
