//! Rules, limits and block lists for the EVM calls that are decoded without a definition.

use alloy_consensus::{SignableTransaction as _, TxEip1559, TxEip7702};
use alloy_primitives::{TxKind, U256, keccak256};
use quorate_policy::chain::{Address, Asset};
use quorate_policy::context::SummaryVersion;
use quorate_policy::decode::request::decode_request;
use quorate_policy::evaluate::{Code, Verdict};
use quorate_policy::governance::{Change, Installed, check_tightening, classify};
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::reading::summary::Summary;
use quorate_policy::records::RecordSet;
use quorate_policy::transaction::{Scheme, WalletKeys};
use quorate_testkit::edit::EditText as _;

use crate::chains::ethereum_payloads::{keys, *};
use crate::chains::keys::Local;
use crate::decisions::block_lists::list;
use crate::decisions::restrictions::{SIEM, book, guardian, policy, restrict};
use crate::decisions::support::*;

const DESK: [u8; 20] = [0xde; 20];
const OTHER: [u8; 20] = [0x07; 20];
const BLOCKED: [u8; 20] = [0xbb; 20];
const KINDS: &str = r#""transfer", "erc20_transfer", "erc20_approve", "contract_call""#;

fn wallet_on(id: &str, chain: u64, kinds: &str) -> String {
    let key = "22".repeat(32);
    format!(
        "[[wallet]]\nid = \"{id}\"\nkey_id = \"{key}\"\nchain = \"ethereum:{chain}\"\nkinds = [{kinds}]\nmax_fee = \"9000000\"\n"
    )
}

/// A policy with the wallet `w`, these further lines, and a block list.
fn policy_with(chain: u64, kinds: &str, rest: &str) -> RecordSet {
    let parts = [GOVERNANCE, &people(), &wallet_on("w", chain, kinds), rest, &guardian(SIEM)];
    restrict(&book(&document_of(1, None, &parts)), &list(&[Address::Ethereum(BLOCKED)]))
}

fn rule(matches: &str, rest: &str) -> String {
    format!("[[rule]]\nid = \"r\"\neffect = \"allow\"\nmatch = {{ {matches} }}\n{rest}\n")
}

fn limit(asset: Asset, max: u128) -> String {
    format!("limits = [{{ scope = \"tx\", asset = \"{asset}\", max = \"{max}\" }}]")
}

fn to(address: [u8; 20]) -> String {
    format!("to = [\"{}\"]", Address::Ethereum(address))
}

fn request(policy: &Installed, raw: Vec<u8>) -> SignedIntent {
    let chain = policy.document().wallets().values().next().unwrap().chain.to_string();
    let wallet = "w".to_owned();
    submit(Intent { wallet, chain, key_id: [0x22; 32], ..intent_of(raw, "svc:payout") })
}

fn decide_for(keys: &dyn WalletKeys, book: &RecordSet, raw: Vec<u8>) -> Verdict {
    Case::new(policy(book)).decide_with(keys, &request(policy(book), raw), &[])
}

/// Asserts that a payload is approved, or denied with this code first.
#[track_caller]
fn check(book: &RecordSet, raw: Vec<u8>, expected: Option<Code>) -> String {
    let verdict = decide_for(&keys(), book, raw);
    let said = sentences(&verdict).join("\n");
    assert_eq!((!is_approved(&verdict)).then(|| denied(&verdict)[0]), expected, "{said}");
    said
}

