//! Pages, keys and passphrases as people keep them.

use std::{fs, path::Path, process::Output};

use cli::people::write_secret;
use quorate_testkit::archives;

use super::{python, python_command};
use crate::verbs::{assert_output, expect_exit, ok, run_json, run_ok};

const PASSPHRASE: &str = "p\u{e4}ssword one two";

fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn read(dir: &Path, name: &str) -> String {
    fs::read_to_string(dir.join(name)).expect("a text file")
}

fn put(dir: &Path, name: &str, bytes: impl AsRef<[u8]>) {
    let _absent = fs::remove_file(dir.join(name));
    write_secret(&dir.join(name), bytes.as_ref()).expect("written");
}

fn split(dir: &Path, options: &str) -> String {
    let made = run_ok(dir, &format!("backup split --recovery-key recovery.key {options}"));
    made["split"].as_str().expect("an id").to_owned()
}

fn join(dir: &Path, pages: &str) -> Output {
    let _absent = fs::remove_file(dir.join("joined.key"));
    run_json(dir, &format!("backup join {pages} --out joined.key"))
}

/// Asserts that the pages give the key in `recovery.key`, and returns the output.
#[track_caller]
fn assert_joins(dir: &Path, pages: &str) -> String {
    let said = expect_exit(&join(dir, pages), 0);
    assert_eq!(read(dir, "joined.key"), read(dir, "recovery.key"), "{pages}");
    said
}

/// Unpacks a release's backups, its key and its pages in `parts`, and splits the key twice more.
fn three_splits() -> (tempfile::TempDir, [String; 2]) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    archives::unpack("store-5a494c80", dir.path());
    let ids = ["--parts 3 --needed 2 --out new", "--parts 3 --needed 3 --out strict"];
    let ids = ids.map(|options| split(dir.path(), options));
    (dir, ids)
}

/// Returns a page in the forms in which people save or retype it.
fn saved_pages(page: &str) -> [Vec<u8>; 5] {
    [
        utf16(&page.replace('\n', "\r\n")),
        format!("\u{feff}{page}").encode_utf16().flat_map(u16::to_be_bytes).collect(),
        format!("\u{feff}{}", page.to_uppercase()).into(),
        page.replace("words:", "Words").into(),
        // Windows-1252
        page.chars().map(|c| u8::try_from(c).unwrap_or(0x85)).collect(),
    ]
}

fn saved_passphrases() -> [Vec<u8>; 4] {
    [
        format!("{PASSPHRASE}\n").into(),
        format!("\u{feff}{PASSPHRASE}\r\n").into(),
        utf16(&format!("{PASSPHRASE}\r\n")),
        PASSPHRASE.replace('\u{e4}', "a\u{308}").into(),
    ]
}

#[test]
fn pages_of_different_splits_are_named_and_spare_pages_are_tried() {
    let (dir, [new, strict]) = three_splits();
    let dir = dir.path();
    assert_ne!(new, strict);
    assert!(read(dir, "new/part-3.txt").contains(&format!("\nSplit {new} of 20")));
    assert!(
        !assert_joins(dir, "parts/part-1.txt parts/part-2.txt parts/part-3.txt")
            .contains("skipped")
    );

    let names = format!("parts/part-1.txt (no split id), new/part-2.txt (split {new})");
    assert_output(&join(dir, "parts/part-1.txt new/part-2.txt"), 3, &names);
    for pages in ["new/part-1.txt strict/part-2.txt", "strict/part-1.txt new/part-1.txt"] {
        assert_output(&join(dir, pages), 3, "different splits");
    }
    assert_output(&join(dir, "new/part-1.txt new/part-1.txt"), 3, "2 are needed");

    for (pages, skipped) in [
        ("new/part-1.txt parts/part-2.txt parts/part-3.txt", "new/part-1.txt"),
        ("parts/part-1.txt parts/part-2.txt new/part-3.txt", "new/part-3.txt"),
        ("strict/part-1.txt parts/part-1.txt parts/part-3.txt", "strict/part-1.txt"),
        ("new/part-2.txt parts/part-2.txt new/part-1.txt", "parts/part-2.txt"),
    ] {
        assert!(assert_joins(dir, pages).contains(&format!("skipped {skipped} (")), "{pages}");
    }

    put(dir, "both", read(dir, "new/part-1.txt") + &read(dir, "new/part-2.txt"));
    assert_output(&join(dir, "both"), 3, "more than one page");

    // A mistyped heading does not matter.
    put(dir, "retyped", read(dir, "new/part-1.txt").replace(&new, &strict));
    assert_joins(dir, "retyped new/part-2.txt");
}

