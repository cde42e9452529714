//! Files from spreadsheets and publishers: payouts, prices, address book entries and block lists.
//! The first byte selects the reader and the second its options.
//!
//! A payment has its own idempotency key and its row's recipient and digits, prices are exact,
//! entries survive an export, and no blocked address is dropped without a report.
#![no_main]

use std::collections::BTreeSet;
use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use quorate_formats::{
    address_book::{
        entry::{EntryFields, select_list},
        import::{read_entries, write_entries},
    },
    block_list::{
        self,
        fuzzing::{address_words, to_ascii},
    },
    number::DecimalMark,
    payouts::{self, PayoutOptions, numbered_key},
    prices::{DateOrder, Notation, PriceList},
    table::Table,
};
use quorate_fuzz::files;
use quorate_policy::document::Document;
use quorate_proto::{books::SignedAmount, v1::ListedAddress};

/// Noon on 1 January 2026, for which the seeds have a price.
const PRICED_MS: u64 = 1_767_268_800_000;

static POLICY: LazyLock<Document> = LazyLock::new(|| {
    Document::parse(include_bytes!("../seeds/tables-policy.toml")).expect("a valid policy")
});

static PAYOUT_OPTIONS: LazyLock<[PayoutOptions<'_>; 3]> = LazyLock::new(|| {
    let none = PayoutOptions::default();
    [
        PayoutOptions { wallet: Some("eth"), ..none },
        PayoutOptions { wallet: Some("sol"), batch: Some("may"), ..none },
        PayoutOptions { asset: Some("ETH"), decimal_mark: Some(DecimalMark::Comma), ..none },
    ]
});

const NOTATIONS: [Notation; 3] = [
    Notation { decimal_mark: None, date_order: None },
    Notation { decimal_mark: Some(DecimalMark::Comma), date_order: Some(DateOrder::Dmy) },
    Notation { decimal_mark: Some(DecimalMark::Point), date_order: Some(DateOrder::Mdy) },
];

fuzz_target!(|bytes: &[u8]| {
    let [reader, options, file @ ..] = bytes else { return };
    let options = usize::from(options % 3);
    match reader % 4 {
        0 => check_payouts(file, &PAYOUT_OPTIONS[options]),
        1 => check_prices(file, NOTATIONS[options]),
        2 => check_entries(file),
        _ => check_block_list(file, [None, Some("address"), Some("2")][options]),
    }
});

/// Checks that each payment has its own key, and the recipient and digits of one row.
fn check_payouts(file: &[u8], options: &PayoutOptions<'_>) {
    let Ok(read) = payouts::read(file, &POLICY, options) else { return };
    let (table, mut keys) = (Table::read(file, usize::MAX).expect("a table"), BTreeSet::new());
    let mut rows = table.rows();
    for payout in read.payouts {
        assert!((1..=9).all(|number| keys.insert(numbered_key(&payout.idempotency_key, number))));
        let row = rows.find(|row| row.line == payout.line).expect("one row for each payment");
        let text = row.cells.concat().to_lowercase();
        assert!(text.contains(payout.payment.recipient.to_lowercase().trim_start_matches("0x")));
        let digits = text.replace(|it: char| !it.is_ascii_digit(), "");
        assert!(
            digits.contains(payout.payment.amount.trim_end_matches('0')),
            "the amount was rounded"
        );
    }
}

/// Checks that one unit is worth exactly its price, which is a plain number.
fn check_prices(file: &[u8], notation: Notation) {
    let Ok((list, _)) = PriceList::read(file, &["ETH".to_owned()], notation) else { return };
    let unit = SignedAmount::parse("1000000000000000000").expect("an amount");
    if let Some(worth) = list.value(PRICED_MS, unit, 18) {
        assert_eq!(worth.value, worth.price);
        assert!(worth.price.replacen('.', "", 1).bytes().all(|it| it.is_ascii_digit()));
    }
}

/// Checks that entries are the same after an export and a second import.
fn check_entries(file: &[u8]) {
    let list = select_list(&POLICY, "payees").expect("a list");
    let read =
        |file| read_entries(file, &POLICY, list, EntryFields::default()).map(|it| it.entries);
    let Ok(entries) = read(file) else { return };
    let listed = entries.iter().map(|entry| ListedAddress {
        list: "payees".to_owned(),
        chain: entry.recipient.chain.to_string(),
        address: entry.recipient.address.to_string(),
        tag: entry.recipient.tag.clone().unwrap_or_default(),
        label: entry.label.clone(),
        assets: entry.assets.iter().map(ToString::to_string).collect(),
        ..ListedAddress::default()
    });
    let exported = write_entries(&Vec::from_iter(listed));
    assert_eq!(read(exported.as_bytes()), Ok(entries), "{exported}");
}

/// Checks that no address in the file is dropped without a report.
fn check_block_list(file: &[u8], column: Option<&str>) {
    let Ok(list) = block_list::read(files::temporary(file).path(), column, None) else { return };
    let text = to_ascii(file);
    // Escapes and markup can join words.
    if text.contains(['\\', '&']) || text.contains("<!") || !list.invalid.is_empty() {
        return;
    }

    for (word, address) in address_words(&text) {
        let is_reported = list.unread.iter().any(|unread| unread.place.text.contains(word));
        assert!(is_reported || list.addresses.contains(&address), "{word} is not in {list:?}");
    }
}
