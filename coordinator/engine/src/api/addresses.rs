//! The address book, for gRPC, HTTP and the console. Any admitted caller may read it and submit a
//! record; the record's signatures authorise it.

use std::{collections::BTreeSet, sync::Arc};

use futures_util::future::BoxFuture;
use prost::bytes::Bytes;
use quorate_policy::{
    chain::Chain,
    document::{
        address_book::{entry::AddressListEntry, index::AcceptedAddition, record::Addition},
        address_list::ListId,
    },
    governance::Installed,
    recipients::KnownAddresses,
    records::{
        Moment, RecordId, RecordSet,
        addresses::{
            AddressRecord, EntryId, EntryPage, EntryQuery, EntryState, EntryWarning, ListedEntry,
            WarningKind,
        },
    },
};
use quorate_proto::v1::{self, Failure, FailureCode, address_book_server::AddressBook};
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};

use super::{Api, Calls, lists::DEFAULT_PAGE, malformed};
pub use crate::engine::random_nonce;
use crate::{clock, engine::Governance, tasks::spawn_blocking};

/// Maximum page size over gRPC.
const MAX_PAGE: u32 = 5_000;

/// Maximum length of a search, in bytes.
pub(crate) const MAX_SEARCH: usize = 256;

/// Maximum warnings in a response.
pub const MAX_WARNINGS: usize = 1_000;

/// Bounds the threads that scan the book, so that searches cannot slow down signing.
static SCANS: Semaphore = Semaphore::const_new(2);

/// Unsigned additions for some entries.
#[derive(Debug)]
pub struct Draft {
    pub additions: Vec<Addition>,
    /// The entries that were left out because they are active or waiting already.
    pub listed: Vec<AddressListEntry>,
}

fn wire_id(record: &RecordId) -> Bytes {
    Bytes::copy_from_slice(record.as_bytes())
}

fn count(number: usize) -> u64 {
    u64::try_from(number).unwrap_or(u64::MAX)
}

fn position(index: usize) -> u32 {
    u32::try_from(index).unwrap_or(u32::MAX)
}

/// Returns the positions of the entries that the list has with the same label and at least their
/// assets.
fn already_listed(
    records: &RecordSet,
    list: &ListId,
    entries: &[AddressListEntry],
    now: &Moment,
) -> BTreeSet<usize> {
    let entries = entries.iter().enumerate();
    let listed = entries.filter(|(_, entry)| records.has_address_entry(list, entry, now));
    listed.map(|(index, _)| index).collect()
}

/// Sorts by kind, so that truncating a long list drops lookalike labels before addresses.
fn ranked_warnings(
    records: &RecordSet,
    entries: &[AddressListEntry],
    known: &KnownAddresses,
    now: &Moment,
) -> Vec<EntryWarning> {
    let mut warnings = records.address_warnings(entries, now);

    let similar = warnings.iter().filter(|warning| warning.kind == WarningKind::SimilarAddress);
    let warned: BTreeSet<usize> = similar.map(|warning| warning.index).collect();
    for (index, entry) in entries.iter().enumerate().filter(|(index, _)| !warned.contains(index)) {
        warnings.extend(known.entry_warning(index, entry.recipient.address));
    }

    warnings.sort_by_key(|warning| warning.kind);
    warnings
}

impl Calls {
    pub fn policy_in_force(&self) -> Result<Arc<Installed>, Failure> {
        self.api.active_policy()
    }

