//! `approver`, `wallet`, `asset` and `limit` with `--draft`, which needs no cluster.

mod budgets;
mod hours;
mod services;
mod spellings;
mod upgrade;

use std::fs;

use quorate_policy::{
    amount::Amount,
    chain::Asset,
    document::{Document, PolicyHash, Rule, change_bound::max_change_index_of},
    draft::successor,
    lint::{Level, lint},
    time::Period,
};
use quorate_testkit::edit::EditText as _;
use serde_json::Value;

use self::spellings::{HEAD, INLINE, KEY_ID, SCATTERED, SECTIONS, policy, public_key};
use crate::verbs::{expect_exit, ok, quorate, run_json, run_ok};

const USDC: &str = "EPjFWdd5AufqSSqeM2qN1xzybapC8G4wEGGkZwyTDt1v";

/// A directory with `draft.toml`.
struct DraftFile(tempfile::TempDir);

impl DraftFile {
    fn new(text: &str) -> Self {
        let draft = Self(tempfile::tempdir().expect("a temporary directory"));
        draft.write("draft.toml", text);
        for (name, seed) in [("dave", 5), ("bob", 6)] {
            let key = public_key(seed);
            draft.write(&format!("{name}.pub"), &format!(
                "[[person]]\nid = '{name}'\ngroups = ['root']\n[[person.credential]]\nid = 'laptop'\nkind = 'ed25519'\nkey = '{key}'"
            ));
        }
        draft
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.0.path().join(name), text).expect("written");
    }

    fn text(&self) -> String {
        fs::read_to_string(self.0.path().join("draft.toml")).expect("the draft")
    }

    fn document(&self) -> Document {
        Document::parse(self.text().as_bytes()).expect("a valid policy")
    }

    fn rule(&self, id: &str) -> Rule {
        self.document().rules().iter().find(|rule| rule.id.as_str() == id).expect(id).clone()
    }

    /// Runs a command in which `~` stands for a space inside an argument.
    fn run(&self, line: &str) -> std::process::Output {
        run_json(self.0.path(), &format!("{line} --draft draft.toml"))
    }

    #[track_caller]
    fn change(&self, line: &str) -> Value {
        ok(&self.run(line))
    }

    /// Asserts that a command fails with this code and message, and leaves the draft unchanged.
    #[track_caller]
    fn refuses(&self, line: &str, code: i32, message: &str) -> String {
        let before = self.text();
        let said = expect_exit(&self.run(line), code);
        assert!(said.contains(message), "{line}: {said}");
        assert_eq!(self.text(), before);
        said
    }
}

fn add_usdc(wallet: &str) -> String {
    format!(
        "wallet asset add USDC --wallet {wallet} --token {USDC} --decimals 6 --daily-limit 80,000~USDC --approve-above 10,000~USDC"
    )
}

fn add_wallet(name: &str, path: u8) -> String {
    format!(
        "wallet add {name} --from-key {KEY_ID} --path m/{path} --chain solana:mainnet --daily-limit 9~SOL --approve-above 1~SOL"
    )
}

fn maxima(rule: &Rule) -> Vec<u64> {
    rule.limits.iter().filter_map(|limit| limit.max.and_then(Amount::to_u64)).collect()
}

#[test]
fn an_opaque_wallet_gets_approvals_and_a_count_but_no_amount() {
    let draft = DraftFile::new(&policy(SECTIONS));
    let key = "77".repeat(32);
    let add = format!("wallet add release --from-key {key} --chain opaque:ed25519");
    draft.refuses(&format!("{add} --daily-limit 1 --approve-above 1"), 2, "--daily-count N");
    draft.refuses(&format!("{add} --daily-count 9 --max-fee 1"), 2, "--max-fee");
    let on_solana = add.replace("opaque:ed25519", "solana:mainnet");
    draft.refuses(&format!("{on_solana} --daily-count 9"), 2, "only for opaque wallets");
    let reused = add.replace(&key, KEY_ID);
    draft.refuses(&format!("{reused} --path m/9 --daily-count 9"), 3, "generate a new key");

    let fees = draft.text().matches("max_fee").count();
    let reply = draft.change(&format!("{add} --daily-count 9"));
    assert_eq!(reply["comparison"]["change"], "loosening");
    assert_eq!(draft.text().matches("max_fee").count(), fees);
    let rule = draft.rule("release-messages");
    assert_eq!((rule.require[0].min, rule.limits[0].count), (2, Some(9)));

    draft.refuses("wallet limit set 5 --wallet release", 3, "is opaque");
    draft.refuses(&add_usdc("release"), 3, "is opaque");
    draft.change(&add_wallet("second", 7));
}

