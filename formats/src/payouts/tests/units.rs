//! No row is paid in another unit, or on another network, than its file says.

use proptest::{
    prelude::*,
    sample::{select, subsequence},
    test_runner::{Config, RngSeed},
};

use super::files::{ANN, BOB, assert_pays, assert_refused, payouts};

/// An example of BIP 173.
const BITCOIN: &str = "bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4";

/// A heading and a cell.
type Extra = (&'static str, &'static str);

const UNRELATED: &[Extra] = &[
    ("Hours", "37.5"),
    ("Employee no", "E-0042"),
    ("Date", "2027-01-04"),
    ("Value date", "4 Sep 2027"),
    ("First name", "Wei"),
    ("Approved by", "Sol"),
    ("Checked", "Bob"),
    ("Department", "ENG"),
    ("Business unit", "Core"),
    ("Country", "USA"),
    ("Weekday", "Sat"),
    ("E-mail", "euro@example.com"),
    ("Verified", "TRUE"),
    ("Reason", "Try the new link"),
    ("Base salary", "4200"),
    ("Tags", "monthly"),
    ("备注二", "一月"),
];

const BEARING: &[Extra] = &[
    ("Denomination Currency", "USD"),
    ("Invoice currency", "xof"),
    ("Moneda", "pesos"),
    ("Unit", "gwei"),
    ("Unit", "thousands"),
    ("Multiplier", "1000"),
    ("Paid in", "eur"),
    ("Paid in", "wei"),
    ("Paid in", "PEPE"),
    ("Paid in", "US Dollar"),
    ("Kind", "£"),
    ("Rate", "$50"),
    ("Total €", "500"),
    ("USD value", "500"),
    ("valueUsd", ""),
    ("Remark", "500USD"),
    ("Project", "USDC"),
    ("Ticker", "shib"),
    ("Via", "Base"),
    ("Via", "eip155:10"),
    ("Via", "sent on Polygon"),
    ("Via", "paid on Base"),
    ("Standard", "TRC20"),
    ("Chain ID", "8453"),
    ("Target network", "unheard of"),
];

/// Returns a file of two payments, with extra columns in any order. Only one row has their cells.
fn file(extras: Vec<Extra>) -> impl Strategy<Value = String> {
    let own = [["to", ANN, BOB], ["amount", "500", "0.5"], ["asset", "ETH", "ETH"]];
    let extras = extras.into_iter().map(|(heading, cell)| [heading, "", cell]);
    let columns = Just(Vec::from_iter(own.into_iter().chain(extras))).prop_shuffle();
    (columns, select(&[",", ";", "\t"][..])).prop_map(|(columns, separator)| {
        let row = |at: usize| Vec::from_iter(columns.iter().map(|it| it[at])).join(separator);
        [0, 1, 2].map(row).join("\n")
    })
}

fn unrelated() -> impl Strategy<Value = Vec<Extra>> {
    subsequence(UNRELATED, 0..=UNRELATED.len())
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() })]

    #[test]
    fn unrelated_columns_leave_the_payments_unchanged(file in unrelated().prop_flat_map(file)) {
        let read = |file: &str| {
            let rows = payouts(file, "").unwrap_or_else(|error| panic!("{error}")).into_iter();
            Vec::from_iter(rows.map(|row| (row.idempotency_key, row.payment)))
        };
        prop_assert_eq!(read(&file), read(&format!("to,amount,asset\n{ANN},500,ETH\n{BOB},0.5,ETH")));
    }

    #[test]
    fn a_column_that_names_something_else_refuses_the_file(
        (heading, file) in (unrelated(), select(BEARING)).prop_flat_map(|(mut extras, bearing)| {
            extras.push(bearing);
            (Just(bearing.0), file(extras))
        })
    ) {
        assert_refused(&file, "", &["line ", &format!("column {heading:?}")]);
    }
}

#[test]
fn amounts_in_a_currency_are_refused_and_no_way_around_is_offered() {
    let headings =
        ["Amount €", "$ Amount", "Amount (£)", "Amount (USD)", "amount_usd", "Amount in EUR"];
    let files = headings.map(|heading| format!("to,{heading},token\n{ANN},500,ETH"));
    let others = [
        format!("to,amount,asset\n{ANN},500,USD"),
        format!("to,amount,asset\n{ANN},$500,ETH"),
        format!("to,amount,asset,Denomination\n{ANN},500,ETH,USD"),
        format!("All amounts in EUR\nto,amount,asset\n{ANN},500,ETH"),
        format!("to,amount,asset\n{ANN},500,ETH\nTotal,$500"),
    ];
    for file in files.iter().chain(&others) {
        let error = payouts(file, "").expect_err(file);
        assert!(error.contains("does not convert currencies"), "{file}\n{error}");
        assert!(!error.contains("--ignore-column") && !error.contains("[[asset]]"), "{error}");
    }

    assert_refused(&format!("to,amount,asset\n{ANN},500,ETH"), "--asset USD", &["currencies"]);
    for heading in ["Amount %", "Amount \u{fffd}", "$ Amount (ETH)", "Amount (000s)"] {
        assert_refused(&format!("to,{heading},asset\n{ANN},500,ETH"), "", &["line 2"]);
    }
}

#[test]
fn a_heading_may_name_the_asset_that_is_paid() {
    for heading in ["Amount*", "Amount (ETH)", "Amount in ETH", "amount_eth", "ETH amount"] {
        let file = format!("ETH payouts on Ethereum\nto,{heading},asset\n{ANN},2,ETH");
        assert_pays(&file, "", &["2 ETH"]);
    }
}

