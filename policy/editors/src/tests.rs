//! Edits a document without the CLI, and reads the result with the policy's own parser.

use std::assert_matches;

use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Chain},
    document::{Document, PolicyHash, Rule, units::written::WrittenAmount},
    governance::{Change, check_tightening, classify},
    id::WalletId,
    limit_counter::standing,
    lint::lint,
    time::Period,
};

use crate::{
    ApprovalTerms, Cause, Caution, Draft, EditError, ErrorKind, HolderKey, Spending, TokenGap,
    approver::{NewKey, Removal, Suspension},
    asset::{NewToken, TokenContract},
    budget::NewPrice,
    conditions::DAY,
    hours::NewHours,
    import_abi::{AbiImport, ContractFile},
    limit::NewLimit,
    service::{NamedKey, NewServices, Role, Service},
    threshold::NewThreshold,
    wallet::{Children, NewWallet, PaymentTerms, Purpose, RecipientList},
};

const TOKEN: &str = "0x1111111111111111111111111111111111111111";

const HEAD: &str = r#"# Our policy.
schema = 5
policy_id = "main"
version = 1
cluster_id = "c-01"
not_before = "2026-01-01T00:00:00Z"
governance.tighten = { quorum = [{ group = "treasury", min = 1 }] }
governance.loosen = { quorum = [{ group = "treasury", min = 2 }], delay = "24h" }
governance.freeze = { any_of = ["treasury"] }
governance.unfreeze = { quorum = [{ group = "treasury", min = 2 }], delay = "0s" }
"#;

fn public_key(seed: u8) -> [u8; 32] {
    ed25519_dalek::SigningKey::from_bytes(&[seed; 32]).verifying_key().to_bytes()
}

fn person(name: &str, seed: u8) -> String {
    let key = hex::encode(public_key(seed));
    format!(
        "\n[[person]]\nid = '{name}'\ngroups = ['treasury']\ncredential = [{{ id = 'key', kind = 'ed25519', key = '{key}' }}]\n"
    )
}

/// A policy with two approvers and a backend.
fn policy() -> String {
    let machine =
        format!("\n[[machine]]\nid = 'backend'\nkey = '{}'\n", hex::encode(public_key(3)));
    [HEAD, &person("alice", 1), &person("bob", 2), &machine].concat()
}

fn hot() -> WalletId {
    "hot".parse().unwrap()
}

fn spending(daily_limit: &str, approve_above: &str) -> Spending {
    Spending {
        daily_limit: WrittenAmount::parse(daily_limit).unwrap(),
        approve_above: WrittenAmount::parse(approve_above).unwrap(),
        approval: ApprovalTerms::default(),
        widen_existing_rules: false,
    }
}

/// The second version, with the Ethereum wallet `hot`.
fn with_wallet() -> Draft {
    add_wallet(&Draft::successor(policy().as_bytes()).unwrap()).unwrap()
}

fn add_wallet(draft: &Draft) -> Result<Draft, EditError> {
    let terms = PaymentTerms {
        spending: spending("5 ETH", "1 ETH"),
        list: Some(RecipientList::default()),
        coin: None,
        children: Some(Children::BelowPath),
        max_change_index: None,
        max_fee: None,
    };
    let wallet = NewWallet {
        name: hot(),
        chain: Chain::Ethereum(1),
        path: None,
        initiators: Vec::new(),
        purpose: Purpose::Payments(Box::new(terms)),
    };
    wallet.apply(draft, [7; 32])
}

fn read(draft: &Draft) -> Document {
    Document::parse(draft.text().as_bytes()).unwrap()
}

fn rule(draft: &Draft, id: &str) -> Rule {
    read(draft).rules().iter().find(|rule| rule.id.as_str() == id).expect(id).clone()
}

