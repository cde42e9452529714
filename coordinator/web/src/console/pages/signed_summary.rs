//! A request's transaction summary, and which nodes agree with it.

use quorate_policy::{
    document::address_book::labels::EntryLabel,
    tally::{SummaryComparison, Verdict},
};

use crate::console::{
    display::{self, Mark, Tone},
    text::Text,
};

#[derive(Default)]
pub(super) struct SignedSummary {
    pub(super) verdict: Option<Mark>,
    pub(super) alert: Option<String>,
    pub(super) headlines: Vec<String>,
    pub(super) details: Vec<String>,
    /// The recipients' address book entries that a threshold of nodes signed.
    pub(super) labels: Vec<EntryLabel>,
    pub(super) nodes: Vec<Node>,
    pub(super) allows_approval: bool,
}

pub(super) struct Node {
    pub(super) number: u16,
    pub(super) verdict: Mark,
    /// The node's own text, and its signature.
    pub(super) signed: Option<String>,
}

impl SignedSummary {
    pub(super) fn new(t: Text, summaries: &SummaryComparison) -> Self {
        let agreeing = summaries.agreeing();
        let all = summaries.nodes().len();
        let differing = summaries.differing();
        let tone = if !differing.is_empty() {
            Tone::Bad
        } else if agreeing < all {
            Tone::Wait
        } else {
            Tone::Good
        };

        let nodes = summaries.nodes().iter().map(|node| {
            let tone = match node.verdict {
                Verdict::Agrees => Tone::Good,
                Verdict::Differs | Verdict::SetAside => Tone::Bad,
                _ => Tone::Calm,
            };
            Node {
                number: node.node,
                verdict: tone.says(t.name("verdict", node.verdict.as_str())),
                signed: node.signed.as_ref().map(|signed| {
                    format!("{}\nsignature: {}", signed.text(), hex::encode(signed.signature()))
                }),
            }
        });

        let alert_key =
            if summaries.allow_approval() { "request.outvoted" } else { "request.differs" };
        Self {
            verdict: Some(tone.says(t.fill("request.agree", &[&agreeing, &all]))),
            alert: (!differing.is_empty()).then(|| t.one(alert_key, display::nodes(t, &differing))),
            headlines: summaries.lines().headlines().to_vec(),
            details: summaries.lines().details().to_vec(),
            labels: summaries.labels().to_vec(),
            nodes: nodes.collect(),
            allows_approval: summaries.allow_approval(),
        }
    }
}
