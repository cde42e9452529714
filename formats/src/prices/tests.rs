use quorate_policy::time::parse_utc;

use super::*;

fn read(file: &[u8], notation: Notation) -> Result<PriceList, String> {
    let read = PriceList::read(file, &["ETH".to_owned(), "native".to_owned()], notation);
    read.map(|(list, _)| list).map_err(|error| error.to_string())
}

fn price_at(list: &PriceList, time: &str) -> Option<String> {
    list.value(parse_utc(time).unwrap(), SignedAmount::ZERO, 0).map(|it| it.price)
}

#[track_caller]
fn assert_refused(file: &str, parts: &[&str]) {
    let message = read(file.as_bytes(), Notation::default()).expect_err(file);
    assert!(parts.iter().all(|part| message.contains(part)), "{file}: {message}");
}

#[test]
fn files_as_people_save_them_give_the_same_prices() {
    let clean =
        "date,asset,price\n2026-12-02,ETH,3100.25\n2026-12-13,BTC,90000\n2026-12-13,ETH,2999\n";
    let utf16 =
        [0xfeff].into_iter().chain(clean.replace(',', "\t").encode_utf16().collect::<Vec<_>>());
    let files = [
        clean,
        "\u{feff}Prices, December\r\nBy Ann, for Ben\r\n\r\nDatum;Kurs (€)\r\n02.12.2026;3.100,25 €\r\n;\r\n13.12.2026;2.999,00 €\r\nSumme;6.099,25 €\r\n",
        "Date,Price\n12/2/2026,\"$3,100.25\"\n12/13/2026,\"$2,999\"\nAverage,\"$3,049.63\"\nExported on 3 January\n",
        "snapped_at,price,market_cap,total_volume\n2026-12-02 00:00:00 UTC,3100.25,1,2\n2026-12-13 00:00:00 UTC,2999.0,1,2\n",
        "timeOpen;timeClose;name;open;close;timestamp\n\"2026-12-13T00:00:00.000Z\";\"2026-12-13T23:59:59.999Z\";\"1\";1;2999;\"x\"\n\"2026-12-02T00:00:00.000Z\";\"2026-12-02T23:59:59.999Z\";\"1\";1;3100.25;\"x\"\n",
        "\"Date(UTC)\",\"UnixTimeStamp\",\"Value\"\n\"12/2/2026\",\"1796169600\",\"3100.25\"\n\"12/13/2026\",\"1797120000\",\"2999\"\n",
        "Date,Open,Close,Adj Close\n\"Dec 2, 2026\",1,3100.25,1\n3-Dec-2026,null,null,null\n13 December 2026,1,2999,1\n",
        "date (YYYY-MM-DD),price,currency\n2026-12-02,3100.25,EUR\n2026-12-13,2999,EUR\n",
        "date (UTC+00:00),currency,price\n2026-12-02,ETH,3100.25\n2026-12-13,EUR,1\n2026-12-13,ETH,2999\n",
        "day,BTC,ETH\n2026年12月2日,1,3'100.25\n20261213,1,2 999\n",
        "date,time (UTC),pair,price\n2026/12/02,12:00 AM,eth-usd,USD 3100.25\n2026/12/13,11:30,ETH/USD,2999 USD\n2026/12/13,12:01 PM,ETH/USD,5\n",
        "time,price\n2026-12-02T13:00:00+0100,310025e-2\n1797120000000,2999\n",
    ];
    let utf16 = Vec::from_iter(utf16.flat_map(u16::to_le_bytes));
    for file in files.map(str::as_bytes).into_iter().chain([utf16.as_slice()]) {
        let shown = String::from_utf8_lossy(file);
        let list = read(file, Notation::default()).unwrap_or_else(|e| panic!("{shown}: {e}"));
        let prices = ["01", "02", "03", "13"]
            .map(|day| price_at(&list, &format!("2026-12-{day}T12:00:00Z")));
        assert_eq!(prices, [None, Some("3100.25".into()), None, Some("2999".into())], "{shown}");
    }
}

