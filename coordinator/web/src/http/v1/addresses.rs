//! The address book: listing entries, and drafting and submitting additions and removals.

use std::collections::BTreeSet;

use quorate_coordinator_engine::{
    api::addresses::{MAX_WARNINGS, random_nonce, show_entry},
    clock,
};
use quorate_formats::address_book::entry::{
    EntryFields, FieldError, check_bare, read_recipients, select_list,
};
use quorate_policy::{
    chain::Chain,
    document::{
        address_book::{
            MAX_RECORD_ENTRIES,
            record::{Header, RecordKind, Removal},
        },
        address_list::ListId,
    },
    records::{
        RecordId,
        addresses::{AddressRecord, EntryId, EntryQuery, EntryState, EntryWarning},
    },
};
use quorate_proto::v1 as wire;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use utoipa::ToSchema;

use super::{
    CURSOR, Call, Form, Hex, LIMIT, NAME, Parameter, Problem, Route, each, hexadecimal,
    policies::{NodePolicy, SignedPolicy},
    present,
};

const TEXT: Parameter = Parameter {
    name: "text",
    about: "Part of a label, address, tag or addition id, in any case; at most 256 bytes.",
    form: Form::Pattern("^[\\s\\S]{0,256}$"),
};
const LIST: Parameter = Parameter { name: "list", about: "Only this address list.", form: NAME };
const CHAIN: Parameter =
    Parameter { name: "chain", about: "Only this chain, such as `ethereum:1`.", form: NAME };
const STATE: Parameter = Parameter {
    name: "state",
    about: "Only entries in this state.",
    form: Form::Pattern("^(waiting|active|inactive|removed|vetoed)$"),
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/address-book", list)
            .named("listAddressBook", "Search the address book, newest addition first")
            .with(&[TEXT, LIST, CHAIN, STATE, LIMIT, CURSOR]),
        Route::post("/v1/address-book/additions/draft", draft_additions)
            .named("draftAdditions", "Write the documents that add recipients; nothing is stored"),
        Route::post("/v1/address-book/additions", add).named(
            "submitAddition",
            "Submit an addition with one or more signatures; it is installed with the last one",
        ),
        Route::post("/v1/address-book/removals/draft", draft_removal)
            .named("draftRemoval", "Write the document that removes recipients; nothing is stored"),
        Route::post("/v1/address-book/removals", remove)
            .named("submitRemoval", "Submit a signed removal; it takes effect at once"),
    ]
}

/// An entry of the address book, as the coordinator reports it.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct AddressBookEntry {
    list: String,
    chain: String,
    address: String,
    /// The memo that a payment must carry.
    tag: Option<String>,
    assets: Vec<String>,
    /// Free text in any script. Show it beside the full address, never in its place.
    label: String,
    /// `waiting`, `active`, `inactive`, `removed` or `vetoed`. Only an active entry can be paid.
    state: String,
    /// The end of its delay.
    effective_ms: u64,
    /// The record that added it.
    addition: Hex,
    signers: Vec<String>,
    /// The record that removed it.
    removal: Option<Hex>,
}

impl From<wire::ListedAddress> for AddressBookEntry {
    fn from(wire: wire::ListedAddress) -> Self {
        Self {
            list: wire.list,
            chain: wire.chain,
            address: wire.address,
            tag: present(wire.tag),
            assets: wire.assets,
            label: wire.label,
            state: wire.state,
            effective_ms: wire.effective_ms,
            addition: Hex(wire.addition),
            signers: wire.signers,
            removal: present(wire.removal).map(Hex),
        }
    }
}

#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct AddressBookPage {
    items: Vec<AddressBookEntry>,
    /// The number of matches on all pages.
    total: usize,
    /// Left out on the last page.
    next_cursor: Option<String>,
}

async fn list(call: Call) -> Result<AddressBookPage, Problem> {
    let state = call.parsed(&STATE, |text| EntryState::parse(text).ok_or("no such state"))?;
    let query = EntryQuery {
        list: call.parsed(&LIST, ListId::parse)?,
        chain: call.parsed(&CHAIN, Chain::parse)?,
        states: Vec::from_iter(state),
        search: call.text(&TEXT).unwrap_or_default().to_owned(),
        after: call.cursor(|bytes| EntryId::parse(str::from_utf8(bytes).ok()?))?,
        limit: call.page_length()?,
    };
    let page = call.calls.address_entries(query).await.map_err(Problem::about("text"))?;
    Ok(AddressBookPage {
        items: each(page.entries.iter().map(show_entry).collect()),
        total: page.total,
        next_cursor: page.next.map(|id| hex::encode(id.to_string())),
    })
}

