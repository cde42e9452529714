//! Address lists: their definition, additions, removals and vetoes, and the payments they allow.

mod definition;
mod format;
mod pages;
mod payments;
mod recipients;
mod stops;

use std::assert_matches;

use quorate_policy::approval::{Approval, Decision};
use quorate_policy::chain::{Address, Asset, Chain};
use quorate_policy::document::PolicyHash;
use quorate_policy::document::address_book::entry::{AddressListEntry, Recipient};
use quorate_policy::document::address_book::record::{Header, Removal};
use quorate_policy::document::address_list::ListId;
use quorate_policy::governance::SignedDocument;
use quorate_policy::records::addresses::{AddressBookError, AddressRecord, EntryQuery, EntryState};
use quorate_policy::records::{Acceptance, GovernanceRecord, Moment, Origin, RecordId, RecordSet};
use quorate_policy::statement::Statement;
use quorate_testkit::edit::EditText as _;

use crate::decisions::restrictions::{at, book, policy, suspension};
use crate::decisions::support::*;

const MINT: Asset = Asset::SplMint([9; 32]);
const ADDERS: &[&str] = &["alice", "bob"];
const LOOSEN: &[&str] = &["erin", "frank", "grace"];
/// The end of the wait of an addition that is accepted at `NOW`.
const DUE: u64 = NOW + 2 * HOUR;

pub(crate) fn list() -> String {
    format!(
        "[[address_list]]\nid = \"vendors\"\nchains = [\"solana:devnet\", \"ethereum:1\"]\nassets = [\"native\", \"{MINT}\"]\nadd = {{ group = \"treasury\", min = 2 }}\ndelay = \"2h\"\n"
    )
}

const RULE: &str =
    "[[rule]]\nid = \"vendors\"\neffect = \"allow\"\nmatch = { to = { list = \"vendors\" } }\n";

fn text(rules: &str) -> String {
    document(&(list() + rules)).edit("[\"transfer\"]", "[\"transfer\", \"spl_transfer\"]")
}

fn vendors() -> ListId {
    ListId::parse("vendors").unwrap()
}

fn entry_for(to: Address, tag: Option<&str>, assets: &[Asset], label: &str) -> AddressListEntry {
    let chain = if to.is_on(Chain::SolanaDevnet) { "solana:devnet" } else { "ethereum:1" };
    let recipient = Recipient::new(Chain::parse(chain).unwrap(), to, tag).unwrap();
    AddressListEntry::new(recipient, assets.iter().copied().collect(), label).unwrap()
}

pub(crate) fn entry(to: Address) -> AddressListEntry {
    entry_for(to, None, &[Asset::Native], "vendor")
}

/// An entry that takes no token account derivation.
fn numbered(number: u32) -> AddressListEntry {
    let mut account = [0; 20];
    account[..4].copy_from_slice(&number.to_be_bytes());
    entry_for(Address::Ethereum(account), None, &[Asset::Native], &format!("vendor {number}"))
}

pub(crate) fn signed(record: &AddressRecord, names: &[&str], now_ms: u64) -> SignedDocument {
    let consent = |name: &&str| {
        let credential = if name.contains('-') { "key" } else { "laptop" };
        sign(&Statement::Policy(record.consent(common(name, credential, now_ms))))
    };
    SignedDocument { document: record.render(), signatures: names.iter().map(consent).collect() }
}

pub(crate) fn addition(
    book: &RecordSet,
    entries: Vec<AddressListEntry>,
    now_ms: u64,
) -> AddressRecord {
    AddressRecord::Addition(
        book.draft_additions(&vendors(), entries, &at(now_ms)).unwrap().remove(0),
    )
}

fn removal(
    book: &RecordSet,
    entries: &[AddressListEntry],
    additions: &[RecordId],
    now_ms: u64,
) -> AddressRecord {
    AddressRecord::Removal(Removal {
        header: Header::new(policy(book).document(), vendors(), now_ms),
        additions: additions.iter().copied().collect(),
        recipients: entries.iter().map(|entry| entry.recipient.clone()).collect(),
    })
}

fn offer(
    book: &RecordSet,
    record: &AddressRecord,
    names: &[&str],
    now_ms: u64,
) -> Result<RecordSet, AddressBookError> {
    book.with_address_record(&signed(record, names, now_ms), Origin::Coordinator, at(now_ms))
}

fn add(book: &RecordSet, entries: Vec<AddressListEntry>, now_ms: u64) -> RecordSet {
    offer(book, &addition(book, entries, now_ms), ADDERS, now_ms).unwrap()
}

fn remove(book: &RecordSet, entry: &AddressListEntry, now_ms: u64) -> RecordSet {
    let record = removal(book, core::slice::from_ref(entry), &[], now_ms);
    offer(book, &record, &["erin"], now_ms).unwrap()
}