#[test]
fn pairs_without_a_separator_and_freds_series_are_read() {
    for (file, currency) in [
        (
            "https://www.CryptoDataDownload.com\nUnix,Date,Symbol,Open,Close,Volume ETH,Volume USDT\n1796169600000,2026-12-02,ETHUSDT,1,3100.25,7,8\n",
            "USDT",
        ),
        (
            "date,pair,price\n2026-12-02,WETHEUR,1\n2026-12-02,ETHEUR,3100.25\n2026-12-02,ETHFIEUR,2\n",
            "EUR",
        ),
        ("date,asset,price\n2026-12-02,ethUSD,1\n2026-12-02,ETH,3100.25\n", ""),
        ("DATE,CBETHUSD\n2026-12-01,.\n2026-12-02,3100.25\n", "USD"),
        ("observation_date,CBBTCUSD,CBETHUSD\n2026-12-01,9,\n2026-12-02,9,3100.25\n", "USD"),
    ] {
        let list =
            read(file.as_bytes(), Notation::default()).unwrap_or_else(|e| panic!("{file}: {e}"));
        let prices = ["01", "02"].map(|day| price_at(&list, &format!("2026-12-{day}T12:00:00Z")));
        assert_eq!(
            (prices, list.currency.as_str()),
            ([None, Some("3100.25".into())], currency),
            "{file}"
        );
    }
}

#[test]
fn a_similar_token_does_not_pass_for_the_asset() {
    for pair in ["WETHUSDT", "STETHUSD", "CBETHUSD", "ETHWUSDT", "ETHFIUSDT", "USDTETH"] {
        assert_refused(&format!("date,symbol,close\n2026-12-01,{pair},5\n"), &["no price of ETH"]);
    }
    for series in ["CBBTCUSD", "WETHUSD", "STETHUSD"] {
        assert_refused(&format!("DATE,{series}\n2026-12-01,5\n"), &["no heading"]);
    }
    let file = b"DATE,CBETHUSD\n2026-12-01,5\n";
    assert!(PriceList::read(file, &["cbETH".to_owned()], Notation::default()).is_err());
}

#[test]
fn a_doubtful_file_is_refused_with_the_line_and_the_cause() {
    for (rows, cause) in [
        ("01/02/2026,5", "--date-order"),
        ("13/01/26,5", "four-digit year"),
        ("46357,5", "format the column as a date"),
        ("2026-02-30,5", "not a valid date"),
        ("2026-12-01 09:00,5", "no time zone"),
        ("2026-12-01 09:00 CET,5", "not a valid date"),
        ("2026-12-01 09:00+24:00,5", "not a valid date"),
        (",5", "is empty"),
        ("2026-12-01,1.001", "--decimal-mark"),
        ("2026-12-01,3,100.25", "put quotes"),
        ("2026-12-01,-5", "negative"),
        ("2026-12-01,1.2E+05", "scientific"),
        ("2026-12-01,3.1K", "all its digits"),
        ("2026-12-01,#REF!", "all its digits"),
    ] {
        assert_refused(&format!("date,price\n{rows}\n"), &["line 2: ", cause]);
    }
    assert_refused("date,price\n13/01/2026,5\n01/14/2026,5\n", &["line 2: ", "--date-order"]);
    assert_refused("date,price\n2026-12-01,5\n2026-12-01,6\n", &["line 3: line 2 has another"]);
    assert_refused("date,price (USD)\n2026-12-01,€5\n", &["line 2: ", "one currency"]);
    assert_refused("date,price_usd,price_eur\n2026-12-01,5,6\n", &["line 1: ", "remove one"]);
    assert_refused("date,asset,price\n2026-12-01,BTC,5\n", &["no price of ETH", "\"BTC\""]);
    assert_refused("date,currency,price\n2026-12-01,USDC,5\n", &["no price of ETH"]);
    for zone in ["UTC+10", "-05:00", "CET", "Asia/Tokyo"] {
        assert_refused(&format!("date ({zone}),price\n2026-12-01,5\n"), &["line 1: ", zone]);
    }
    assert_refused("date,BTC price\n2026-12-01,5\n", &["no heading"]);
    assert_refused("PK\u{3}\u{4}\0\0", &["save it as CSV"]);
}

