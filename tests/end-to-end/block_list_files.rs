//! `policy blocklist import` with lists as they are published. With `--out` it needs no running cluster.

use std::fs;

use serde_json::Value;

use crate::verbs::{ok, run, run_ok};

/// Examples of EIP-55 and BIP 173, and the first block's address.
const ETH: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
const SEGWIT: &str = "bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4";
const LEGACY: &str = "1A1zP1eP5QGefi2DMPTfTL5SLmv7DivfNa";
/// The contract of USDT on Tron.
const TRON: &str = "TR7NHqjeKQxGTCi8q8ZY4pL8otSzgjLj6t";
/// Made up, in the form of a Litecoin address.
const LITECOIN: &str = "LaMT348PWRnrqeeWArpwQPbuanpXDZGEUz";
const LISTED: [(&str, &str); 5] =
    [("XBT", LEGACY), ("XBT", SEGWIT), ("ETH", ETH), ("USDT", TRON), ("LTC", LITECOIN)];
const LABEL: &str = "Digital Currency Address -";

struct Importer(tempfile::TempDir);

impl Importer {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        run_ok(dir.path(), "cluster init --dir c");
        Self(dir)
    }

    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        fs::write(self.0.path().join("c").join(name), bytes).expect("written");
    }

    fn run(&self, flags: &str) -> std::process::Output {
        let root = self.0.path().join("c");
        if root.join("out.toml").exists() {
            fs::remove_file(root.join("out.toml")).expect("removed");
        }
        let line = format!(
            "policy blocklist import list --name l --source s --date 2026-12-01 --state policy.toml --out out.toml {flags}"
        );
        run(&root, &line)
    }

    /// Imports a list, and returns the blocked addresses and each unread one with its reason.
    #[track_caller]
    fn import(&self, list: impl AsRef<[u8]>, flags: &str) -> (Vec<&'static str>, Vec<String>) {
        self.write("list", list);
        let reply = ok(&self.run(&format!("{flags} --json")));
        let written = fs::read_to_string(self.0.path().join("c/out.toml")).expect("a restriction");
        let blocked = [LEGACY, SEGWIT, ETH, TRON].into_iter().filter(|it| written.contains(it));
        let blocked = Vec::from_iter(blocked);
        assert_eq!(reply["addresses"], blocked.len());
        let text = |it: &Value, key: &str| it[key].as_str().expect(key).to_owned();
        let unread = reply["unread"].as_array().expect("a list").iter();
        (blocked, unread.map(|it| format!("{} {}", text(it, "reason"), text(it, "text"))).collect())
    }

    #[track_caller]
    fn refuses(&self, list: impl AsRef<[u8]>, flags: &str, message: &str) {
        self.write("list", list);
        let output = self.run(flags);
        assert_eq!(output.status.code(), Some(3), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(message), "{output:?}");
    }
}

fn each(render: impl Fn(usize, &str, &str) -> String) -> String {
    LISTED.iter().enumerate().map(|(index, (code, at))| render(index, code, at)).collect()
}

fn sdn_row(remarks: &str) -> String {
    let empty = "-0- ,".repeat(7);
    format!("7,\"DOE, Jane\",\"individual\",\"CYBER2\",{empty}\"{remarks}\"\r\n\x1a")
}

fn xml_lists() -> [String; 3] {
    let ids = each(|_, code, at| {
        format!("<id><uid>1</uid><idType>{LABEL} {code}</idType>\n<idNumber>{at}</idNumber></id>")
    });
    let types =
        each(|id, code, _| format!("<FeatureType ID=\"{id}\">{LABEL} {code}</FeatureType>"));
    let versions = each(|id, _, at| {
        format!(
            "<Feature FeatureTypeID=\"{id}\"><FeatureVersion><Comment /><VersionDetail>{at}</VersionDetail></FeatureVersion></Feature>"
        )
    });
    let features = each(|_, code, at| {
        format!("<feature><type>{LABEL} {code}</type><value><![CDATA[{at}]]></value></feature>")
    });
    [
        format!(
            "<?xml version=\"1.0\"?>\n<sdnList xmlns=\"urn:x\"><sdnEntry><lastName>M\u{fc}ller &amp; Co&#46;</lastName><idList>{ids}</idList></sdnEntry></sdnList>"
        ),
        format!("<Sanctions><FeatureTypeValues>{types}</FeatureTypeValues>{versions}</Sanctions>"),
        format!("<sanctionsData><entity><features>{features}</features></entity></sanctionsData>"),
    ]
}

