//! Amounts with units, labels in any script, and timestamps with offsets.

use std::assert_matches;

use proptest::prelude::*;
use quorate_policy::amount::Amount;
use quorate_policy::chain::{Asset, Chain};
use quorate_policy::cluster::ClusterFile;
use quorate_policy::compare::compare;
use quorate_policy::document::restriction::Restriction;
use quorate_policy::document::units::Units;
use quorate_policy::document::units::written::{UnitError, WrittenAmount};
use quorate_policy::document::{Allowed, Document};
use quorate_policy::governance::Change;
use quorate_policy::reading::TransactionSummary;
use quorate_policy::text::label::check_label;
use quorate_policy::text::skeleton::label_skeleton;
use quorate_policy::time::instant::{InstantError, parse_instant};
use quorate_testkit::edit::EditText as _;

use crate::decisions::readings::decoded;
use crate::decisions::restrictions::restriction;
use crate::decisions::support::*;

const USDC: &str = "erc20:0xA0b86991c6218b36c1d19D4a2e9Eb0cE3606eB48";
const MAX: &str = "115792089237316195423570985008687907853269984665640564039457584007913129639935";

fn read(text: &str, symbol: &str, decimals: u8) -> Result<String, UnitError> {
    Ok(WrittenAmount::parse(text)?.in_unit(symbol, decimals)?.to_string())
}

fn token(chain: &str, asset: &str, name: &str, decimals: u8) -> String {
    format!(
        "[[asset]]\nchain = \"{chain}\"\nasset = \"{asset}\"\nname = \"{name}\"\ndecimals = {decimals}\n"
    )
}

fn evm_wallet(id: &str, chain: &str, fees: &str) -> String {
    let key_id = "22".repeat(32);
    format!(
        "[[wallet]]\nid = \"{id}\"\nkey_id = \"{key_id}\"\nchain = \"{chain}\"\nkinds = [\"transfer\", \"erc20_transfer\"]\n{fees}\n"
    )
}

fn rule(matches: &str, asset: &str, max: &str) -> String {
    format!(
        "[[rule]]\nid = \"pay\"\neffect = \"allow\"\nmatch = {{ {matches} }}\nlimits = [{{ scope = \"tx\", asset = \"{asset}\", max = \"{max}\" }}]\n"
    )
}

/// A Solana wallet, an Ethereum wallet and USDC with these decimals.
fn treasury(decimals: u8, rest: &str) -> String {
    let wallet = evm_wallet("eth", "ethereum:1", "max_fee = \"1\"");
    document(&[wallet.as_str(), rest, &token("ethereum:1", USDC, "USDC", decimals)].concat())
}

fn refusal(text: &str) -> String {
    let error = Document::parse(text.as_bytes()).unwrap_err();
    let [problem] = error.problems.as_slice() else { panic!("{error}") };
    problem.message.clone()
}

#[test]
fn amounts_are_converted_exactly() {
    for (text, symbol, decimals, expected) in [
        ("50 SOL", "SOL", 9, "50000000000"),
        ("50 sol", "SOL", 9, "50000000000"),
        ("80,000 USDC", "USDC", 6, "80000000000"),
        ("1,234,567.89 USDC", "USDC", 6, "1234567890000"),
        ("0.5 BTC", "BTC", 8, "50000000"),
        ("0.00000001 BTC", "BTC", 8, "1"),
        ("0.500 BTC", "BTC", 8, "50000000"),
        ("1.234 BTC", "BTC", 8, "123400000"),
        ("1.5000000000 BTC", "BTC", 8, "150000000"),
        ("1000.000 BTC", "BTC", 8, "100000000000"),
        ("0 BTC", "BTC", 8, "0"),
        // Neither fits a double.
        ("0.1 ETH", "ETH", 18, "100000000000000000"),
        ("9007199254.740993 USDC", "USDC", 6, "9007199254740993"),
        ("2 1INCH", "1INCH", 0, "2"),
        ("50", "SOL", 9, "50"),
        (&format!("{MAX} X"), "X", 0, MAX),
    ] {
        assert_eq!(read(text, symbol, decimals).as_deref(), Ok(expected), "{text}");
    }
}

