//! For approvers: fetch the bytes, decode them here, see, then decide.

use quorate_policy::{
    approval::{Approval, Decision},
    cluster::MAX_NODES,
    document::{Document, PolicyHash},
    intent::Intent,
    reading::{Lines, Readings, SignedReading},
    statement::{Common, Statement},
};

use crate::{
    connect::Client,
    error::{Error, Stop},
    requests::query,
    status::{RequestId, Status},
    verify::own_intent,
};

/// A request as this machine decoded it.
#[derive(Clone, Debug)]
pub struct Review {
    status: Status,
    intent: Intent,
    policy: [u8; 32],
    lines: Lines,
    readings: Option<Readings>,
}

impl Review {
    /// What the approver has to read, and a decision signs: rendered here from the raw transaction.
    #[must_use]
    pub fn lines(&self) -> &[String] {
        let readings = self.readings.as_ref();
        readings.map_or_else(|| self.lines.details(), Readings::to_sign)
    }

    /// Headlines and details as rendered here, whichever of them a decision signs.
    #[must_use]
    pub const fn rendered(&self) -> &Lines {
        &self.lines
    }

    /// Which nodes read the same, as verified here; present after [`Client::review_with_readings`].
    #[must_use]
    pub const fn readings(&self) -> Option<&Readings> {
        self.readings.as_ref()
    }

    /// Whether the readings allow an approval. A rejection needs no such check.
    ///
    /// # Errors
    /// [`Stop::Security`] with the nodes that read something else than this machine.
    pub fn check_agreement(&self) -> Result<(), Error> {
        let Some(readings) = &self.readings else {
            return Ok(());
        };
        readings.objection().map_or(Ok(()), |message| {
            let culprits = readings.differing().into_iter().map(u32::from).collect();
            Err(Stop::Security { message, culprits }.into())
        })
    }

    /// The intent.
    #[must_use]
    pub const fn intent(&self) -> &Intent {
        &self.intent
    }

    /// The hash of the policy under which a decision counts, computed here from the document.
    #[must_use]
    pub const fn policy(&self) -> &[u8; 32] {
        &self.policy
    }

    /// What the coordinator said about the request.
    #[must_use]
    pub const fn status(&self) -> &Status {
        &self.status
    }

    /// The statement that a decision signs.
    #[must_use]
    pub fn statement(&self, common: Common, decision: Decision) -> Statement {
        Statement::Approval(Approval::new(
            common,
            &self.intent,
            self.policy,
            decision,
            self.lines().to_vec(),
        ))
    }

    /// Whether a statement that was signed elsewhere decides exactly what is shown here.
    ///
    /// # Errors
    /// [`Stop::WrongAnswer`] naming the field that differs.
    pub fn matches(&self, approval: &Approval) -> Result<(), Error> {
        self.lines
            .check(approval, &self.intent, &self.policy)
            .map_err(|e| Stop::WrongAnswer { message: e.to_string() }.into())
    }
}

impl Client {
    /// Fetches a request's raw bytes and the active policy, and decodes both here. No node is asked, and a decision signs the details alone.
    ///
    /// # Errors
    /// [`Error::Stop`] when the coordinator's bytes do not fit together: nobody should sign such a request.
    pub async fn review(&self, id: RequestId) -> Result<Review, Error> {
        let status = self.status(id).await?;
        let signed = own_intent(id, &status)?;
        let intent = signed.intent().clone();
        if intent.cluster_id != self.cluster_id() {
            return Err(Error::wrong_answer("the intent is for another cluster"));
        }
        let wallet = self.wallet(&intent.wallet).await?;
        let transaction = wallet.decode(&intent.raw_tx).map_err(|e| {
            Error::wrong_answer(format_args!("the transaction does not decode here: {e}"))
        })?;
        let info = self.policy(0).await?;
        let policy = *PolicyHash::of(&info.document).as_bytes();
        if policy[..] != info.hash[..] {
            return Err(Error::wrong_answer(
                "the policy document has another hash than the one stated",
            ));
        }
        // A client that is older than the policy, or built without one of its chains or kinds of key, cannot read its names.
        let lines = match Document::parse(&info.document) {
            Ok(document) => Lines::new(&document, &intent, &transaction),
            Err(_) => Lines::without_headlines(&intent, &transaction),
        };
        Ok(Review { status, intent, policy, lines, readings: None })
    }

    /// As [`Self::review`], with what each node has signed that it reads: verified by this client's cluster file, and compared with
    /// what was decoded here. Call [`Review::check_agreement`] before anybody approves.
    ///
    /// # Errors
    /// As [`Self::review`]. A node that differs or is silent is no error here.
    pub async fn review_with_readings(&self, id: RequestId) -> Result<Review, Error> {
        let mut review = self.review(id).await?;
        let list = self.call_readings(query(id)).await?;
        let verified = list.readings.iter().take(MAX_NODES).filter_map(|one| {
            SignedReading::verify(
                self.cluster(),
                id.as_bytes(),
                one.text.as_bytes(),
                &one.signature,
            )
        });
        review.readings = Some(Readings::compare(
            self.cluster(),
            PolicyHash::from_bytes(review.policy),
            review.lines.clone(),
            &verified.collect::<Vec<_>>(),
            // The coordinator's word is enough for this: it could as well have left the reading out.
            |node| list.set_aside.contains(&node.into()),
            list.sign_headlines,
        ));
        Ok(review)
    }
}