    /// Runs work that is linear in a number of entries off the threads that sign payments.
    pub async fn run_address_work<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let failed = || Failure::new(FailureCode::Internal, "failed to read the address book");
        let slot = SCANS.acquire().await.map_err(|_| failed())?;
        let work = move || {
            let _held = slot;
            work()
        };
        spawn_blocking(work).await.map_err(|_| failed())
    }

    async fn scan<T: Send + 'static>(
        &self,
        work: impl FnOnce(&RecordSet, &Moment) -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let records = self.api.engine.governance.records();
        self.run_address_work(move || work(&records, &Moment::of_wall(clock::now_ms()))).await
    }

    pub fn address_entries(&self, query: EntryQuery) -> BoxFuture<'_, Result<EntryPage, Failure>> {
        Box::pin(async move {
            if query.search.len() > MAX_SEARCH {
                let message = format!("the search is longer than {MAX_SEARCH} bytes");
                return Err(malformed(message, "search for part of a label or address"));
            }
            self.scan(move |records, now| records.address_entries(&query, now)).await
        })
    }

    /// Drafts the additions for the entries that a list lacks. Stores nothing.
    pub fn draft_additions(
        &self,
        list: ListId,
        entries: Vec<AddressListEntry>,
    ) -> BoxFuture<'_, Result<Draft, Failure>> {
        Box::pin(async move {
            let draft = move |records: &RecordSet, now: &Moment| {
                let mut new = Vec::new();
                let mut listed = Vec::new();
                let found = already_listed(records, &list, &entries, now);
                for (index, entry) in entries.into_iter().enumerate() {
                    if found.contains(&index) { listed.push(entry) } else { new.push(entry) }
                }
                if new.is_empty() {
                    return Ok(Draft { additions: Vec::new(), listed });
                }
                Ok(Draft { additions: records.draft_additions(&list, new, now)?, listed })
            };
            self.scan(draft).await?.map_err(|error| Governance::address_failure(&error))
        })
    }

    /// Finds the entries that resemble another entry, a wallet or an address that was paid.
    /// Lookalike addresses come first.
    pub fn address_warnings(
        &self,
        entries: Vec<AddressListEntry>,
    ) -> BoxFuture<'_, Result<Vec<EntryWarning>, Failure>> {
        Box::pin(async move {
            let recipients = entries.iter().map(|entry| entry.recipient.address).collect();
            let known = self.known_addresses(recipients).await?;
            self.scan(move |records, now| ranked_warnings(records, &entries, &known, now)).await
        })
    }

    /// Returns the additions that wait for their delay, oldest first.
    #[must_use]
    pub fn waiting_address_additions(&self) -> Vec<Arc<AcceptedAddition>> {
        self.api.engine.governance.records().waiting_additions(&Moment::of_wall(clock::now_ms()))
    }

    pub fn submit_address_record(
        &self,
        signed: v1::InstallPolicy,
    ) -> BoxFuture<'_, Result<v1::AddressRecordOutcome, Failure>> {
        Box::pin(async move {
            let governance = Arc::clone(&self.api.engine.governance);
            let call = async move { governance.submit_address_record(signed).await };
            let outcome = self.api.run_to_completion(call).await?;
            Ok(v1::AddressRecordOutcome {
                record: wire_id(&outcome.record),
                effective_ms: outcome.effective_ms,
                nodes: outcome.nodes,
            })
        })
    }
}

fn read_query(query: v1::AddressQuery) -> Result<EntryQuery, Failure> {
    let mut read = EntryQuery { search: query.search, ..EntryQuery::default() };
    if !query.list.is_empty() {
        let list = ListId::parse(&query.list);
        read.list = Some(list.map_err(|error| malformed(error, "use the id of an address list"))?);
    }
    if !query.chain.is_empty() {
        let chain = Chain::parse(&query.chain);
        read.chain =
            Some(chain.map_err(|error| malformed(error, "use a chain's name in the policy"))?);
    }
    for state in query.states.iter().take(EntryState::ALL.len()) {
        read.states.push(EntryState::parse(state).ok_or_else(|| {
            malformed("no such state", "use waiting, active, inactive, removed or vetoed")
        })?);
    }
    if !query.cursor.is_empty() {
        let after = EntryId::parse(&query.cursor);
        read.after =
            Some(after.ok_or_else(|| malformed("invalid cursor", "send `next_cursor` unchanged"))?);
    }

    let limit = if query.limit == 0 { DEFAULT_PAGE } else { query.limit.min(MAX_PAGE) };
    read.limit = usize::try_from(limit).unwrap_or(usize::MAX);
    Ok(read)
}

/// Converts an entry to its wire type.
#[must_use]
pub fn show_entry(listed: &ListedEntry) -> v1::ListedAddress {
    let AddressListEntry { recipient, assets, label } = &listed.entry;
    v1::ListedAddress {
        list: listed.list.to_string(),
        chain: recipient.chain.to_string(),
        address: recipient.address.to_string(),
        tag: recipient.tag.clone().unwrap_or_default(),
        assets: assets.iter().map(ToString::to_string).collect(),
        label: label.clone(),
        state: listed.state.as_str().to_owned(),
        effective_ms: listed.effective_ms,
        addition: wire_id(&listed.id.addition),
        signers: listed.signers.iter().map(ToString::to_string).collect(),
        removal: listed.removed_by.as_ref().map(wire_id).unwrap_or_default(),
    }
}

