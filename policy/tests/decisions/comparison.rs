//! Policy diffs shown to signers, and drafts of new versions.

use std::collections::BTreeSet;

use quorate_policy::chain::Address;
use quorate_policy::compare::{Difference, KEYS, PARTS, cautions, compare, describe};
use quorate_policy::document::{Document, PolicyHash};
use quorate_policy::draft::successor;
use quorate_policy::governance::Change;
use quorate_testkit::edit::EditText as _;

use crate::decisions::support::{address, document, parse, place, wallet};

const FULL: &str = include_str!("../data/full.toml");
const LISTED: &str = "2026-11-20T00:00:00Z";

/// Entries with the keys that need schema 3.
const SPENDING_CONTROLS: &str = "
[[rule]]
id = 'by-group'
effect = 'allow'
match = { wallet = 'cold-sol', initiator = { group = 'risk' } }
require = [{ group = 'security', min = 1 }]
delay = '1h'
delay_from = 'approval'

[[budget]]
id = 'in-sol'
match = { wallet = 'cold-sol', except_to = 'allowlist' }
per = 'wallet'
max = '1 SOL'
count = 1
window = '1d'
other_assets = 'ignore'

[[budget]]
id = 'in-dollars'
match = { wallet = 'cold-sol' }
each = '1 USD'

[prices]
SOL = '300 USD'
";

fn reported(edits: &[(&str, &str)]) -> Vec<String> {
    let new = edits.iter().fold(FULL.to_owned(), |text, (old, new)| text.edit_first(old, new));
    let line = |one: &Difference| format!("{}: {one}", one.direction.as_str());
    compare(&parse(FULL), &parse(&new)).differences.iter().map(line).collect()
}

#[test]
fn each_difference_is_reported_with_its_direction() {
    assert_eq!(
        reported(&[
            ("nodes = [1, 2, 3]", "nodes = [1, 2, 3, 4]"),
            ("max_fee = \"50000\"", "max_fee = \"40000\""),
            ("max = \"5000000000\"", "max = \"6000000000\""),
            ("delay   = \"12h\"", "delay = \"13h\""),
            (", { group = \"risk\", min = 1 }", ""),
        ]),
        [
            "loosens: ledger, quota holders: now also 4",
            "tightens: wallet cold-sol, maximum fee: was 0.00005 SOL; now 0.00004 SOL",
            "tightens: rule cold, signing delay: was 12 hours; now 13 hours",
            "loosens: rule hot-large, approvals: no longer 1 of risk",
            "loosens: rule hot-small (wallet hot-sol), limits: was at most 5 SOL per transaction; \
             now at most 6 SOL per transaction",
        ]
    );
    assert!(reported(&[("\"48h\"", "\"2d\""), ("# People.", "# Staff.")]).is_empty());
    let renamed = reported(&[("\"cold\"", "\"vault\"")]);
    assert!(
        renamed[0].starts_with("neutral: removed rule cold; effect: allow; wallets: cold-sol"),
        "{renamed:?}"
    );
    assert!(renamed[1].starts_with("neutral: new rule vault"), "{renamed:?}");
}

#[test]
fn the_old_document_determines_signers_and_delay() {
    let new = FULL
        .edit("\"48h\"", "\"1s\"")
        .edit("groups = [\"risk\"]", "groups = [\"risk\", \"board\"]");
    let comparison = compare(&parse(FULL), &parse(&new));
    let signers: Vec<_> = comparison.signers.iter().map(ToString::to_string).collect();
    assert_eq!(signers, ["2 of security (erin, frank)", "1 of board (grace, ivan)"]);
    assert_eq!(comparison.delay.to_string(), "2d");
}

/// The sample document contains every key.
#[test]
fn every_change_is_reported() {
    let old = parse(FULL);
    let lines = FULL.lines().map(|line| line.split('#').next().unwrap());
    let text: String = lines.flat_map(|line| [line, "\n"]).collect();
    let mut edits = Vec::new();
    for (at, _) in text.match_indices(['"', '\n', ' ']) {
        let (before, after) = text.split_at(at);
        let stem = before.trim_end_matches(['s', 'm', 'h', 'd', 'Z']);
        if let Some(rest) = stem.strip_suffix(|c: char| c.is_ascii_digit()) {
            let digit = if stem.ends_with('1') { 2 } else { 1 };
            edits.push(format!("{rest}{digit}{}", text.split_at(stem.len()).1));
        }
        if let Some((line, rest)) =
            after.strip_prefix('\n').and_then(|after| after.split_once('\n'))
            && line.contains('=')
        {
            let (key, value) = line.split_once('=').unwrap();
            edits.push(format!("{before}\n{rest}"));
            edits.push(format!(
                "{before}\n{key}={}\n{rest}",
                value.replacen('"', "\"x", 1).replace("false", "true")
            ));
        }
    }
    let mut changed = 0;
    for edit in edits {
        let Ok(new) = Document::parse(edit.as_bytes()) else {
            continue;
        };
        // Only a default may be removed without effect. A changed value must be reported even if
        // the parsed document does not keep it.
        let is_new_value = edit.lines().count() == text.lines().count() && edit != text;
        let is_same_version = (new.version(), new.prev_hash()) == (old.version(), old.prev_hash());
        if (new != old || is_new_value) && is_same_version {
            changed += 1;
            let line = edit.lines().zip(text.lines()).find(|(new, old)| new != old);
            assert!(!compare(&old, &new).differences.is_empty(), "{line:?}");
        }
    }
    assert!(changed > 100, "{changed}");
}

