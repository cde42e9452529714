//! `policy upgrade`, and the other editors on a policy with an older schema.

use quorate_policy::{
    credential::CredentialKey, document::change_bound::max_change_index_of, draft::successor,
    passkey::SoftwareAuthenticator, time::Period,
};
use quorate_testkit::edit::EditText as _;

use super::{
    DraftFile, add_usdc, add_wallet,
    spellings::{INLINE, SCATTERED, SECTIONS, policy, public_key},
};

const UPGRADE: &str = "policy upgrade";

fn with_schema(schema: u8, text: &str) -> String {
    text.edit("schema = 5", &format!("schema = {schema}"))
}

/// Replaces the key with this seed by a passkey.
fn with_passkey(text: &str, seed: u8) -> String {
    let device = SoftwareAuthenticator::new(&[seed; 32], "example.org", "https://example.org");
    let passkey = CredentialKey::from(device.expect("a passkey").passkey());
    let key = format!("kind = \"ed25519\"\nkey = \"{}\"", public_key(seed));
    text.edit(&key, &passkey.toml_pairs().join("\n"))
}

#[test]
fn every_older_schema_is_upgraded_once_and_keeps_its_text() {
    for (schema, body) in [(1, SECTIONS), (2, INLINE), (3, SCATTERED)] {
        let draft = DraftFile::new(&with_schema(schema, &policy(body)));
        let reply = draft.change(UPGRADE);
        assert_eq!(draft.text(), policy(body));
        assert_eq!(reply["comparison"]["change"], "loosening");

        let notes = reply["notes"].to_string();
        for words in ["rule large will wait 1h after the last approval", "not a passkey's"] {
            assert!(notes.contains(words), "{notes}");
        }
        assert_eq!(notes.contains("count as loosenings"), schema < 3, "{notes}");

        assert_eq!(draft.change(UPGRADE)["changed"], false);
        draft.refuses(&format!("{UPGRADE} --enrol bob=bob.pub"), 8, "quorate approver add");
    }
}

#[test]
fn an_upgrade_from_schema_4_changes_nothing_else() {
    let majority = "{ acknowledgements = 'majority', nodes";
    let text = policy(SECTIONS).edit("{ nodes", majority) + "expires = '70m'";
    let draft = DraftFile::new(&with_schema(4, &text));
    let reply = draft.change(UPGRADE);
    assert_eq!(draft.text(), text);
    assert_eq!(reply["comparison"]["change"], "loosening");
    assert!(reply["notes"].to_string().contains("only the quota holders"), "{reply}");
    assert!(reply["notes"].to_string().contains("policy acknowledgements strict"), "{reply}");

    let unnamed = with_schema(4, &policy(SECTIONS)).edit("ledger = { nodes = [1, 2, 3] }\n", "");
    DraftFile::new(&unnamed).refuses(UPGRADE, 2, "cluster file is not available");
}

#[test]
fn delay_from_is_removed_in_every_spelling() {
    let delay = "delay = \"1h\"";
    for (body, before, after) in [
        (SECTIONS, "delay = \"1h\"\ndelay_from = \"approval\"", delay),
        (SECTIONS, "'delay_from' = 'submission' # why\ndelay = \"1h\"", "# why\ndelay = \"1h\""),
        (INLINE, "delay_from = \"approval\", delay = \"1h\"", delay),
        (INLINE, "delay = \"1h\", delay_from = \"approval\"", delay),
    ] {
        for newline in ["\n", "\r\n"] {
            let text = |rule| policy(body).edit(delay, rule).replace('\n', newline);
            let draft = DraftFile::new(&with_schema(3, &text(before)));
            draft.change(UPGRADE);
            assert_eq!(draft.text(), text(after));
        }
    }

    let last = |keys| {
        policy(INLINE).edit("\"5000000000\" },\n  },", &format!("\"5000000000\" }}{keys} }},"))
    };
    let draft = DraftFile::new(&with_schema(3, &last(", delay_from = 'approval'")));
    draft.change(UPGRADE);
    assert_eq!(draft.text(), last(""));
}

#[test]
fn only_an_expiry_that_the_delay_would_halve_is_lengthened() {
    for (keys, expected) in [
        ("expires = '70m'", "130m"),
        ("expires = '2h'", "2h"),
        ("expires = '70m'\ndelay_from = 'approval'", "70m"),
    ] {
        let draft = DraftFile::new(&with_schema(3, &(policy(SECTIONS) + keys)));
        draft.change(UPGRADE);
        assert_eq!(draft.rule("large").expires, Period::parse(expected).ok(), "{keys}");
    }

    // One rule's expiry also ends the payments that another rule delays.
    let text = policy(SECTIONS).edit("# daily", "\nexpires = '90m'");
    let draft = DraftFile::new(&with_schema(1, &text));
    draft.change(UPGRADE);
    assert_eq!(draft.rule("payouts").expires, Period::parse("150m").ok());
}