#[test]
fn a_new_wallet_has_a_limit_approvals_and_a_list() {
    let draft = with_wallet();

    assert!(draft.text().starts_with("# Our policy.\n"));
    assert_eq!(read(&draft).prev_hash(), Some(&PolicyHash::of(policy().as_bytes())));
    assert_eq!(read(&draft).wallets()[&hot()].key_id, [7; 32]);
    assert_eq!(
        rule(&draft, "hot-payouts").limits[0].max,
        Some(Amount::from_u64(5 * 10_u64.pow(18)))
    );
    assert_eq!(rule(&draft, "hot-large").require[0].min, 2);
    assert!(draft.notes.iter().any(|note| note.contains("list hot-recipients")));
}

/// Returns a policy with copies of the tables that adding a wallet writes. Adding each one in turn
/// would parse the growing text hundreds of times.
fn with_wallets(count: usize) -> Draft {
    let one = with_wallet();
    let (head, tables) = one.text().split_at(one.text().find("\n[[wallet]]").unwrap());
    let copies = (0..count).map(|number| {
        let tables = tables.replace("\"hot", &format!("\"customer-withdrawals-{number}"));
        tables.replace(&hex::encode([7; 32]), &format!("{number:064x}"))
    });
    Draft::parse([head, &String::from_iter(copies)].concat()).unwrap()
}

#[test]
fn a_policy_holds_500_wallets_with_their_rules_and_lists() {
    let before = with_wallets(499);
    let after = add_wallet(&before).unwrap();
    let document = after.document();

    assert_eq!(document.wallets().len(), 500);
    assert_eq!(document.address_lists().len(), 500);
    assert_eq!(document.rules().len(), 1000);
    assert_eq!(standing(document).len(), 500);
    let warnings = |draft: &Draft| {
        lint(draft.document(), None).iter().filter(|warning| warning.rule.is_some()).count()
    };
    assert_eq!(warnings(&after), warnings(&with_wallet()).saturating_mul(500));

    assert_eq!(classify(before.document(), document).change, Change::Loosen);
    assert_eq!(classify(document, before.document()).change, Change::Tighten);
    assert_eq!(check_tightening(document, before.document()), Ok(()));
}

#[test]
fn the_bounds_on_rules_and_lists_are_those_of_the_reference() {
    let error = add_wallet(&with_wallets(512)).unwrap_err();
    assert!(error.message.contains("at most 512 address lists"), "{error}");

    let with_rules = |count: usize| {
        let rules = (0..count)
            .map(|number| format!("[[rule]]\nid = 'r{number}'\neffect = 'deny'\nmatch = {{}}\n"));
        Draft::parse([policy(), rules.collect()].concat())
    };
    assert_eq!(with_rules(1280).unwrap().document().rules().len(), 1280);
    assert!(with_rules(1281).unwrap_err().to_string().contains("at most 1280"));
}

#[test]
fn a_new_limit_changes_only_its_amount() {
    let draft = with_wallet();
    let mut limit = NewLimit {
        wallet: hot(),
        amount: WrittenAmount::parse("8 ETH").unwrap(),
        asset: None,
        window: Some(DAY),
        rules: Vec::new(),
    };

    let edited = limit.apply(&draft).unwrap();
    assert_eq!(edited.text(), draft.text().replace("\"5 ETH\"", "\"8 ETH\""));
    assert_eq!(edited.notes, draft.notes);
    assert_eq!(edited.cautions, []);

    limit.wallet = "cold".parse().unwrap();
    let error = limit.apply(&draft).unwrap_err();
    assert_eq!(error.kind, ErrorKind::Invalid);
    assert_eq!(error.hint.as_deref(), Some("its wallets are: hot"));
}

#[test]
fn a_threshold_needs_its_unit_and_enough_approvers() {
    let draft = with_wallet();
    let apply = |above: &str, approvals| {
        let above = Some(WrittenAmount::parse(above).unwrap());
        NewThreshold { rule: "hot-large".parse().unwrap(), above, approvals }.apply(&draft)
    };

    let edited = apply("2 ETH", None).unwrap();
    assert_eq!(edited.text(), draft.text().replace("\"1 ETH\"", "\"2 ETH\""));
    assert_eq!(apply("2", None).unwrap_err().message, "--above 2 has no unit");
    let cause = apply("2 ETH", Some(3)).unwrap_err().cause;
    assert_matches!(cause, Some(Cause::UnmetQuorum(asked)) if asked.min == 3);
}