#[test]
fn ambiguous_amounts_are_refused_with_the_cause() {
    let long = "9".repeat(5_000_000);
    for (cause, texts) in [
        ("comma that does not", &["1,5 SOL", "1,50 SOL", "0,500 SOL", "1.000,5 SOL"][..]),
        ("comma that does not", &["1,00,000 SOL", "1000,000 SOL", "1,0000 SOL"]),
        ("write \"1\" or \"1000\"", &["1.000 SOL"]),
        ("write \"100\" or \"100000\"", &["100.000 SOL"]),
        ("write \"12.5\" or \"12500\"", &["12.500 SOL"]),
        ("no unit", &["0.5", "80,000"]),
        ("9 decimals", &["0.0000000001 SOL"]),
        ("leading zero", &["05 SOL", "00.5 SOL", "007"]),
        ("in BTC, but the asset is SOL", &["1 BTC"]),
        ("in S0L", &["1 S0L"]),
        ("character 3 of the amount is U+0405", &["1 \u{405}OL"]),
        ("character 2 of the amount is U+00A0", &["1\u{a0}SOL"]),
        ("not printable ASCII", &["\u{ff15} SOL", "1\u{200b}0 SOL", "1 SOL\n", "1\tSOL"]),
        (
            "one space",
            &["50SOL", "1  SOL", " 1 SOL", "1 SOL ", "1 ", "SOL 1", "1 000 SOL", "1 000"],
        ),
        ("one space", &["-1 SOL", "+1 SOL", "1e3 SOL", ".5 SOL", "5. SOL", "1.000.000 SOL"]),
        ("one space", &["1_000 SOL", "1'000 SOL", "0x10", "1,,000 SOL"]),
        ("larger than", &[&format!("{MAX} SOL"), &format!("{MAX}0")]),
        ("longer than", &[&long]),
        ("empty", &[""]),
    ] {
        for text in texts {
            let error = read(text, "SOL", 9).unwrap_err().to_string();
            assert!(error.contains(cause), "{text:.40}: {error}");
        }
    }
}

proptest! {
    #[test]
    fn every_displayed_amount_reads_back(bytes: [u8; 32], zeros in 0..32_usize, decimals in 0..=77_u8) {
        let mut bytes = bytes;
        bytes[..zeros].fill(0);
        let document = parse(&treasury(decimals, ""));
        let (asset, amount) = (Asset::parse(USDC).unwrap(), Amount::from_be_bytes(bytes));
        let units = Units::of_wallets(&document, None);
        let written = WrittenAmount::parse(&units.format(asset, amount)).unwrap();
        prop_assert_eq!(units.resolve(&written, None), Ok((asset, amount)));
    }
}

#[test]
fn every_amount_of_a_policy_takes_a_unit() {
    let text = |[fee, bump, over, max, bound]: [&str; 5]| {
        let fees = format!("max_fee = \"{fee}\"\nmax_replacement_fee = \"{bump}\"");
        let contract = USDC.trim_start_matches("erc20:");
        let matches = format!(
            "asset = \"{USDC}\", amount_over = \"{over}\", contract = \"{contract}\", type = \"Permit\", fields = {{ value = {{ max = \"{bound}\" }} }}"
        );
        let usdc = token("ethereum:1", USDC, "USDC", 6);
        document(
            &[evm_wallet("eth", "ethereum:1", &fees), rule(&matches, USDC, max), usdc].concat(),
        )
    };
    let plain = ["20000000000000000", "10000000000000000", "1500000", "80000000000", "7000000"];
    let written = ["0.02 ETH", "0.01 ETH", "1.5 USDC", "80,000 USDC", "7 USDC"];
    let expected = parse(&text(plain));
    assert_eq!(expected.rules()[0].matches.fields["value"], Allowed::AtMost(7_000_000.into()));
    for at in 0..plain.len() {
        let mut amounts = plain;
        amounts[at] = written[at];
        let found = parse(&text(amounts));
        assert_eq!((found.wallets(), found.rules()), (expected.wallets(), expected.rules()));
        let comparison = compare(&expected, &found);
        assert_eq!((comparison.change, comparison.differences), (Change::Tighten, Vec::new()));
    }
}