#[test]
fn nfts_meet_destinations_block_lists_and_item_limits() {
    let asset = Asset::Erc20(COLLECTION);
    let entry = format!(
        "[[asset]]\nchain = \"ethereum:1\"\nasset = \"{asset}\"\nname = \"APES\"\ndecimals = 0\n"
    );
    let book = policy_with(1, KINDS, &(entry + &rule(&to(DESK), &limit(asset, 5))));
    for (data, expected) in [
        (erc721(DESK, 4242), None),
        (erc721(OTHER, 1), Some(Code::NoRule)),
        (erc721(BLOCKED, 1), Some(Code::DeniedByRule)),
        (erc1155_batch(DESK, &[70, 80], &[2, 3], &[]), None),
        (erc1155_batch(DESK, &[70, 80], &[3, 3], &[]), Some(Code::Limit)),
        // The recipient could forward the items as the data instructs.
        (erc1155_batch(DESK, &[70], &[1], &[1]), Some(Code::NoRule)),
        (erc1155_batch(DESK, &[70], &[1], &BLOCKED), Some(Code::DeniedByRule)),
    ] {
        check(&book, call(1, COLLECTION, 0, &data), expected);
    }
}

#[test]
fn an_nft_selector_does_not_evade_the_limit_of_a_fungible_token() {
    let asset = Asset::Erc20(COLLECTION);
    let entry = format!(
        "[[asset]]\nchain = \"ethereum:1\"\nasset = \"{asset}\"\nname = \"USDX\"\ndecimals = 6\n"
    );
    for entry in [entry, String::new()] {
        let book = policy_with(1, KINDS, &(entry + &rule("", &limit(asset, 1000))));
        check(&book, call(1, COLLECTION, 0, &erc721(DESK, 1000)), None);
        check(&book, call(1, COLLECTION, 0, &erc721(DESK, 1001)), Some(Code::Limit));
    }
}

#[test]
fn wrapping_and_unwrapping_count_against_limits() {
    let wrap = |wei| call(1, WETH, wei, &calldata("deposit()", &[]));
    let book = policy_with(1, KINDS, &rule(&to(WETH), &limit(Asset::Native, 3_000_010)));
    check(&book, wrap(10), None);
    check(&book, wrap(11), Some(Code::Limit));
    let unwrap = |wei| call(1, WETH, 0, &calldata("withdraw(uint256)", &[uint(wei)]));
    let book = policy_with(1, KINDS, &rule(&to(WETH), &limit(Asset::Erc20(WETH), 10)));
    check(&book, unwrap(10), None);
    check(&book, unwrap(11), Some(Code::Limit));
}

#[test]
fn staking_needs_the_kind_stake_or_a_rule_that_names_the_call() {
    let stake = |withdrawal| call(1, DEPOSITS, 32 * ETHER, &deposit(1, withdrawal));
    let exit = |key: u8| call(1, EXITS, 1, &[&[key; 48][..], &[0; 8]].concat());

    // A deposit could top up a third party's validator and so bypass the destinations.
    let payments = policy_with(1, KINDS, &rule(&to(DESK), ""));
    check(&payments, stake(DESK), Some(Code::KindNotAllowed));

    let staking = policy_with(1, "\"stake\"", &rule(&to(DESK), ""));
    check(&staking, stake(DESK), None);
    check(&staking, stake(OTHER), Some(Code::NoRule));
    check(&staking, exit(1), Some(Code::NoRule));

    let named =
        format!("contract = \"{}\", selector = \"0x22895118\"", Address::Ethereum(DEPOSITS));
    let named = policy_with(1, KINDS, &rule(&named, ""));
    check(&named, stake(SENDER), None);
    check(&named, stake(BLOCKED), Some(Code::DeniedByRule));

    let exits = rule(&format!("contract = \"{}\"", Address::Ethereum(EXITS)), "");
    for book in [policy_with(1, KINDS, &exits), policy_with(1, "\"stake\"", &rule(&to(EXITS), ""))]
    {
        check(&book, exit(1), None);
        check(&book, exit(2), None);
    }

    let anything = policy_with(1, &format!("{KINDS}, \"stake\""), &rule("", ""));
    check(&anything, call(1, CONSOLIDATIONS, 1, &[1; 96]), None);
    check(&anything, call(1, CONSOLIDATIONS, 1, &[[1; 48], [2; 48]].concat()), Some(Code::NoRule));
}

