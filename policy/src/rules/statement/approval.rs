//! An approver's vote on one intent, bound to everything that determines its effect.
//!
//! An *intent* is a request as its initiator signed it. The vote names the intent and the policy,
//! and contains the lines that the approver saw. A verifier renders those lines itself, so a vote
//! on a misleading description does not count.

use super::text::{NOTE, TextReader, TextWriter, parse_hex};
use super::{StatementError, StatementHeader};
use crate::base::digest::{self, Tag};
use crate::base::time::format_utc;
use crate::base::wallet_selector::WalletSelector;
use crate::chains::intent::Intent;

/// An approver's decision. A rejection ends the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Decision {
    /// Approve the request.
    Approve,
    /// Reject the request.
    Reject,
}

impl Decision {
    /// `approve` or `reject`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Approve => "approve",
            Self::Reject => "reject",
        }
    }

    fn parse(text: &str) -> Result<Self, StatementError> {
        match text {
            "approve" => Ok(Self::Approve),
            "reject" => Ok(Self::Reject),
            _ => Err(StatementError::BadValue { key: "decision" }),
        }
    }
}

/// The body of an approval statement. The approver renders its lines locally from the raw
/// transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Approval {
    /// Cluster, person, credential, nonce, times.
    pub common: StatementHeader,
    /// The intent digest.
    pub request: [u8; 32],
    /// The vote.
    pub decision: Decision,
    /// The hash of the policy that the vote applies to.
    pub policy: [u8; 32],
    /// The tagged hash of the lines; [`Approval::new`] computes it.
    pub display: [u8; 32],
    /// The request's [`Intent::wallet`].
    pub wallet: String,
    /// The lines shown to the approver.
    pub lines: Vec<String>,
}

/// Error for an approval that does not match the request as rendered locally, regardless of who
/// signed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the approval was given for a different {field}")]
pub struct Mismatch {
    /// `cluster`, `request`, `policy`, `wallet` or `display`.
    pub field: &'static str,
}

impl Approval {
    /// Creates the vote of an approver who was shown `lines` (see [`summary_lines`]).
    #[must_use]
    pub fn new(
        common: StatementHeader,
        intent: &Intent,
        policy: [u8; 32],
        decision: Decision,
        lines: Vec<String>,
    ) -> Self {
        Self {
            common,
            request: intent.digest(),
            decision,
            policy,
            display: display_digest(&lines),
            wallet: intent.wallet.clone(),
            lines,
        }
    }

    /// Checks that the vote is for this intent and policy, and covers exactly the locally rendered
    /// lines.
    ///
    /// # Errors
    /// [`Mismatch`] names the first field that differs.
    pub fn check(
        &self,
        intent: &Intent,
        policy: &[u8; 32],
        own_lines: &[String],
    ) -> Result<(), Mismatch> {
        let fields = [
            ("cluster", self.common.cluster == intent.cluster_id),
            ("request", self.request == intent.digest()),
            ("policy", self.policy == *policy),
            ("wallet", self.wallet == intent.wallet),
            ("display", self.lines == own_lines && self.display == display_digest(own_lines)),
        ];
        match fields.into_iter().find(|(_, equal)| !equal) {
            None => Ok(()),
            Some((field, _)) => Err(Mismatch { field }),
        }
    }

    pub(crate) fn write(&self, writer: TextWriter) -> TextWriter {
        writer
            .line("request", &hex::encode(self.request))
            .line("decision", self.decision.as_str())
            .line("policy", &hex::encode(self.policy))
            .line("display", &hex::encode(self.display))
            .line("wallet", &self.wallet)
    }

    pub(crate) fn write_lines(&self, writer: TextWriter) -> TextWriter {
        self.lines.iter().fold(writer, |writer, line| writer.line("line", line))
    }

    pub(crate) fn read(
        cluster: String,
        reader: &mut TextReader<'_>,
    ) -> Result<Self, StatementError> {
        let request = parse_hex("request", reader.value("request")?)?;
        let decision = Decision::parse(reader.value("decision")?)?;
        let policy = parse_hex("policy", reader.value("policy")?)?;
        let display = parse_hex("display", reader.value("display")?)?;
        let wallet = reader.value("wallet")?.to_owned();
        WalletSelector::parse(&wallet).map_err(|_| StatementError::BadValue { key: "wallet" })?;
        let common = StatementHeader::read(cluster, reader)?;
        let lines = reader.values("line")?;

        if display != display_digest(&lines) {
            return Err(StatementError::BadValue { key: "display" });
        }
        Ok(Self { common, request, decision, policy, display, wallet, lines })
    }
}

/// The tagged hash of the lines an approver was shown.
#[must_use]
pub fn display_digest(lines: &[String]) -> [u8; 32] {
    digest::hash_list(Tag::DISPLAY, lines)
}

/// Builds the lines that an approver sees and an approval carries: initiator, wallet, expiry, the
/// transaction's effects (`rendering`, from the chain's decoder) and the note. These are the
/// details of version 1 of the summary.
#[must_use]
pub fn summary_lines(intent: &Intent, rendering: &[String]) -> Vec<String> {
    details_on(intent, &intent.chain, rendering)
}

/// Like [`summary_lines`], with this name for the chain.
pub(crate) fn details_on(intent: &Intent, network: &str, rendering: &[String]) -> Vec<String> {
    let mut lines = vec![
        format!("initiator {} asks wallet {} on {network}", intent.initiator, intent.wallet),
        format!("request valid until {}", format_utc(intent.expires_ms)),
    ];
    lines.extend(rendering.iter().cloned());
    if !intent.note.is_empty() {
        lines.push(format!("{NOTE}{}", intent.note));
    }
    lines
}
