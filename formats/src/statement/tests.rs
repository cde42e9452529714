use quorate_core::id::RequestId;
use quorate_policy::{
    chain::{Asset, Chain},
    document::Document,
};
use quorate_proto::books::{Row, RowKind, SignedAmount};

use super::*;

fn amount(text: &str) -> SignedAmount {
    SignedAmount::parse(text).unwrap()
}

/// Returns a statement with one fee, and its line. All free text is `text`.
fn one_fee(text: &str) -> (AccountStatement, StatementLine) {
    let (fee, closing) = (amount("-5"), amount("2"));
    let statement = AccountStatement {
        wallet: "hot".into(),
        chain: Chain::parse("ethereum:1").unwrap(),
        asset: Asset::Native,
        period: Period::month("2026-12").unwrap(),
        zone: Zone::UTC,
        unit: Unit { name: text.into(), decimals: 1 },
        opening: amount("7"),
        opening_valuation: None,
        kinds: vec![KindSum { kind: RowKind::Fee, rows: 1, gains: amount("0"), losses: fee }],
        closing,
        closing_valuation: None,
        progress: None,
        warnings: Vec::new(),
    };
    let mut row = Row::default();
    (row.kind, row.amount) = (RowKind::Fee, fee);
    let (id, reference, note) = (RequestId::from_bytes([1; 32]), text.into(), text.into());
    let references = vec![PaymentReference { id, is_transfer: true, reference, note }];
    let label = text.into();
    (statement, StatementLine { row, balance: closing, label, references, valuation: None })
}

/// The expected times are from GNU `date`.
#[test]
fn periods_cover_whole_days_in_utc() {
    let period = |from_ms, until_ms| Ok(Period { from_ms, until_ms });
    assert_eq!(Period::month("2028-02"), period(1_832_976_000_000, 1_835_481_600_000));
    assert_eq!(Period::month("2026-12"), period(1_796_083_200_000, 1_798_761_600_000));
    assert_eq!(Period::days(Some("2026-12-01"), Some("2026-12-31")), Period::month("2026-12"));
    assert_eq!(Period::days(Some("2026-12-02"), Some("2026-12-01")), Err(ScopeError::EmptyPeriod));
    assert_eq!(Period::days(Some("01/12/2026"), None), Err(ScopeError::Date));
    for month in ["2026-13", "2026-1", "2026-12-01", ""] {
        assert_eq!(Period::month(month), Err(ScopeError::Month));
    }
    let open = Period::days(None, None).unwrap();
    assert_eq!((open.start_ms(), open.last_ms()), (None, None));
}

/// The expected times are from GNU `date`.
#[test]
fn periods_follow_their_time_zone() {
    let read = |month, from, to, time_zone| {
        let read = PeriodInput { month, from, to, time_zone }.read();
        read.map(|(period, zone)| {
            (period.from_ms / 1_000, period.until_ms / 1_000, zone.day(period.from_ms))
        })
    };
    let december = Ok((1_764_514_800, 1_767_193_200, "2025-12-01".to_owned()));
    for zone in ["Asia/Tokyo", "asia/tokyo", "+09:00"] {
        assert_eq!(read(Some("2025-12"), None, None, Some(zone)), december);
    }
    for to in ["2025-12-31", "2025-12-31T23:59:59+09:00", "2025-12-31T14:59:59.5Z"] {
        assert_eq!(read(None, Some("2025-12-01T00:00:00+09:00"), Some(to), None), december);
    }

    // Summer time begins within the month, and in Santiago it skips a midnight.
    let march = read(Some("2026-03"), None, None, Some("America/New_York"));
    assert_eq!(march, Ok((1_772_341_200, 1_775_016_000, "2026-03-01".to_owned())));
    let day = Some("2024-09-08");
    assert_eq!(
        read(None, day, day, Some("America/Santiago")),
        Ok((1_725_768_000, 1_725_850_800, "2024-09-08".to_owned()))
    );
    assert!(read(None, Some("1970-01-01"), Some("9999-12-30"), Some("-12:00")).is_ok());
    assert!(read(Some("1970-01"), None, None, Some("+14:00")).is_ok());

    assert_eq!(read(None, Some("2025-12-01T00:00:00"), None, None), Err(ScopeError::Time));
    for zone in ["", "Tokyo", "UTC+9", "+99:00", "../../etc/passwd"] {
        assert_eq!(read(None, None, None, Some(zone)), Err(ScopeError::TimeZone), "{zone}");
    }
}

#[test]
fn only_the_net_amount_of_a_transactions_moves_stays() {
    use RowKind::{Fee, Internal, Sweep, TopUp};
    let rows = [
        ("sweep", Sweep, "child", "main", "-40"),
        ("sweep", Fee, "child", "", "-1"),
        ("sweep", Sweep, "main", "child", "40"),
        ("batch", TopUp, "main", "child", "-9"),
        ("batch", Internal, "main", "cold", "-5"),
        ("batch", TopUp, "child", "main", "9"),
        ("wrap", Internal, "main", "token", "-7"),
        ("unwrap", Internal, "main", "token", "7"),
        ("taxed", Sweep, "child", "main", "-10"),
        ("taxed", Sweep, "main", "child", "8"),
    ];
    let lines = rows.map(|(hash, kind, address, other, change)| {
        let mut line = one_fee("").1;
        (line.row.kind, line.row.amount, line.row.address) = (kind, amount(change), address.into());
        (line.row.transaction_hash, line.row.counterparty) =
            (Some(hash.into()), Some(other.into()));
        line
    });

    let kept = without_inner_moves(amount("100"), lines.into());
    let kept = kept.iter().map(|it| format!("{} {} {}", it.row.kind, it.row.amount, it.balance));
    let expected =
        ["fee -1 99", "internal -5 94", "internal -7 87", "internal 7 94", "sweep -2 92"];
    assert_eq!(Vec::from_iter(kept), expected);
}

