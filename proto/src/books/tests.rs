use std::assert_matches;

use proptest::prelude::*;

use super::{page::BooksPage, *};

fn signed(value: i128) -> SignedAmount {
    SignedAmount::parse(&value.to_string()).expect("an integer")
}

proptest! {
    #[test]
    fn signed_amounts_add_like_integers(a: i64, b: i64) {
        let a = i128::from(a);
        let b = i128::from(b);
        prop_assert_eq!(signed(a).saturating_add(signed(b)).to_string(), a.saturating_add(b).to_string());
        prop_assert_eq!(signed(a).saturating_sub(signed(b)), signed(a.saturating_sub(b)));
        prop_assert_eq!(signed(a).saturating_sub(signed(a)), SignedAmount::ZERO);
    }
}

#[test]
fn a_newer_page_is_read_unless_its_version_differs() {
    let page = r#"{"version":1,"cluster_id":"c","watcher":"w","book":"00","number":0,"previous":null,
        "issued_ms":1,"chains":[],"later":true,"rows":[{"id":"1","kind":"staking","chain":"ethereum:1",
        "block":2,"time_ms":3,"wallet":"hot/7","address":"0x","asset":"native","amount":"5"}]}"#;
    let rows = BooksPage::decode(page.as_bytes()).expect("a page").rows;
    let [row] = rows.as_slice() else { panic!("{rows:?}") };
    assert_eq!((row.kind, row.wallet_id(), row.child()), (RowKind::Unknown, "hot", Some(7)));
    assert!(!row.is_creditable());
    assert_eq!(BooksPage::decode(br#"{"version":3}"#), Err(PageError::Version(3)));
    assert_matches!(BooksPage::decode(br#"{"version":1}"#), Err(PageError::Malformed(_)));
    assert_eq!(BooksPage::decode(&vec![b' '; MAX_PAGE_BYTES * 2]), Err(PageError::TooLarge));
}

#[test]
fn a_kind_has_one_name() {
    for kind in RowKind::ALL {
        assert_eq!(serde_json::to_value(kind).expect("JSON"), kind.as_str());
        assert_eq!(RowKind::from_name(kind.as_str()), *kind);
    }
}