#[test]
fn ofacs_formats_give_the_same_list() {
    let importer = Importer::new();
    let remarks = each(|_, code, at| format!("alt. {LABEL} {code} {at}; ")) + "Gender Female.";
    let expected = (vec![LEGACY, SEGWIT, ETH, TRON], vec![format!("unsupported_chain {LITECOIN}")]);
    for list in xml_lists().into_iter().chain([sdn_row(&remarks)]) {
        assert_eq!(importer.import(&list, ""), expected, "{list}");
        let utf16 = format!("\u{feff}{list}");
        let utf16 = Vec::from_iter(utf16.encode_utf16().flat_map(u16::to_le_bytes));
        assert_eq!(importer.import(utf16, ""), expected, "{list}");
        let text = String::from_utf8(importer.run("").stdout).expect("text");
        assert!(text.contains(&format!("{LITECOIN} (LTC: its chain is not supported)")), "{text}");

        let typo = LEGACY.replace("Na", "Nb");
        importer.refuses(list.replace(LEGACY, &typo), "", &typo);
        let (_, unread) = importer.import(list.replace(LEGACY, "1A1z"), "--skip-invalid");
        assert!(unread.contains(&"invalid 1A1z".to_owned()), "{unread:?}");
    }
}

#[test]
fn remarks_that_are_cut_anywhere_are_joined_or_reported() {
    let importer = Importer::new();
    let tail = format!("; {LABEL} XBT {LEGACY}; {LABEL} XBT {SEGWIT}.");
    // Before the label, inside it, at the space after it, and inside the address.
    for kept in [0, 10, 33, 36, 60] {
        let head = format!("{LABEL} ETH {ETH}; Website ");
        let remarks = format!("{head:-<width$}{tail}", width = 1_000 - kept);
        let (first, rest) = remarks.split_at(1_000);
        let comments = format!("7,\"{rest}\"\r\n\x1a");
        importer.write("comments", &comments);
        let joined = importer.import(sdn_row(first), "--comments comments");
        assert_eq!(joined, (vec![LEGACY, SEGWIT, ETH], vec![]));

        importer.refuses(sdn_row(first), "", "--comments");
        if kept == 36 {
            let (blocked, unread) = importer.import(sdn_row(first), "--skip-invalid");
            assert_eq!(blocked, [ETH]);
            assert!(unread[0].starts_with("truncated") && unread[0].contains("XBT 1A1"));
            let rest = vec![format!("truncated {}", LEGACY.split_at(3).1)];
            assert_eq!(importer.import(comments, "--skip-invalid"), (vec![SEGWIT], rest));
        }
    }
    importer.refuses(sdn_row("x").replacen('7', "8", 1), "--comments comments", "no entry 7");
}

#[test]
fn currencies_of_other_chains_do_not_stop_an_import() {
    // From the SDN list, which has it under `BNB`.
    let beacon = "bnb136ns6lfw4zs5hg4n85vdthaad7hq5m4gtkgf23";
    let importer = Importer::new();
    let remarks = each(|_, code, at| format!("{LABEL} {code} {at}; "));
    for list in xml_lists().into_iter().chain([sdn_row(&remarks)]) {
        for (code, address) in [("BNB", beacon), ("DOGE", LITECOIN)] {
            let list = list.replace("LTC", code).replace(LITECOIN, address);
            assert_eq!(importer.import(list, "").1, [format!("unsupported_chain {address}")]);
        }
        let cut = ETH.split_at(41).0;
        importer.refuses(list.replace("LTC", "BNB").replace(LITECOIN, cut), "", cut);
    }
}