/// The states of all entries, newest addition first.
fn states(book: &RecordSet, now: Moment) -> Vec<EntryState> {
    let page = book.address_entries(&EntryQuery { limit: usize::MAX, ..Default::default() }, &now);
    page.entries.iter().map(|listed| listed.state).collect()
}

/// Returns the text of the version after `text`, with one replacement.
fn edited(text: &str, (old, new): (&str, &str)) -> String {
    assert!(text.contains(old), "{old}");
    let next = quorate_policy::draft::successor(text.as_bytes()).unwrap();
    next.edit_first(old, new)
}

fn with_version(book: &RecordSet, text: &str, now_ms: u64) -> RecordSet {
    book.with(GovernanceRecord::Policy(signed_document(text, LOOSEN, now_ms)), at(now_ms)).unwrap()
}

/// Restores a book from its encoded decisions.
fn restarted(book: &RecordSet) -> RecordSet {
    let rows = book.replication_order().into_iter().map(|id| {
        let (record, acceptance) = book.accepted(&id).unwrap();
        (record.clone(), acceptance.at(), Acceptance::decode(&acceptance.encode()).unwrap())
    });
    RecordSet::restore(cluster(), rows)
}

#[test]
fn an_addition_needs_the_lists_quorum_of_unsuspended_people() {
    let open = book(&text(RULE));
    let record = addition(&open, vec![entry(place(1))], NOW);
    let refusal =
        |book: &RecordSet, names| offer(book, &record, names, NOW).unwrap_err().to_string();
    assert_eq!(refusal(&open, &["alice"]), "the record needs 1 more of bob, carol");
    assert_eq!(refusal(&open, &["alice", "alice"]), "the record needs 1 more of bob, carol");
    assert!(refusal(&open, &["alice", "erin"]).contains("erin (not in a group that may sign"));
    // Too few others are left, but a suspended key still does not count.
    let suspended = ["bob", "carol"].into_iter().fold(open.clone(), |book, name| {
        book.with(suspension(name, "laptop", "erin"), at(NOW)).unwrap()
    });
    assert!(refusal(&suspended, ADDERS).contains("bob (the credential laptop is suspended)"));
    let late = open.with_address_record(&signed(&record, ADDERS, NOW), Origin::Host, at(DUE));
    assert_matches!(late, Err(AddressBookError::Signatures { .. }));
    let other = signed(&addition(&open, vec![entry(place(2))], NOW), ADDERS, NOW);
    let swapped = SignedDocument { document: record.render(), ..other };
    assert!(open.with(GovernanceRecord::Policy(swapped), at(NOW)).is_err());
    assert!(offer(&open, &record, ADDERS, NOW).is_ok());
}

#[test]
fn an_addition_must_name_the_policy_in_force_and_fit_its_list() {
    let open = book(&text(RULE));
    let AddressRecord::Addition(good) = addition(&open, vec![entry(place(1))], NOW) else {
        panic!("not an addition")
    };
    let refusal = |change: &dyn Fn(&mut _)| {
        let mut bad = good.clone();
        change(&mut bad);
        offer(&open, &AddressRecord::Addition(bad), ADDERS, NOW).unwrap_err().to_string()
    };
    assert!(refusal(&|it| it.policy = PolicyHash::of(b"old")).contains("was drafted under"));
    assert!(refusal(&|it| it.header.list = "other".parse().unwrap()).contains("no address list"));
    assert!(refusal(&|it| it.header.cluster_id = "c-2".parse().unwrap()).contains("cluster c-2"));
    let chain = refusal(&|it| it.entries[0].recipient.chain = Chain::SolanaMainnet);
    assert!(chain.starts_with("entry 1: address list vendors does not include the chain"));
    let asset = refusal(&|it| it.entries[0].assets.extend([Asset::SplMint([8; 32])]));
    assert!(asset.contains("does not include the asset"), "{asset}");
}

#[test]
fn each_addition_has_its_own_wait_in_witnessed_time() {
    use EntryState::{Active, Waiting};
    let first = add(&book(&text(RULE)), vec![entry(place(1))], NOW);
    let both = restarted(&add(&first, vec![entry(place(2))], NOW + HOUR));
    assert_eq!(states(&both, at(DUE - 1)), [Waiting, Waiting]);
    assert_eq!(states(&both, at(DUE)), [Waiting, Active]);
    assert_eq!(both.waiting_additions(&at(DUE))[0].effective_ms, DUE + HOUR);
    let set_forward = Moment { wall_ms: NOW + 100 * HOUR, witnessed_ms: NOW + HOUR };
    assert_eq!(states(&both, set_forward), [Waiting, Waiting]);
    assert_ne!(both.digest(&at(DUE - 1)), both.digest(&at(DUE)));
    // Submitting it again does not restart the wait.
    let again = offer(&both, &addition(&first, vec![entry(place(1))], NOW), ADDERS, NOW + HOUR);
    assert_eq!(states(&again.unwrap(), at(DUE)), [Waiting, Active]);
}