#[test]
fn a_title_that_names_another_network_or_unit_refuses_the_file() {
    let file = |title: &str| format!("{title}\nto,amount,asset\n{ANN},2,ETH");
    for title in [
        "Payouts on Base",
        "Network: Base",
        "Chain ID,8453",
        "# chain=eip155:10",
        "Base network",
        "Batch: 7, Network: Base",
        "Batch,7,Network,Base",
        "Payout network: Base",
    ] {
        assert_refused(&file(title), "", &["line 1", "no row is paid on that network"]);
    }
    for title in [
        "Token: PEPE",
        "Currency,RON",
        "All amounts are in RON",
        "Amounts in thousands",
        "Payouts (in thousands)",
        "All figures in RON",
        "Payment currency: RON",
        "Amounts x1000",
        "Amounts in ETH (thousands)",
    ] {
        assert_refused(&file(title), "", &["line 1", "which no row pays"]);
    }
    for title in [
        "Chain ID,1",
        "Token: ETH",
        "Amounts in ETH",
        "ACME: bonus on base salary",
        "Team,Network,Month,January",
        "Thousands separator: none",
    ] {
        assert_pays(&file(title), "", &["2 ETH"]);
    }
}

#[test]
fn a_quantity_beside_a_price_is_not_paid_as_an_amount() {
    let file = |heading: &str| format!("to,{heading},Unit price\n{ANN},40,0.05");
    assert_refused(&file("Quantity"), "--asset ETH", &["Unit price", "may give the amount"]);
    for price in ["Cost", "Subtotal"] {
        let file = file("Quantity").replace("Unit price", price);
        assert_refused(&file, "--asset ETH", &[price, "may give the amount"]);
    }
    assert_pays(&file("Amount"), "--asset ETH", &["40 ETH"]);
    let file = file("Quantity").replace("Unit price", "Cost center");
    assert_pays(&file, "--asset ETH", &["40 ETH"]);
}

#[test]
fn the_last_line_of_a_list_is_not_skipped_as_a_footer() {
    assert_refused(&format!("{ANN} 5\nexample.eth 7"), "--asset ETH", &["line 2"]);
}

#[test]
fn fractions_of_a_coin_are_converted_exactly() {
    let file = |heading, cells| format!("wallet,to,{heading}\nbtc,{BITCOIN},{cells}");
    for (heading, cells, flags) in [
        ("Amount (sats)", "20320", ""),
        ("amount_sat,asset", "20320,BTC", ""),
        ("amount,asset", "20320,sats", ""),
        ("amount,asset", "20320,BTC", "--asset sats"),
        ("amount", "0.2032 mBTC", ""),
        ("amount", "203.2", "--asset bits"),
    ] {
        assert_pays(&file(heading, cells), flags, &["0.0002032 BTC"]);
    }
    assert_pays(&format!("to,Amount (gwei)\n{ANN},1.5"), "", &["0.0000000015 ETH"]);

    for (heading, cells, cause) in [
        ("Amount (sats)", "1.5", "never rounded"),
        ("Amount (sats)", "1 BTC", "names both"),
        ("Amount (BTC),asset", "600,sats", "names both"),
        ("Amount (mBTC),asset", "600,sats", "names both"),
        ("Amount (gwei),asset", "600,BTC", "fraction of a coin"),
        ("amount,unit,asset", "600,sats,BTC", "put the amounts' unit into that heading"),
    ] {
        assert_refused(&file(heading, cells), "", &["line 2", cause]);
    }
    assert_refused(&format!("to,Amount (wei),asset\n{ANN},5,USDC"), "", &["names both"]);
}

#[test]
fn a_list_needs_no_heading_if_its_asset_is_named() {
    for separator in [",", ", ", ";", "\t", " ", "=", " = "] {
        let file = format!("{ANN}{separator}0.12\n{BOB}{separator}5\n");
        assert_pays(&file, "--asset ETH", &["0.12 ETH", "5 ETH"]);
        assert_refused(&file, "", &["pass --asset"]);
    }
    for line in [",1,5", " 5 100", ",5,USD", ""] {
        assert_refused(&format!("{ANN}{line}"), "--asset ETH", &["line 1", "add a heading"]);
    }
    assert_refused(&format!("Wer;Wieviel Euro\n{ANN};5"), "--asset ETH", &["no heading"]);
}

#[test]
fn a_chain_may_be_given_by_its_id_or_its_name() {
    let file = |wallet, chain| format!("wallet,to,amount,network\n{wallet},{ANN},2,{chain}");
    for chain in ["1", "0x1", "eip155:1", "Ethereum", "ETH", "Ethereum Mainnet", "Ethereum (ERC20)"]
    {
        assert_pays(&file("eth", chain), "--asset native", &["2 ETH"]);
        assert_refused(&file("polygon", chain), "--asset native", &["names chain"]);
    }
    for chain in ["10", "Base", "Ethereum Classic", "Ethereum (Sepolia)", "Mainnet", "Solana"] {
        assert_refused(&file("eth", chain), "--asset native", &["names chain"]);
    }
}

#[test]
fn a_stray_quote_changes_neither_an_amount_nor_a_key() {
    for cells in ["\"1\"5,a", "1,\"a\"b", "1,\"a"] {
        assert_refused(&format!("to,amount,memo\n{ANN},{cells}\n"), "--asset ETH", &["quote"]);
    }
}