#[test]
fn a_bitcoin_wallet_always_gets_a_change_bound() {
    let add = |name: &str, path| {
        add_wallet(name, path).replace("solana:mainnet", "bitcoin:mainnet").replace("SOL", "BTC")
    };
    let bound = |draft: &DraftFile, name: &str| {
        max_change_index_of(&draft.document(), &name.parse().expect("an id"))
    };

    let first = DraftFile::new(&policy(SECTIONS));
    first.change(&add("a", 1));
    assert_eq!(bound(&first, "a"), Some(19_999));

    let later = DraftFile::new(&successor(policy(SECTIONS).as_bytes()).expect("a successor"));
    later.change(&add("a", 1));

    later.refuses(&format!("{} --max-change-index 18", add("b", 2)), 2, "from 19 to 999999");
    later.refuses(&format!("{} --max-change-index 19", add_wallet("b", 2)), 2, "only for Bitcoin");
    later.change(&format!("{} --max-change-index 19", add("b", 2)));
    later.change(&add("c", 3));
    assert_eq!(
        ["a", "b", "c"].map(|name| bound(&later, name)),
        [Some(19_999), Some(19), Some(19_999)]
    );

    let reply = later.change(&format!("{} --max-change-index 100000", add("d", 4)));
    assert!(reply["warnings"].to_string().contains("up to index 100000"), "{reply}");
}

#[test]
fn every_spelling_gives_the_same_policy_and_keeps_comments_and_line_endings() {
    let mut expected = None;
    for (body, newline) in
        [(SECTIONS, "\n"), (SECTIONS, "\r\n"), (INLINE, "\r\n"), (SCATTERED, "\n")]
    {
        let original = policy(body).replace('\n', newline);
        let draft = DraftFile::new(&original);
        for line in [
            "approver add dave dave.pub --group treasury",
            "approver add bob bob.pub",
            "approver remove bob --credential-name key",
            "approver remove carol",
            "wallet limit set 80~SOL --wallet hot",
            "wallet limit set 10~SOL --wallet hot --per-payment",
            &add_usdc("hot"),
            &add_wallet("warm", 1),
            &add_usdc("warm"),
        ] {
            assert_eq!(draft.change(line)["changed"], true, "{line}");
        }
        let (text, document) = (draft.text(), draft.document());
        assert_eq!(&document, expected.get_or_insert_with(|| document.clone()), "{text}");
        assert!(text.starts_with(&HEAD.replace('\n', newline)), "{text}");
        assert!(!text.replace(newline, "").contains(['\r', '\n']), "{text:?}");
        for comment in original.lines().filter_map(|line| Some(line.split_once('#')?.1)) {
            assert!(text.contains(&format!("#{comment}")), "{comment} is missing:\n{text}");
        }
    }
    let document = expected.expect("a policy");
    let people = Vec::from_iter(document.people().values().map(|it| {
        format!(
            "{} {:?} {:?}",
            it.id,
            Vec::from_iter(it.groups.iter().map(|it| it.as_str())),
            it.credentials.len()
        )
    }));
    assert_eq!(people, ["alice [\"treasury\"] 1", "bob [\"treasury\"] 1", "dave [\"treasury\"] 1"]);
    assert!(document.enrolled("bob", "laptop").is_some());
    let warnings = lint(&document, None).into_iter().filter(|it| it.lint.level() == Level::Warning);
    assert_eq!(Vec::from_iter(warnings), []);
}