#[test]
fn an_unbounded_bitcoin_wallet_needs_its_highest_change_index() {
    let wallet = format!(
        "[[wallet]]\nid = 'btc'\nkey_id = '{}'\nchain = 'bitcoin:mainnet'\nkinds = ['transfer']\nmax_fee = '9000'\n",
        "33".repeat(32)
    );
    let text = with_schema(1, &(policy(SECTIONS) + &wallet));
    let with = |value: &str| format!("{UPGRADE} --highest-change-index {value}");

    let draft = DraftFile::new(&text);
    draft.refuses(UPGRADE, 2, "quorate policy upgrade --highest-change-index btc=N");
    draft.refuses(&with("hot=1"), 2, "without max_change_index: btc");
    draft.refuses(&with("btc=1 --highest-change-index btc=2"), 2, "once for each");
    draft.refuses(&with("btc=1000000"), 2, "from 0 to 999999");

    for (in_use, bound) in [(0, 19_999), (50_000, 60_000), (999_999, 999_999)] {
        let draft = DraftFile::new(&text);
        draft.change(&with(&format!("btc={in_use}")));
        let id = "btc".parse().expect("an id");
        assert_eq!(max_change_index_of(&draft.document(), &id), Some(bound));
    }
}

#[test]
fn governors_who_have_only_passkeys_enrol_keys_in_the_same_version() {
    let text = with_passkey(&with_passkey(&policy(SECTIONS), 2), 3);
    let draft = DraftFile::new(&with_schema(3, &text));
    let said = draft.refuses(UPGRADE, 3, "quorate policy upgrade --enrol NAME=");
    assert!(said.contains("1 more of bob, carol"), "{said}");
    draft.refuses(&format!("{UPGRADE} --enrol carol=bob.pub"), 3, "the key of bob");
    draft.refuses(&format!("{UPGRADE} --enrol dave=dave.pub"), 3, "no approver dave");

    let reply = draft.change(&format!("{UPGRADE} --enrol bob=bob.pub"));
    assert!(reply["warnings"].to_string().contains("check code"), "{reply}");
    assert!(draft.document().enrolled("bob", "laptop").is_some());

    let said = draft.refuses("approver remove bob --credential-name laptop", 3, "not a passkey");
    assert!(said.contains("quorate approver add"), "{said}");
}

#[test]
fn an_older_schema_is_tightened_but_not_loosened() {
    let first = with_schema(1, &policy(SECTIONS));
    DraftFile::new(&first).refuses("wallet limit set 1~SOL --wallet hot", 8, "a first policy");

    let draft = DraftFile::new(&successor(first.as_bytes()).expect("a successor"));
    draft.change("wallet limit set 1~SOL --wallet hot");
    assert_eq!(draft.document().schema(), 1);

    let bitcoin = add_wallet("a", 1).replace("solana:", "bitcoin:").replace("SOL", "BTC");
    let loosenings = [
        "wallet limit set 2~SOL --wallet hot".to_owned(),
        "approver add dave dave.pub --group treasury".to_owned(),
        add_usdc("hot"),
        bitcoin,
    ];
    for line in &loosenings {
        draft.refuses(line, 8, "quorate policy upgrade");
    }

    draft.change(UPGRADE);
    for line in loosenings.iter().take(3) {
        draft.change(line);
    }
}

#[test]
fn an_upgrade_makes_every_transfer_strict_unless_a_majority_is_chosen() {
    let delay = "delay = \"1h\"";
    for value in ["strict", "majority"] {
        let rule = format!("{delay}\nacknowledgements = \"{value}\"");
        let old = with_schema(3, &policy(SECTIONS).edit(delay, &rule));
        let draft = DraftFile::new(&old);
        let notes = draft.change(UPGRADE)["notes"].to_string();
        assert_eq!(draft.text(), policy(SECTIONS));
        assert!(notes.contains("every transfer needs strict acknowledgements"), "{notes}");

        let draft = DraftFile::new(&old);
        let reply = draft.change(&format!("{UPGRADE} --acknowledgements majority"));
        assert!(reply["warnings"].to_string().contains("pay one twice"), "{reply}");
        assert!(draft.document().accepts_majority());
    }
}

#[test]
fn a_majority_is_a_loosening_and_can_be_given_up() {
    for body in [SECTIONS, INLINE, SCATTERED] {
        let draft = DraftFile::new(&policy(body));
        let majority = "policy acknowledgements majority";
        draft.refuses(&format!("{UPGRADE} --acknowledgements majority"), 8, majority);

        let reply = draft.change(majority);
        assert_eq!(reply["comparison"]["change"], "loosening");
        assert!(reply["warnings"].to_string().contains("pay one twice"), "{reply}");
        assert_eq!(draft.change(majority)["changed"], false);

        let reply = draft.change("policy acknowledgements strict");
        assert_eq!(reply["comparison"]["change"], "tightening");
        assert!(draft.document().has_strict_transfers());
    }
}
