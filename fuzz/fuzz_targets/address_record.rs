//! Additions to and removals from address lists: no panic, one text for each record, and no control
//! character in what a signer is shown.
#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_policy::document::address_book::record::RecordKind;
use quorate_policy::records::addresses::{AddressRecord, warnings};

fuzz_target!(|bytes: &[u8]| {
    let record = match AddressRecord::parse(bytes) {
        Ok(record) => record,
        Err(error) => {
            assert!(!error.to_string().contains(char::is_control));
            return;
        }
    };
    assert_eq!(record.render(), bytes);
    assert_eq!(RecordKind::of(bytes), Some(record.kind()));
    assert!(record.describe().iter().all(|line| !line.contains(char::is_control)));
    if let AddressRecord::Addition(addition) = record {
        let found = warnings(&addition.entries, []);
        assert!(found.iter().all(|warning| warning.index < addition.entries.len()));
        assert_eq!(addition.clone().split(), [addition]);
    }
});
