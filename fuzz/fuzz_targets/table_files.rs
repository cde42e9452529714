//! Files from spreadsheets and publishers: payouts, prices, address book entries and block lists.
//! The first byte selects the reader and the second its options.
#![no_main]
#![expect(dead_code, unused_imports, reason = "the target uses a part of the included modules")]

// The CLI reaches the table reader through the coordinator, which is not built.
extern crate self as quorate_coordinator;

#[path = "../../crates/cli/src/args"]
mod args {
    pub mod books;
    pub mod transfer;

    #[derive(Debug, clap::Args)]
    pub struct InitiatorArgs {}
}
#[path = "../../crates/cli/src/verbs/policy/blocklist"]
mod blocklist {
    mod ascii;
    mod file;
    mod json;
    mod ofac;
    mod parsed;
    mod table;
    mod xml;

    /// Checks that no address in the file is dropped without a report.
    pub fn check(bytes: &[u8], column: Option<&str>) {
        let input = quorate_fuzz::files::temporary(bytes);
        let Ok(list) = file::read(input.path(), column, None) else { return };
        let text = ascii::convert(bytes);
        // Escapes and markup can join words.
        if text.contains(['\\', '&']) || text.contains("<!") || !list.invalid.is_empty() {
            return;
        }
        for word in parsed::long_words(&text) {
            let Some((address, _)) = parsed::read_address(word) else { continue };
            let is_reported = list.unread.iter().any(|it| it.place.text.contains(word));
            assert!(is_reported || list.addresses.contains(&address), "{word} is not in {list:?}");
        }
    }
}
#[path = "../../crates/cli/src"]
mod cli {
    pub mod bounded;
    pub mod fail;
    pub mod output;
    pub mod payouts;
    pub mod prices;
}
#[path = "../../coordinator/web/src"]
mod internal {
    mod address_book;
    #[path = "statement/unit.rs"]
    mod unit;

    pub use self::address_book::{entry::*, import::*, table::*};
    pub use self::unit::decimal;

    /// The coordinator's type of this name is in a module that needs its engine.
    pub struct Valuation {
        pub price: String,
        pub value: String,
        pub currency: String,
    }
}

use std::collections::BTreeSet;
use std::sync::LazyLock;

use clap::{Args as _, FromArgMatches as _};
use libfuzzer_sys::fuzz_target;
use quorate_policy::document::Document;
use quorate_proto::{books::SignedAmount, v1::ListedAddress};

use self::args::books::{DateOrder, PriceArgs};
use self::args::transfer::{DecimalMark, TransferImportArgs};
use self::cli::{bounded, fail, output, payouts, prices::PriceList};
use self::internal::{EntryFields, Table, read_entries, select_list, write_entries};

/// Noon on 1 January 2026, for which the seeds have a price.
const PRICED_MS: u64 = 1_767_268_800_000;

static POLICY: LazyLock<Document> = LazyLock::new(|| {
    Document::parse(include_bytes!("../seeds/tables-policy.toml")).expect("a valid policy")
});

static IMPORTS: LazyLock<[TransferImportArgs; 3]> = LazyLock::new(|| {
    ["--wallet=eth", "--wallet=sol --batch=may", "--asset=ETH --decimal-mark=comma"].map(
        |options| {
            let command = TransferImportArgs::augment_args(clap::Command::new(""));
            let matches = command.get_matches_from(format!("import file {options}").split(' '));
            TransferImportArgs::from_arg_matches(&matches).expect("valid arguments")
        },
    )
});

fuzz_target!(|bytes: &[u8]| {
    let [reader, options, file @ ..] = bytes else { return };
    let options = usize::from(options % 3);
    match reader % 4 {
        0 => check_payouts(file, &IMPORTS[options]),
        1 => check_prices(file, options),
        2 => check_entries(file),
        _ => blocklist::check(file, [None, Some("address"), Some("2")][options]),
    }
});

/// Checks that each payment has its own key, and the recipient and digits of one row.
fn check_payouts(file: &[u8], args: &TransferImportArgs) {
    let Ok(read) = payouts::read(file, &POLICY, args, "backend") else { return };
    let (table, mut keys) = (Table::read(file, usize::MAX).expect("a table"), BTreeSet::new());
    let mut rows = table.rows();
    for payout in read.payouts {
        assert!((1..=9).all(|number| keys.insert(payout.idempotency_key(number))));
        let row = rows.find(|row| row.line == payout.line).expect("one row for each payment");
        let (text, payment) = (row.cells.concat().to_lowercase(), payout.payment);
        assert!(text.contains(payment.recipient.to_lowercase().trim_start_matches("0x")));
        let digits = text.replace(|it: char| !it.is_ascii_digit(), "");
        assert!(digits.contains(payment.amount.trim_end_matches('0')), "the amount was rounded");
    }
}

/// Checks that one unit is worth exactly its price, which is a plain number.
fn check_prices(file: &[u8], options: usize) {
    let args = PriceArgs {
        decimal_mark: [None, Some(DecimalMark::Comma), Some(DecimalMark::Point)][options],
        date_order: [None, Some(DateOrder::Dmy), Some(DateOrder::Mdy)][options],
        ..PriceArgs::default()
    };
    let Ok((list, _)) = PriceList::read(file, &["ETH".to_owned()], &args) else { return };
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
