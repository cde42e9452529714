//! The calls of the address book page. An addition becomes a proposal; a removal is signed at once.

use std::{collections::BTreeSet, sync::Arc};

use base64::prelude::*;
use quorate_coordinator_engine::{clock, collection::Subject};
use quorate_formats::address_book::{
    entry::{EntryFields, read_address, select_list},
    import::read_entries,
};
use quorate_policy::{
    chain::Chain,
    document::{
        PolicyHash,
        address_book::{
            entry::{AddressListEntry, Recipient},
            record::{Addition, Header, Removal},
        },
        address_list::ListId,
    },
    records::{Moment, RecordId, addresses::AddressRecord},
    statement::{SignedStatement, Statement, signed_hash},
};
use quorate_proto::v1::{self, FailureCode};
use serde::Deserialize;
use serde_json::json;

use super::{
    display, internal, proposals, refuse, run_blocking,
    sign_in::Answer,
    visit::{Outcome, Visit, json},
};
use crate::http::{Problem, hexadecimal, input};

/// Maximum size of an imported file, in bytes. In base64 it fills the body of a call.
pub(super) const MAX_FILE: usize = 1536 << 10;

/// Maximum notes in the report of an import.
const MAX_NOTES: usize = 50;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewEntry {
    list: String,
    address: String,
    label: String,
    chain: String,
    assets: String,
    tag: String,
}

struct Proposed {
    ids: Vec<PolicyHash>,
    /// The number of entries that the list has already.
    already_listed: usize,
}

/// Opens proposals for the entries that a list lacks, unless the same ones are open already.
async fn propose(
    visit: &Visit,
    list: ListId,
    entries: Vec<AddressListEntry>,
) -> Result<Proposed, Problem> {
    let draft = visit.calls.draft_additions(list, entries).await?;
    let open = visit.calls.collections().await?;
    let proposed_already = |new: &Addition| {
        open.iter().find(|change| {
            matches!(&change.subject, Subject::Addition { addition, .. }
                if addition.header.list == new.header.list
                    && addition.entries == new.entries
                    && addition.restores == new.restores)
        })
    };

    let mut ids = Vec::new();
    for addition in draft.additions {
        if let Some(change) = proposed_already(&addition) {
            ids.push(PolicyHash::from_bytes(change.id));
            continue;
        }
        let text = String::from_utf8(addition.render()).map_err(internal)?;
        match proposals::open(visit, text).await {
            Ok(id) => ids.push(id),
            Err(problem) if ids.is_empty() => return Err(problem),
            Err(problem) => {
                let hint =
                    "the first entries were proposed; once they are signed, import the file again";
                return Err(problem.hint(hint));
            }
        }
    }
    Ok(Proposed { ids, already_listed: draft.listed.len() })
}

