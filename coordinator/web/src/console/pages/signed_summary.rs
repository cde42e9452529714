//! A request's transaction summary, and which nodes agree with it.

use quorate_policy::{
    document::address_book::labels::EntryLabel,
    tally::{SummaryComparison, Verdict},
};

use crate::console::{
    display::{Mark, Tone},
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
    pub(super) fn new(t: Text, readings: &SummaryComparison) -> Self {
        let (agreeing, all, differing) =
            (readings.agreeing(), readings.nodes().len(), readings.differing());
        let tone = match differing.is_empty() {
            false => Tone::Bad,
            true if agreeing < all => Tone::Wait,
            true => Tone::Good,
        };

        let nodes = readings.nodes().iter().map(|node| {
            let tone = match node.verdict {
                Verdict::Agrees => Tone::Good,
                Verdict::Differs | Verdict::SetAside => Tone::Bad,
                _ => Tone::Calm,
            };
            Node {
                number: node.node,
                verdict: tone.says(t.name("verdict", node.verdict.as_str())),
                signed: node
                    .signed
                    .as_ref()
                    .map(|it| format!("{}\nsignature: {}", it.text(), hex::encode(it.signature()))),
            }
        });

        let named = t.list(differing.iter().map(|node| t.one("nodes.node", node)));
        Self {
            verdict: Some(tone.says(t.fill("request.agree", &[&agreeing, &all]))),
            alert: (!differing.is_empty()).then(|| match readings.allow_approval() {
                true => t.one("request.outvoted", named),
                false => t.one("request.differs", named),
            }),
            headlines: readings.lines().headlines().to_vec(),
            details: readings.lines().details().to_vec(),
            labels: readings.labels().to_vec(),
            nodes: nodes.collect(),
            allows_approval: readings.allow_approval(),
        }
    }
}