#[test]
fn a_price_replaces_its_entry_in_any_case_and_quotes_a_new_symbol() {
    let token = format!(
        "\n[[asset]]\nchain = 'ethereum:1'\nasset = 'erc20:{TOKEN}'\nname = 'USDC.e'\ndecimals = 6\n"
    );
    let text = [with_wallet().text(), &token, "\n[prices]\neth = '1 USD' # A ceiling.\n"].concat();

    let mut draft = Draft::parse(text).unwrap();
    for (symbol, price) in [("ETH", "9 USD"), ("USDC.E", "2 USD"), ("usdc.e", "3 USD")] {
        let price = WrittenAmount::parse(price).unwrap();
        draft = NewPrice { symbol: symbol.to_owned(), price }.apply(&draft).unwrap();
    }
    assert!(draft.text().ends_with("eth = \"9 USD\" # A ceiling.\n\"USDC.E\" = \"3 USD\"\n"));
}

fn usdc() -> NewToken {
    NewToken {
        name: "USDC".to_owned(),
        wallet: hot(),
        contract: Some(TokenContract { address: Address::parse(TOKEN).unwrap(), decimals: 6 }),
        spending: spending("900 USDC", "100 USDC"),
        like: Some("hot-payouts".parse().unwrap()),
        address_labels: Vec::new(),
    }
}

/// Further rules for the coin, in other layouts than the editors write.
const COIN_RULES: &str = r"
[[rule]]
id = 'weekdays'
effect = 'allow'
match.wallet = 'hot'
match.kind = 'transfer'
[rule.hours]
days = 'mon-fri' # No weekends.
zone = 'UTC'
zone_rule = 'UTC0'

[[rule]]
id = 'huge'
effect = 'allow'
match = { wallet = 'hot', asset = 'native', amount_over = '3 ETH' }
delay = '2d'
hours = { days = 'tue', zone = 'UTC', zone_rule = 'UTC0' }
[[rule.limits]]
scope = 'wallet'
window = '7d'
count = 3

[[rule]]
id = 'alice'
effect = 'allow'
match = { wallet = 'hot', kind = 'transfer', initiator = 'alice' }
hours = { days = 'wed', zone = 'UTC', zone_rule = 'UTC0' }
";

#[test]
fn a_new_token_gets_every_condition_of_the_coin_and_no_wider_match() {
    let mut draft = Draft::parse([with_wallet().text(), COIN_RULES].concat()).unwrap();
    for (id, days) in [("hot-payouts", "mon-thu"), ("hot-large", "tue-wed")] {
        let hours =
            NewHours { days: Some(days.to_owned()), zone: "UTC".to_owned(), ..NewHours::default() };
        draft = hours.apply(&draft, &id.parse().unwrap()).unwrap();
    }

    let edited = usdc().apply(&draft).unwrap();
    for (copy, source) in [
        ("hot-usdc-payouts", "hot-payouts"),
        ("hot-usdc-payouts-2", "weekdays"),
        ("hot-usdc-large", "hot-large"),
        ("hot-usdc-large-2", "huge"),
    ] {
        let (copy, source) = (rule(&edited, copy), rule(&edited, source));
        assert!(copy.hours.is_some());
        assert_eq!((&copy.hours, &copy.require), (&source.hours, &source.require));
        assert!(copy.limits.ends_with(&source.limits), "{}", edited.text());

        let model = rule(&edited, "hot-payouts").matches;
        assert_eq!((copy.matches.to, copy.matches.initiators), (model.to, model.initiators));
    }
    // The expiry of one rule for large payments must not end the delay of the other.
    assert!(rule(&edited, "hot-usdc-large").expires > Some(rule(&edited, "huge").delay));

    let token = "USDC".to_owned();
    let gap = TokenGap::NoConditions;
    let narrower =
        Caution::TokenUnderRule { rule: "alice".parse().unwrap(), token: token.clone(), gap };
    assert!(
        edited.cautions.ends_with(&[narrower, Caution::UncheckedDecimals { token, decimals: 6 }])
    );

    let mut chosen = usdc();
    chosen.spending.approval =
        ApprovalTerms { approvals: Some(1), group: None, delay: Some(Period::ZERO) };
    let edited = chosen.apply(&draft).unwrap();
    for id in ["hot-usdc-large", "hot-usdc-large-2"] {
        let large = rule(&edited, id);
        assert_eq!(
            (large.require[0].min, large.delay, large.hours.is_some()),
            (1, Period::ZERO, true)
        );
    }
}