#[test]
fn a_change_touches_nothing_else_and_can_be_undone() {
    let original = policy(SECTIONS);
    let draft = DraftFile::new(&original);
    draft.change("approver add dave dave.pub --group treasury");
    draft.change("approver remove dave");
    assert_eq!(draft.text(), original);
    draft.change("wallet limit set 80~SOL --wallet hot");
    assert_eq!(draft.text(), original.replace("\"50000000000\"", "\"80000000000\""));
    assert_eq!(draft.change("wallet limit set 80~SOL --wallet hot")["changed"], false);

    // A missing draft is the successor of --previous.
    draft.write("active.toml", &original);
    draft.refuses(
        "wallet limit set 1~SOL --wallet hot --previous active.toml",
        8,
        "does not follow",
    );
    fs::remove_file(draft.0.path().join("draft.toml")).expect("removed");
    assert_eq!(
        draft.change("wallet limit set 1~SOL --wallet hot --previous active.toml")["version"],
        2
    );
    assert_eq!(draft.document().prev_hash(), Some(&PolicyHash::of(original.as_bytes())));
}

#[test]
fn a_wallet_has_safe_defaults_and_a_token_inherits_its_conditions() {
    let draft = DraftFile::new(&policy(SECTIONS));
    draft.change(&add_wallet("warm", 1));
    let (document, large) = (draft.document(), draft.rule("warm-large"));
    let list = document.list_of(&large).expect("an address list");
    assert_eq!((list.add.min, list.delay), (2, Period::parse("24h").expect("a period")));
    assert_eq!((large.require[0].min, large.delay.to_string()), (2, "30m".to_owned()));
    assert_eq!(large.matches.amount_over, Some(1_000_000_000.into()));
    assert_eq!(maxima(&draft.rule("warm-payouts")), [9_000_000_000]);
    draft.refuses(&add_wallet("warm", 2), 8, "exists already");
    draft.refuses(&add_wallet("twin", 1), 3, "overlap");
    draft.refuses(&format!("{} --approvals 4", add_wallet("cold", 2)), 8, "needs 4 of treasury");
    draft.refuses(&add_wallet("cold", 2).replace("9~SOL", "9"), 3, "has no unit");
    draft.refuses(&add_wallet("cold", 2).replace("9~SOL", "9~BTC"), 3, "the asset is SOL");
    draft.refuses(&add_wallet("cold", 2).replace("1~SOL", "10~SOL"), 3, "exceeds --daily-limit");

    // A second chain joins the existing list.
    let ether = add_wallet("eth", 0).replace("solana:mainnet", "ethereum:1").replace("SOL", "ETH");
    draft.refuses(&format!("{ether} --list warm-recipients --list-delay 0s"), 8, "another delay");
    draft.change(&format!("{ether} --list warm-recipients"));
    let document = draft.document();
    let chains = document.address_lists().values().map(|list| list.chains.len());
    assert_eq!(Vec::from_iter(chains), [2]);
    assert!(draft.text().contains("max_fee = \"0.03 ETH\""));
    draft.refuses(&add_usdc("eth"), 3, "is not a token on ethereum:1");
    let contract = "0xA0b86991c6218b36c1d19D4a2e9Eb0cE3606eB48";
    draft.change(&add_usdc("eth").replace(USDC, contract));
    assert_eq!(maxima(&draft.rule("eth-usdc-payouts")), [80_000_000_000, 9 * 10_u64.pow(18)]);

    draft.refuses(&format!("{} --address-label bank", add_usdc("hot")), 3, "has the label");
    draft.change(&add_usdc("hot"));
    let usdc = Asset::parse(&format!("spl:{USDC}")).expect("a token");
    assert!(draft.document().addresses()[0].assets.contains(&usdc));
    let (payouts, large) = (draft.rule("hot-usdc-payouts"), draft.rule("hot-usdc-large"));
    assert_eq!(maxima(&payouts), [80_000_000_000, 50_000_000_000], "fees count in SOL");
    assert_eq!(payouts.matches.initiators, draft.rule("payouts").matches.initiators);
    assert_eq!(large.matches.amount_over, Some(10_000_000_000.into()));
    assert_eq!(
        (large.require, large.delay),
        (draft.rule("large").require, draft.rule("large").delay)
    );
    draft.refuses(&add_usdc("hot"), 8, "already pays USDC");
    draft.refuses(&add_usdc("warm").replace("decimals 6", "decimals 9"), 8, "with 6 decimals");
    draft.change("wallet limit set 5~USDC --wallet hot");
    assert_eq!(maxima(&draft.rule("hot-usdc-payouts")), [5_000_000, 50_000_000_000]);
}

