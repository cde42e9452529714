//! CSV files of recipients, as people save them.
#![expect(
    clippy::expect_used,
    clippy::panic,
    reason = "a test should panic at the point of failure"
)]

use quorate_cluster_testkit::people::person_key;
use quorate_formats::{
    address_book::{
        entry::{EntryFields, search_text, select_list},
        import::{Import, ImportError, read_entries, write_entries},
    },
    table::{Table, TableError},
};
use quorate_policy::document::{Document, address_list::AddressList};
use quorate_proto::v1;

/// Examples of EIP-55 and BIP 173, Solana's System program, and the mint of USDC.
const ETHEREUM: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
const BITCOIN: &str = "bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4";
const SOLANA: &str = "11111111111111111111111111111111";
const MINT: &str = "EPjFWdd5AufqSSqeM2qN1xzybapC8G4wEGGkZwyTDt1v";

fn policy() -> Document {
    let key = hex::encode(person_key("erin").verifying_key().to_bytes());
    let text = format!(
        r#"schema = 4
policy_id = "main"
version = 1
cluster_id = "c-test"
not_before = "2020-01-01T00:00:00Z"
[governance]
tighten = {{ quorum = [{{ group = "g", min = 1 }}] }}
loosen = {{ quorum = [{{ group = "g", min = 1 }}], delay = "0s" }}
freeze = {{ any_of = ["g"] }}
unfreeze = {{ quorum = [{{ group = "g", min = 1 }}], delay = "0s" }}
[[person]]
id = "erin"
groups = ["g"]
credential = [{{ id = "laptop", kind = "ed25519", key = "{key}" }}]
[[asset]]
chain = "solana:mainnet"
asset = "spl:{MINT}"
name = "USDC"
decimals = 6
[[address_list]]
id = "payees"
chains = ["solana:mainnet", "ethereum:1", "bitcoin:mainnet"]
assets = ["native", "spl:{MINT}"]
add = {{ group = "g", min = 1 }}
delay = "0s"
[[address_list]]
id = "evm"
chains = ["ethereum:10", "ethereum:137"]
assets = "native"
add = {{ group = "g", min = 1 }}
delay = "0s"
"#
    );
    Document::parse(text.as_bytes()).unwrap_or_else(|error| panic!("{error}"))
}

fn list_of<'d>(policy: &'d Document, id: &str) -> &'d AddressList {
    select_list(policy, id).expect("a list")
}

fn read_for(list: &str, bytes: &[u8]) -> Result<Import, ImportError> {
    let policy = policy();
    read_entries(bytes, &policy, list_of(&policy, list), EntryFields::default())
}

/// Each entry as `chain address assets tag label`.
fn entries(bytes: impl AsRef<[u8]>) -> Vec<String> {
    let shown = String::from_utf8_lossy(bytes.as_ref()).into_owned();
    let import = read_for("payees", bytes.as_ref()).unwrap_or_else(|it| panic!("{it}\n{shown}"));
    let entries = import.entries.into_iter().map(|entry| {
        let assets = Vec::from_iter(entry.assets.iter().map(ToString::to_string)).join("+");
        let (to, label) = (entry.recipient, entry.label);
        format!("{} {} {assets} {} {label}", to.chain, to.address, to.tag.unwrap_or_default())
    });
    entries.collect()
}

fn refusal(bytes: impl AsRef<[u8]>) -> String {
    read_for("payees", bytes.as_ref()).expect_err("refused").to_string()
}

fn expected() -> [String; 3] {
    [
        format!("ethereum:1 {ETHEREUM} native  Société Générale, Paris"),
        format!("bitcoin:mainnet {BITCOIN} native  北京 \"供应商\""),
        format!("solana:mainnet {SOLANA} spl:{MINT} 00123 شركة"),
    ]
}

