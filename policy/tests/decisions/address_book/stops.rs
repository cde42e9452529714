//! Whether a stop is in force, and the nonce and quota of removals.

use std::assert_matches;

use quorate_policy::records::book::stops::StopError;
use quorate_policy::statement::NamedUnfreeze;
use quorate_testkit::edit::EditText as _;

use super::*;
use crate::decisions::restrictions::restriction;

fn check(book: &RecordSet, record: &GovernanceRecord, now_ms: u64) -> Result<(), StopError> {
    restarted(book).check_stop(record, &at(now_ms))
}

fn with_nonce(record: AddressRecord, nonce: u32) -> AddressRecord {
    let AddressRecord::Removal(removal) = record else { panic!("not a removal") };
    AddressRecord::Removal(removal.with_nonce(u128::from(nonce).to_be_bytes()))
}

/// Returns the next version's text, with one more top-level key.
fn naming(key: &str, record: &GovernanceRecord) -> String {
    edited(&text(RULE), ("[governance]", &format!("{key} = [\"{}\"]\n[governance]", record.id())))
}

#[test]
fn a_freeze_ends_when_its_unfreeze_is_accepted() {
    let stop = GovernanceRecord::Action(vec![freeze("erin", "laptop", NOW)]);
    let open = book(&text(RULE));
    assert_eq!(check(&open, &stop, NOW), Err(StopError::NotAccepted));
    let frozen = open.with(stop.clone(), at(NOW)).unwrap();
    assert_eq!(check(&frozen, &stop, NOW), Ok(()));
    let by_name = |name: &&str| {
        let common = common(name, "laptop", NOW + 1);
        sign(&Statement::Lift(NamedUnfreeze { common, freezes: vec![stop.id()] }))
    };
    let by_date = LOOSEN.iter().map(|name| unfreeze(name, NOW + 1)).collect();
    for statements in [LOOSEN.iter().map(by_name).collect(), by_date] {
        let thawing = frozen.with(GovernanceRecord::Action(statements), at(NOW + 1)).unwrap();
        for now_ms in [NOW + 1, NOW + 5 * HOUR] {
            assert_eq!(check(&thawing, &stop, now_ms), Err(StopError::Unfrozen));
        }
        let new = GovernanceRecord::Action(vec![freeze("erin", "laptop", NOW + 2)]);
        let again = thawing.with(new.clone(), at(NOW + 2)).unwrap();
        assert_eq!(check(&again, &new, NOW + 2), Ok(()));
    }
}

#[test]
fn a_suspension_ends_with_a_pending_reinstatement_and_can_be_signed_anew() {
    let [stop, second] = ["erin", "frank"].map(|by| suspension("alice", "laptop", by));
    let suspended = book(&text(RULE)).with(stop.clone(), at(NOW)).unwrap();
    assert_eq!([&stop, &second].map(|it| check(&suspended, it, NOW)), [Ok(()), Ok(())]);
    let pending = with_version(&suspended, &naming("reinstate", &stop), NOW);
    assert!(pending.pending(&at(NOW)).is_some());
    assert_eq!(check(&pending, &stop, NOW), Err(StopError::Reinstated));
    assert_eq!(check(&pending, &second, NOW), Err(StopError::NotAccepted));
    let (again, later) = (pending.with(second.clone(), at(NOW)).unwrap(), NOW + 49 * HOUR);
    assert_eq!(check(&again, &second, later), Ok(()));
    assert_eq!(Vec::from_iter(again.suspended(&at(later)).map(|it| it.record)), [second.id()]);
}

#[test]
fn a_suspension_does_not_stop_the_credentials_next_key() {
    let stop = suspension("alice", "laptop", "erin");
    let suspended = book(&text(RULE)).with(stop.clone(), at(NOW)).unwrap();
    let [old, new] = ["laptop", "new"].map(|name| hex::encode(public("alice", name)));
    let replaced = with_version(&suspended, &edited(&text(RULE), (&old, &new)), NOW);
    assert_eq!(check(&replaced, &stop, NOW), Ok(()));
    assert_eq!(check(&replaced, &stop, NOW + 49 * HOUR), Err(StopError::KeyReplaced));
}

#[test]
fn a_restriction_ends_with_a_pending_lift() {
    let stop = GovernanceRecord::Policy(restriction("deny = { wallet = \"hot-sol\" }", "erin"));
    let restricted = book(&text(RULE)).with(stop.clone(), at(NOW)).unwrap();
    assert_eq!(check(&restricted, &stop, NOW), Ok(()));
    let pending = with_version(&restricted, &naming("lift", &stop), NOW);
    assert_eq!(check(&pending, &stop, NOW), Err(StopError::Lifted));
}

