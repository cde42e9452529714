//! `relayer init` and `relayer add`, and the wallets of an exchange.

mod vaults;

use std::{fs, os::unix::fs::PermissionsExt as _};

use quorate_chain_common::settings::Config;
use quorate_policy::{
    chain::{Asset, Kind},
    document::{
        Destinations, Document, Effect, Scope,
        children::children_of,
        relayer::{is_top_up_machine, relayer_of},
    },
    id::WalletId,
};
use quorate_testkit::edit::EditText as _;
use serde_json::Value;

use super::{
    DraftFile, maxima,
    spellings::{KEY_ID, SECTIONS, policy, public_key},
};
use crate::{
    verbs::{quorate, run_json, run_ok},
    world::{start_cluster, until_confirmed},
};

/// EIP-55's first example.
const TOKEN: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
const LOCAL_ENDPOINT: &str = "--endpoint ethereum:31337=http://127.0.0.1:1";
const ETH: u64 = 10_u64.pow(18);
/// Twice the default `max_fee`.
const TWO_FEES: u64 = 6 * ETH / 100;

fn add_wallet(name: &str, path: u8, chain: &str, symbol: &str) -> String {
    format!(
        "wallet add {name} --from-key {KEY_ID} --path m/{path} --chain {chain} --deposit-addresses --any-recipient --initiator backend --daily-limit 9~{symbol} --approve-above 1~{symbol}"
    )
}

fn add_token(address: &str) -> String {
    format!(
        "wallet asset add USDC --wallet shop --token {address} --decimals 6 --daily-limit 9~USDC --approve-above 1~USDC"
    )
}

/// Returns a draft with the wallet `shop` on anvil's chain.
fn exchange() -> DraftFile {
    let draft = DraftFile::new(&policy(SECTIONS));
    draft.change(&add_wallet("shop", 1, "ethereum:31337", "ETH"));
    draft
}

/// Renders a machine with a rule for the wallet `shop`.
fn machine_tables((id, seed): (&str, u8), to: &str, limits: &str) -> String {
    format!(
        "[[machine]]\nid = '{id}'\nkey = '{}'\n[[rule]]\nid = '{id}'\neffect = 'allow'\n\
         match = {{ wallet = 'shop', kind = 'transfer', to = {to}, initiator = '{id}' }}\n\
         limits = [{limits}]\n",
        public_key(seed)
    )
}

fn add_machine(draft: &DraftFile, machine: (&str, u8), to: &str, limits: &str) {
    draft.write("draft.toml", &(draft.text() + &machine_tables(machine, to, limits)));
}

/// Appends a sweeper with the limits that `relayer add` writes.
fn add_sweeper(draft: &DraftFile, to: &str) {
    let limits = "{ scope = 'tx', asset = 'native', max = '0.06 ETH' }, \
                  { scope = 'wallet', window = '1d', asset = 'native', max = '9 ETH' }";
    add_machine(draft, ("sweeper", 9), to, limits);
}

/// Sets a service up, and returns the command that adds it to the policy.
fn init(draft: &DraftFile, dir: &str, flags: &str) -> String {
    let line = format!("relayer init --cluster-id c-01 --dir {dir} --out {dir}.request {flags}");
    run_ok(draft.0.path(), &line);
    format!("relayer add {dir}/policy-fragment.toml")
}

#[test]
fn a_wallet_can_have_deposit_addresses_and_pay_any_recipient() {
    let draft = exchange();
    let (document, shop) = (draft.document(), WalletId::parse("shop").expect("an id"));
    assert_eq!(children_of(&document, &shop).expect("a range").to_string(), "m/1/0/*");
    assert!(document.address_lists().is_empty());
    for rule in ["shop-payouts", "shop-large"].map(|id| draft.rule(id)) {
        assert_eq!(rule.matches.to, Destinations::Any);
        assert_eq!(rule.matches.initiators, draft.rule("large").matches.initiators);
    }
    assert_eq!(maxima(&draft.rule("shop-payouts")), [9 * ETH]);
    draft.change(&add_wallet("btc", 2, "bitcoin:mainnet", "BTC"));
}