#[test]
fn a_removal_needs_exactly_one_person_and_may_have_expired() {
    let listed = add(&book(&text(RULE)), vec![entry(place(1))], NOW);
    let record = removal(&listed, &[entry(place(1))], &[], NOW);
    for names in [&["alice"][..], &["siem-1"], &["erin", "frank"], &[]] {
        assert!(offer(&listed, &record, names, NOW).is_err(), "{names:?}");
    }
    let suspended = listed.with(suspension("erin", "laptop", "frank"), at(NOW)).unwrap();
    let by_erin = signed(&record, &["erin"], NOW);
    let despite = suspended.with_address_record(&by_erin, Origin::HostDespiteSuspension, at(NOW));
    assert!(despite.is_err());
    let late = listed.with(GovernanceRecord::Policy(by_erin), at(DUE)).unwrap();
    assert_eq!(states(&late, at(DUE)), [EntryState::Removed]);

    let own_group = book(&text(&format!("remove = \"risk\"\n{RULE}")));
    assert!(offer(&own_group, &record, &["erin"], NOW).is_err());
    assert!(offer(&own_group, &record, &["dave"], NOW).is_ok());
}

#[test]
fn additions_and_removals_commute() {
    use EntryState::{Active, Removed};
    let open = book(&text(RULE));
    let [one, two, three] = [1, 2, 3].map(numbered);
    let first = addition(&open, vec![one.clone(), two], NOW);
    let second = addition(&open, vec![three], NOW);
    let both = removal(&open, core::slice::from_ref(&one), &[second.id()], NOW);
    let restoring = addition(&offer(&open, &both, &["erin"], NOW).unwrap(), vec![one], NOW);
    assert!(restoring.describe()[1].starts_with(&format!("override removal {}", both.id())));
    let records = [(&first, ADDERS), (&second, ADDERS), (&both, &["erin"]), (&restoring, ADDERS)];
    let records =
        records.map(|(record, names)| GovernanceRecord::Policy(signed(record, names, NOW)));
    for permutation in 0..24 {
        let (mut left, mut book, mut rest) = (records.to_vec(), open.clone(), permutation);
        for count in (1..=4).rev() {
            book = book.with(left.remove(rest % count), at(NOW)).unwrap();
            rest /= count;
        }
        let state = |record: &AddressRecord| {
            let search = record.id().to_string();
            let query = EntryQuery { search, limit: 9, ..Default::default() };
            Vec::from_iter(book.address_entries(&query, &at(DUE)).entries.iter().map(|it| it.state))
        };
        let found = [&first, &second, &restoring].map(state);
        assert_eq!(found, [vec![Removed, Active], vec![Removed], vec![Active]], "{permutation}");
    }
}

#[test]
fn an_addition_cannot_override_a_later_removal() {
    let (open, entries) = (book(&text(RULE)), vec![numbered(1)]);
    let predicted = removal(&open, &entries, &[], NOW + HOUR);
    let overriding = |issued_ms| {
        let mut drafts = open.draft_additions(&vendors(), entries.clone(), &at(issued_ms)).unwrap();
        drafts[0].restores.insert(predicted.id());
        AddressRecord::Addition(drafts.remove(0))
    };
    let waiting = offer(&open, &overriding(NOW), ADDERS, NOW).unwrap();
    let removed = offer(&waiting, &predicted, &["erin"], NOW + HOUR).unwrap();
    assert_eq!(states(&restarted(&removed), at(DUE)), [EntryState::Removed]);
    let (known, too_early) = (offer(&open, &predicted, &["erin"], NOW + HOUR), overriding(NOW));
    let refusal = offer(&known.unwrap(), &too_early, ADDERS, NOW + HOUR).unwrap_err().to_string();
    assert!(refusal.contains("dated before a removal"), "{refusal}");
    // A future date would defeat that rule, or make a removal impossible to override.
    for (record, names) in [(&overriding(NOW + HOUR), ADDERS), (&predicted, &["erin"])] {
        let refusal = offer(&open, record, names, NOW).unwrap_err().to_string();
        assert!(refusal.contains("is in the future"), "{refusal}");
    }
}

#[test]
fn an_addition_cannot_be_padded_with_signatures() {
    let open = book(&text(RULE));
    let mut padded = signed(&addition(&open, vec![numbered(1)], NOW), ADDERS, NOW);
    let payment = pay(place(1), SOL);
    let padding = sign(&Statement::Approval(Approval::new(
        common("carol", "laptop", NOW),
        payment.intent(),
        [0; 32],
        Decision::Approve,
        vec!["x".repeat(100); 20],
    )));
    padded.signatures.extend(vec![padding; 40]);
    let refused = open.with_address_record(&padded, Origin::Coordinator, at(NOW));
    assert!(refused.unwrap_err().to_string().contains("bytes of signatures"));
}