#[test]
fn a_removal_ends_when_one_recipient_is_added_again_and_a_new_nonce_renews_it() {
    let entries = [1, 2].map(numbered);
    let listed = add(&book(&text(RULE)), entries.to_vec(), NOW);
    let [first, second] = [1, 2].map(|it| with_nonce(removal(&listed, &entries, &[], NOW), it));
    let record = |removal, by| GovernanceRecord::Policy(signed(removal, &[by], NOW));
    assert_eq!(check(&listed, &record(&first, "erin"), NOW), Err(StopError::NotAccepted));
    let removed = offer(&listed, &first, &["erin"], NOW).unwrap();
    assert_eq!(check(&removed, &record(&first, "erin"), NOW), Ok(()));
    let waiting = add(&removed, vec![numbered(2)], NOW);
    assert_eq!(check(&waiting, &record(&first, "frank"), NOW), Err(StopError::AddedAgain));
    let renewed = offer(&waiting, &second, &["erin"], NOW).unwrap();
    assert_eq!(check(&renewed, &record(&second, "erin"), DUE), Ok(()));
    assert_eq!(states(&renewed, at(DUE)), [EntryState::Removed; 3]);
}

#[test]
fn the_removal_of_an_addition_ends_when_one_of_its_recipients_is_added_again() {
    let listed = add(&book(&text(RULE)), [1, 2].map(numbered).into(), NOW);
    let addition = listed.records().find(|(_, it, _)| it.address_kind().is_some()).unwrap().0;
    let stop = removal(&listed, &[], &[*addition], NOW);
    let record = GovernanceRecord::Policy(signed(&stop, &["erin"], NOW));
    let other = add(&offer(&listed, &stop, &["erin"], NOW).unwrap(), vec![numbered(3)], NOW);
    assert_eq!(check(&other, &record, NOW), Ok(()));
    let again = add(&other, vec![numbered(2)], NOW);
    assert_eq!(check(&again, &record, NOW), Err(StopError::StillListed));
    // Removing the first addition once more leaves the recipient listed.
    let later = removal(&again, &[], &[*addition], NOW + 60_000);
    let repeated = offer(&again, &later, &["erin"], NOW + 60_000).unwrap();
    let later = GovernanceRecord::Policy(signed(&later, &["erin"], NOW + 60_000));
    assert_eq!(check(&repeated, &later, NOW + 60_000), Err(StopError::StillListed));
}

#[test]
fn the_removal_of_an_addition_under_another_list_is_not_in_force() {
    let two_lists = text(&(list().edit("vendors", "other") + RULE));
    let listed = add(&book(&two_lists), vec![numbered(1)], NOW);
    let addition = listed.records().find(|(_, it, _)| it.address_kind().is_some()).unwrap().0;
    let stop = AddressRecord::Removal(Removal {
        header: Header::new(policy(&listed).document(), ListId::parse("other").unwrap(), NOW),
        additions: [*addition].into(),
        recipients: [].into(),
    });
    let after = offer(&listed, &stop, &["erin"], NOW).unwrap();
    let record = GovernanceRecord::Policy(signed(&stop, &["erin"], NOW));
    assert_eq!(check(&after, &record, NOW), Err(StopError::OtherList));
}

#[test]
fn a_nonce_uses_the_released_syntax_and_is_not_described() {
    let plain = removal(&book(&text(RULE)), &[numbered(1)], &[], NOW);
    let record = with_nonce(plain.clone(), 7);
    let expected = String::from_utf8(plain.render()).unwrap();
    let expected = expected.edit("recipient: ", &format!("addition: {:064}\nrecipient: ", 7));
    assert_eq!(record.render(), expected.as_bytes());
    assert_eq!(AddressRecord::parse(&record.render()).as_ref(), Ok(&record));
    assert_eq!(record.describe(), plain.describe());
}

#[test]
fn only_removals_of_nothing_and_padding_use_the_quota() {
    let mut book = add(&book(&text(RULE)), (0..302).map(numbered).collect(), NOW);
    let padded = |book: &RecordSet, number, extra: u32| {
        let targets = [number].into_iter().chain(1_000..1_000 + extra);
        let targets: Vec<AddressListEntry> = targets.map(numbered).collect();
        offer(book, &with_nonce(removal(book, &targets, &[], NOW), number), &["erin"], NOW)
    };
    for number in 0..300 {
        book = padded(&book, number, 3).unwrap();
    }
    book = padded(&restarted(&book), 999, 0).unwrap();
    book = restarted(&padded(&book, 300, 6_000).unwrap());
    assert_matches!(padded(&book, 301, 6_000), Err(AddressBookError::Full { .. }));
    assert!(padded(&book, 301, 3).is_ok());
}