pub(super) async fn add(visit: Visit, new: NewEntry) -> Outcome {
    let NewEntry { list, address, label, chain, assets, tag } = &new;
    let list = select_list(visit.document(), list)?;
    let entry = EntryFields { address, label, chain, assets, tag }.resolve(visit.document(), list);
    // The usual hint names a field of the call.
    let entry = entry.map_err(|error| Problem::from(error).hint(""))?;
    let proposed = propose(&visit, list.id.clone(), vec![entry]).await?;
    let id = proposed.ids.first().ok_or_else(|| {
        refuse(FailureCode::Conflict, "the list has this entry already", "search for its address")
            .field("address")
    })?;
    Ok(json(&json!({"location": format!("/console/proposals/{id}")})))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Upload {
    list: String,
    chain: String,
    /// The file's bytes in base64, so that the browser does not guess their encoding.
    file: String,
}

pub(super) async fn import(visit: Visit, upload: Upload) -> Outcome {
    let policy = Arc::clone(&visit.policy);
    let read = move || {
        let bad_file =
            |cause: String| Problem::malformed("file", cause.replace('`', "\"")).hint("");
        let bytes =
            BASE64_STANDARD.decode(&upload.file).map_err(|error| bad_file(error.to_string()))?;
        if bytes.len() > MAX_FILE {
            return Err(bad_file(format!("the file is larger than {MAX_FILE} bytes; split it")));
        }
        let list = select_list(policy.document(), &upload.list)?;
        let defaults = EntryFields { chain: &upload.chain, ..EntryFields::default() };
        let import = read_entries(&bytes, policy.document(), list, defaults);
        Ok((list.id.clone(), import.map_err(|error| bad_file(error.to_string()))?))
    };
    let (list, import) = visit.calls.run_address_work(read).await??;
    let total = import.entries.len();
    let listed = propose(&visit, list, import.entries).await?.already_listed;

    let mut notes = Vec::from_iter(import.notes.iter().take(MAX_NOTES).map(ToString::to_string));
    if let Some(more @ 1..) = import.notes.len().checked_sub(MAX_NOTES) {
        notes.push(format!("and {more} more"));
    }
    let message =
        visit.guest.t.fill("addresses.imported", &[&total, &total.saturating_sub(listed), &listed]);
    Ok(json(&json!({"message": message, "notes": notes.join("\n")})))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Target {
    list: String,
    /// The id of a whole addition, or empty.
    addition: String,
    chain: String,
    address: String,
    tag: String,
}

/// Drafts a removal, and the statement that signs it.
pub(super) async fn draft_removal(visit: Visit, target: Target) -> Outcome {
    let list = select_list(visit.document(), &target.list)?;
    let me = &visit.me;
    let common = visit.calls.statement_header(&me.person, &me.credential)?;
    let header = Header::new(visit.document(), list.id.clone(), common.issued_ms);
    let mut removal = Removal { header, additions: [].into(), recipients: [].into() };
    if target.addition.is_empty() {
        // The chain need not be the list's: an inactive entry can be removed too.
        let chain = Chain::parse(&target.chain).map_err(Problem::invalid("chain"))?;
        let tag = Some(target.tag.as_str()).filter(|tag| !tag.is_empty());
        let recipient = Recipient::new(chain, read_address(&target.address)?, tag);
        removal.recipients.insert(recipient.map_err(Problem::invalid("address"))?);
    } else {
        let id = hexadecimal::array("addition", &target.addition)?;
        removal.additions.insert(RecordId::from_bytes(id));
    }

    let record = AddressRecord::Removal(removal.with_nonce(common.nonce));
    Ok(json(&json!({
        "removal": String::from_utf8_lossy(&record.render()),
        "text": String::from_utf8_lossy(&Statement::Policy(record.consent(common)).render()),
        "credential_id": me.credential_id(),
    })))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SignedRemoval {
    removal: String,
    text: String,
    #[serde(deserialize_with = "input::object")]
    answer: Answer,
}

/// Names the places that allow a recipient, apart from one list.
pub(super) fn places_allowing(
    visit: &Visit,
    recipient: &Recipient,
    except: &ListId,
) -> Vec<String> {
    let t = visit.guest.t;
    let now = Moment::of_wall(clock::now_ms());
    let lists = visit.calls.governance_records().lists_with(recipient, &now);
    let others = lists.iter().filter(|list| *list != except);
    let mut places = Vec::from_iter(others.map(|list| t.one("addresses.the_list", list)));

    let mut in_policy = visit.document().addresses().iter();
    if in_policy.any(|entry| entry.chain == recipient.chain && entry.to == recipient.address) {
        places.push(t.say("addresses.the_policy").to_owned());
    }
    places
}

/// Says where the recipients of a removal stay allowed; empty if nowhere.
fn remaining(visit: &Visit, removal: &Removal) -> String {
    let records = visit.calls.governance_records();
    let additions =
        Vec::from_iter(removal.additions.iter().filter_map(|id| records.accepted_addition(id)));
    let entries = additions.iter().flat_map(|accepted| &accepted.addition.entries);
    let recipients = entries.map(|entry| &entry.recipient).chain(&removal.recipients);
    let places: BTreeSet<String> = recipients
        .flat_map(|recipient| places_allowing(visit, recipient, &removal.header.list))
        .collect();

    let t = visit.guest.t;
    if places.is_empty() { String::new() } else { t.one("addresses.remaining", t.list(places)) }
}

pub(super) async fn remove(visit: Visit, given: SignedRemoval) -> Outcome {
    let t = visit.guest.t;
    let assertion = given.answer.assertion()?;
    let text = given.removal.clone();
    let record = run_blocking(move || AddressRecord::parse(text.as_bytes())).await?;
    let Ok(AddressRecord::Removal(removal)) = record else {
        return Err(Problem::malformed("removal", "the document is not a removal"));
    };
    let signed = SignedStatement::with_assertion(given.text.into_bytes(), &assertion);
    let signed = signed.map_err(Problem::invalid("text"))?;
    visit.me.verify(&signed_hash(signed.body()), &assertion)?;

    let signatures = vec![signed.encode().into()];
    let request = v1::InstallPolicy { document: given.removal.into(), signatures };
    let nodes = visit.calls.submit_address_record(request).await?.nodes;
    let lacking = nodes.iter().filter(|node| node.failure.is_some());
    let lacking = display::nodes(t, lacking.map(|node| node.index));
    let remaining = run_blocking(move || remaining(&visit, &removal)).await?;
    Ok(json(&json!({"message": t.say("done.removed"), "lacking": lacking, "remaining": remaining})))
}
