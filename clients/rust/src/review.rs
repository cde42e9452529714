//! Review of a request by an approver: fetch its bytes, decode them locally, and sign a decision.

use quorate_policy::{
    approval::{Approval, Decision},
    chain::Chain,
    cluster::{ClusterFile, MAX_NODES},
    context::{DecodeContext, SummaryVersion},
    decode::request::decode_payload,
    document::{Document, PolicyHash},
    family::WalletRef,
    intent::Intent,
    lifetime::has_open_ended_wait,
    reading::{
        SignedNodeSummary, TransactionSummary,
        summary::{Summaries, Summary, details, version_of},
    },
    statement::{Statement, StatementHeader},
    tally::SummaryComparison,
    transaction::Transaction,
};

use crate::{
    admin::Wallet,
    connect::Client,
    error::{Error, Fix, Stop},
    requests::query,
    status::{Needs, RequestId, Status},
    verify::own_intent,
};

const POLICY_NEEDED: &str = "this program cannot parse the policy, which the summary of this request needs; upgrade it, or enable the client's default features";

/// A locally decoded request.
#[derive(Clone, Debug)]
pub struct Review {
    status: Status,
    intent: Intent,
    policy: [u8; 32],
    summaries: Summaries,
    readings: Option<SummaryComparison>,
    /// The cluster file without the nodes that the policy has retired.
    cluster: ClusterFile,
    /// Whether the policy has hours, or a delay that runs from approval.
    has_open_ended_wait: bool,
    /// Whether this program could parse the policy. If not, its lines may lack the policy's names.
    knows_policy: bool,
}

impl Review {
    /// The lines that a decision signs, rendered locally from the raw transaction: the details, and
    /// also the headlines if the nodes were asked and do not dispute them.
    #[must_use]
    pub fn lines(&self) -> &[String] {
        if self.readings.as_ref().is_some_and(SummaryComparison::sign_headlines) {
            self.rendered().all()
        } else {
            self.rendered().details()
        }
    }

    /// The locally rendered headlines and details, regardless of which lines a decision signs.
    #[must_use]
    pub const fn rendered(&self) -> &TransactionSummary {
        &self.summaries.v2.lines
    }

    /// The comparison with the nodes' signed transaction summaries; present after
    /// [`Client::review_with_readings`].
    #[must_use]
    pub const fn readings(&self) -> Option<&SummaryComparison> {
        self.readings.as_ref()
    }

    /// Checks that the nodes' summaries allow an approval. A rejection does not need this check.
    ///
    /// # Errors
    /// [`Stop::Security`] with the nodes whose summary differs from the local one. [`Fix::Malformed`]
    /// instead if this program cannot parse the policy, because the nodes may then be right.
    pub fn check_agreement(&self) -> Result<(), Error> {
        let Some(readings) = &self.readings else {
            return Ok(());
        };
        let Some(message) = readings.objection() else {
            return Ok(());
        };
        if !self.knows_policy {
            return Err(Fix::Malformed { message: POLICY_NEEDED.to_owned() }.into());
        }

        let culprits = readings.differing().into_iter().map(u32::from).collect();
        Err(Stop::Security { message, culprits }.into())
    }

    /// The transaction, as decoded locally.
    #[doc(hidden)]
    #[must_use]
    pub const fn transaction(&self) -> &Transaction {
        &self.summaries.v2.transaction
    }

    /// The latest time at which the request's delay can end, in Unix milliseconds.
    #[doc(hidden)]
    #[must_use]
    pub fn delay_end_ms(&self) -> u64 {
        delay_end_ms(&self.intent, self.status.needs.as_ref(), self.has_open_ended_wait)
    }

    /// The intent.
    #[must_use]
    pub const fn intent(&self) -> &Intent {
        &self.intent
    }

    /// The hash of the policy that a decision applies to, computed locally from the document.
    #[must_use]
    pub const fn policy(&self) -> &[u8; 32] {
        &self.policy
    }

    /// The request's status, as the coordinator reported it.
    #[must_use]
    pub const fn status(&self) -> &Status {
        &self.status
    }

    /// The statement that a decision signs.
    #[must_use]
    pub fn statement(&self, common: StatementHeader, decision: Decision) -> Statement {
        Statement::Approval(Approval::new(
            common,
            &self.intent,
            self.policy,
            decision,
            self.lines().to_vec(),
        ))
    }