#[test]
fn encoding_separators_titles_and_empty_rows_change_nothing() {
    let (lower, upper) = (ETHEREUM.to_lowercase(), BITCOIN.to_uppercase());
    let files = [
        format!(
            "address§label§assets§tag\n{ETHEREUM}§\"Société Générale, Paris\"\n{BITCOIN}§\"北京 \"\"供应商\"\"\"§§\n{SOLANA}§شركة§USDC§00123\n"
        ),
        format!(
            "Payees of 2026, by name§§§§\nAddresses\n§§§§\n\nMemo§ Name §Network§Wallet Address§Coin§Note\n§\"Société\u{a0}Générale,\nParis\"§ETH§ {lower} §ETH§\"two\nlines\"\n§§§§\n# a comment\n§北京 \"供应商\"§Bitcoin§{upper}\nMemo§ Name §Network§Wallet Address§Coin§Note\n=\"00123\"§شركة§solana:mainnet§'{SOLANA}§{MINT}\n\nExported by Finance"
        ),
        format!(
            "sep=§\n收款人§名称§附言§币种\n\"{ETHEREUM}\"§\"Socie\u{301}té Générale, Paris\"§\"\"§\"\"\n{BITCOIN}§北京 \"供应商\"\n{SOLANA}§شركة§00123§usdc"
        ),
    ];
    for file in files {
        for text in [",", ";", "\t"].map(|separator| file.replace('§', separator)) {
            let marked = format!("\u{feff}{}", text.replace('\n', "\r\n"));
            let little: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
            assert!(refusal(&little[2..]).contains("UTF-16 without a byte order mark"));
            let old_mac = text.replace('\n', "\r").into_bytes();
            for bytes in [little, big, old_mac, marked.into_bytes(), text.into_bytes()] {
                assert_eq!(entries(bytes), expected());
            }
        }
    }
}

#[test]
fn spaces_around_quotes_change_nothing() {
    let text = format!("address, label, tag\n{SOLANA},  \"Doe, \"\"J\"\"\" , \"\"\n");
    assert!(entries(text)[0].ends_with("  Doe, \"J\""));
}

/// Safe's export has the heading of the first file.
#[test]
fn a_chain_may_be_given_by_its_id_or_its_name() {
    for (heading, first, second) in [
        ("chainId", "10", "137"),
        ("Network", "Optimism", "Polygon PoS"),
        ("blockchain", "oeth", "eip155:137"),
    ] {
        let text =
            format!("address,name,{heading}\r\n{ETHEREUM},a,{first}\r\n{ETHEREUM},a,{second}\r\n");
        let import = read_for("evm", text.as_bytes()).expect("valid");
        let chains = import.entries.iter().map(|entry| entry.recipient.chain.to_string());
        assert_eq!(Vec::from_iter(chains), ["ethereum:10", "ethereum:137"]);
    }
}

#[test]
fn a_file_without_a_heading_has_an_address_and_a_label() {
    let both = format!("solana:mainnet {SOLANA} native+spl:{MINT}  Doe, J");
    assert_eq!(entries(format!("Doe, J;{SOLANA}\nWallet;{BITCOIN}"))[0], both);
    assert!(refusal(format!("{SOLANA},Doe,7")).contains("line 1: expected a valid address"));
}

#[test]
fn skipped_rows_and_columns_are_reported() {
    let text =
        format!("Title\naddress,label,asset,owner\n{SOLANA},a,SOL,x\n{SOLANA},a,USDC\nEnd of file");
    let import = read_for("payees", text.as_bytes()).expect("valid");
    assert_eq!((import.entries.len(), import.entries[0].assets.len()), (1, 2));
    assert_eq!(
        Vec::from_iter(import.notes.iter().map(ToString::to_string)),
        [
            "line 2: ignored columns: \"owner\"",
            "line 1: skipped \"Title\"",
            "line 4: merged with line 3, which has the same recipient",
            "line 5: skipped \"End of file\""
        ]
    );
}

