//! The known addresses with which the console and the CLI compare a payment's recipients.

use futures_util::future::BoxFuture;
use quorate_policy::{
    chain::Address,
    recipients::{KnownAddress, KnownAddresses},
};
use quorate_proto::{
    limits::MAX_COMPARED_ADDRESSES,
    v1::{
        Failure, KnownAddressEntry, KnownAddressList, KnownAddressQuery,
        recipients_server::Recipients,
    },
};
use tonic::{Request, Response, Status};

use super::{Api, Calls, malformed};

impl Calls {
    /// Finds the wallets, listed addresses and paid addresses that equal or resemble recipients.
    pub fn known_addresses(
        &self,
        recipients: Vec<Address>,
    ) -> BoxFuture<'_, Result<KnownAddresses, Failure>> {
        Box::pin(async move {
            let policy = self.api.active_policy()?;
            self.api.engine.requests.known_addresses(policy.document(), recipients).await
        })
    }
}

fn read_query(query: &KnownAddressQuery) -> Result<Vec<Address>, Failure> {
    if query.addresses.len() > MAX_COMPARED_ADDRESSES {
        let message = format!("the query has more than {MAX_COMPARED_ADDRESSES} addresses");
        return Err(malformed(message, "send them in several calls"));
    }

    let read = |(index, text): (usize, &String)| {
        Address::parse(text).map_err(|_| {
            malformed(
                format!("addresses[{index}] is not an address"),
                "send each address in its canonical spelling",
            )
        })
    };
    query.addresses.iter().enumerate().map(read).collect()
}

#[tonic::async_trait]
impl Recipients for Api {
    async fn find_known_addresses(
        &self,
        request: Request<KnownAddressQuery>,
    ) -> Result<Response<KnownAddressList>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let known = calls.known_addresses(read_query(request.get_ref())?).await?;
        let show = |known: &KnownAddress| KnownAddressEntry {
            address: known.address.to_string(),
            source: known.source.as_str().to_owned(),
            name: known.name.clone(),
        };
        Ok(Response::new(KnownAddressList { entries: known.iter().map(show).collect() }))
    }
}
