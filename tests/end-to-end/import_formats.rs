//! `key import --dry-run` on the files that other wallets export.
//!
//! All keys come from [`WORDS`]. embit, eth-account, solders and bip-utils produced the files and
//! the expected addresses.

use std::fs;

use serde_json::json;

use crate::verbs::{printed, run};

const WORDS: &str = "curtain skill divert weather give tilt tongue news setup below balance repair";
const MASTER: &str = "xprv9s21ZrQH143K3VFhaVbLxJRv77zbzp6HNHx1YaSyLnBGZvw1G68o1rxjJ2tfUwX2gj1CqHSpLb5Wv6A4HNtCwsrKasgcFTQu4kQcdGhPo9r";
/// The key at m/84'/0'/0', in several versions.
const XPRV: &str = "xprv9z4oyqcZNBvVeWfHqyo8YUSGBaRxCgHpWsorsxHEkBADMSX9YYBMVnGo2kQR991zCfyAkUvHb1EoceKtejBmXqqW34PSawnewsY7UH5sxNZ";
const ZPRV: &str = "zprvAdjLbAxPfZ1TM73XWhNNxedGXWir5vGpM6rJSk51WBuyTe9c3rWUjub55AKb8xKq1xCnFS7QWKwuPDZ2681o8KChmjnHkmRdVKfQFPLCGmn";
const YPRV: &str = "yprvAJu5HWHUWsTyVorQgLakkZXmMYaQ9JHKRzL5fMB88BY6QYLNoCLv7qvw3xN193fucK5yVxWr3fbMVvwTNRbnL5X6uQ5sArc9DbbkrpxsrVX";
const MULTISIG: &str = "ZprvApdRiQgqEWZpmgCuTMqMniy5FJm7JGxQfNVyN1LYsxkP5piWpFtkq2SzssH4hPYjFRGm827XPYLQWPAnPMAkGoKNcCthAAtdP3wGqK3oh96";
const XPUB: &str = "xpub6D4APM9TCZUnrzjkx1L8ucNzjcGSc91ft6jTgLgrJWhCEErJ65Vc3abGszyMbpX3gRUUQR9udecELD2E6bjpJe98DsEbRmWNEkRqkR2jbKN";
/// The key at m/84'/1'/0'.
const VPRV: &str = "vprv9LXpZpk3SVitBBSAGpE31Z1y8wAZgJdeKX65q2Z5RoXGHS61ni6zoh2CFmZ39F8fx9JtAfD34sZBEhYvNuVMXvxusYfNWEzZjX5UAAa7cZM";
const TPRV: &str = "tprv8gsHxVQD98dvUb3vc6enbNpxnzsfo4eeVJ3eGEmJfnmWBETZHPmsZZhvDMds9Rpq8s5Gfi1v9Yr5U8KnwWfKwTbi8sGXLRMbC4xBNwFvLUX";
/// The key of [`SEGWIT`].
const WIF: &str = "L5jafdsPFHFEBZaVdQNHgnRmXJ7cvYU7dgDpW8AqLpNxyfude7y9";

/// The first addresses of the standard accounts.
const SEGWIT: &str = "bc1qx7mfhw9xl0e5t54zrn45sjz4mpk27yvu4j85w5";
const TESTNET: &str = "tb1qajgtyjs0rqulrjj3dmgrgm26rpss7frnc2scee";
const TAPROOT: &str = "bc1pgqzvdgu2qdk7ysxgv0ste6puzz2c5quw5qk5y5yd52979rsffuvqeka3r3";
const ETHEREUM: &str = "0x3a4620533b1b61EdF4df475C89A88474468D5937";