#[test]
fn a_new_wallet_names_the_coin_of_its_chain() {
    let draft = exchange();
    draft.refuses(&add_wallet("b", 2, "ethereum:31337", "POL"), 3, "the asset is ETH");
    draft.refuses(&add_wallet("b", 2, "ethereum:137", "ETH"), 3, "ethereum:137 is POL");
    draft.change(&add_wallet("b", 2, "ethereum:137", "pol"));
    let names = Vec::from_iter(draft.document().assets().iter().map(|it| it.name.clone()));
    assert_eq!(names, ["ETH", "POL"]);

    // A policy that already has amounts in the unnamed coin keeps them.
    draft.change(&add_wallet("c", 3, "ethereum:8453", "coins"));
    draft.refuses(&add_wallet("d", 4, "ethereum:8453", "ETH"), 3, "20 coins");
    draft.refuses("wallet limit set 5~ETH --wallet c", 3, "20 coins");
}

#[test]
fn an_address_in_one_case_is_accepted_and_a_wrong_checksum_is_not() {
    let (draft, lower) = (exchange(), TOKEN.to_lowercase());
    let mistyped = TOKEN.replace("aAeb", "aaeb");
    draft.refuses(&add_token(&mistyped), 2, "EIP-55");
    draft.change(&add_token(&lower));
    assert!(draft.text().contains(TOKEN) && !draft.text().contains(&lower));
    draft.refuses(
        &format!("wallet limit set 5 --wallet shop --asset erc20:{mistyped}"),
        2,
        "EIP-55",
    );
    draft.change(&format!("wallet limit set 5 --wallet shop --asset erc20:{lower}"));
    for flag in ["--contract", "--token"] {
        let import = |address| {
            let line = ["quorate", "policy", "import-abi", "a", "--wallet", "w", flag, address];
            cli::args::command().try_get_matches_from(line).is_ok()
        };
        assert!(import(&lower) && !import(&mistyped), "{flag}");
    }
}

#[test]
fn a_relayer_and_a_watcher_cannot_pay() {
    let draft = exchange();
    let relayer = init(&draft, "r", &format!("--role relayer {LOCAL_ENDPOINT}"));
    let watcher = init(&draft, "w", &format!("--role watcher {LOCAL_ENDPOINT}"));
    let added = draft.change(&format!("{relayer} w/policy-fragment.toml"));
    assert_eq!(added["warnings"].to_string().matches("check code").count(), 3, "{added}");
    let document = draft.document();
    assert!(document.voter("relayer").is_none() && document.voter("watcher").is_none());
    assert!(document.guardian("watcher").is_some() && is_top_up_machine(&document, "relayer-gas"));
    assert!(relayer_of(&document, "shop").is_some() && relayer_of(&document, "hot").is_none());
    let limits = draft.rule("shop-relayer-gas").limits;
    let limits = Vec::from_iter(limits.iter().map(|it| (it.scope, it.max, it.count)));
    let twice_the_fee = Some(TWO_FEES.into());
    assert_eq!(
        limits,
        [(Scope::Tx, twice_the_fee, None), (Scope::Wallet, Some((9 * ETH).into()), None)]
    );
    assert!(added["notes"].to_string().contains("relayer-gas can spend at most 9 ETH"), "{added}");

    // Repeating it adds only what is missing. The top-up machine is no default initiator.
    assert_eq!(draft.change(&watcher)["changed"], false);
    assert_eq!(draft.change(&relayer)["changed"], false);
    let second = add_wallet("second", 2, "ethereum:31337", "ETH");
    draft.change(&second.replace(" --any-recipient --initiator backend", ""));
    draft.change(&format!("{relayer} --daily-count 70"));
    assert_eq!(draft.rule("second-relayer-gas").limits[2].count, Some(70));
    assert!(relayer_of(&draft.document(), "second").is_some());
    assert_eq!(maxima(&draft.rule("second-relayer-gas")), [TWO_FEES, 9 * ETH]);
}

#[test]
fn adding_a_relayer_states_the_cost_of_having_no_observers() {
    let draft = exchange();
    let add = init(&draft, "r", &format!("--role relayer {LOCAL_ENDPOINT}"));
    let notes = draft.change(&add)["notes"].to_string();
    assert!(notes.contains("has no observers") && notes.contains("stays unknown"), "{notes}");

    let findings = run_ok(draft.0.path(), "policy lint draft.toml")["findings"].to_string();
    assert!(findings.contains("relayer relayer has no observers"), "{findings}");
}