#[test]
#[ignore = "slow: exhausts the search"]
fn the_search_among_many_pages_is_bounded_and_follows_their_headings() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let dir = dir.path();
    run_ok(dir, "backup keygen --out recovery.key");
    let pages = |folder: &str, count: u16| {
        String::from_iter((1..=count).map(|number| format!(" {folder}/part-{number}.txt")))
    };
    split(dir, "--parts 32 --needed 16 --out a");
    split(dir, "--parts 32 --needed 16 --out b");

    assert_joins(dir, &(pages("a", 15) + &pages("b", 16)));
    let late = String::from_iter((18..=32).map(|number| format!(" b/part-{number}.txt")));
    assert_output(&join(dir, &(pages("a", 15) + &late)), 3, "too many to try");
}

#[test]
fn pages_and_key_files_are_read_in_any_encoding() {
    let (dir, _) = three_splits();
    let dir = dir.path();
    for page in saved_pages(&read(dir, "new/part-1.txt")) {
        put(dir, "saved", page);
        assert_joins(dir, "saved new/part-2.txt");
    }

    put(dir, "saved", utf16(&read(dir, "recovery.key")));
    run_ok(dir, "backup split --recovery-key saved --parts 2 --needed 2 --out again");
    assert_joins(dir, "again/part-1.txt again/part-2.txt");

    let code = |file: &str| run_ok(dir, &format!("approver code {file}"))["check_code"].clone();
    put(dir, "saved", utf16(&read(dir, "relayer.key").to_uppercase()));
    assert_eq!(code("saved"), code("relayer.key"));

    let backup = "backups/hot-e1.1-node1-20270101T064741.117Z.backup";
    put(dir, "saved", utf16(&read(dir, backup).replace('\n', "\r\n")));
    run_ok(dir, "backup verify saved --offline --cluster custody/cluster.toml");

    put(dir, "custody/node-1/saved.toml", utf16(&read(dir, "custody/node-1/node.toml")));
    run_ok(dir, "node seal list --config custody/node-1/saved.toml");
}

#[test]
#[ignore = "slow: derives keys from many passphrases"]
fn a_passphrase_opens_its_key_in_any_encoding() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let dir = dir.path();
    let open = |out: &str| {
        let key = "--recovery-key wrapped.key --passphrase-file saved";
        run_json(dir, &format!("backup split {key} --parts 2 --needed 2 --out {out}"))
    };
    put(dir, "saved", "\u{feff}\r\n");
    let keygen = "backup keygen --out wrapped.key --passphrase-file saved";
    assert_output(&run_json(dir, keygen), 3, "holds no passphrase");

    let big_endian =
        "\u{feff}pa\u{308}ssword one two\r\n".encode_utf16().flat_map(u16::to_be_bytes);
    put(dir, "saved", Vec::from_iter(big_endian));
    let made = run_ok(dir, keygen);
    for (number, passphrase) in saved_passphrases().into_iter().enumerate() {
        put(dir, "saved", passphrase);
        assert_eq!(ok(&open(&number.to_string()))["recovery_key"], made["recovery_key"]);
    }

    put(dir, "saved", "password one two");
    assert_output(&open("refused"), 7, "wrong passphrase");
}

#[test]
#[ignore = "slow: decrypts backups many times"]
fn the_script_reads_the_same_files_as_the_cli() {
    let Some(python) = python() else { return };
    let (dir, [new, _]) = three_splits();
    let dir = dir.path();
    let script = |options: &str| {
        let _absent = fs::remove_file(dir.join("out.json"));
        let backups = "backups/hot-e1.1-node1-20270101T064741.117Z.backup \
                       backups/hot-e1.1-node2-20270101T064741.973Z.backup";
        let line = format!("{backups} {options} --word-list english.txt --path m --out out.json");
        let mut command = python_command(&python, dir, "docs/reference/recover.py");
        command.args(line.split(' ')).output().expect("Python")
    };

    let mixed = script("--part parts/part-1.txt --part new/part-2.txt");
    assert_output(&mixed, 1, &format!("new/part-2.txt (split {new})"));
    let spare = "--part strict/part-1.txt --part new/part-1.txt --part parts/part-1.txt";
    assert_output(&script(&format!("{spare} --part parts/part-2.txt")), 0, "skipped strict/part-1");
    for page in saved_pages(&read(dir, "new/part-1.txt")) {
        put(dir, "saved", page);
        expect_exit(&script("--part saved --part new/part-2.txt"), 0);
    }

    let key = read(dir, "recovery.key");
    let (start, digits) = key.split_once("public = ").expect("the public key");
    let digits = digits.to_uppercase().replace("SECRET", "secret");
    put(dir, "saved", utf16(&format!("{start}public = {digits}")));
    expect_exit(&script("--recovery-key saved"), 0);

    put(dir, "saved", PASSPHRASE);
    run_ok(dir, "backup join new/part-1.txt new/part-2.txt --out wrapped --passphrase-file saved");
    for passphrase in saved_passphrases() {
        put(dir, "saved", passphrase);
        expect_exit(&script("--recovery-key wrapped --passphrase-file saved"), 0);
    }
}