const PASSPHRASE: &str = "caf\u{e9} horse";
const SCRYPT: &str = r#"{"address": "3a4620533b1b61EdF4df475C89A88474468D5937", "crypto": {"cipher": "aes-128-ctr", "cipherparams": {"iv": "39b052c3ad8716a36c64ffe8c53246e8"}, "ciphertext": "41cc7da371884d6c7d697f17bb8fa4aa34645b1c6442c7b475b0fa8fbd0617fd", "kdf": "scrypt", "kdfparams": {"dklen": 32, "n": 1024, "r": 8, "p": 1, "salt": "70f45e6f956e87cf6c53e96c275ce8f1"}, "mac": "8b125d5bb33219b39a6566f842b829d463377b46617839bf9b1feb7ba2a5e502"}, "id": "2bc6ad0e-b8d0-435a-abff-2fea23381e83", "version": 3}"#;
const PBKDF2: &str = r#"{"address": "3a4620533b1b61EdF4df475C89A88474468D5937", "crypto": {"cipher": "aes-128-ctr", "cipherparams": {"iv": "15d56b596d4088650241ddb073260a42"}, "ciphertext": "1cfb1cb8d0291fb35521ab82829ba94324adf4c6670c0b558cf1793c7a7b766a", "kdf": "pbkdf2", "kdfparams": {"c": 1024, "dklen": 32, "prf": "hmac-sha256", "salt": "8ef6676331e5183f11f6a0c6ea3d064d"}, "mac": "a485ccc2cf417014f289f2db68d91652abe84538c3ce1c8768eaedeb759a167b"}, "id": "781b0fcc-f66b-4c90-a8ed-af09f7d68579", "version": 3}"#;
/// Its IV lacks a leading zero byte.
const SHORT_IV: &str = r#"{"address": "3a4620533b1b61EdF4df475C89A88474468D5937", "crypto": {"cipher": "aes-128-ctr", "cipherparams": {"iv": "01eed2d95fc73c91957feead2e2536"}, "ciphertext": "c7a0dfa8e8c59b92cf4478c6fc2c82088d6ef7e84529b7722c975276e351ee6c", "kdf": "pbkdf2", "kdfparams": {"c": 1024, "dklen": 32, "prf": "hmac-sha256", "salt": "6c094d3a780613de116b47811e130fb3"}, "mac": "d256473df49a4e20e5a3d0b8a7cf8ce027de0e0b5979d0b869d6f117bf28c4b2"}, "id": "9817584a-cfc9-4e3c-956c-719090d4294b", "version": 3}"#;

const ECDSA: &str = "--scheme ecdsa --secret-file key";
const BIP340: &str = "--scheme bip340 --secret-file key";
const KEYSTORE: &str = "--scheme ecdsa --secret-file key --passphrase-file passphrase";
const MNEMONIC: &str = "--scheme ecdsa --mnemonic-file key --path m/44h/60h/0h/0/0";

/// Runs a dry run on the files `key` and `passphrase`, asserts its exit code, and returns all that
/// it prints.
#[track_caller]
fn dry_run(key: &[u8], passphrase: &str, options: &str, code: i32) -> String {
    let dir = tempfile::tempdir().expect("a directory");
    fs::write(dir.path().join("key"), key).expect("written");
    fs::write(dir.path().join("passphrase"), passphrase).expect("written");
    let output = run(dir.path(), &format!("key import old --dry-run {options}"));
    let said = printed(&output);
    assert_eq!(output.status.code(), Some(code), "{options}: {said}");
    said
}

#[track_caller]
fn assert_shows(key: &str, options: &str, expected: &str) {
    let said = dry_run(key.as_bytes(), PASSPHRASE, options, 0);
    assert!(said.contains(expected), "{key} {options}: {said}");
}

/// Also asserts that the refusal shows no long piece of the file.
#[track_caller]
fn assert_refused(key: &str, options: &str, cause: &str) {
    let said = dry_run(key.as_bytes(), PASSPHRASE, options, 3);
    assert!(said.contains(cause), "{key} {options}: {said}");
    let mut pieces = key.split(|c: char| !c.is_alphanumeric()).filter_map(|run| run.get(..16));
    assert!(!pieces.any(|piece| said.contains(piece)), "{said}");
}

#[test]
fn extended_keys_give_the_addresses_of_the_old_wallet() {
    let (top, bottom) = XPRV.split_at(60);
    for key in [XPRV, ZPRV, &format!("\"{XPRV}\""), &format!("{top}\r\n{bottom}")] {
        assert_shows(key, ECDSA, &format!("first       {SEGWIT} (bitcoin:mainnet, m/0/0)"));
    }
    for key in [TPRV, VPRV] {
        assert_shows(key, ECDSA, TESTNET);
    }
    assert_shows(MASTER, &format!("{ECDSA} --path m/84'/0'/0'"), SEGWIT);
    assert_shows(MASTER, &format!("{BIP340} --path m/86\u{2019}/0H/0h"), TAPROOT);
    assert_shows(MASTER, &format!("{ECDSA} --path m/44h/60h/0h/0"), ETHEREUM);
    assert_shows(MASTER, ECDSA, "this is a master key");
    for path in ["m/0/0", "0/0"] {
        assert_shows(XPRV, &format!("{ECDSA} --path {path}"), &format!("address     {SEGWIT}"));
    }
}

