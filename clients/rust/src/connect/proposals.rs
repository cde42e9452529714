//! Proposals, for which the coordinator collects signatures, and the list of waiting changes.

use quorate_policy::{document::PolicyHash, statement::SignedStatement};
use quorate_proto::v1::{self, proposals_client::ProposalsClient};
use tonic::{Response, Status, transport::Channel};

use super::{Client, MAX_RESPONSE_BYTES};
use crate::{admin::encode, error::Error};

impl Client {
    fn proposals_service(&self) -> ProposalsClient<Channel> {
        ProposalsClient::new(self.channel.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES)
    }

    async fn call_proposals<T, F>(
        &self,
        call: impl FnOnce(ProposalsClient<Channel>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.with_timeout(call(self.proposals_service())).await
    }

    /// Proposes a policy version or an address-book addition, with one or more consents. The
    /// coordinator keeps them, and installs the document once its quorum is complete. A client
    /// certificate is sufficient.
    ///
    /// # Errors
    /// The document is invalid, a signature does not count, another version is pending, or the
    /// coordinator is unavailable.
    pub async fn open_proposal(
        &self,
        document: &[u8],
        consents: &[SignedStatement],
    ) -> Result<v1::ProposalOutcome, Error> {
        let signed =
            v1::InstallPolicy { document: document.to_vec().into(), signatures: encode(consents) };
        self.call_proposals(|mut api| async move { api.open_proposal(signed).await }).await
    }

    /// Fetches the open proposal whose id starts with these hexadecimal digits, and checks that the
    /// id is the hash of the document. An unfreeze has no document. Everything else in the response
    /// is the coordinator's claim.
    ///
    /// # Errors
    /// No proposal or several match, the response is wrong, or the coordinator is unavailable.
    pub async fn proposal(&self, id_prefix: &str) -> Result<v1::ProposalDocument, Error> {
        let query = v1::ProposalQuery { id_prefix: id_prefix.to_owned() };
        let found =
            self.call_proposals(|mut api| async move { api.get_proposal(query).await }).await?;
        let matches = found.change.as_ref().is_some_and(|change| {
            let has_hash = match change.kind.as_str() {
                "unfreeze" => found.document.is_empty(),
                _ => change.id == PolicyHash::of(&found.document).as_bytes()[..],
            };
            has_hash && hex::encode(&change.id).starts_with(&id_prefix.to_ascii_lowercase())
        });
        if !matches {
            return Err(Error::wrong_answer("the proposal does not match the requested id"));
        }
        Ok(found)
    }

    /// Adds a consent to the proposal that it names. The last one installs the change.
    ///
    /// # Errors
    /// The proposal is not open, the signature does not count, or the coordinator is unavailable.
    pub async fn sign_proposal(
        &self,
        consent: &SignedStatement,
    ) -> Result<v1::ProposalOutcome, Error> {
        let signed = v1::ProposalStatement { statement: consent.encode().into() };
        self.call_proposals(|mut api| async move { api.sign_proposal(signed).await }).await
    }

    /// Discards a proposal. `cancel` is its author's cancel statement, with the proposal's id as
    /// `request`.
    ///
    /// # Errors
    /// The signer is not the author, somebody else has signed, or the coordinator is unavailable.
    pub async fn discard_proposal(&self, cancel: &SignedStatement) -> Result<(), Error> {
        let signed = v1::ProposalStatement { statement: cancel.encode().into() };
        let call = self.call_proposals(|mut api| async move { api.discard_proposal(signed).await });
        call.await.map(drop)
    }

    /// Lists the changes that wait for signatures or for their delay, or only the proposals that
    /// `signer` can still sign. Returns `None` from an offline client. The list is the
    /// coordinator's claim and is not verified.
    ///
    /// # Errors
    /// [`Error::Retry`] if the coordinator is unreachable.
    pub async fn waiting_changes(
        &self,
        signer: Option<&str>,
    ) -> Result<Option<v1::WaitingList>, Error> {
        if self.saved().is_some() {
            return Ok(None);
        }
        let query = v1::WaitingQuery { signer: signer.unwrap_or_default().to_owned() };
        self.call_proposals(|mut api| async move { api.list_waiting(query).await }).await.map(Some)
    }
}