#[test]
fn a_payment_to_the_wallets_own_deposit_address_is_a_move() {
    let lines = [(RowKind::Withdrawal, "-5"), (RowKind::Deposit, "5")].map(|(kind, change)| {
        let mut line = one_fee("").1;
        line.row.kind = kind;
        line.row.amount = amount(change);
        line.row.marks = vec!["internal".to_owned()];
        line
    });
    assert!(without_inner_moves(amount("100"), lines.into()).is_empty());
}

#[test]
fn koinly_gets_amounts_without_a_sign_and_a_fee_as_a_cost() {
    let (mut statement, mut line) = one_fee("ETH");
    let valuation = |value: &str, currency: &str| {
        Some(Valuation { price: "10".into(), value: value.into(), currency: currency.into() })
    };
    (statement.opening_valuation, line.valuation) = (valuation("7", "$"), valuation("-5", "usd"));
    (line.row.time_ms, line.row.transaction_hash) =
        (statement.period.from_ms + 1_000, Some("0x52".into()));
    (line.label, line.references[0].note) = ("=1+1".into(), "a;@b".into());

    let file = [koinly_head(&statement).unwrap(), koinly_rows(&statement.unit, &[line]).unwrap()];
    assert_eq!(
        Vec::from_iter(String::from_utf8(file.concat()).unwrap().lines()),
        [
            "Date,Sent Amount,Sent Currency,Received Amount,Received Currency,Fee Amount,Fee Currency,Net Worth Amount,Net Worth Currency,Tag,Description,TxHash",
            "2026-12-01 00:00:00,,,0.7,ETH,,,,,,opening balance,",
            "2026-12-01 00:00:01,0.5,ETH,,,,,5,USD,cost,fee | =1+1 | ETH | a;'@b,0x52",
        ]
    );
}

/// Tallies rows of the wallet `hot`, which is on `ethereum:1`: chain, address, kind and amount.
fn tally(rows: &[(&str, &str, RowKind, &str)]) -> AccountStatement {
    let policy = Document::parse(include_bytes!("../../../examples/policies/tiers.toml")).unwrap();
    let period = Period::days(None, None).unwrap();
    let scope = StatementScope::resolve(&policy, "hot", "native", period).unwrap();
    let mut tally = StatementTally::new(&scope);
    for &(chain, address, kind, change) in rows {
        let mut row = Row::default();
        [row.wallet, row.asset, row.chain, row.address] =
            ["hot", "native", chain, address].map(str::to_owned);
        (row.kind, row.amount) = (kind, amount(change));
        tally.add(row);
    }
    tally.finish(&policy, &[], None, 0).unwrap().0
}

#[test]
fn the_coins_of_a_wallets_former_chain_are_left_out() {
    let rows = [("ethereum:5", "7"), ("ethereum:1", "2"), ("ethereum:10", "30")];
    let statement = tally(&rows.map(|(chain, change)| (chain, "a", RowKind::Deposit, change)));
    assert_eq!(statement.chain.to_string(), "ethereum:1");
    assert_eq!(statement.closing, amount("2"));
}

#[test]
fn a_gain_at_another_address_hides_no_unexplained_loss() {
    for (gainer, has_warning) in [("a", false), ("b", true)] {
        let rows = [("a", "-5"), (gainer, "5")]
            .map(|(address, change)| ("ethereum:1", address, RowKind::Unexplained, change));
        assert_eq!(tally(&rows).warnings.iter().any(|it| it.code() == "unexplained"), has_warning);
    }
}

#[test]
fn amounts_are_never_rounded() {
    let unit = Unit { name: "USDC".into(), decimals: 6 };
    for (base_units, number, text) in [
        ("0", "0", "0 USDC"),
        ("-1", "-0.000001", "-0.000001 USDC"),
        ("-123000000", "-123", "-123 USDC"),
        ("1234567500000", "1234567.5", "1,234,567.5 USDC"),
    ] {
        assert_eq!(
            [unit.number(amount(base_units)), unit.text(amount(base_units))],
            [number, text]
        );
    }
}

#[test]
fn a_file_without_all_its_rows_gets_no_closing_balance() {
    let (statement, line) = one_fee("ETH");
    for count in 0..3 {
        let mut encoder = CsvEncoder::new(statement.clone(), false);
        encoder.rows(&vec![line.clone(); count]).unwrap();
        assert_eq!(encoder.tail().is_ok(), count == 1);
    }
}

#[test]
fn token_names_labels_and_notes_stay_text_and_losses_stay_numbers() {
    for (text, escaped) in [("=1+1", "'=1+1"), ("007", "'007"), ("a,\"b\";@c", "a,\"b\";'@c")] {
        let (statement, line) = one_fee(text);
        let mut encoder = CsvEncoder::new(statement, false);
        let file = [encoder.head().unwrap(), encoder.rows(&[line]).unwrap()].concat();
        let mut reader = ::csv::Reader::from_reader(file.as_slice());
        let (heading, last) = (reader.headers().unwrap().clone(), reader.records().last());
        let last = last.unwrap().unwrap();
        let cell = |name| &last[heading.iter().position(|it| it == name).unwrap()];
        assert_eq!(["unit", "label", "reference", "note"].map(cell), [escaped; 4]);
        assert_eq!(["amount", "balance", "base_units"].map(cell), ["-0.5", "0.2", "'-5"]);
    }
}