#[test]
fn a_version_that_changes_the_list_or_its_adders_vetoes_waiting_additions_only() {
    use EntryState::{Active, Vetoed};
    let one = text(RULE);
    let applied = add(&book(&one), vec![numbered(1)], NOW);
    let record = addition(&applied, vec![numbered(2)], DUE);
    let waiting = offer(&applied, &record, ADDERS, DUE).unwrap();
    let new_key = (hex::encode(public("carol", "laptop")), hex::encode(public("carol", "new")));
    for (edit, expected) in [
        (("delay = \"2h\"", "delay = \"3h\""), Vetoed),
        (("\"carol\"\ngroups = [\"treasury\"]", "\"carol\"\ngroups = []"), Vetoed),
        ((new_key.0.as_str(), new_key.1.as_str()), Vetoed),
        (("max_fee = \"100000\"", "max_fee = \"90000\""), Active),
    ] {
        let two = edited(&one, edit);
        let announced = waiting.additions_vetoed_by(&parse(&two), &at(DUE + 1));
        assert_eq!(announced.len(), usize::from(expected == Vetoed), "{edit:?}");
        let after = restarted(&with_version(&waiting, &two, DUE + 1));
        assert_eq!(states(&after, at(DUE + 100 * HOUR)), [expected, Active], "{edit:?}");
        let again = offer(&after, &record, ADDERS, DUE + 2).err();
        assert_eq!(again, (expected == Vetoed).then_some(AddressBookError::Vetoed));
    }
}

#[test]
fn an_addition_is_refused_if_a_pending_version_changes_its_list_before_its_wait_ends() {
    let one = text(RULE);
    let pending = with_version(&book(&one), &edited(&one, ("\"2h\"", "\"1h\"")), NOW);
    let submit = |ms| offer(&pending, &addition(&pending, vec![numbered(1)], ms), ADDERS, ms);
    assert!(submit(NOW + 46 * HOUR).is_ok());
    assert_matches!(submit(NOW + 46 * HOUR + 1), Err(AddressBookError::ListChanges { .. }));
}

#[test]
fn quotas_bound_each_signer_but_never_a_removal_of_listed_entries() {
    let mut full = book(&text(RULE));
    for number in 0..256 {
        full = remove(&add(&full, vec![numbered(number)], NOW), &numbered(1_000 + number), NOW);
    }
    let more = addition(&full, vec![numbered(256)], NOW);
    let refusal = offer(&full, &more, &["bob", "carol"], NOW).unwrap_err().to_string();
    assert_eq!(refusal, "there would be 257 waiting additions signed by bob, but the limit is 256");
    assert!(offer(&full, &more, ADDERS, DUE).is_ok());
    let unmatched = removal(&full, &[numbered(999)], &[], NOW);
    let refused = offer(&restarted(&full), &unmatched, &["erin"], NOW);
    assert_matches!(refused, Err(AddressBookError::Full { .. }));
    assert!(offer(&full, &unmatched, &["frank"], NOW).is_ok());
    assert_eq!(remove(&full, &numbered(0), NOW).waiting_additions(&at(NOW)).len(), 255);
    // No quota refuses what a threshold of nodes attest.
    for (record, names) in [(&more, ADDERS), (&unmatched, &["erin"])] {
        let shown = GovernanceRecord::Policy(signed(record, names, NOW));
        assert!(pages::attested(&full, shown, NOW, NOW).follows(&record.id()));
    }
}

#[test]
fn entries_are_listed_in_pages_and_found_in_any_case() {
    let named = entry_for(place(7), Some("Ref-77"), &[MINT], "Société Générale");
    let listed =
        add(&add(&book(&text(RULE)), (0..5).map(numbered).collect(), NOW), vec![named], NOW);
    let mut query = EntryQuery { limit: 4, ..Default::default() };
    let first = listed.address_entries(&query, &at(DUE));
    query.after = first.next;
    let second = listed.address_entries(&query, &at(DUE));
    assert_eq!((first.total, first.entries.len(), second.next), (6, 4, None));
    let labels = Vec::from_iter(second.entries.iter().map(|it| it.entry.label.as_str()));
    assert_eq!(labels, ["vendor 3", "vendor 4"]);
    for search in ["SOCIE\u{301}TÉ".to_owned(), "ref-7".to_owned(), place(7).to_string()] {
        let query = EntryQuery { search, limit: 4, ..Default::default() };
        assert_eq!(listed.address_entries(&query, &at(DUE)).entries, first.entries[..1]);
    }
}