#[test]
fn the_coins_token_contract_meets_the_coins_limit() {
    let celo = |data: Vec<u8>| call(42_220, CELO, 0, &data);
    let approve = |amount| celo(calldata("approve(address,uint256)", &[account(DESK), amount]));
    let book = policy_with(42_220, KINDS, &rule("", &limit(Asset::Native, 3_000_010)));
    check(&book, celo(token_transfer(DESK, 10)), None);
    check(&book, celo(token_transfer(DESK, 11)), Some(Code::Limit));
    check(&book, approve(uint(10)), None);
    check(&book, approve(uint(11)), Some(Code::Limit));

    let unlimited = alloy_dyn_abi::DynSolValue::Uint(U256::MAX, 256);
    check(&policy_with(42_220, KINDS, &rule("", "")), approve(unlimited), None);

    // An older policy's limit on the token must not lapse silently.
    let book = policy_with(42_220, KINDS, &rule("", &limit(Asset::Erc20(CELO), 10)));
    let said = check(&book, approve(uint(11)), Some(Code::KindNotAllowed));
    assert!(said.contains("counts as native"), "{said}");
}

#[test]
fn a_tightening_cannot_end_the_denial_of_the_coins_token_contract() {
    let approve = calldata("approve(address,uint256)", &[account(DESK), uint(11)]);
    let on_token = limit(Asset::Erc20(CELO), 10);
    let on_both = on_token.replace(']', ", { scope = 'tx', asset = 'native', max = '9000000' }]");
    // On Ethereum, that address is an ordinary token.
    for (chain, schema, allows_more) in [(42_220, 1, true), (42_220, 3, true), (1, 1, false)] {
        let [old, new] = [&on_token, &on_both].map(|limits| {
            let parts = [GOVERNANCE, &people(), &wallet_on("w", chain, KINDS), &rule("", limits)];
            book(&document_of(1, None, &parts).edit("schema = 1", &format!("schema = {schema}")))
        });
        let passes = |book| is_approved(&decide_for(&keys(), book, call(chain, CELO, 0, &approve)));
        assert_eq!((passes(&old), passes(&new)), (false, allows_more));
        assert_eq!(is_refused_tightening(&old, &new), allows_more);
        assert!(!is_refused_tightening(&old, &old));
    }
    // A restriction outlives the version, so it stops no tightening.
    let open = policy_with(42_220, KINDS, &rule("", ""));
    let closed = restrict(&open, &format!("deny = {{ asset = '{}' }}", Asset::Erc20(CELO)));
    assert_eq!(check_tightening(policy(&closed).document(), policy(&open).document()), Ok(()));
}

fn deny(matches: &str) -> String {
    format!("[[rule]]\nid = 'no'\neffect = 'deny'\nmatch = {{ {matches} }}\n")
}

fn is_refused_tightening(old: &RecordSet, new: &RecordSet) -> bool {
    let [old, new] = [old, new].map(|it| policy(it).document());
    assert_eq!(classify(old, new).change, Change::Tighten);
    check_tightening(old, new).is_err()
}

#[test]
fn denying_the_coin_does_not_lift_the_limit_of_its_token_contract() {
    let payment = || call(42_220, CELO, 0, &token_transfer(DESK, 11));
    let on_celo = |rules: &str| policy_with(42_220, KINDS, rules);
    let (limited, coin) =
        (rule("", &limit(Asset::Erc20(CELO), 10)), format!("asset = 'native', {}", to(OTHER)));
    let (old, new) = (on_celo(&limited), on_celo(&(deny(&coin) + &limited)));
    check(&old, payment(), Some(Code::KindNotAllowed));
    check(&restrict(&old, &format!("deny = {{ {coin} }}")), payment(), Some(Code::KindNotAllowed));
    check(&new, payment(), None);
    assert!(is_refused_tightening(&old, &new));
    for closed in [String::new(), deny("") + &rule("", "")] {
        assert!(!is_refused_tightening(&old, &on_celo(&closed)), "{closed}");
    }
}