#[test]
fn options_settle_what_the_file_leaves_open() {
    let file = b"date;price\n01/02/26;1.001\n";
    for (decimal_mark, date_order, time, price) in [
        (DecimalMark::Point, DateOrder::Mdy, "2026-01-02T00:00:00Z", "1.001"),
        (DecimalMark::Comma, DateOrder::Dmy, "2026-02-01T23:59:59Z", "1001"),
    ] {
        let (decimal_mark, date_order) = (Some(decimal_mark), Some(date_order));
        let list = read(file, Notation { decimal_mark, date_order }).unwrap();
        assert_eq!(price_at(&list, time).as_deref(), Some(price));
    }
}

/// The expected values are from Python's `decimal` module.
#[test]
fn values_are_exact() {
    let file = b"date,price (EUR)\n1970-01-01,3100.123456789012345678\n";
    let list = read(file, Notation::default()).unwrap();
    let value = |amount| list.value(0, SignedAmount::parse(amount).unwrap(), 18).unwrap();
    assert_eq!(value("-100363636005090904").value, "-311.139662188016594767793975314661512912");
    assert_eq!(
        value("115792089237316195423570985008687907853269984665640564039457584007913129639935")
            .value,
        "358969771955210475861383415266988138572334705147055497887460717.66322138611200160674621922189345093"
    );
    assert_eq!((value("0").value, value("0").currency), ("0".into(), "EUR".into()));
}

#[test]
fn any_column_of_currencies_is_read() {
    for (heading, cell) in
        [("vs_currency", "eur"), ("vs_currency", "btc"), ("in", "EUR"), ("x", "€")]
    {
        let file = format!("date,symbol,{heading},price\n2026-12-02,eth,{cell},2900\n");
        let list = read(file.as_bytes(), Notation::default()).expect(&file);
        assert!(list.check_priced_in("USD").is_err(), "{file}");
    }
    let file = "date,base_currency,source,price\n2026-12-02,ETH,CMC,2900\n";
    assert_eq!(read(file.as_bytes(), Notation::default()).unwrap().currency, "");
}

#[test]
fn prices_that_end_before_the_file_are_incomplete() {
    let check = |row| {
        let file = format!("date,asset,price\n2026-01-05,ETH,2500\n{row}\n");
        read(file.as_bytes(), Notation::default()).unwrap().check_complete()
    };
    for row in ["2027-01-04,ETH,#N/A", "2027-01-04,ETH,", "2026-01-06,BTC,1"] {
        assert!(check(row).unwrap_err().to_string().contains("2026-01-05"), "{row}");
    }
    for row in ["2026-01-04,ETH,#N/A", "2026-01-05T23:00:00Z,BTC,1"] {
        assert_eq!(check(row), Ok(()), "{row}");
    }
}

#[test]
fn each_format_of_a_time_gives_the_same_instant() {
    for cell in [
        "2026-09-13T15:30:00Z",
        "2026 Sep 13 15:30 UTC",
        "13 Sept 2026 3:30 pm GMT",
        "September 13 2026 03:30:00.999 PM Z",
        "13.9.2026 23:30 UTC+8",
        "9/13/2026 21:00+5:30",
        "2026/09/13 10:30:00 -0500",
        "1789313400",
    ] {
        let list = read(format!("date,price\n{cell},5\n").as_bytes(), Notation::default());
        let first_ms = *list.expect(cell).prices.keys().next().unwrap();
        assert_eq!(format_utc(first_ms), "2026-09-13T15:30:00Z", "{cell}");
    }
}