#[test]
fn a_unit_must_be_the_same_for_all_wallets_of_a_rule() {
    let other = format!("spl:{}", place(9));
    let optimism = evm_wallet("op", "ethereum:10", "max_fee = \"1\"");
    let two_assets = format!("asset = [\"native\", \"{USDC}\"], amount_over = \"1 USDC\"");
    for (rules, cause) in [
        (rule("", "native", "50 SOL"), "different units"),
        (rule("wallet = \"eth\"", "native", "50 SOL"), "in SOL, but the asset is ETH"),
        (rule("wallet = \"eth\"", "native", "5 USDC"), "in USDC, but the asset is ETH"),
        (rule("wallet = \"hot-sol\"", USDC, "5 USDC"), "none of these wallets can hold"),
        (rule("", &other, "5 USDC"), "no name and decimals"),
        (rule("", USDC, "5 USDC") + &optimism, "different units"),
        (rule(&two_assets, "native", "1"), "exactly one asset"),
    ] {
        let message = refusal(&treasury(6, &rules));
        assert!(message.contains(cause), "{rules}: {message}");
    }
    // A chain's coin may have a name from the policy.
    let named = optimism + &token("ethereum:10", "native", "ETH", 18);
    let both = rule("wallet = [\"eth\", \"op\"]", "native", "2 ETH");
    let document = parse(&treasury(6, &(both + &named)));
    assert_eq!(document.rules()[0].limits[0].max, Some((2 * SOL * SOL).into()));
}

#[test]
fn a_symbol_selects_an_asset_only_if_it_names_one() {
    let mint = format!("spl:{}", place(9));
    let document = parse(&treasury(6, &token("solana:devnet", &mint, "USDC", 6)));
    let resolve = |units: Units<'_>, text: &str| units.resolve(&text.parse().unwrap(), None);
    let all = || Units::of_wallets(&document, None);
    let solana = || Units::of_chain(&document, Chain::SolanaDevnet);
    assert_eq!(resolve(solana(), "2 usdc"), Ok((Asset::parse(&mint).unwrap(), 2_000_000.into())));
    assert_eq!(resolve(solana(), "2 SOL"), Ok((Asset::Native, (2 * SOL).into())));
    assert_eq!(resolve(solana(), "2"), Err(UnitError::NoAsset));
    assert_matches!(resolve(solana(), "2 ETH"), Err(UnitError::UnknownSymbol { .. }));
    assert_matches!(resolve(all(), "2 USDC"), Err(UnitError::AmbiguousSymbol { .. }));
    assert_matches!(resolve(all(), "2 SOL"), Err(UnitError::SeveralUnits { .. }));
}

#[test]
fn a_change_of_decimals_cannot_hide_a_larger_limit() {
    let [old, new] = [6, 9].map(|it| parse(&treasury(it, &rule("", USDC, "80,000 USDC"))));
    let comparison = compare(&old, &new);
    assert_eq!(comparison.change, Change::Loosen);
    assert!(comparison.reasons.iter().any(|it| it.contains("decimals of USDC change from 6 to 9")));
    assert_eq!(
        comparison.differences.last().unwrap().to_string(),
        format!(
            "rule pay, limits: was at most 80,000 USDC (80,000,000,000 base units of {USDC}) per transaction; \
             now at most 80,000 USDC (80,000,000,000,000 base units of {USDC}) per transaction"
        )
    );
    let lower = parse(&treasury(6, &rule("", USDC, "500.25 USDC")));
    assert_eq!(
        compare(&old, &lower).differences[0].to_string(),
        "rule pay, limits: was at most 80,000 USDC per transaction; now at most 500.25 USDC per transaction"
    );
}

#[test]
fn a_restriction_holds_base_units_and_is_shown_with_units() {
    let read = |measure: &str| Restriction::parse(&restriction(measure, "erin").document);
    let limit = |max| format!("limit = {{ scope = \"tx\", asset = \"{USDC}\", max = \"{max}\" }}");
    let over = "deny = { asset = \"native\", amount_over = \"1 SOL\" }";
    for measure in [limit("5 USDC").as_str(), over] {
        assert!(read(measure).unwrap_err().to_string().contains("integers in base units"));
    }
    let plain = read(&limit("5000000")).unwrap();
    assert_eq!(plain.measure.describe(&parse(&treasury(6, ""))), "at most 5 USDC per transaction");
    assert_eq!(plain.measure.describe(&parse(&document(""))), plain.measure.to_string());
    let reason = read("delay = \"1h\"\nreason = \"警报\"").unwrap().reason;
    assert_eq!(reason.as_deref(), Some("警报"));
}