#[test]
fn a_majority_of_the_observers_ends_a_round_unless_a_number_is_chosen() {
    let draft = exchange();
    let relayer = init(&draft, "r", &format!("--role relayer {LOCAL_ENDPOINT}"));
    let [first, second, third] = ["o1", "o2", "o3"]
        .map(|name| init(&draft, name, &format!("--role observer --name {name} {LOCAL_ENDPOINT}")));
    let required = || relayer_of(&draft.document(), "shop").expect("a relayer").observers;
    draft.refuses(&first, 8, "has a relayer to observe");
    draft.refuses(&format!("{relayer} --observers 1"), 2, "needs an observer's fragment");

    let added = draft.change(&format!("{first} r/policy-fragment.toml"));
    assert!(!added["notes"].to_string().contains("has no observers"), "{added}");
    assert!(draft.document().voter("o1").is_none());
    assert_eq!(required(), Some(1));

    draft.change(&second);
    draft.change(&third);
    assert_eq!(required(), Some(2));

    draft.change(&format!("{third} --observers 3"));
    assert_eq!(draft.change(&first)["changed"], false);
    assert_eq!(required(), Some(3));
}

#[test]
fn an_observer_gets_its_certificate_by_the_printed_commands() {
    let home = tempfile::tempdir().expect("a temporary directory");
    let run = |line: &str| quorate(home.path(), &Vec::from_iter(line.split(' ')));
    let cluster = run_ok(home.path(), "cluster init --dir custody");
    let id = cluster["cluster_id"].as_str().expect("an id");

    let created = run(&format!("relayer init --role observer --cluster-id {id} {LOCAL_ENDPOINT}"));
    let told = String::from_utf8_lossy(&created.stdout);
    let commands = Vec::from_iter(told.lines().filter_map(|line| line.strip_prefix("  quorate ")));
    let [sign, review, _, start] = commands[..] else { panic!("{created:?}") };
    let elsewhere = run(&sign.edit(" --dir CA_DIR", ""));
    assert!(String::from_utf8_lossy(&elsewhere.stderr).contains("--dir"), "{elsewhere:?}");
    run_ok(home.path(), &sign.edit("CA_DIR", "custody"));
    run_ok(home.path(), review);

    assert_eq!(start, "relayer observe --config observer/observer.toml");
    let path = home.path().join("observer/observer.toml");
    let text = fs::read_to_string(&path).expect("a configuration");
    let (config, problems) = Config::examine_text(&path, &text);
    assert!(problems.is_empty(), "{text}");
    assert!(config.is_some_and(|config| config.watch.is_none() && config.top_up.is_none()));
}

#[test]
fn the_directory_of_a_party_has_its_name_by_default() {
    let home = tempfile::tempdir().expect("a temporary directory");
    for party in ["approver", "backend", "governor", "node", "operator"] {
        run_ok(home.path(), &format!("setup {party} new-{party} --cluster-id c-01"));
        assert!(home.path().join(format!("new-{party}")).is_dir(), "{party}");
    }
}

#[test]
fn a_fragment_cannot_grant_more_than_its_role() {
    let draft = exchange();
    let relayer = init(&draft, "r", &format!("--role relayer {LOCAL_ENDPOINT}"));
    let text = fs::read_to_string(draft.0.path().join("r/policy-fragment.toml")).expect("a file");
    let refuses = |text: String, code, message| {
        draft.write("other.toml", &text);
        draft.refuses("relayer add other.toml", code, message);
    };
    refuses(format!("{text}[[rule]]\nid = 'all'\neffect = 'allow'\n"), 3, "rule");
    refuses(text.replace("c-01", "c-02"), 3, "is for cluster c-02");
    refuses(text.replace("relayer-gas", "backend"), 8, "with another key");
    refuses(text.replace("ethereum:31337", "ethereum:1"), 8, "no wallet on ethereum:1");
    draft.refuses("relayer add r/relayer.key", 3, "not a policy fragment");

    // The top-up key is already an unrestricted machine's.
    let key = text.lines().find_map(|it| it.strip_prefix("top_up_key")).expect("a key");
    let (original, machine) = (draft.text(), format!("[[machine]]\nid = 'relayer-gas'\nkey{key}"));
    draft.write("draft.toml", &format!("{original}{machine}\n"));
    draft.refuses(&relayer, 8, "top_ups_only");

    let sweeper = init(&draft, "s", "--role sweeper --over 1~ETH");
    let open = "[[rule]]\nid = 'open'\neffect = 'allow'\nmatch = { wallet = 'hot' }\n";
    draft.write("draft.toml", &format!("{original}{open}"));
    draft.refuses(&sweeper, 8, "would let sweeper sweeper pay: open");

    draft.write("draft.toml", &original);
    draft.write("mailed.toml", &format!("\u{feff}{}", text.replace('\n', "\r\n")));
    draft.change("relayer add mailed.toml");
}