#[test]
fn unusable_extended_keys_are_refused_with_the_cause() {
    assert_refused(YPRV, ECDSA, "nested SegWit");
    assert_refused(MULTISIG, ECDSA, "multisig");
    assert_refused(ZPRV, BIP340, "--scheme ecdsa");
    assert_refused(XPRV, "--scheme ed25519 --secret-file key", "secp256k1");
    assert_refused(&XPRV.replace("Bv", "bv"), ECDSA, "damaged");
    assert_refused(&format!("{XPRV}\n{MASTER}"), ECDSA, "other text follows");
    assert_refused(&format!("key: {XPRV}"), ECDSA, "other text before");
    assert_refused(XPRV, &format!("{ECDSA} --path m/84h/0h/0h"), "already at depth 3");
    assert_refused(XPRV, &format!("{ECDSA} --path 0{}", "/0".repeat(253)), "deeper than 255");
}

#[test]
fn descriptors_give_the_key_at_their_last_hardened_step() {
    let multipath = format!("wpkh({MASTER}/84h/0h/0h/<0;1>/*)#wlhcsn47");
    let commented = format!("# Receiving (and change)\nwpkh([01020304/84'/0'/0']{XPRV}/0/*)\n");
    for key in [&multipath, &commented] {
        assert_shows(key, ECDSA, &format!("{SEGWIT} (bitcoin:mainnet, m/0/0)"));
    }
    for key in [format!("wpkh({WIF})"), format!("p2wpkh:{WIF}")] {
        assert_shows(&key, ECDSA, SEGWIT);
    }
    let fourth = "bc1qvknu3pn92cn5x0rhxfhlmaphynf30556cnzedp";
    let options = format!("{ECDSA} --expect-address {fourth}");
    assert_shows(&format!("wpkh({MASTER}/5/0/*)"), &options, "m/5/0/3");

    // As Bitcoin Core lists them.
    let descriptors = ["pkh(K/44h)", "sh(wpkh(K/49h))", "tr(K/86h)", "wpkh(K/84h)"].map(|form| {
        ["h/0h/0h/0/*", "h/0h/0h/1/*"].map(
            |steps| json!({"desc": form.replace("h)", &format!("{steps})")).replace('K', MASTER)}),
        )
    });
    let list = format!("{:#}", json!({"descriptors": descriptors.as_flattened()}));
    assert_shows(&list, ECDSA, SEGWIT);
    assert_shows(&list, BIP340, TAPROOT);
    assert_shows(&list, ECDSA, "other address types");
}

#[test]
fn unusable_descriptors_are_refused_with_the_cause() {
    for (key, cause) in [
        (format!("wpkh({MASTER}/84h/0h/1h/<0;1>/*)#wlhcsn47"), "checksum"),
        (format!("wpkh({XPUB}/0/*)"), "public key"),
        (format!("wpkh({XPRV}/0/*"), "damaged"),
        (format!("wpkh({XPRV}/0h/*h)"), "hardened"),
        (format!("wpkh({XPRV}/0/*)\nwpkh({MASTER}/0/*)"), "several keys"),
        (format!("wpkh({MASTER}/<0h;1h>/*)"), "several keys"),
        (format!("tr({XPRV}/0/*)"), "--scheme bip340"),
        (format!("tr({XPRV}/0/*,pk({XPUB}))"), "script"),
        (format!("pkh({XPRV}/0/*)"), "legacy"),
        (format!("sh(wpkh({XPRV}/0/*))"), "nested SegWit"),
        (format!("wsh(multi(1,{XPRV},{XPUB}))"), "multisig"),
    ] {
        assert_refused(&key, ECDSA, cause);
    }
}