#[test]
fn a_tightening_cannot_hide_an_amount_from_any_limit() {
    let asset = Asset::Erc20(COLLECTION);
    let entry = format!(
        "[[asset]]\nchain = 'ethereum:1'\nasset = '{asset}'\nname = 'USDX'\ndecimals = 6\n"
    );
    for (scope, entry, counted, is_refused) in
        [("asset", "", 1, true), ("wallet", "", 1, true), ("asset", &entry, 900, false)]
    {
        let limit = limit(asset, 1000).edit("\"tx\"", &format!("'{scope}', window = '1d'"));
        let other = wallet_on("x", 1, KINDS)
            + "path = 'm/2'\n"
            + &rule("wallet = 'x'", &limit).edit("\"r\"", "'x'");
        let [old, new] = [", amount_over = '5'", ""].map(|over| {
            let rules = rule("wallet = 'w'", "")
                + &deny(&format!("asset = '{asset}', {}{over}", to(OTHER)));
            policy_with(1, KINDS, &format!("{other}{entry}{rules}"))
        });
        let debit =
            |book| match decide_for(&keys(), book, call(1, COLLECTION, 0, &erc721(DESK, 900))) {
                Verdict::Approved(approved) => approved.debits()[0].amount.to_u64().unwrap(),
                other => panic!("{other:?}"),
            };
        assert_eq!((debit(&old), debit(&new)), (900, counted));
        assert_eq!(is_refused_tightening(&old, &new), is_refused, "{scope} {entry}");
    }
}

#[test]
fn removing_a_limited_rule_cannot_turn_an_amount_into_an_item() {
    let asset = Asset::Erc20(COLLECTION);
    let limited = rule(&format!("asset = '{asset}', {}", to(OTHER)), &limit(asset, 100))
        .edit("\"r\"", "'limited'");
    for (matches, is_refused) in [
        (format!("asset = '{asset}'"), true),
        ("kind = 'erc20_transfer'".to_owned(), true),
        // These allow no transfer of the token, so its summary does not matter.
        ("asset = 'native'".to_owned(), false),
        ("kind = 'transfer'".to_owned(), false),
    ] {
        let kept = rule(&format!("{matches}, {}", to(DESK)), "");
        let old = policy_with(1, KINDS, &format!("{limited}{kept}"));
        let new = policy_with(1, KINDS, &kept);
        assert_eq!(is_refused_tightening(&old, &new), is_refused, "{matches}");
    }
}

#[test]
fn a_restriction_counts_an_nft_id_without_changing_the_summary() {
    let asset = Asset::Erc20(COLLECTION);
    let transfer = |id| call(1, COLLECTION, 0, &erc721(DESK, id));
    let summary = |book: &RecordSet| {
        let signed = request(policy(book), transfer(1000));
        let summary = Summary::v2(policy(book).document(), signed.intent(), &keys()).unwrap();
        (summary.transaction, summary.lines)
    };

    let open = policy_with(1, KINDS, &rule("", ""));
    for (measure, denial) in [
        (format!("limit = {{ scope = 'tx', asset = '{asset}', max = '1000' }}"), Code::Limit),
        (format!("deny = {{ asset = '{asset}', amount_over = '1000' }}"), Code::DeniedByRule),
    ] {
        let restricted = restrict(&open, &measure);
        assert_eq!(summary(&restricted), summary(&open), "{measure}");
        check(&restricted, transfer(1000), None);
        check(&restricted, transfer(1001), Some(denial));
    }
}

#[test]
fn the_policys_name_for_the_coin_wins() {
    let entry = "[[asset]]\nchain = \"ethereum:137\"\nasset = \"native\"\nname = \"MATIC\"\ndecimals = 18\n";
    let book = policy_with(137, KINDS, entry);
    let (document, signed) =
        (policy(&book).document(), request(policy(&book), call(137, DESK, ETHER, &[])));
    let wallet = document.wallets().values().next().unwrap();
    let decoded = decode_request(document, wallet, signed.intent(), &keys(), SummaryVersion::V2);
    assert!(decoded.unwrap().rendering[0].contains("(1 MATIC)"));
}

