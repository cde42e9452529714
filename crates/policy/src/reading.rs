//! What a request says to people, and each node's signed word on what it reads in it.
//!
//! The [`Lines`] of a request are headlines, in the names that the policy gives, and then the details, which follow from the intent alone.
//! A node signs them as a [`Reading`]; [`Readings`] holds those of all nodes against what this side has decoded itself.

mod headlines;
mod labels;
mod signed;
mod tally;
mod units;

pub use self::labels::Labels;
pub use self::signed::{Reading, SignedReading};
pub use self::tally::{NodeReading, Readings, Verdict};
pub(crate) use self::units::grouped;
pub use self::units::{amount_in_words, unit};
use crate::approval::{Approval, Mismatch, summary_lines};
use crate::chain::Chain;
use crate::document::Document;
use crate::intent::Intent;
use crate::statement::MAX_BODY;
use crate::transaction::Transaction;

/// More bytes than an approval or a reading has beside its lines, with every name at its longest.
const HEAD: usize = 704;

/// What approvers are shown of one request under one policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lines {
    all: Vec<String>,
    /// How many of them, from the first, are headlines.
    headlines: usize,
}

impl Lines {
    /// The lines of an intent whose raw bytes decode to `transaction`. Headlines take the room that the details leave in a statement.
    #[must_use]
    pub fn new(document: &Document, intent: &Intent, transaction: &Transaction) -> Self {
        let details = summary_lines(intent, &transaction.rendering);
        let sizes = details.iter().map(|line| signed::size(signed::LINE, line));
        let room = MAX_BODY.saturating_sub(sizes.fold(HEAD, usize::saturating_add));
        let headlines = Chain::parse(&intent.chain).map(|chain| {
            headlines::Names::new(document, chain, intent.created_ms, &transaction.caveats)
                .headlines(&transaction.transfers, room)
        });
        Self::join(headlines.unwrap_or_default(), details)
    }

    /// The details alone, for a side that cannot read the policy or has nobody to show them to.
    #[must_use]
    pub fn without_headlines(intent: &Intent, transaction: &Transaction) -> Self {
        Self::join(Vec::new(), summary_lines(intent, &transaction.rendering))
    }

    fn join(mut all: Vec<String>, details: Vec<String>) -> Self {
        let headlines = all.len();
        all.extend(details);
        Self { all, headlines }
    }

    /// The headlines, then the details.
    #[must_use]
    pub fn all(&self) -> &[String] {
        &self.all
    }

    /// What moves to whom. The first one is about the whole request.
    #[must_use]
    pub fn headlines(&self) -> &[String] {
        self.all.get(..self.headlines).unwrap_or_default()
    }

    /// Everything that the request does, in base units and addresses: see [`summary_lines`].
    #[must_use]
    pub fn details(&self) -> &[String] {
        self.all.get(self.headlines..).unwrap_or_default()
    }

    pub(crate) fn into_details(mut self) -> Vec<String> {
        self.all.split_off(self.headlines)
    }

    /// As [`Approval::check`], for a vote over all lines or over the details alone. The second binds no less: the headlines follow from
    /// the intent and the policy, and it names both.
    ///
    /// # Errors
    /// [`Mismatch`] names the first field that differs.
    pub fn check(
        &self,
        approval: &Approval,
        intent: &Intent,
        policy: &[u8; 32],
    ) -> Result<(), Mismatch> {
        let own = if approval.lines.len() == self.all.len() { self.all() } else { self.details() };
        approval.check(intent, policy, own)
    }

    /// Whether another side's lines are these, as far as this side has rendered them.
    fn confirm(&self, theirs: &Self) -> bool {
        self.details() == theirs.details()
            && (self.headlines == 0 || self.headlines() == theirs.headlines())
    }
}
