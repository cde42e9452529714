//! Key import: the transport between the dealer and the committee members.
//!
//! The holder of the key runs the protocol itself (`quorate_core::import`). This module only relays
//! signed broadcasts in both directions.

use quorate_proto::v1;

use crate::connect::Client;
use crate::error::Error;

/// A running import.
#[derive(Debug)]
pub struct Import {
    client: Client,
    request_id: [u8; 32],
    /// The first update, buffered because it may already contain a member's broadcast.
    first: Option<v1::DkgProgress>,
    stream: tonic::Streaming<v1::DkgProgress>,
}

impl Client {
    /// Starts an import by announcing the expected key and its dealer to the members.
    ///
    /// # Errors
    /// As [`Client::create_key_on`].
    pub async fn begin_import(&self, request: v1::CreateKeyRequest) -> Result<Import, Error> {
        let mut stream =
            self.call_operator(|mut api| async move { api.create_key(request).await }).await?;
        let first = stream.message().await.map_err(|status| self.status_error(&status))?;
        let closed = || Error::unreachable(self.address(), "the progress stream closed early");
        let first = first.ok_or_else(closed)?;
        if let Some(failure) = &first.failure {
            return Err(Error::from_failure(failure));
        }
        let request_id = <[u8; 32]>::try_from(first.request_id.as_ref())
            .map_err(|_| Error::wrong_answer("the request id has the wrong length"))?;
        Ok(Import { client: self.clone(), request_id, first: Some(first), stream })
    }
}

impl Import {
    /// The import's request id, which the dealer's session needs.
    #[must_use]
    pub const fn request_id(&self) -> [u8; 32] {
        self.request_id
    }

    /// Returns the next update: a stage, or a member's signed broadcast in `said`. Returns `None`
    /// at the end.
    ///
    /// # Errors
    /// [`Error::Stop`] if a member violated the protocol, [`Error::Retry`] if one did not respond.
    pub async fn next(&mut self) -> Result<Option<v1::DkgProgress>, Error> {
        if let Some(first) = self.first.take() {
            return Ok(Some(first));
        }
        let progress = self.stream.message().await;
        let progress = progress.map_err(|status| self.client.status_error(&status))?;
        match progress.as_ref().and_then(|progress| progress.failure.as_ref()) {
            Some(failure) => Err(Error::from_failure(failure)),
            None => Ok(progress),
        }
    }

    /// Relays the dealer's signed broadcast to every member.
    ///
    /// # Errors
    /// [`crate::Fix::Unknown`] when the import is over.
    pub async fn say(&self, envelope: Vec<u8>) -> Result<(), Error> {
        let message = v1::ImportMessage {
            request_id: self.request_id.to_vec().into(),
            attempt: 0,
            envelope: envelope.into(),
        };
        self.client
            .call_operator(|mut api| async move { api.import_message(message).await })
            .await?;
        Ok(())
    }
}