#[test]
fn creation_needs_a_rule_with_the_hash_of_its_code() {
    let create = |value, code: &[u8]| draft(1, TxKind::Create, value, code).encoded_for_signing();
    let said =
        check(&policy_with(1, KINDS, &rule("", "")), create(0, &[0x60; 9]), Some(Code::NoRule));
    assert!(said.contains("creates a contract"), "{said}");
    let named = format!("code_hash = \"{}\"", keccak256([0x60; 9]));
    let book = policy_with(1, KINDS, &rule(&named, &limit(Asset::Native, 3_000_010)));
    check(&book, create(10, &[0x60; 9]), None);
    check(&book, create(11, &[0x60; 9]), Some(Code::Limit));
    check(&book, create(0, &[0x60; 10]), Some(Code::NoRule));
}

#[test]
fn delegations_meet_block_lists_and_exclude_the_keys_other_accounts() {
    let local = Local::new(Scheme::Ecdsa, 7);
    let by_child = |child: u32| {
        let sign = |task: &quorate_policy::transaction::Task| {
            let mut task = task.clone();
            task.path = vec![child];
            local.sign(&task)
        };
        delegating(1, OTHER, &sign).encoded_for_signing()
    };
    let sibling = wallet_on("x", 1, KINDS) + "path = \"m/2\"\n";
    let book = policy_with(1, KINDS, &format!("path = \"m/1\"\n{sibling}{}", rule(&to(DESK), "")));
    assert!(is_approved(&decide_for(&local, &book, by_child(3))));
    for own in [1, 2] {
        let said = sentences(&decide_for(&local, &book, by_child(own))).concat();
        assert!(said.contains("an account of the wallet's key"), "{said}");
    }
    let blocked = delegating(1, BLOCKED, &signer(9)).encoded_for_signing();
    assert_eq!(denied(&decide_for(&local, &book, blocked)), [Code::DeniedByRule]);

    let book =
        policy_with(1, KINDS, &format!("path = \"m/1\"\nchildren = \"m/1/*\"\n{}", rule("", "")));
    let said = sentences(&decide_for(&local, &book, by_child(3))).concat();
    assert!(said.contains("deposit addresses"), "{said}");
}

#[test]
fn approvals_carry_over_to_fee_bumps_of_delegations_and_creations() {
    let code = [0x60; 9];
    let require = "require = [{ group = \"treasury\", min = 2 }]";
    let named = rule(&format!("code_hash = \"{}\"", keccak256(code)), require);
    let call_of_zero =
        format!("contract = \"{}\", selector = \"0x60606060\"", Address::Ethereum([0; 20]));
    let rules = [
        "max_replacement_fee = \"9000000\"\n".to_owned(),
        named.edit("id = \"r\"", "id = \"create\""),
        rule(&call_of_zero, require).edit("id = \"r\"", "id = \"call\""),
        rule("", require),
    ];
    let book = policy_with(1, KINDS, &rules.concat());
    let carries = |first: Vec<u8>, next: Vec<u8>| {
        let first = request(policy(&book), first);
        let next = request(policy(&book), next).intent().clone();
        let next = submit(Intent { idempotency_key: "bump".to_owned(), ..next });
        is_approved(&crate::decisions::replacements::decide_after(
            policy(&book),
            &keys(),
            &first,
            &next,
            NOW,
        ))
    };
    let delegation = |code, max_fee_per_gas| {
        TxEip7702 { max_fee_per_gas, ..delegating(1, code, &signer(9)) }.encoded_for_signing()
    };
    assert!(carries(delegation(OTHER, 30), delegation(OTHER, 60)));
    assert!(!carries(delegation(OTHER, 30), delegation(DESK, 60)));
    // A zero payment to oneself is no cancellation if it has delegations.
    let to_self = TxEip7702 { to: SENDER.into(), ..delegating(1, OTHER, &signer(9)) };
    assert!(!carries(call(1, DESK, 5, &[]), to_self.encoded_for_signing()));

    let creation = |max_fee_per_gas| {
        TxEip1559 { max_fee_per_gas, ..draft(1, TxKind::Create, 0, &code) }.encoded_for_signing()
    };
    assert!(carries(creation(30), creation(60)));
    assert!(!carries(call(1, [0; 20], 0, &code), creation(60)));
}