#[test]
fn rules_for_gas_and_sweeps_are_not_taken_for_payments() {
    for to in ["'allowlist'".to_owned(), format!("['{TOKEN}']")] {
        let draft = exchange();
        draft.change(&init(&draft, "r", &format!("--role relayer {LOCAL_ENDPOINT}")));
        let sweeps = format!(
            "[[machine]]\nid = 'sweeper'\nkey = '{}'\n[[rule]]\nid = 'sweeps'\neffect = 'allow'\n\
             match = {{ wallet = 'shop', kind = 'transfer', to = {to}, initiator = 'sweeper' }}\n\
             limits = [{{ scope = 'tx', asset = 'native', max = '7' }}]\n",
            public_key(9)
        );
        draft.write("draft.toml", &(draft.text() + &sweeps));
        let notes = draft.change(&add_token(TOKEN))["notes"].to_string();
        assert!(notes.contains("quorate relayer add") && !notes.contains("gas"), "{notes}");
        let token = draft.rule("shop-usdc-payouts").matches;
        assert_eq!(token.initiators, draft.rule("shop-payouts").matches.initiators);
        assert!(token.assets.is_some_and(|assets| !assets.contains(&Asset::Native)));

        draft.change("wallet limit set 3~ETH --wallet shop --per-payment");
        assert_eq!(maxima(&draft.rule("shop-payouts")), [9 * ETH, 3 * ETH]);
        assert_eq!(maxima(&draft.rule("shop-relayer-gas")), [TWO_FEES, 9 * ETH]);
        assert_eq!(maxima(&draft.rule("sweeps")), [7]);
    }
}

#[test]
fn a_limit_on_each_payment_reaches_the_rules_for_payments() {
    let draft = exchange();
    add_sweeper(&draft, &format!("['{TOKEN}']"));
    // It looks like a sweeper, but can pay more than fees.
    let limit = "{ scope = 'tx', asset = 'native', max = '5 ETH' }";
    add_machine(&draft, ("cold", 10), &format!("['{TOKEN}']"), limit);
    for (amount, max, cold) in [("0.01", ETH / 100, ETH / 100), ("3", 3 * ETH, ETH / 100)] {
        draft.change(&format!("wallet limit set {amount}~ETH --wallet shop --per-payment"));
        assert_eq!(maxima(&draft.rule("shop-payouts")), [9 * ETH, max]);
        assert_eq!(maxima(&draft.rule("sweeper")), [TWO_FEES, 9 * ETH]);
        assert_eq!(maxima(&draft.rule("cold")), [cold]);
    }

    // Every rule looks like one for sweeps.
    let draft = exchange();
    draft.write("draft.toml", &draft.text().replace("\"any\"", &format!("['{TOKEN}']")));
    add_sweeper(&draft, &format!("['{TOKEN}']"));
    draft.refuses("wallet limit set 3~ETH --wallet shop --per-payment", 8, "--rule");
}

#[test]
fn gas_and_sweeps_follow_the_daily_limit() {
    let draft = exchange();
    draft.change(&init(&draft, "r", &format!("--role relayer {LOCAL_ENDPOINT}")));
    add_sweeper(&draft, &format!("['{TOKEN}']"));
    for daily in [12, 4] {
        draft.change(&format!("wallet limit set {daily}~ETH --wallet shop"));
        for rule in ["shop-relayer-gas", "sweeper"] {
            assert_eq!(maxima(&draft.rule(rule)), [TWO_FEES, daily * ETH], "{rule}");
        }
    }
    let raised = draft.change("wallet limit set 6~ETH --wallet shop --rule shop-payouts");
    assert_eq!(raised["notes"].to_string().matches("has a lower limit").count(), 2, "{raised}");
    draft.change("wallet limit set 7~ETH --wallet shop");
    assert_eq!(maxima(&draft.rule("sweeper")), [TWO_FEES, 4 * ETH]);
}