#[test]
fn a_bad_row_refuses_the_file_and_names_its_line_and_cause() {
    let typo = ETHEREUM.replace("Aed", "AeD");
    for (row, cause) in [
        (format!("{typo},a"), "checksum"),
        (format!("{},a", ETHEREUM.replace("Aed", "")), "is not a Bitcoin"),
        ("0x5aAe...BeAed,a".to_owned(), "shortened"),
        ("1.11111E+31,a".to_owned(), "spreadsheet has rounded"),
        (",Acme".to_owned(), "address is missing"),
        (format!("{SOLANA},a,\"1,23457E+11\""), "spreadsheet has rounded"),
        (format!("{ETHEREUM},a,7"), "no tag or memo"),
        (ETHEREUM.to_owned(), "has no label"),
        (format!("{ETHEREUM},a\u{202e}b"), "U+202E"),
        (format!("{ETHEREUM},a,,DOGE"), "DOGE"),
        (format!("{ETHEREUM},a,,,polygon"), "no chain \"polygon\""),
        (format!("{ETHEREUM},a,,,solana"), "not an address on solana:mainnet"),
        (format!("{ETHEREUM},a,,,,{SOLANA}"), "second address"),
        (format!("{ETHEREUM},a,,,,,more"), "has no heading"),
        (format!("#{ETHEREUM},a"), "starts with #"),
        (format!("{ETHEREUM},\"Big\" Corp"), "starts with a quote"),
        (format!("arb1:{ETHEREUM},a"), "is for the network ethereum:42161"),
        (format!("ethereum:{ETHEREUM}?value=1e18,a"), "asks for an amount"),
        (format!("solana:{SOLANA}?memo=7,a"), "asks for a memo"),
        ("example.eth,a".to_owned(), "is a name"),
        (format!("{BITCOIN},other"), "line 3 has the same recipient"),
    ] {
        let text = format!(
            "sep=,\naddress,label,tag,asset,chain,note\n{BITCOIN},first\n\n{row}\n{MINT},last\"\n"
        );
        let said = refusal(text);
        assert_eq!(said.lines().count(), 2, "{said}");
        assert!(said.contains("line 5: ") && said.contains(cause), "{row}: {said}");
    }
}

#[test]
fn a_pasted_address_is_listed_bare_on_the_chain_of_its_prefix() {
    let link = format!("BITCOIN:{}?label=x\u{2060},a", BITCOIN.to_uppercase());
    assert_eq!(entries(link), [format!("bitcoin:mainnet {BITCOIN} native  a")]);

    let import = read_for("evm", format!("oeth:{ETHEREUM},a").as_bytes()).expect("one chain");
    let chains = import.entries.iter().map(|entry| entry.recipient.chain.to_string());
    assert_eq!(Vec::from_iter(chains), ["ethereum:10"]);

    assert!(refusal(format!("example.eth,a\n{BITCOIN},b")).contains("is a name"));
    assert!(refusal(format!("solana:{SOLANA}?memo=7,a")).contains("asks for a memo"));
}

#[test]
fn a_search_is_for_the_bare_address() {
    assert_eq!(search_text(&format!("eth:{ETHEREUM}\u{200b}")), ETHEREUM);
    assert_eq!(search_text(" Acme: Paris\u{200b}"), "Acme: Paris");
}

#[test]
fn a_heading_in_camel_case_does_not_hide_a_memo() {
    assert!(refusal(format!("address,label,memoText\n{SOLANA},a,7")).contains("may hold the"));
}

#[test]
fn no_address_is_lost_to_a_quote_or_a_heading() {
    let stray = format!("address,label\n{ETHEREUM},\"Acme\n{BITCOIN},b\n{SOLANA},c\"\n");
    assert!(refusal(stray).contains("line 2 opens a quote"));
    let late = format!("{ETHEREUM},a\naddress,label\n{BITCOIN},b");
    assert!(refusal(late).contains("line 1: the line is above the heading"));
    assert!(refusal(format!("address,addr,label\n{SOLANA},{BITCOIN},a")).contains("mean the same"));
}