#[test]
fn addresses_without_a_code_or_in_an_attribute_are_not_lost() {
    let importer = Importer::new();
    let list = format!("<sdnList><remarks note=\"{SEGWIT}\">{LABEL} {ETH}</remarks></sdnList>");
    assert_eq!(importer.import(list, ""), (vec![ETH], vec![format!("not_selected {SEGWIT}")]));
    let row = sdn_row(&format!("{LABEL} {LEGACY} (XBT)."));
    assert_eq!(importer.import(row, ""), (vec![LEGACY], vec![]));
}

#[test]
fn whole_remarks_of_the_maximum_length_need_no_continuation() {
    let importer = Importer::new();
    let row = sdn_row(&format!("{:-<999}.", format!("{LABEL} ETH {ETH}; Website ")));
    importer.refuses(&row, "", "--comments");
    importer.write("comments", "\x1a");
    assert_eq!(importer.import(&row, "--comments comments"), (vec![ETH], vec![]));
}

#[test]
fn damaged_and_unknown_xml_is_refused() {
    let importer = Importer::new();
    let [list, ..] = xml_lists();
    importer.refuses(list.replace("</sdnList>", ""), "--skip-invalid", "ends too early");
    importer.refuses(list.replace("</idList>", ""), "", "invalid XML");
    importer.refuses(list.replace("&amp;", "&name;"), "", "unknown entity");
    importer.refuses(list.replace("?>", "?><!DOCTYPE a [<!ENTITY b \"c\">]>"), "", "DOCTYPE");
    importer.refuses(format!("<html>{ETH}</html>"), "", "<html> is not the root");
    importer.refuses("<sdnList>".repeat(65), "", "nested");
    importer.refuses(format!("<sdnList>{}</sdnList>", " ".repeat(2 << 20)), "", "too long");
}

#[test]
fn json_arrays_are_read_whole() {
    let importer = Importer::new();
    let both = (vec![LEGACY, ETH], vec![]);
    for list in [
        format!("[\"{LEGACY}\", \"{}\"]", ETH.to_lowercase()),
        format!(
            "\u{feff}{{\"data\": [\r\n{{\"address\": \"{LEGACY}\", \"name\": \"a\\\"]\"}}, {{\"address\": \"{ETH}\"}}]}}"
        ),
        format!("[{{\"address\": \"{LEGACY}\", \"address\": \"{ETH}\"}}]"),
        format!("{{\"address\": \"{LEGACY}\"}}\n{{\"address\": \"{ETH}\"}}\n"),
        format!("{{\"{LEGACY}\": {{\"name\": \"a\"}}, \"{ETH}\": {{}}}}"),
    ] {
        assert_eq!(importer.import(&list, ""), both, "{list}");
    }
    let two = format!("[{{\"wallet\": \"{LEGACY}\", \"token\": \"{ETH}\"}}]");
    importer.refuses(&two, "", "fields token, wallet have addresses");
    assert_eq!(importer.import(&two, "--column wallet,token"), both);
    let unread = vec![format!("not_selected {ETH}")];
    assert_eq!(importer.import(&two, "--column Wallet"), (vec![LEGACY], unread));
    importer.refuses(format!("[\n\"{ETH}\",\n\"{LITECOIN}\"]"), "", &format!("list:3: {LITECOIN}"));
    importer.refuses(format!("[\"{ETH}\","), "--skip-invalid", "invalid JSON");
}

#[test]
fn a_second_address_in_a_row_is_reported() {
    let importer = Importer::new();
    let cut = ETH.split_at(30).0;
    let list =
        format!("address,note\n{LEGACY},also uses {SEGWIT}\n{ETH},was {cut}\n{TRON},as {ETH}\n");
    let unread = vec![format!("not_selected {SEGWIT}"), format!("unrecognised {cut}")];
    assert_eq!(importer.import(list, ""), (vec![LEGACY, ETH, TRON], unread));
}