#[test]
fn a_service_is_refused_if_nothing_would_bound_its_fees() {
    let draft = exchange();
    let limit = "asset = \"native\", max = \"9 ETH\"";
    draft.write("draft.toml", &draft.text().edit(limit, "count = 9"));
    let relayer = init(&draft, "r", &format!("--role relayer {LOCAL_ENDPOINT}"));
    for line in [&relayer, &init(&draft, "s", "--role sweeper --over 1~ETH")] {
        draft.refuses(line, 8, "wallet shop has no rolling limit");
    }
    draft.change(&format!("{relayer} --daily-count 70"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sweeper_has_the_limit_of_its_wallet_and_cannot_stake() {
    let (cluster, _dir) = start_cluster().await;
    let root = cluster.layout().root();
    let first = Document::parse(cluster.made().sample.render().as_bytes()).expect("a policy");
    let id = first.cluster_id().to_string();
    fs::write(root.join("draft.toml"), policy(SECTIONS).replace("c-01", &id)).expect("written");
    let change = |line: &str| run_ok(root, &format!("{line} --draft draft.toml"));
    for (name, scheme, chain, symbol) in
        [("btc", "bip340", "bitcoin:regtest", "BTC"), ("sol", "ed25519", "solana:mainnet", "SOL")]
    {
        run_ok(root, &format!("key create {name} --scheme {scheme}"));
        until_confirmed(&cluster, name, 3).await;
        change(&add_wallet(name, 1, chain, symbol).replace(KEY_ID, name));
    }
    let flags = "--dir s --out s.request --role sweeper --over 1~SOL";
    run_ok(root, &format!("relayer init --cluster-id {id} {flags}"));
    let add = "relayer add s/policy-fragment.toml";
    let notes = change(add)["notes"].to_string();
    assert!(notes.contains("at most 9 BTC") && notes.contains("at most 9 SOL"), "{notes}");
    assert_eq!(change(add)["changed"], false);

    let text = fs::read(root.join("draft.toml")).expect("the draft");
    let document = Document::parse(&text).expect("a valid policy");
    let rule = |id: &str| document.rules().iter().find(|it| it.id.as_str() == id).expect(id);
    for wallet in ["btc", "sol"] {
        let limits = &rule(&format!("{wallet}-sweeper")).limits;
        assert_eq!(limits[1..], rule(&format!("{wallet}-payouts")).limits[..]);
    }
    let deny = rule("sweeper-no-staking");
    assert_eq!((deny.effect, &deny.matches.to), (Effect::Deny, &Destinations::Any));
    assert_eq!(deny.matches.kinds, Some([Kind::OwnAccount, Kind::Stake].into()));
    assert_eq!(deny.matches.initiators, rule("sol-sweeper").matches.initiators);
    let notes = change(&super::add_usdc("sol"))["notes"].to_string();
    assert!(!notes.contains("deny rule"), "{notes}");
}

#[test]
fn an_unknown_coin_is_named_only_on_request() {
    let draft = DraftFile::new(&policy(SECTIONS));
    let add = |chain, symbol| add_wallet("a", 1, chain, symbol);
    for (chain, symbol) in
        [("ethereum:999777", "USDC"), ("ethereum:999777", "ETH"), ("ethereum:31337", "USDC")]
    {
        draft.refuses(&add(chain, symbol), 2, "--coin");
    }
    draft.refuses(&format!("{} --coin XYZ", add("ethereum:999777", "USDC")), 2, "same symbol");
    draft.refuses(&format!("{} --coin XYZ", add("ethereum:137", "XYZ")), 3, "is POL");
    let named = format!("{} --coin XYZ", add("ethereum:999777", "XYZ"));
    draft.refuses(&named, 2, "--max-fee is required");
    draft.change(&format!("{named} --max-fee 0.1~XYZ"));
    assert_eq!(draft.document().assets()[0].name, "XYZ");
}

#[test]
fn a_sweeper_is_no_default_initiator() {
    let draft = exchange();
    let add = add_wallet("b", 2, "ethereum:31337", "ETH").replace(" --initiator backend", "");
    draft.refuses(&add, 2, "--initiator");

    // The backend pays one address, and the sweeper's rule is for the allow-list.
    let text = draft.text().replace("\"any\"", &format!("['{TOKEN}']"));
    let text = text.replace("[\"backend\", \"carol\"]", "'carol'");
    draft.write("draft.toml", &text.edit("initiator = \"backend\"", "initiator = 'carol'"));
    add_sweeper(&draft, "'allowlist'");
    draft.refuses(&add.replace(" --any-recipient", ""), 2, "pass --initiator");
}

#[test]
fn a_token_for_any_recipient_comes_with_its_risk() {
    let notes = exchange().change(&add_token(TOKEN))["notes"].to_string();
    assert!(notes.contains("a stolen initiator key can take 9 USDC a day"), "{notes}");
}

#[test]
fn a_machine_key_comes_with_advice_for_other_services() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let said = quorate(dir.path(), &["approver", "keygen", "relayer", "--machine"]).stdout;
    let said = String::from_utf8_lossy(&said);
    assert!(said.contains("only for a backend") && said.contains("quorate relayer init"), "{said}");
}

#[test]
fn a_service_enrols_by_request_and_keeps_its_secrets_in_private_files() {
    let home = tempfile::tempdir().expect("a temporary directory");
    let text = |name: &str| fs::read_to_string(home.path().join(name)).expect(name);
    let field = |value: &Value, name: &str| value[name].as_str().expect(name).to_owned();
    let id = field(&run_ok(home.path(), "cluster init --dir custody"), "cluster_id");
    fs::write(home.path().join("a.url"), "\u{feff}http://127.0.0.1:2/SECRET\r\n").expect("written");
    let init = format!(
        "relayer init --role watcher --cluster-id {id} --dir w {LOCAL_ENDPOINT} --endpoint ethereum:31337=@a.url --endpoint bitcoin:regtest=http://rpc:SECRET%40@127.0.0.1:3 --webhook http://127.0.0.1:4/hook"
    );
    for (flags, message) in [
        ("--endpoint ethereum:1=ftp://127.0.0.1/SECRET", "number 4"),
        ("--endpoint http://127.0.0.1/?key=SECRET", "CHAIN=URL"),
        (LOCAL_ENDPOINT, "same URL"),
        ("--over 1~ETH", "takes no --over"),
        ("--start-block 5", "one chain"),
    ] {
        let refused = run_json(home.path(), &format!("{init} {flags}"));
        let said = String::from_utf8_lossy(&[refused.stdout, refused.stderr].concat()).into_owned();
        assert!(said.contains(message) && !said.contains("SECRET"), "{said}");
        assert!(refused.status.code() == Some(2) && !home.path().join("w").exists(), "{flags}");
    }
    let made = run_ok(home.path(), &init);
    assert!(field(&made, "webhook_key").starts_with("whpk_"));
    assert!(!(made.to_string() + &text("w/watcher.toml")).contains("SECRET"));
    assert_eq!(text("w/ethereum-31337-2.url"), "http://127.0.0.1:2/SECRET");
    assert_eq!(text("w/bitcoin-regtest-1.auth"), "rpc:SECRET@");
    for name in ["", "watcher.key", "webhook.key", "client/tls.key", "ethereum-31337-2.url"] {
        let mode = home.path().join("w").join(name).metadata().expect(name).permissions().mode();
        assert_eq!(mode & 0o077, 0, "{name}");
    }

    let code = field(&made, "code");
    let sign = format!("cert sign watcher.request --client watcher --code {code} --dir custody");
    let fingerprint = field(&run_ok(home.path(), &sign), "fingerprint");
    run_ok(
        home.path(),
        &format!("setup accept watcher.certificate --dir w --fingerprint {fingerprint}"),
    );
    let config = home.path().join("w/watcher.toml");
    let (config, problems) = Config::examine_text(&config, &text("w/watcher.toml"));
    let config = config.filter(|_| problems.is_empty()).expect("a valid configuration");
    let files =
        [&config.cluster, &config.tls.ca, &config.tls.crl, &config.tls.cert, &config.tls.key];
    assert!(config.watch.is_some() && files.iter().all(|file| file.is_file()));

    let local = "relayer init --role sweeper --ca custody --over 1~ETH";
    assert_eq!(run_json(home.path(), &format!("{local} --every 0s")).status.code(), Some(2));
    run_ok(home.path(), local);
    let keys = || [text("w/watcher.key"), text("custody/clients/sweeper/sweeper.key")];
    let before = keys();
    assert!(!run_json(home.path(), &format!("{init} --out new.request")).status.success());
    assert!(!run_json(home.path(), local).status.success());
    assert_eq!(keys(), before);
}