#[test]
fn keystores_open_with_their_passphrase() {
    for key in [SCRYPT, PBKDF2, SHORT_IV, &SCRYPT.replace("crypto", "Crypto")] {
        for passphrase in ["caf\u{e9} horse", "\u{feff}caf\u{e9} horse\r\n", "cafe\u{301} horse \n"]
        {
            assert!(dry_run(key.as_bytes(), passphrase, KEYSTORE, 0).contains(ETHEREUM));
        }
        assert!(dry_run(key.as_bytes(), "horse", KEYSTORE, 3).contains("does not open"));
    }

    let tron = SCRYPT.replace(&ETHEREUM[2..], "TFHLCeJ5LntvYxZYpzEak8vBrVoUMa9nHb");
    assert_shows(&tron, KEYSTORE, ETHEREUM);
    assert_refused(&tron.replace("39b052", "39b053"), KEYSTORE, "does not have the address");

    assert_refused(SCRYPT, ECDSA, "--passphrase-file");
    assert_refused(SCRYPT, BIP340, "--scheme ecdsa");
    for (key, cause) in [
        (SCRYPT.replace("1024", "2097152"), "too costly"),
        (SCRYPT.replace("\"p\": 1", "\"p\": 4294967295"), "too costly"),
        (PBKDF2.replace("1024", "10000001"), "too costly"),
        (SCRYPT.replace("1024", "1000"), "damaged"),
        (SCRYPT.replace("ctr", "cbc"), "aes-128-ctr"),
        (SCRYPT.replace("39b052", "39b05200"), "damaged"),
        (SCRYPT.replace("39b052", "39b053"), "does not have the address"),
    ] {
        assert_refused(&key, KEYSTORE, cause);
    }
}

#[test]
fn solana_mnemonics_are_derived_with_slip_10() {
    let solana = "--scheme ed25519 --mnemonic-file key --path m/44'/501'";
    let first = "2jJpaapjfswnBM3woRJyjgnSk77fS8gqDXHZfCvHXQHt";
    assert_shows(WORDS, &format!("{solana}/0'/0'"), first);
    assert_shows(WORDS, &format!("{solana}/1'"), "56SjiNQkyduDXAdDg9SiqSjxsCfZatwqz7HUiuBgsFv");
    assert_refused(WORDS, &format!("{solana}/0'/0"), "hardened");

    let options = format!("{solana}/0'/0' --passphrase-file passphrase");
    let said = dry_run(WORDS.as_bytes(), "horse\n", &options, 0);
    assert!(said.contains("3TjpVg9fYmg6D2dur2hSYogqci8s1SRqAqkheUAWjm6E"), "{said}");
}

#[test]
fn mnemonics_are_read_as_people_type_them() {
    let words = Vec::from_iter(WORDS.split(' '));
    let line = |index: usize| format!("{}. {}\t", index + 1, words[index].to_uppercase());
    let columns: String = (0..6).map(|row| line(row) + &line(row + 6) + "\r\n").collect();
    let short = Vec::from_iter(words.iter().map(|word| word.split_at(4).0)).join(" ");
    for key in [&columns, &short] {
        assert_shows(key, MNEMONIC, ETHEREUM);
    }

    let said = dry_run(WORDS.replace("give", "giev").as_bytes(), "", MNEMONIC, 3);
    assert!(said.contains("word 5 ") && !said.contains("giev") && !said.contains("give"), "{said}");
    assert_refused(&columns.replace("5. GIVE", ""), MNEMONIC, "word 5 is missing");
    assert_refused(&WORDS.replace("give ", ""), MNEMONIC, "11 words");
    assert_refused(&WORDS.replace("give tilt", "tilt give"), MNEMONIC, "order");
}

#[test]
fn every_format_is_read_as_editors_save_it() {
    let descriptor = format!("wpkh({XPRV}/0/*)");
    for (key, options, address) in [
        (XPRV, ECDSA, SEGWIT),
        (&descriptor, ECDSA, SEGWIT),
        (WIF, ECDSA, SEGWIT),
        (SCRYPT, KEYSTORE, ETHEREUM),
        (WORDS, MNEMONIC, ETHEREUM),
    ] {
        let text = format!("\u{feff}{key} \u{a0}\r\n\r\n");
        let wide = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
        for file in [text.as_bytes(), &wide] {
            assert!(dry_run(file, PASSPHRASE, options, 0).contains(address), "{key}");
        }
    }
}

#[test]
fn a_passphrase_in_utf_16_without_a_mark_is_refused() {
    let options = format!("{MNEMONIC} --passphrase-file passphrase");
    for passphrase in ["horse", "пароль"] {
        let wide = Vec::from_iter(passphrase.encode_utf16().flat_map(u16::to_le_bytes));
        let wide = String::from_utf8(wide).expect("also valid UTF-8");
        let said = dry_run(WORDS.as_bytes(), &wide, &options, 3);
        assert!(said.contains("save it as UTF-8"), "{said}");
    }
}