#[test]
fn no_change_widens_another_rule_or_wallet() {
    let with = |rule: &str| {
        DraftFile::new(&policy(&format!(
            "{SECTIONS}[[rule]]\nid = 'other'\neffect = 'allow'\n{rule}\n"
        )))
    };
    let limit = |max| {
        format!("limits = [{{ scope = 'wallet', window = '1d', asset = 'native', max = '{max}' }}]")
    };

    let any_wallet = with(&format!("match = {{ kind = 'transfer' }}\n{}", limit(1)));
    any_wallet.refuses(&add_wallet("warm", 1), 8, "rule other would let wallet warm pay native");
    any_wallet.refuses("wallet limit set 80~SOL --wallet hot", 8, "not only for wallet hot");
    any_wallet.change(&format!("{} --widen-existing-rules", add_wallet("warm", 1)));

    let any_kind = with("match = { wallet = 'hot', initiator = 'alice' }");
    any_kind.refuses(&add_usdc("hot"), 2, "--like");
    any_kind.refuses(&format!("{} --like payouts", add_usdc("hot")), 8, "hot pay any token");
    let lowered = any_kind.change("wallet limit set 1~SOL --wallet hot");
    assert!(lowered["notes"].to_string().contains("rule other are not bound"), "{lowered}");

    let stricter = with(
        "match = { wallet = 'hot', kind = 'transfer', to = 'allowlist', initiator = 'carol' }\nrequire = [{ group = 'treasury', min = 1 }]",
    );
    let notes = stricter.change(&format!("{} --like payouts", add_usdc("hot")))["notes"].clone();
    let note = "the conditions of rule other apply to the coin, but not to USDC";
    assert_eq!(notes[0], note);

    // Another wallet would gain the token through the shared allow-list.
    let neighbour = with(&format!(
        "match = {{ wallet = 'warm', to = 'allowlist' }}\n[[wallet]]\nid = 'warm'\nkey_id = '{KEY_ID}'\npath = 'm/1'\nchain = 'solana:mainnet'\nkinds = ['spl_transfer']\nmax_fee = '1'"
    ));
    neighbour.refuses(&add_usdc("hot"), 8, "rule other would let wallet warm pay spl:");

    let tiers = with(&format!("match = {{ wallet = 'hot', initiator = 'alice' }}\n{}", limit(7)));
    tiers.refuses("wallet limit set 80~SOL --wallet hot", 8, "different values");
    tiers.change("wallet limit set 80~SOL --wallet hot --rule payouts");
    assert_eq!(
        (maxima(&tiers.rule("payouts")), maxima(&tiers.rule("other"))),
        (vec![80_000_000_000], vec![7])
    );
}

#[test]
fn a_removal_leaves_every_quorum_reachable() {
    let draft = DraftFile::new(&policy(SECTIONS));
    draft.refuses("approver remove backend", 8, "only initiator of rule large");
    draft.refuses("approver remove bob --credential-name key", 3, "only credential");
    draft.refuses("approver remove zoe", 3, "alice, bob, carol");
    draft.change("approver remove carol");
    draft.refuses(
        "approver remove bob",
        8,
        "the loosen quorum needs 2 of treasury and would have 1",
    );

    // The parser accepts these policies, although they could approve nothing.
    let three = DraftFile::new(&policy(SECTIONS));
    three.change(&format!("{} --approvals 3", add_wallet("warm", 1)));
    three.refuses("approver remove bob", 8, "rule warm-large needs 3");
    let initiates = SECTIONS.edit("initiator = \"backend\"", "initiator = \"alice\"");
    DraftFile::new(&policy(&initiates)).refuses("approver remove bob", 8, "rule large needs 2");
}