#[test]
fn labels_may_be_in_any_script() {
    let listed = |label: &str| document(&address(label, place(1), "2026-11-20T00:00:00Z"));
    let longest = "交".repeat(64);
    for label in ["Société Générale", "交易所", "बैंक", "בנק לאומי", "مصرف ٢", &longest]
    {
        assert_eq!(check_label(label, 64), Ok(()));
        let document = parse(&listed(label));
        assert_eq!(document.addresses()[0].label, label);
        // Signed summaries are ASCII, and show the address first.
        let intent = intent_of(message(&[(place(1), 1)], &[], 3), "svc:payout");
        let transaction = decoded(&intent, &root(wallet_key()));
        let headline =
            TransactionSummary::new(&document, &intent, &transaction).headlines()[0].clone();
        let to = place(1);
        assert!(headline.is_ascii() && headline.contains(&format!("to {to}, labelled")));
    }
    assert_eq!(
        parse(&listed(" stored by a release ")).addresses()[0].label,
        " stored by a release "
    );
    for (label, cause) in [
        ("é\\u202Ex", "U+202E"),
        ("é\\u200Dx", "U+200D"),
        ("é\\u001B[2J", "U+001B"),
        ("❤\\uFE0F", "U+FE0F"),
        ("é\\nx", "U+000A"),
        ("e\\u0301", "composed form"),
        ("é ", "begins or ends with a space"),
        ("", "it has 0"),
        (&"交".repeat(65), "it has 65"),
    ] {
        let message = refusal(&listed(label));
        assert!(message.contains(cause), "{label}: {message}");
    }
}

#[test]
fn labels_that_look_alike_have_one_skeleton() {
    for (one, other) in [
        ("Kraken", "\u{41a}r\u{430}ken"),
        ("Bitfinex", "BITFINEX"),
        ("Cold wallet", "C0ld  wa11et"),
        ("Gemini", "Gernini"),
    ] {
        assert_eq!(label_skeleton(one), label_skeleton(other), "{other}");
    }
    assert_ne!(label_skeleton("desk 2"), label_skeleton("desk 3"));
}

#[test]
fn timestamps_may_have_offsets() {
    // The examples of RFC 3339, section 5.8, and other spellings of one instant.
    assert_eq!(parse_instant("1985-04-12T23:20:50.52Z"), Ok(482_196_050_520));
    assert_eq!(parse_instant("1996-12-19T16:39:57-08:00"), parse_instant("1996-12-20T00:39:57Z"));
    for text in [
        "2026-12-01T00:00:00+00:00",
        "2026-12-01T00:00:00-00:00",
        "2026-12-01T05:30:00+05:30",
        "2026-11-30T19:00:00.000000-05:00",
        "2026-12-01 00:00:00z",
    ] {
        assert_eq!(parse_instant(text), Ok(NOW), "{text}");
        let policy = parse(&document("").edit("2026-11-01T00:00:00Z", text));
        assert_eq!(policy.not_before_ms(), NOW);
    }
    assert_eq!(parse_instant("2026-12-01T00:00:00"), Err(InstantError::NoOffset));
    assert_eq!(parse_instant("2026-12-01T00:00:00.0001Z"), Err(InstantError::TooPrecise));
    for text in [
        "2026-12-01",
        "2026-12-01T00:00:00+24:00",
        "2026-12-01T00:00:00+0100",
        "2026-12-01T00:00:00Z[Europe/Paris]",
        "2026-12-01T00:00:00.Z",
        "2026-02-29T00:00:00+00:00",
        "1970-01-01T00:00:00+01:00",
        "9999-12-30T22:00:00-01:00",
    ] {
        assert_eq!(parse_instant(text), Err(InstantError::Invalid), "{text}");
    }
}

#[test]
fn files_with_crlf_are_read_and_other_encodings_are_named() {
    let cluster = include_str!("../../../tests/vectors/receipts/cluster.toml");
    let policy = treasury(6, &rule("", USDC, "5 USDC"));
    let crlf = |text: &str| text.replace('\n', "\r\n");
    assert_eq!(parse(&crlf(&policy)), parse(&policy));
    assert_eq!(
        ClusterFile::parse(crlf(cluster).as_bytes()).unwrap(),
        ClusterFile::parse(cluster.as_bytes()).unwrap()
    );
    let utf8 = |text: &str| format!("\u{feff}{text}").into_bytes();
    let utf16 = |text: &str| -> Vec<u8> {
        format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
    };
    let encodings: [fn(&str) -> Vec<u8>; 2] = [utf8, utf16];
    for (encode, cause) in encodings.into_iter().zip(["byte-order mark", "UTF-16"]) {
        assert!(Document::parse(&encode(&policy)).unwrap_err().to_string().contains(cause));
        assert!(ClusterFile::parse(&encode(cluster)).unwrap_err().to_string().contains(cause));
    }
}