/// Converts a page to its wire type, shortened to the size of a response.
fn show_page(page: &EntryPage) -> v1::AddressPage {
    let mut entries = Vec::new();
    let mut bytes = 0_usize;
    let mut last = None;
    for listed in &page.entries {
        if bytes > super::LIST_BYTES {
            break;
        }
        let entry = show_entry(listed);
        bytes = bytes.saturating_add(prost::Message::encoded_len(&entry));
        entries.push(entry);
        last = Some(&listed.id);
    }
    let next = if entries.len() < page.entries.len() { last } else { page.next.as_ref() };
    let next_cursor = next.map(ToString::to_string).unwrap_or_default();
    v1::AddressPage { entries, next_cursor, total: count(page.total) }
}

fn read_addition(text: &[u8]) -> Result<Addition, Failure> {
    let AddressRecord::Addition(addition) =
        AddressRecord::parse(text).map_err(|error| Governance::address_failure(&error))?
    else {
        return Err(malformed("the document is a removal", "send an addition"));
    };
    Ok(addition)
}

fn review(
    records: &RecordSet,
    addition: Addition,
    warnings: &[EntryWarning],
    now: &Moment,
) -> Result<v1::AdditionReview, Failure> {
    let list = addition.header.list;
    let entries = addition.entries;
    let listed = already_listed(records, &list, &entries, now);
    let drafts = records
        .draft_additions(&list, entries, now)
        .map_err(|error| Governance::address_failure(&error))?;
    let show = |warning: &EntryWarning| v1::AddressWarning {
        entry: position(warning.index),
        kind: warning.kind.as_str().to_owned(),
        other_address: warning.other_address.to_string(),
        other_label: warning.other_label.clone(),
    };
    Ok(v1::AdditionReview {
        removals: drafts.iter().flat_map(|draft| &draft.restores).map(wire_id).collect(),
        listed: listed.into_iter().map(position).collect(),
        warnings: warnings.iter().take(MAX_WARNINGS).map(show).collect(),
        omitted_warnings: count(warnings.len().saturating_sub(MAX_WARNINGS)),
    })
}

#[tonic::async_trait]
impl AddressBook for Api {
    async fn list_addresses(
        &self,
        request: Request<v1::AddressQuery>,
    ) -> Result<Response<v1::AddressPage>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let page = calls.address_entries(read_query(request.into_inner())?).await?;
        Ok(Response::new(show_page(&page)))
    }

    async fn review_addition(
        &self,
        request: Request<v1::AdditionText>,
    ) -> Result<Response<v1::AdditionReview>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let text = request.into_inner().document;
        let addition = calls.run_address_work(move || read_addition(&text)).await??;
        let warnings = calls.address_warnings(addition.entries.clone()).await?;
        let reviewed =
            calls.scan(move |records, now| review(records, addition, &warnings, now)).await??;
        Ok(Response::new(reviewed))
    }

    async fn submit_address_record(
        &self,
        request: Request<v1::InstallPolicy>,
    ) -> Result<Response<v1::AddressRecordOutcome>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        Ok(Response::new(calls.submit_address_record(request.into_inner()).await?))
    }

    async fn list_waiting_additions(
        &self,
        request: Request<v1::WaitingAdditionsQuery>,
    ) -> Result<Response<v1::WaitingAdditions>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let signer = &request.get_ref().signer;
        let mut signed = calls.waiting_address_additions();
        signed.retain(|waiting| waiting.signers.iter().any(|person| person.as_str() == signer));

        let additions = signed.iter().map(|waiting| v1::WaitingAddition {
            record: wire_id(&waiting.record),
            list: waiting.addition.header.list.to_string(),
            entries: count(waiting.addition.entries.len()),
            effective_ms: waiting.effective_ms,
        });
        Ok(Response::new(v1::WaitingAdditions { additions: additions.collect() }))
    }
}