/// Recipients to add to one list.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewRecipients {
    list: String,
    #[schema(min_items = 1, max_items = 10000)]
    entries: Vec<NewRecipient>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewRecipient {
    address: String,
    /// 1 to 64 characters in any script.
    label: String,
    /// Needed only if the address fits several chains of the list.
    #[serde(default)]
    chain: String,
    /// Names such as `USDC`, or ids; by default, all of the list's assets on the chain.
    #[serde(default)]
    assets: Vec<String>,
    /// The memo that payments must carry.
    #[serde(default)]
    tag: String,
}

/// An addition or a removal, ready to be signed. Read it before signing.
#[derive(Serialize, ToSchema)]
struct AddressDocument {
    /// The tagged hash of the document.
    record: Hex,
    document: String,
}

impl AddressDocument {
    fn of(record: &AddressRecord) -> Self {
        let document = String::from_utf8_lossy(&record.render()).into_owned();
        Self { record: Hex::of(record.id().as_bytes()), document }
    }
}

/// A new entry that resembles another one, as in address poisoning.
#[derive(Serialize, ToSchema)]
struct LookalikeWarning {
    /// The position in `entries`, from 0.
    entry: usize,
    /// `similar_address` or `similar_label`.
    kind: String,
    other_address: String,
    other_label: String,
}

impl From<EntryWarning> for LookalikeWarning {
    fn from(warning: EntryWarning) -> Self {
        Self {
            entry: warning.index,
            kind: warning.kind.as_str().to_owned(),
            other_address: warning.other_address.to_string(),
            other_label: warning.other_label,
        }
    }
}

#[derive(Serialize, ToSchema)]
struct AdditionDrafts {
    /// Several if the entries exceed the size of one addition; none if all are listed already.
    additions: Vec<AddressDocument>,
    /// The addresses that were left out because they are active or waiting already.
    already_listed: Vec<String>,
    /// At most 1,000.
    warnings: Vec<LookalikeWarning>,
}

/// Returns a converter that names the field of an item in an array of the body.
fn in_item(array: &'static str, index: usize) -> impl Fn(FieldError) -> Problem {
    move |error| Problem::malformed(&format!("{array}[{index}].{}", error.field), error.message)
}

async fn draft_additions(call: Call, body: NewRecipients) -> Result<AdditionDrafts, Problem> {
    if !(1..=MAX_RECORD_ENTRIES).contains(&body.entries.len()) {
        let message = format!("send 1 to {MAX_RECORD_ENTRIES} entries");
        return Err(Problem::malformed("entries", message));
    }

    let policy = call.calls.policy_in_force()?;
    let resolve = move || {
        let list = select_list(policy.document(), &body.list)?;
        let mut entries = Vec::new();
        for (index, new) in body.entries.iter().enumerate() {
            let NewRecipient { address, label, chain, assets, tag } = new;
            check_bare(address).map_err(in_item("entries", index))?;
            let fields = EntryFields { address, label, chain, assets: &assets.join(","), tag };
            entries
                .push(fields.resolve(policy.document(), list).map_err(in_item("entries", index))?);
        }
        Ok::<_, Problem>((list.id.clone(), entries))
    };
    let (list, entries) = call.calls.run_address_work(resolve).await??;

    let mut seen = BTreeSet::new();
    if let Some(index) = entries.iter().position(|entry| !seen.insert(&entry.recipient)) {
        let message = "an earlier entry has the same recipient";
        return Err(Problem::malformed(&format!("entries[{index}].address"), message));
    }

    let mut warnings = call.calls.address_warnings(entries.clone()).await?;
    warnings.truncate(MAX_WARNINGS);
    let draft = call.calls.draft_additions(list, entries).await;
    let draft = draft.map_err(Problem::about("entries"))?;
    let additions = draft.additions.into_iter().map(AddressRecord::Addition);
    Ok(AdditionDrafts {
        additions: additions.map(|record| AddressDocument::of(&record)).collect(),
        already_listed: draft
            .listed
            .iter()
            .map(|entry| entry.recipient.address.to_string())
            .collect(),
        warnings: each(warnings),
    })
}