#[test]
fn an_approver_is_added_from_a_public_file_only() {
    let draft = DraftFile::new(&policy(SECTIONS));
    let dir = draft.0.path();
    let erin = run_ok(dir, "approver keygen erin");
    let secret = fs::read_to_string(dir.join("erin.key")).expect("the secret");
    let said = draft.refuses("approver add erin erin.key --group treasury", 3, "secret key");
    assert!(!said.contains(secret.trim()));
    draft.refuses("approver add erin erin.key.pub", 3, "pass --group");
    draft.refuses("approver add erin erin.key.pub --group tresury", 3, "no group tresury");
    draft.refuses("approver add alice erin.key.pub", 3, "is the key of erin");
    draft.refuses("approver add bob bob.pub --group treasury", 8, "is taken");
    let added = draft.change("approver add erin erin.key.pub --group treasury");
    assert_eq!(added["check_code"], erin["check_code"]);
    let code = erin["check_code"].as_str().expect("a code");
    assert!(added["warnings"][0].as_str().expect("a warning").ends_with(code), "{added}");
    draft.refuses("approver add erin erin.key.pub --credential-name spare", 3, "must be unique");

    draft.write("ssh.pub", "ssh-ed25519 AAAA");
    assert_eq!(quorate(dir, &["approver", "keygen", "x", "--out", "ssh"]).status.code(), Some(3));
    run_ok(dir, "approver keygen payroll --machine");
    draft.refuses("approver add payroll payroll.key.pub --group treasury", 2, "backend's key");
    draft.change("approver add payroll payroll.key.pub --machine");
    assert_eq!(draft.document().machines().len(), 2);

    let entry = fs::read_to_string(dir.join("dave.pub")).expect("an entry");
    draft.write("two.pub", &format!("{entry}\n{entry}"));
    draft.refuses("approver add dave two.pub --group treasury", 3, "exactly one public key");
    draft.write("saved.pub", &format!("\u{feff}{}\r\n", entry.replace('\n', "\r\n")));
    draft.change("approver add dave saved.pub --group treasury");
}

#[test]
fn only_its_own_flag_creates_a_group() {
    let draft = DraftFile::new(&policy(SECTIONS));
    draft.refuses("approver add dave dave.pub --group cfo", 3, "--new-group cfo");
    draft.refuses("approver add dave dave.pub --new-group treasury", 8, "--group treasury");
    draft.refuses("approver add dave dave.pub --new-group cfo --group tresury", 3, "no group");
    draft.refuses("approver add bob bob.pub --new-group cfo", 8, "is taken");

    draft.change("approver add dave dave.pub --new-group cfo --group treasury");
    let document = draft.document();
    let (_, dave) = document.people().iter().find(|(id, _)| id.as_str() == "dave").expect("dave");
    let groups = Vec::from_iter(dave.groups.iter().map(ToString::to_string));
    assert_eq!(groups, ["cfo", "treasury"]);
}

#[test]
fn the_amount_of_a_transfer_needs_its_unit() {
    let parse = |flags: &[&str]| {
        let line = "quorate request submit --wallet hot --idempotency-key k --to A".split(' ');
        cli::args::command().try_get_matches_from(line.chain(flags.iter().copied()))
    };
    let matches = parse(&["--amount", "1,000.5 SOL"]).expect("an amount");
    let submit = matches.subcommand().and_then(|(_, it)| it.subcommand()).expect("a subcommand").1;
    assert_eq!(submit.get_one::<u64>("amount"), Some(&1_000_500_000_000));
    parse(&["--lamports", "6"]).expect("the released flag");
    for (flags, message) in [
        (&["--amount", "6"][..], "write the unit"),
        (&["--amount", "6 USDC"], "only SOL"),
        (&["--amount", "20,000,000,000 SOL"], "cannot hold"),
        (&["--amount", "6 SOL", "--lamports", "6"], "cannot be used with"),
        (&[], "--amount"),
    ] {
        let error = parse(flags).expect_err(message).to_string();
        assert!(error.contains(message), "{error}");
    }
}