#[test]
fn every_section_and_key_has_an_english_name() {
    let tron = "[[wallet]]\nid = 'tron'\nchain = 'tron:nile'\nkinds = ['transfer']\n\
                max_fee = '2000000'\nfee_allowance = '1000000'\nkey_id = \
                '4444444444444444444444444444444444444444444444444444444444444444'\n";
    let has_tron = cfg!(feature = "tron");
    let full = FULL.edit_first("delay = \"0s\"", "delay = \"1s\"");
    let full = full.edit_first("top_ups_only = false", "top_ups_only = true");
    let bitcoin = format!(
        "[[wallet]]\nid = 'bounded'\nchain = 'bitcoin:mainnet'\nkinds = ['transfer']\n\
         max_fee = '9000'\nmax_change_index = 19\nkey_id = '{}'\n",
        "45".repeat(32)
    );
    let full = full.edit_first("schema     = 4", "schema = 3") + &bitcoin + SPENDING_CONTROLS;
    // Schema 3 chooses the acknowledgements in a rule, and schema 4 in `[ledger]`.
    let strict = "acknowledgements = \"strict\"";
    let full = full.edit("vaults        =", "# vaults =");
    let full = full.edit(strict, "").edit("expires = \"3d\"", &format!("expires = '3d'\n{strict}"));
    let mut all = describe(&parse(&(full + if has_tron { tron } else { "" })));
    let hours = "expires = '3d'\nhours = { days = 'mon', zone = 'UTC', zone_rule = 'UTC0' }";
    let latest = FULL.edit(strict, "acknowledgements = 'majority'").edit("expires = \"3d\"", hours);
    all.extend(describe(&parse(&latest)));
    let parts: BTreeSet<_> = all.iter().map(|one| one.part).collect();
    assert_eq!(parts, PARTS.iter().map(|(part, _)| *part).collect());
    let keys: BTreeSet<_> = all.iter().flat_map(|one| &one.fields).map(|field| field.key).collect();
    let expected = KEYS.iter().map(|(key, _)| *key);
    assert_eq!(keys, expected.filter(|key| has_tron || *key != "fee_allowance").collect());
}

#[test]
fn a_successor_differs_in_two_lines_however_the_file_was_saved() {
    for plain in [FULL.to_owned(), document("")] {
        for text in [plain.replace('\n', "\r\n"), plain] {
            let next = successor(text.as_bytes()).unwrap();
            let (old, new) = (parse(&text), parse(&next));
            assert_eq!(new.version(), old.version() + 1);
            assert_eq!(new.prev_hash(), Some(&PolicyHash::of(text.as_bytes())));
            let rest = |text: &str| -> String {
                let lines = text.split_inclusive('\n');
                lines
                    .filter(|line| !line.starts_with("version") && !line.starts_with("prev_hash"))
                    .collect()
            };
            assert_eq!(rest(&next), rest(&text));
            let comparison = compare(&old, &new);
            assert_eq!((comparison.change, comparison.differences), (Change::Tighten, Vec::new()));
        }
    }
}

#[test]
fn an_amount_that_may_lack_its_unit_raises_a_caution() {
    let old = parse(FULL);
    let tiny = |from: &str, to: &str| {
        let found = cautions(Some(&old), &parse(&FULL.edit_first(from, to)), None).tiny_amounts;
        Vec::from_iter(
            found.iter().map(|one| format!("{}: {}, {}", one.rule, one.amount, one.whole)),
        )
    };
    let limit = "max = \"5000000000\"";
    assert_eq!(tiny(limit, "max = '80'"), ["hot-small: 0.00000008 SOL, 80 SOL"]);
    assert!(tiny(limit, "max = '0.5 SOL'").is_empty());
    assert!(tiny(limit, "max = '0'").is_empty());
    assert_eq!(
        tiny("amount_over = \"1000000000\"", "amount_over = '2'"),
        ["hot-large: 0.000000002 SOL, 2 SOL"]
    );
    // This is tiny only beside the 10,000 USDC that it replaces.
    assert_eq!(
        tiny("max = \"10000000000\"", "max = '2000000'"),
        ["bridge: 2 USDC, 2,000,000 USDC"]
    );
}