#[test]
fn a_second_address_is_found_in_any_cell() {
    let typo = ETHEREUM.replace("Aed", "AeD");
    for row in [
        format!(",{SOLANA},{BITCOIN}"),
        format!(",{SOLANA},Acme {BITCOIN}"),
        format!(",{SOLANA},Acme,{BITCOIN}"),
        format!(",{SOLANA},Acme,,also {BITCOIN}"),
        format!("{typo},{SOLANA},Acme"),
    ] {
        let said = refusal(format!(",address,label,state,note\n{row}"));
        assert!(said.contains("line 2: ") && said.contains("second address"), "{said}");
    }
    let text = format!(",address,label,tag,asset\n1,{SOLANA},{SOLANA},{BITCOIN},{MINT}");
    let import = read_for("payees", text.as_bytes()).expect("valid");
    assert_eq!(import.notes[0].to_string(), "line 1: ignored columns: \"\"");
}

#[test]
fn a_column_that_may_hold_the_memo_or_chain_is_not_ignored() {
    for (heading, name) in [("Memo (optional)", "`tag`"), ("Target chain", "`chain`")] {
        let said = refusal(format!("address,label,{heading}\n{SOLANA},Acme,137"));
        assert!(said.contains(heading) && said.contains(name), "{said}");
    }
    let text = format!("address,label,memo,Memo type,Tags\n{SOLANA},Acme,7,text,vip");
    assert!(entries(text)[0].ends_with(" 7 Acme"));
}

#[test]
fn the_separator_is_a_comma_if_the_first_rows_have_none() {
    let text = format!("{}{SOLANA},note", format!("{BITCOIN}\n").repeat(300));
    let table = Table::read(text.as_bytes(), 1_000).expect("a table");
    assert_eq!(table.rows().last().expect("a row").cells, [SOLANA, "note"]);
}

#[test]
fn an_ambiguous_file_is_refused() {
    let latin = [format!("address,label\n{SOLANA},M").as_bytes(), b"\xfcller"].concat();
    assert!(refusal(latin).contains("save the file as CSV UTF-8"));
    for (chain, cause) in [("", "several chains"), ("Ethereum", "no chain")] {
        let text = format!("address,label,chain\n{ETHEREUM},a,{chain}");
        let said = read_for("evm", text.as_bytes()).expect_err("refused").to_string();
        assert!(said.contains(cause), "{said}");
    }
    let error = |bytes: &[u8]| read_for("payees", bytes).expect_err("refused");
    assert_eq!(error(b"PK\x03\x04\0\0"), ImportError::Table(TableError::NotText));
    assert_eq!(error(b"address,label\n,,\n"), ImportError::Empty);
    assert_eq!(error(b""), ImportError::Empty);
    assert_eq!(error(&b"a\n".repeat(101_001)), TableError::TooManyRows(101_000).into());
    assert_eq!(error(&b"a,".repeat(300)), TableError::TooManyColumns(1).into());
}

#[test]
fn an_export_has_no_formula_and_imports_unchanged() {
    let mut entry = v1::ListedAddress {
        list: "payees".into(),
        chain: "solana:mainnet".into(),
        address: SOLANA.into(),
        tag: "-7".into(),
        assets: vec!["native".into(), format!("spl:{MINT}")],
        label: "=SUM(1,\"2\");@x".into(),
        state: "active".into(),
        addition: vec![7; 32].into(),
        ..Default::default()
    };
    let text = write_entries(std::slice::from_ref(&entry));
    let mut reader = csv::Reader::from_reader(text.as_bytes());
    let row = reader.records().next().expect("a row").expect("valid CSV");
    assert_eq!((&row[3], &row[5]), ("'=SUM(1,\"2\");'@x", "'-7"));
    let same = format!("solana:mainnet {SOLANA} native+spl:{MINT} -7 {}", entry.label);
    assert_eq!(entries(&text), [same]);
    assert!(read_for("evm", text.as_bytes()).is_err());
    entry.state = "removed".into();
    assert!(refusal(write_entries(&[entry])).contains("marked as removed"));
}