#[test]
fn other_formats_are_named() {
    let electrum = "length crush glow begin apology simple leg tennis real genius flee tank";
    let share = "excuse deal acrobat leader dish shaft response science pants platform satisfy lair divorce shadow civil jerky surface sheriff frost oasis";
    for options in [MNEMONIC, ECDSA] {
        assert_refused(electrum, options, "Electrum seed");
        assert_refused(share, options, "SLIP-39");
    }
    for (key, name) in [
        (XPUB, "extended public key"),
        (WORDS, "--mnemonic-file"),
        ("6PYStNQy9S2TKMqKizVJu1vsJ3JA5EkVnQUJpQJQqcmY2pkgCzL7aCjZLq", "BIP 38"),
        ("-----BEGIN EC PRIVATE KEY-----", "PEM"),
        (r#"{"data": "", "iv": "", "salt": ""}"#, "vault"),
        (r#"{"crypto": {}, "pubkey": "", "version": 4}"#, "EIP-2335"),
        (r#"{"encseed": ""}"#, "presale"),
        (&format!("p2pkh:{WIF}"), "legacy"),
    ] {
        assert_refused(key, ECDSA, name);
    }
    assert_refused(XPRV, MNEMONIC, "--secret-file");
}

#[test]
fn an_option_that_would_have_no_effect_is_refused() {
    assert_refused(WIF, &format!("{ECDSA} --path m/0"), "--path applies only");
    assert_refused(&format!("wpkh({XPRV})"), &format!("{ECDSA} --path m/0"), "--path applies only");
    assert_refused(XPRV, KEYSTORE, "--passphrase-file applies only");
    assert_refused("", "--secret-file - --passphrase-file -", "same input");
}

#[test]
fn the_dry_run_shows_the_first_address_and_the_matched_one() {
    let account = "--scheme ecdsa --mnemonic-file key --path m/84h/0h/0h";
    assert_shows(WORDS, account, SEGWIT);
    assert_shows(WORDS, &account.replace("h/0h/", "h/1h/"), TESTNET);

    let change = "bc1qtfj9eahmjg609h0awaqwggg73m7madfv2g7psj";
    let options = format!("{account} --expect-address {change}");
    assert_shows(WORDS, &options, &format!("matched     {change} (bitcoin:mainnet, m/1/7)"));
    let said = dry_run(WORDS.as_bytes(), "", &format!("{options} --json"), 0);
    let reply: serde_json::Value = serde_json::from_str(&said).expect("JSON");
    assert_eq!(reply["matched_address"]["path"], "m/1/7");
    let first = json!([{"chain": "bitcoin:mainnet", "address": SEGWIT, "path": "m/0/0"}]);
    assert_eq!(reply["first_addresses"], first);

    let deposit = "--expect-address 0x111B62496fE16517A5f16B2AdCc2eF8DA50dC4E6";
    assert_shows(MASTER, &format!("{ECDSA} {deposit}"), "m/44/60/3/0/0");
    assert_shows(MASTER, &format!("{ECDSA} --path m/44/60 {deposit}"), "m/3/0/0");
}

#[test]
fn an_address_of_another_type_is_told_from_that_of_another_key() {
    let nested = "3FxhELpEoBhpE73bfnsrXwe4s75TwrrtrC";
    for (scheme, path, address, cause) in [
        ("ecdsa", "44h/0h", "1BcZvDKtphiTT6tK6b919rZ5VXAhRgYbVm", "legacy"),
        ("ecdsa", "49h/0h", nested, "nested SegWit"),
        ("ecdsa", "86h/0h", TAPROOT, "--scheme bip340"),
        ("bip340", "84h/0h", SEGWIT, "--scheme ecdsa"),
        ("bip340", "44h/60h", ETHEREUM, "--scheme ecdsa"),
    ] {
        let options = format!("--scheme {scheme} --mnemonic-file key --path m/{path}/0h");
        let said =
            dry_run(WORDS.as_bytes(), "", &format!("{options} --expect-address {address}"), 11);
        assert!(said.contains("the key matches") && said.contains(cause), "{said}");
        if address != ETHEREUM {
            assert_shows(WORDS, &options, cause);
        }
    }

    let said = dry_run(XPRV.as_bytes(), "", &format!("{ECDSA} --expect-address {nested}"), 11);
    assert!(said.contains("neither the key") && said.contains(SEGWIT), "{said}");
}