#[test]
fn a_key_that_is_new_to_its_holder_has_a_check_code() {
    let old = parse(FULL);
    let new = FULL.edit("\"bob\"", "\"rob\"").edit("\"yubikey\"", "\"token\"");
    let found = cautions(Some(&old), &parse(&new), None);
    let keys = Vec::from_iter(found.new_keys.iter().map(|key| (&*key.name, &*key.check_code)));
    // Computed with Python's hashlib.
    assert_eq!(keys, [("rob/laptop", "9571 2AF8 832D 1E35 3143")]);
    assert!(found.reinstated.is_empty());

    let alone = cautions(None, &old, None);
    let credentials: usize = old.people().values().map(|one| one.credentials.len()).sum();
    // The last three are the risk gate, the relayer and the observer.
    assert_eq!(
        alone.new_keys.len(),
        credentials + old.machines().len() + old.guardians().count() + 3
    );
    assert_eq!(alone.reinstated.len(), 1);
}

#[test]
fn changing_several_quota_holders_raises_a_caution() {
    for (nodes, several) in [
        ("nodes = [1, 2, 3]", false),
        ("nodes = [1, 2, 4]", false),
        ("nodes = [1, 2, 3, 4]", false),
        ("nodes = [1, 4, 5]", true),
        ("nodes = [1, 2, 3, 4, 5]", true),
        ("", true),
    ] {
        let text = FULL.edit("retired_nodes = [9]", "");
        let (one, other) = (parse(&text), parse(&text.edit("nodes = [1, 2, 3]", nodes)));
        for (old, new) in [(&one, &other), (&other, &one)] {
            assert_eq!(cautions(Some(old), new, None).several_keepers_change, several, "{nodes}");
        }
    }
}

/// A Solana and an Ethereum wallet. Each has a listed address and a rule about the list, which asks
/// for an approval.
fn two_chains(more: &str) -> String {
    let rule = |wallet: &str| {
        format!(
            "[[rule]]\nid = '{wallet}'\neffect = 'allow'\nmatch = {{ wallet = '{wallet}', to = 'allowlist' }}\nrequire = [{{ group = 'treasury', min = 1 }}]\n"
        )
    };
    let parts = [
        wallet().edit("hot-sol", "eth").edit("solana:devnet", "ethereum:1"),
        address("desk", place(1), LISTED),
        ethereum_entry("exchange", 1),
        rule("hot-sol"),
        rule("eth"),
        more.to_owned(),
    ];
    document(&parts.concat())
}

fn ethereum_entry(label: &str, byte: u8) -> String {
    address(label, Address::Ethereum([byte; 20]), LISTED).edit("solana:devnet", "ethereum:1")
}

#[test]
fn a_new_address_is_the_only_reason_and_names_no_rule() {
    let (old, new) = (two_chains(""), two_chains(&ethereum_entry("acme", 2)));
    let comparison = compare(&parse(&old), &parse(&new));
    assert_eq!(comparison.change, Change::Loosen);
    assert_eq!(comparison.reasons, ["allow-list entry acme is new"]);
}

/// The classifications must match those of released builds, because stored histories depend on
/// them.
#[test]
fn a_removed_address_names_only_rules_of_its_chain() {
    let open = "[[rule]]\nid = 'open'\neffect = 'allow'\nmatch = { wallet = 'hot-sol' }\n";
    let (desk, exchange) = (address("desk", place(1), LISTED), ethereum_entry("exchange", 1));
    let unnamed =
        "an allow-list entry is removed or narrowed while a rule allows unlisted addresses";
    let named = "rule hot-sol: it no longer applies to some allow-list entries, which another rule may allow without its conditions";
    for (more, removed, change, reasons) in [
        ("", &desk, Change::Tighten, vec![]),
        (open, &desk, Change::Loosen, vec![named]),
        (open, &exchange, Change::Loosen, vec![unnamed]),
    ] {
        let old = two_chains(more);
        let comparison = compare(&parse(&old), &parse(&old.edit(removed, "")));
        assert_eq!(comparison.change, change);
        assert_eq!(comparison.reasons, reasons);
    }
}

#[test]
fn each_difference_of_a_large_policy_has_its_own_direction() {
    let entry = |number: u16| {
        let mut account = [9; 32];
        account[..2].copy_from_slice(&number.to_be_bytes());
        address(&format!("a{number}"), Address::Solana(account), LISTED)
    };
    let old = two_chains(&(0..4_000).map(entry).collect::<String>());
    let new = old.edit("'treasury', min = 1", "'treasury', min = 2")
        + &(4_000..4_008).map(entry).collect::<String>();
    let comparison = compare(&parse(&old), &parse(&new));
    let reported = comparison.differences.iter();
    let reported: Vec<_> = reported.map(|one| (one.part, one.direction.as_str())).collect();
    assert_eq!(reported[..8], [("address", "loosens"); 8]);
    assert_eq!(reported[8..], [("rule", "tightens"); 2]);
}
