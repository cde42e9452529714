//! The lines of a request, and which nodes read the same.

use quorate_policy::reading::{Readings, Verdict};

use crate::console::{
    text::Text,
    words::{Mark, Tone},
};

#[derive(Default)]
pub(super) struct Reading {
    pub(super) verdict: Option<Mark>,
    pub(super) alert: Option<String>,
    pub(super) headlines: Vec<String>,
    pub(super) details: Vec<String>,
    pub(super) nodes: Vec<Node>,
    pub(super) allows_approval: bool,
}

pub(super) struct Node {
    pub(super) number: u16,
    pub(super) verdict: Mark,
    /// Its own text, and its signature over it.
    pub(super) signed: Option<String>,
}

impl Reading {
    pub(super) fn new(t: Text, readings: &Readings) -> Self {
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
            nodes: nodes.collect(),
            allows_approval: readings.allow_approval(),
        }
    }

    /// The first headline, cut before an address that ends it. A warning at its end is never set small.
    pub(super) fn headline(&self) -> Option<(&str, &str)> {
        let line = self.headlines.first()?;
        line.split_at_checked(
            line.rfind(" (").filter(|_| line.ends_with(')')).unwrap_or(line.len()),
        )
    }
}