#[test]
fn a_new_token_keeps_the_limit_on_the_coin_for_its_fees() {
    let draft = with_wallet();
    let token = usdc();

    let edited = token.apply(&draft).unwrap();
    let limits = rule(&edited, "hot-usdc-payouts").limits;
    assert_eq!(limits[0].max, Some(Amount::from_u64(900_000_000)));
    assert_eq!(limits[1].asset, Some(Asset::Native));
    assert_eq!(edited.check_schema(&draft), Ok(()));
    assert_eq!(token.apply(&edited).unwrap_err().kind, ErrorKind::Conflict);
}

#[test]
fn a_person_is_removed_only_if_the_quorums_can_still_be_met() {
    let draft = Draft::parse(policy()).unwrap();
    let carol = NewKey {
        key: HolderKey::parse(&"carol".parse().unwrap(), "the form", &person("carol", 4)).unwrap(),
        groups: vec!["treasury".parse().unwrap()],
        new_groups: Vec::new(),
        credential: None,
        is_machine: false,
    };
    let mut removal =
        Removal { holder: "bob".parse().unwrap(), credential: None, suspensions: Vec::new() };
    assert!(removal.apply(&draft).unwrap_err().message.starts_with("a quorum could not be met"));

    let draft = carol.apply(&draft).unwrap();
    let people = Vec::from_iter(
        read(&removal.apply(&draft).unwrap()).people().keys().map(ToString::to_string),
    );
    assert_eq!(people, ["alice", "carol"]);

    removal
        .suspensions
        .push(Suspension { holder: "carol".to_owned(), credential: "key".to_owned() });
    assert_eq!(removal.apply(&draft).unwrap_err().kind, ErrorKind::Conflict);
}

#[test]
fn a_sweeper_needs_the_main_address() {
    let draft = with_wallet();
    let sweeper = Service {
        origin: "the fragment".to_owned(),
        cluster_id: draft.document().cluster_id().clone(),
        role: Role::Sweeper,
        identity: NamedKey { id: "sweeper".parse().unwrap(), key: public_key(5) },
        chains: Vec::new(),
        top_up: None,
    };
    let mut services = NewServices { services: vec![sweeper], ..NewServices::default() };
    assert_eq!(services.apply(&draft).unwrap_err().kind, ErrorKind::MissingMainAddress(hot()));

    services.main_addresses.insert(hot(), TOKEN.to_owned());
    let edited = services.apply(&draft).unwrap();
    assert_eq!(rule(&edited, "hot-sweeper").limits[1], rule(&edited, "hot-payouts").limits[0]);
    assert_eq!(services.apply(&edited).unwrap().text(), edited.text());
}

#[test]
fn a_descriptor_needs_its_includes() {
    let import = AbiImport {
        wallet: hot(),
        contract: Some(Address::parse(TOKEN).unwrap()),
        functions: Vec::new(),
        token: None,
        list: None,
        initiators: Vec::new(),
        widen_existing_rules: false,
    };
    let descriptor = || ContractFile::parse("main.json", r#"{"includes": "base.json"}"#).unwrap();
    assert!(import.apply(&with_wallet(), descriptor()).unwrap_err().message.contains("base.json"));

    let mut file = descriptor();
    assert_eq!(file.next_include(), Ok(Some("base.json")));
    file.include("base.json", r#"{"display": {"formats": {"poke(uint256 id)": {}}}}"#).unwrap();
    let (edited, imported) = import.apply(&with_wallet(), file).unwrap();
    assert_eq!(imported.rules.len(), 1);
    assert!(rule(&edited, "hot-poke").matches.selectors.is_specified());
}
