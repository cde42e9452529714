//! The text of additions and removals, and warnings about entries that look alike.

use quorate_policy::document::address_book::MAX_RECORD_BYTES;
use quorate_policy::records::addresses::{WarningKind, warnings};
use quorate_testkit::edit::EditText as _;

use super::*;

const HEADER: &str =
    "cluster: c-01\npolicy-id: treasury\nlist: vendors\nissued: 2026-12-01T00:00:00Z\n";
/// An example of EIP-55.
const ACCOUNT: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";

/// An addition as the specification gives it.
fn sample() -> String {
    let (hash, owner) = ("ab".repeat(32), place(1));
    format!(
        "quorate/address-addition/v1\n{HEADER}policy: {hash}\nrestores: {hash}\n\
         entry: ethereum:1\t{ACCOUNT}\tnative\t\t招商 \"A\"\n\
         entry: solana:devnet\t{owner}\tnative,{MINT}\t4711\tExchange\n"
    )
}

#[test]
fn records_have_the_specified_text() {
    let record = AddressRecord::parse(sample().as_bytes()).unwrap();
    assert_eq!(record.id(), RecordId::of_text(sample().as_bytes()));
    let lines = record.describe();
    assert_eq!(lines[0], "add 2 recipients to address list vendors");
    assert_eq!(
        lines[2],
        format!("{ACCOUNT} on ethereum:1 for native, labelled \"招商 \\\"A\\\"\"")
    );
    assert!(lines[3].contains("with memo \"4711\""), "{lines:?}");
    let text = format!(
        "quorate/address-removal/v1\n{HEADER}addition: {}\nrecipient: ethereum:1\t{ACCOUNT}\n",
        record.id()
    );
    let summary = AddressRecord::parse(text.as_bytes()).unwrap().summary();
    assert_eq!(summary, "remove 1 recipient and 1 whole addition from address list vendors");
}

#[test]
fn any_other_text_is_refused_with_its_line() {
    let twice = format!("entry: ethereum:1\t{ACCOUNT}\tnative\t\tother\nentry: solana");
    let reordered = (format!("native,{MINT}"), format!("{MINT},native"));
    for (old, new, line, expected) in [
        ("/v1\n", "/v1\r\n", 1, "neither an addition nor a removal"),
        ("list: vendors\n", "", 4, "expected `list: `"),
        (ACCOUNT, &*ACCOUNT.to_lowercase(), 8, "address"),
        ("ethereum:1", "solana:devnet", 8, "is not an address on solana:devnet"),
        ("native\t\t", "native\t7\t", 8, "carry no tag or memo"),
        ("native\t\t", &*format!("{MINT}\t\t"), 8, "is not an asset on ethereum:1"),
        ("Exchange", "Ex\u{202e}change", 9, "invalid label"),
        ("Exchange", "Ex\tchange", 9, "invalid label"),
        ("Exchange", "", 9, "invalid label"),
        ("Exchange", "Cafe\u{301}", 9, "canonical"),
        ("\t4711\t", "\t 4711\t", 9, "printable ASCII"),
        ("entry: solana", &twice, 9, "is listed twice"),
        (&reordered.0, &reordered.1, 9, "canonical"),
        ("Exchange\n", "Exchange", 9, "canonical"),
        ("Exchange\n", "Exchange\n# note\n", 10, "unexpected"),
    ] {
        let error = AddressRecord::parse(sample().edit_first(old, new).as_bytes()).unwrap_err();
        let error = error.to_string();
        assert!(error.contains(&format!("line {line}:")) && error.contains(expected), "{error}");
    }
    let empty = format!("quorate/address-removal/v1\n{HEADER}");
    assert!(AddressRecord::parse(empty.as_bytes()).unwrap_err().to_string().contains("0 targets"));
}

#[test]
fn a_large_draft_is_split_into_additions_that_parse() {
    let long = |number| AddressListEntry { label: "長".repeat(64), ..numbered(number) };
    let entries: Vec<AddressListEntry> = (0..3_000).map(long).collect();
    let removed = remove(&book(&text(RULE)), &entries[2_999], NOW);
    let parts = removed.draft_additions(&vendors(), entries.clone(), &at(NOW)).unwrap();
    assert!(parts.iter().flat_map(|part| &part.entries).eq(&entries));
    assert_eq!(Vec::from_iter(parts.iter().map(|part| part.restores.len())), [0, 1]);
    assert!(parts[0].render().len() > MAX_RECORD_BYTES - 300);
    assert!(parts.iter().all(|part| AddressRecord::parse(&part.render()).is_ok()));
    let mut whole = parts[0].clone();
    whole.entries = entries;
    assert!(AddressRecord::parse(&whole.render()).is_err());
}

#[test]
fn lookalike_labels_and_addresses_get_a_warning() {
    let real = Address::parse(ACCOUNT).unwrap();
    let Address::Ethereum(mut poisoned) = real else { panic!("not an Ethereum address") };
    poisoned[10] ^= 1;
    let labelled = |to, label| entry_for(to, None, &[Asset::Native], label);
    let new = [
        labelled(Address::Ethereum(poisoned), "Supplier"),
        // With the Cyrillic letters a and e.
        labelled(place(1), "Kr\u{430}k\u{435}n"),
        labelled(real, "Kraken"),
        labelled(place(2), "Unrelated"),
    ];
    let kinds = |new: &[AddressListEntry], known: &[(Address, &'static str)]| {
        Vec::from_iter(warnings(new, known.to_vec()).iter().map(|it| (it.index, it.kind)))
    };
    let known = [(real, "Kraken")];
    assert_eq!(
        kinds(&new[..2], &known),
        [(0, WarningKind::SimilarAddress), (1, WarningKind::SimilarLabel)]
    );
    assert_eq!(kinds(&new[2..], &known), []);
    assert_eq!(kinds(&new, &[]).len(), 4);
    let listed = add(&book(&text(RULE)), vec![new[2].clone()], NOW);
    assert_eq!(listed.address_warnings(&new[..1], &at(NOW))[0].other_address, real);
}