/// Recipients or whole additions to remove from one list.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct RemovalTargets {
    list: String,
    #[serde(default)]
    #[schema(max_items = 1000)]
    recipients: Vec<RemovedRecipient>,
    /// Record ids. Removing an addition that still waits vetoes it.
    #[serde(default)]
    #[schema(max_items = 1000)]
    additions: Vec<String>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct RemovedRecipient {
    address: String,
    /// By default, every chain of the list that the address fits.
    #[serde(default)]
    chain: String,
    /// Must be the entry's tag, if it has one.
    #[serde(default)]
    tag: String,
}

/// Maximum recipients, and maximum additions, in a removal that is drafted here.
const MAX_TARGETS: usize = 1_000;

async fn draft_removal(call: Call, body: RemovalTargets) -> Result<AddressDocument, Problem> {
    if !(1..=MAX_TARGETS).contains(&body.recipients.len().max(body.additions.len())) {
        let message = format!("send 1 to {MAX_TARGETS} recipients or additions");
        return Err(Problem::malformed("recipients", message));
    }

    let policy = call.calls.policy_in_force()?;
    let list = select_list(policy.document(), &body.list)?;
    let header = Header::new(policy.document(), list.id.clone(), clock::now_ms());
    let mut removal = Removal { header, additions: [].into(), recipients: [].into() };
    for (index, RemovedRecipient { address, chain, tag }) in body.recipients.iter().enumerate() {
        check_bare(address).map_err(in_item("recipients", index))?;
        let recipients = read_recipients(list, address, chain, tag);
        removal.recipients.extend(recipients.map_err(in_item("recipients", index))?);
    }
    for (index, id) in body.additions.iter().enumerate() {
        let id = hexadecimal::array(&format!("additions[{index}]"), id)?;
        removal.additions.insert(RecordId::from_bytes(id));
    }
    Ok(AddressDocument::of(&AddressRecord::Removal(removal.with_nonce(random_nonce()?))))
}

fn checked(body: SignedPolicy, kind: RecordKind) -> Result<wire::InstallPolicy, Problem> {
    let signed = body.checked()?;
    if RecordKind::of(&signed.document) != Some(kind) {
        return Err(Problem::malformed("document", format!("expected an address book {kind}")));
    }
    Ok(signed)
}

/// An addition that collects signatures, or that has them all.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct SubmittedAddition {
    /// The tagged hash of the document, which is also the id of its proposal.
    record: Hex,
    /// The people whose signatures count.
    signed: Vec<String>,
    /// The signatures still required, one line per group.
    missing: Vec<String>,
    /// The end of its delay. Left out while it collects signatures.
    effective_ms: Option<u64>,
    /// Each node's answer, once the signatures are complete.
    nodes: Vec<NodePolicy>,
}

async fn add(call: Call, body: SignedPolicy) -> Result<SubmittedAddition, Problem> {
    let outcome = call.calls.open_proposal(checked(body, RecordKind::Addition)?).await;
    let outcome = outcome.map_err(Problem::about("document"))?;
    let change = outcome.change.unwrap_or_default();
    Ok(SubmittedAddition {
        record: Hex(change.id),
        signed: change.signed,
        missing: change.missing,
        effective_ms: present(change.effective_ms),
        nodes: each(outcome.nodes),
    })
}

/// A removal that is in force at the coordinator.
#[derive(Serialize, ToSchema)]
struct SubmittedRemoval {
    /// The tagged hash of the document.
    record: Hex,
    /// Every node. One with a `failure` lacks the removal and may still allow the recipients.
    nodes: Vec<NodePolicy>,
}

async fn remove(call: Call, body: SignedPolicy) -> Result<SubmittedRemoval, Problem> {
    let outcome = call.calls.submit_address_record(checked(body, RecordKind::Removal)?).await;
    let outcome = outcome.map_err(Problem::about("document"))?;
    Ok(SubmittedRemoval { record: Hex(outcome.record), nodes: each(outcome.nodes) })
}