    /// Checks that an approval signed elsewhere covers exactly this review.
    ///
    /// # Errors
    /// [`Stop::WrongAnswer`] naming the field that differs.
    pub fn matches(&self, approval: &Approval) -> Result<(), Error> {
        self.summaries
            .check(approval, &self.intent, &self.policy)
            .map(drop)
            .map_err(|e| Stop::WrongAnswer { message: e.to_string() }.into())
    }
}

/// Returns the latest time at which a request's delay can end, in Unix milliseconds.
#[doc(hidden)]
#[must_use]
pub fn delay_end_ms(intent: &Intent, needs: Option<&Needs>, has_open_ended_wait: bool) -> u64 {
    // Such a wait has no known end until the last approval has arrived.
    if has_open_ended_wait {
        return intent.expires_ms;
    }
    // The coordinator reports the delay, so the signed expiry of the request bounds it.
    needs.map_or(0, |needs| needs.not_before_ms).min(intent.expires_ms)
}

/// Renders the details without the policy. If they need it, an approval of them is refused.
fn without_policy(wallet: &Wallet, intent: &Intent) -> Result<Summaries, Error> {
    let chain = Chain::parse(&wallet.chain).map_err(undecodable)?;
    let context = DecodeContext::without_policy(SummaryVersion::V2);
    let sender = WalletRef { chain, keys: wallet, path: wallet.path.indices(), context };
    let transaction = decode_payload(&sender, &intent.raw_tx).map_err(undecodable)?;
    let lines = details(intent, &transaction, SummaryVersion::V2);
    Ok(Summaries { v1: None, v2: Summary { transaction, lines } })
}

fn undecodable(why: impl core::fmt::Display) -> Error {
    Error::wrong_answer(format_args!("failed to decode the transaction: {why}"))
}

impl Client {
    /// Fetches a request's raw bytes and the active policy, and decodes both locally. No node is
    /// queried, and a decision signs only the details.
    ///
    /// # Errors
    /// [`Error::Stop`] if the coordinator's data is inconsistent. Do not sign such a request.
    pub async fn review(&self, id: RequestId) -> Result<Review, Error> {
        let status = self.status(id).await?;
        let signed = own_intent(id, &status)?;
        let intent = signed.intent().clone();
        if intent.cluster_id != self.cluster_id() {
            return Err(Error::wrong_answer("the intent is for another cluster"));
        }

        let wallet = self.reported_wallet(&intent.wallet).await?;
        let info = self.policy(0).await?;
        let policy = *PolicyHash::of(&info.document).as_bytes();
        if policy[..] != info.hash[..] {
            return Err(Error::wrong_answer("the policy document does not match its stated hash"));
        }

        // A client that is older than the policy, or built without one of its chains or key types,
        // cannot parse the policy to get its names.
        let document = Document::parse(&info.document);
        let knows_policy = document.is_ok();
        let has_open_ended_wait = document.as_ref().is_ok_and(has_open_ended_wait);
        let (summaries, cluster) = match document {
            Ok(document) => (
                Summaries::new(&document, &intent, &wallet).map_err(undecodable)?,
                document.without_retired_nodes(self.cluster()),
            ),
            Err(_) => (without_policy(&wallet, &intent)?, self.cluster().clone()),
        };

        Ok(Review {
            status,
            intent,
            policy,
            summaries,
            readings: None,
            cluster,
            has_open_ended_wait,
            knows_policy,
        })
    }

    /// Like [`Self::review`], and also fetches each node's signed transaction summary, verifies it
    /// against the cluster file and compares it with the local one. Call
    /// [`Review::check_agreement`] before approving.
    ///
    /// # Errors
    /// As [`Self::review`]. A differing or missing summary is not an error here.
    pub async fn review_with_readings(&self, id: RequestId) -> Result<Review, Error> {
        let mut review = self.review(id).await?;
        let list = self.call_readings(query(id)).await?;
        let verified = list.readings.iter().take(MAX_NODES).filter_map(|one| {
            SignedNodeSummary::verify(
                self.cluster(),
                id.as_bytes(),
                one.text.as_bytes(),
                &one.signature,
            )
        });
        let verified: Vec<SignedNodeSummary> = verified
            .filter(|signed| version_of(signed.reading().lines()) == SummaryVersion::V2)
            .collect();

        let lines = review.rendered().clone();
        review.readings = Some(SummaryComparison::compare(
            &review.cluster,
            PolicyHash::from_bytes(review.policy),
            lines,
            &verified,
            // The coordinator can be trusted on this, since it could equally have omitted the
            // summary.
            |node| list.set_aside.contains(&node.into()),
        ));
        Ok(review)
    }
}
