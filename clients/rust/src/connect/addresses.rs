//! Calls about the address book and other known addresses.

use quorate_policy::{
    chain::Address, document::address_book::record::RecordKind, records::RecordId,
    statement::SignedStatement,
};
use quorate_proto::v1::{
    self, KnownAddressList, KnownAddressQuery, address_book_client::AddressBookClient,
    recipients_client::RecipientsClient,
};
use tonic::transport::Channel;

use super::{Client, MAX_RESPONSE_BYTES};
use crate::{admin::encode, error::Error, stops::confirm_document};

impl Client {
    fn address_book(&self) -> AddressBookClient<Channel> {
        AddressBookClient::new(self.channel.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES)
    }

    /// Returns a page of the address book, as the coordinator reports it. For the next page, repeat
    /// the query with the page's `next_cursor`.
    ///
    /// # Errors
    /// The query is invalid, or the coordinator is unavailable.
    pub async fn addresses(&self, query: v1::AddressQuery) -> Result<v1::AddressPage, Error> {
        self.with_timeout(self.address_book().list_addresses(query)).await
    }

    /// Compares an unsigned addition with the address book: the entries that it has already, the
    /// removals to restore, and lookalike addresses and labels. Nothing is stored.
    ///
    /// # Errors
    /// The addition is invalid, or the coordinator is unavailable.
    pub async fn review_addition(&self, document: &[u8]) -> Result<v1::AdditionReview, Error> {
        let text = v1::AdditionText { document: document.to_vec().into() };
        self.with_timeout(self.address_book().review_addition(text)).await
    }

    /// Returns the addresses that the coordinator knows, and that equal or resemble one of these.
    ///
    /// # Errors
    /// There are too many addresses, or the coordinator is unavailable.
    #[doc(hidden)]
    pub async fn find_known_addresses(
        &self,
        addresses: &[Address],
    ) -> Result<KnownAddressList, Error> {
        let query =
            KnownAddressQuery { addresses: addresses.iter().map(ToString::to_string).collect() };
        let mut service = RecipientsClient::new(self.channel.clone());
        self.with_timeout(service.find_known_addresses(query)).await
    }

    /// Submits an addition or a removal with all its signatures. A client certificate is
    /// sufficient, and the call is idempotent. A node with a failure in the outcome lacks the record.
    ///
    /// # Errors
    /// The document is invalid, signatures are invalid or missing, or the coordinator is unavailable.
    /// As for a [freeze](Self::freeze), [`Error::Retry`] if the nodes do not confirm a removal.
    pub async fn submit_address_record(
        &self,
        document: &[u8],
        statements: &[SignedStatement],
    ) -> Result<v1::AddressRecordOutcome, Error> {
        let signed = v1::InstallPolicy {
            document: document.to_vec().into(),
            signatures: encode(statements),
        };
        let mut outcome =
            self.with_timeout(self.address_book().submit_address_record(signed)).await?;
        if RecordKind::of(document) == Some(RecordKind::Removal) {
            confirm_document(self, RecordId::of_text(document), &mut outcome.nodes).await?;
        }
        Ok(outcome)
    }

    /// Lists the additions that a person signed and that still wait for their delay.
    ///
    /// # Errors
    /// The coordinator is unavailable.
    pub async fn waiting_additions(&self, signer: &str) -> Result<Vec<v1::WaitingAddition>, Error> {
        let query = v1::WaitingAdditionsQuery { signer: signer.to_owned() };
        let mut service = self.address_book();
        let call = service.list_waiting_additions(query);
        Ok(self.with_timeout(call).await?.additions)
    }
}
