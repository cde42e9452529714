//! Fetches the address book records for a receipt from the coordinator, which is not trusted.

use std::{
    collections::{BTreeMap, BTreeSet},
    slice,
    time::Duration,
};

use quorate_client::Client;
use quorate_policy::{
    document::{Document, PolicyHash},
    evaluate::destinations::ListDestination,
    governance::MAX_SIGNATURES,
    records::{
        RecordId,
        addresses::{AddressRecord, MAX_SEARCHED_DESTINATIONS, count_past_signatures},
    },
    statement::SignedStatement,
};
use quorate_proto::v1::{self, EntryPosition, EntrySearch, SignedRecordQuery};

use super::{
    AddressRecords, Delta, Hex, ListPayment, MAX_EARLIER_POLICIES, SignedAddition, invalid,
    parse_addition,
};
use crate::{
    Error,
    receipt::{MAX_FILE, gather::unverifiable},
};

/// The positions of entries, by the ID of their addition.
type Positions = BTreeMap<Vec<u8>, BTreeSet<usize>>;

impl AddressRecords {
    /// Returns the unverified records that allowed a payment, or `None` if there are none. `policy`
    /// is the one under which it was signed.
    pub(in super::super) async fn gather(
        client: &Client,
        policy: &str,
        version: u64,
        payment: &ListPayment,
    ) -> Result<Option<Self>, Error> {
        let mut by_policy = BTreeMap::<[u8; 32], Vec<_>>::new();
        let mut size = 0_u64;
        for (id, entries) in find_entries(client, version, payment).await? {
            let (text, signatures) = fetch(client, id).await?;
            size = size.saturating_add(u64::try_from(text.len()).unwrap_or(u64::MAX));
            if size > MAX_FILE {
                return Err(unverifiable(&invalid("the additions are too large for a receipt")));
            }

            let (id, addition) = parse_addition(&text).map_err(|error| unverifiable(&error))?;
            let entries = entries.into_iter().collect();
            let signed = SignedAddition { text, entries, statements: Vec::new() };
            let same_policy = by_policy.entry(*addition.policy.as_bytes()).or_default();
            same_policy.push((signed, id, AddressRecord::Addition(addition), signatures));
        }

        let mut records = Self { additions: Vec::new(), earlier_policies: Vec::new() };
        let mut text = policy.to_owned();
        while !by_policy.is_empty() {
            let document =
                Document::parse(text.as_bytes()).map_err(|e| unverifiable(&invalid(e)))?;
            let own = by_policy.remove(PolicyHash::of(text.as_bytes()).as_bytes());
            for (signed, id, record, signatures) in own.unwrap_or_default() {
                let statements = counted(&document, (id, &record), &signatures, payment.last_ms);
                records.additions.push(SignedAddition { statements, ..signed });
            }
            if by_policy.is_empty() {
                return Ok(Some(records));
            }

            let previous = match document.prev_hash() {
                Some(hash) if records.earlier_policies.len() < MAX_EARLIER_POLICIES => hash,
                _ => {
                    let why = "an addition names no predecessor of the payment's policy";
                    return Err(unverifiable(&invalid(why)));
                }
            };
            let (earlier, _) = fetch(client, previous.as_bytes().to_vec()).await?;
            if PolicyHash::of(earlier.as_bytes()) != *previous {
                return Err(unverifiable(&invalid("an earlier policy does not match its hash")));
            }
            records.earlier_policies.push(Delta::new(&text, &earlier));
            text = earlier;
        }
        Ok(None)
    }
}

/// Returns one statement of each person whose signature counts. Others are stored too.
fn counted(
    document: &Document,
    record: (RecordId, &AddressRecord),
    signatures: &[SignedStatement],
    at_ms: u64,
) -> Vec<Hex> {
    let mut people = BTreeSet::new();
    let mut counted = Vec::new();
    for signature in signatures {
        let count = count_past_signatures(document, record, slice::from_ref(signature), at_ms);
        if count.is_ok_and(|count| count.ignored.is_empty()) && people.insert(signature.person()) {
            counted.push(Hex(signature.encode()));
        }
    }
    counted
}

async fn find_entries(
    client: &Client,
    policy_version: u64,
    payment: &ListPayment,
) -> Result<Positions, Error> {
    let to_wire = |destination: &ListDestination| v1::ListDestination {
        list: destination.list.to_string(),
        chain: destination.chain.to_string(),
        asset: destination.asset.to_string(),
        to: destination.to.to_string(),
        memo: destination.memo.clone(),
    };
    let all = Vec::from_iter(payment.destinations.iter().map(to_wire));

    let mut positions = Positions::new();
    for part in all.chunks(MAX_SEARCHED_DESTINATIONS) {
        let search = EntrySearch {
            destinations: part.to_vec(),
            policy_version,
            signed_ms: payment.first_ms,
        };
        let call = async { client.receipts_api().find_entries(search).await };
        let found = client.with_extended_timeout(Duration::ZERO, call).await?.entries;
        for EntryPosition { addition, index } in found.into_iter().take(part.len()) {
            positions.entry(addition.to_vec()).or_default().extend(usize::try_from(index));
        }
    }
    Ok(positions)
}

/// Returns the text and the signatures of an addition or a policy version.
async fn fetch(client: &Client, id: Vec<u8>) -> Result<(String, Vec<SignedStatement>), Error> {
    let query = SignedRecordQuery { id: id.into() };
    let call = async { client.receipts_api().get_signed_record(query).await };
    let record = client.with_extended_timeout(Duration::ZERO, call).await?;
    let signatures = record.signatures.iter().take(MAX_SIGNATURES);
    let signatures = signatures.filter_map(|bytes| SignedStatement::decode(bytes).ok());
    Ok((String::from_utf8_lossy(&record.document).into_owned(), signatures.collect()))
}
