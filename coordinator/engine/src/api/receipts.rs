//! The gRPC service `Receipts`: the governance records that allowed a past payment. They reveal
//! nothing that an admitted caller cannot read in the address book and the policy versions.

use std::fmt::Display;

use prost::bytes::Bytes;
use quorate_policy::{
    chain::{Address, Asset, Chain},
    document::address_list::ListId,
    evaluate::destinations::ListDestination,
    records::{
        GovernanceRecord, RecordId,
        addresses::{EntryId, MAX_SEARCHED_DESTINATIONS},
    },
    statement::SignedStatement,
};
use quorate_proto::v1::{
    self, EntryPosition, EntryPositions, EntrySearch, Failure, FailureCode, SignedRecord,
    SignedRecordQuery, receipts_server::Receipts,
};
use tonic::{Request, Response, Status};

use super::Api;

fn malformed(message: impl Display) -> Failure {
    Failure::new(FailureCode::Malformed, format!("invalid query for a receipt: {message}"))
        .hint("use `quorate receipt get` of the coordinator's build")
}

fn read_destination(given: v1::ListDestination) -> Result<ListDestination, Failure> {
    Ok(ListDestination {
        to: Address::parse(&given.to).map_err(malformed)?,
        chain: Chain::parse(&given.chain).map_err(malformed)?,
        asset: Asset::parse(&given.asset).map_err(malformed)?,
        list: ListId::parse(&given.list).map_err(malformed)?,
        memo: given.memo,
    })
}

fn show_position(entry: &EntryId) -> EntryPosition {
    EntryPosition {
        addition: Bytes::copy_from_slice(entry.addition.as_bytes()),
        index: u32::try_from(entry.index).unwrap_or(u32::MAX),
    }
}

#[tonic::async_trait]
impl Receipts for Api {
    async fn find_entries(
        &self,
        request: Request<EntrySearch>,
    ) -> Result<Response<EntryPositions>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let EntrySearch { destinations, policy_version, signed_ms } = request.into_inner();
        if destinations.len() > MAX_SEARCHED_DESTINATIONS {
            let message = format!("it has more than {MAX_SEARCHED_DESTINATIONS} destinations");
            return Err(malformed(message).into());
        }
        let destinations: Vec<_> =
            destinations.into_iter().map(read_destination).collect::<Result<_, _>>()?;
        let records = self.engine.governance.records();
        let search = move || records.past_entries(&destinations, policy_version, signed_ms);
        let entries = calls.run_address_work(search).await?.iter().map(show_position).collect();
        Ok(Response::new(EntryPositions { entries }))
    }

    async fn get_signed_record(
        &self,
        request: Request<SignedRecordQuery>,
    ) -> Result<Response<SignedRecord>, Status> {
        self.admit_caller(request.extensions())?;
        let id = request.get_ref().id.as_ref().try_into().map(RecordId::from_bytes);
        let id = id.map_err(|_| malformed("a record ID has 32 bytes"))?;

        let records = self.engine.governance.records();
        let addition = records.accepted_addition(&id);
        let signed = match records.accepted(&id) {
            Some((GovernanceRecord::Policy(signed), _)) if addition.is_some() => Some(signed),
            found => found.and_then(|(record, _)| record.version()),
        };
        let signed = signed.ok_or_else(|| {
            let message = format!("the coordinator has no addition or policy version {id}");
            Failure::new(FailureCode::Unknown, message)
                .hint("retry when it has the nodes' governance records")
        })?;

        // The signature of a suspended key is stored too, and a receipt could not tell it apart.
        let has_counted = |signature: &&SignedStatement| match &addition {
            Some(addition) => addition.signers.iter().any(|id| id.as_str() == signature.person()),
            None => true,
        };
        let signatures = signed.signatures.iter().filter(has_counted);
        Ok(Response::new(SignedRecord {
            document: Bytes::copy_from_slice(&signed.document),
            signatures: signatures.map(|signature| signature.encode().into()).collect(),
        }))
    }
}