#[test]
fn worthless_tokens_cannot_push_a_transfer_out_of_the_summary() {
    let (book, token) = (policy_with(1, KINDS, &rule("", "")), [0xf0; 20]);
    let batch = |tokens: u8| {
        let decoys = (1..=tokens).cycle().take(200).map(|it| ([it; 20], token_transfer(DESK, 9)));
        let calls = decoys.chain([(token, token_transfer(OTHER, 5_000_000))]);
        call(1, [0xfa; 20], 0, &safe_batch(calls))
    };
    let Verdict::Approved(approved) = decide_for(&keys(), &book, batch(60)) else {
        panic!("a batch of 61 assets is denied");
    };
    let (token, to) = (Address::Ethereum(token).to_string(), Address::Ethereum(OTHER).to_string());
    let lines = &approved.outline().lines;
    let is_shown = |line: &String| ["5000000", &token, &to].iter().all(|it| line.contains(it));
    assert!(lines.iter().any(is_shown), "{lines:#?}");

    let said = check(&book, batch(150), Some(Code::KindNotAllowed));
    assert!(said.contains("151 different assets") && said.contains("split it"), "{said}");
}

#[test]
fn a_limit_on_the_coins_token_does_not_lapse() {
    let on_token = rule("", &limit(Asset::Erc20(CELO), 10));
    let transfer = call(42_220, CELO, 0, &token_transfer(DESK, 11));
    let book = policy_with(42_220, KINDS, &on_token);
    let said = check(&book, transfer.clone(), Some(Code::KindNotAllowed));
    assert!(said.contains("name the asset \"native\""), "{said}");

    // The coin's own limit covers the wallet's payments, but never covered a third party's coins.
    let on_coin = rule("", &limit(Asset::Native, ETHER)).edit("\"r\"", "\"coin\"");
    let book = policy_with(42_220, KINDS, &(on_token + &on_coin));
    check(&book, transfer, None);
    let arguments = [account(OTHER), account(DESK), uint(11)];
    let pull = calldata("transferFrom(address,address,uint256)", &arguments);
    check(&book, call(42_220, CELO, 0, &pull), Some(Code::KindNotAllowed));
}

#[test]
fn a_denied_built_in_call_is_allowed_by_the_suggested_kind_and_rule() {
    let exit = [&[1; 48][..], &[0; 8]].concat();
    for (chain, contract, value, data, words) in [
        (1, EXITS, 1, exit, "no rule allows the exit of validator 0x0101"),
        (1, CONSOLIDATIONS, 1, vec![1; 96], "to compounding, for a fee of"),
        (1, DEPOSITS, 32 * ETHER, deposit(1, DESK), "does not have the kind \"stake\""),
        (1, WETH, 5, calldata("deposit()", &[]), "deposit"),
        (1, WETH, 0, calldata("withdraw(uint256)", &[uint(5)]), "withdraw"),
        (1, COLLECTION, 0, erc721(DESK, 7), "safeTransferFrom"),
        (1, [0xfa; 20], 0, through_safe(WETH, 0, &token_transfer(DESK, 5)), "execTransaction"),
        (42_220, CELO, 0, token_transfer(DESK, 5), "counts as native"),
    ] {
        let raw = call(chain, contract, value, &data);
        let said =
            check(&policy_with(chain, "\"message\"", ""), raw.clone(), Some(Code::KindNotAllowed));
        assert!(said.contains(words), "{said}");
        let kind = said.split_once("\" must be added to the wallet's kinds").unwrap().0;
        let kind = format!("\"{}\", \"contract_call\"", kind.rsplit_once('"').unwrap().1);
        let matches = said.split_once("match = { ").unwrap().1.split_once(" }").unwrap().0;
        check(&policy_with(chain, &kind, &rule(matches, "")), raw, None);
    }
}
