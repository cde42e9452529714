//! The readings of amounts and assets, and the derivation of keys.

mod files;
mod units;

use super::*;

fn numbers(cells: &[&str]) -> Vec<Option<String>> {
    let mark = detect_mark(cells.iter().filter_map(|cell| AmountCell::parse(cell).ok()));
    cells.iter().map(|cell| AmountCell::parse(cell).and_then(|it| it.number(mark)).ok()).collect()
}

#[test]
fn amounts_are_read_in_any_locale() {
    for cell in
        ["1234.5", "1,234.50", "1.234,50", "1 234,5", "1\u{202f}234,5 USDC", "1'234.5", "01234.500"]
    {
        assert_eq!(numbers(&[cell]), [Some("1234.5".to_owned())], "{cell}");
    }
    assert_eq!(
        numbers(&[".5", "0,125", "100"]),
        ["0.5", "0.125", "100"].map(|it| Some(it.to_owned()))
    );
}

#[test]
fn other_rows_decide_an_ambiguous_amount() {
    assert_eq!(numbers(&["1,234", "2.5"])[0].as_deref(), Some("1234"));
    assert_eq!(numbers(&["1,234", "2,5"])[0].as_deref(), Some("1.234"));
    assert_eq!(numbers(&["1,234", "2,5", "2.5"])[0], None);
}

#[test]
fn doubtful_amounts_are_refused() {
    for cell in [
        "1,234", "1.000", "", ".", "-5", "(5)", "$5", "5%", "1.5E+07", "1e6", "1,23,4", "12 34",
        "５", "0x10",
    ] {
        assert_eq!(numbers(&[cell]), [None], "{cell}");
    }
}

#[test]
fn derived_keys_never_change() {
    // From Python: sha256(sha256(b"a").digest() + sha256(b"").digest()).hexdigest()[:32]
    assert_eq!(derived_key("batch", &["a", ""]), "batch/161a9ab72cc1357d1689ff2fcdea05f9");
}
