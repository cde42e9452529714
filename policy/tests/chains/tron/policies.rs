//! Tron under a policy: limits, expiration, fees, calls, shared keys and deposit addresses.

use std::assert_matches;

use quorate_policy::amount::Amount;
use quorate_policy::chain::Asset;
use quorate_policy::document::Document;
use quorate_policy::evaluate::{Approved, Code, Verdict};
use quorate_policy::governance::classify;
use quorate_policy::optional_families::OptionalFamilies;
use quorate_policy::transaction::{Scheme, WalletKeys as _};
use quorate_testkit::edit::EditText as _;

use super::{CHAIN, chain, keys, raw, text};
use crate::chains::conformance::payment::{HOUR, NOW, decide, denial, header, installed};

/// The expiration of the vectors.
const EXPIRATION: u64 = NOW + 2 * HOUR;
const ALLOW: &str = "[[rule]]\nid = 'all'\neffect = 'allow'\nmatch = {}\n";

fn wallet(id: &str, chain: &str, kinds: &str) -> String {
    let key_id = "11".repeat(32);
    format!(
        "[[wallet]]\nid = '{id}'\nkey_id = '{key_id}'\nchain = '{chain}'\nkinds = [{kinds}]\nmax_fee = '50000000'\n"
    )
}

/// Returns a policy with one wallet. `rest` may start with further keys of the wallet.
fn policy(rest: &str) -> String {
    let kinds = "'transfer', 'trc20_transfer', 'contract_call'";
    header() + &wallet("hot", CHAIN, kinds) + rest
}

fn verdict(rest: &str, name: &str, now_ms: u64) -> Verdict {
    decide(&installed(policy(rest)), &keys(), ("hot", CHAIN), &raw(name), now_ms)
}

fn approved(verdict: Verdict) -> Box<Approved> {
    match verdict {
        Verdict::Approved(approved) => approved,
        other => panic!("expected an approval, found {other:?}"),
    }
}

fn problem(text: &str) -> String {
    Document::parse(text.as_bytes()).unwrap_err().to_string()
}

#[test]
fn token_limits_count_both_address_forms() {
    let token = text("token");
    let rules = |max: &str| {
        format!(
            "{ALLOW}limits = [{{ scope = 'wallet', window = '24h', asset = 'trc20:{token}', max = '{max} USDT' }}]\n\
             [[asset]]\nchain = '{CHAIN}'\nasset = 'trc20:{token}'\nname = 'USDT'\ndecimals = 6\n"
        )
    };
    for name in ["trc20", "trc20_prefixed"] {
        approved(verdict(&rules("250"), name, NOW));
        assert_eq!(denial(verdict(&rules("249"), name, NOW)), [Code::Limit]);
    }
}

#[test]
fn transfer_covers_staking_but_not_delegation_or_allowances() {
    for name in ["stake", "vote", "undelegate"] {
        approved(verdict(ALLOW, name, NOW));
    }
    for name in ["delegate", "approve"] {
        assert_eq!(denial(verdict(ALLOW, name, NOW)), [Code::KindNotAllowed]);
    }
}

#[test]
fn the_expiration_is_bounded_by_the_clock() {
    assert_eq!(approved(verdict(ALLOW, "trx", NOW)).expires_ms(), EXPIRATION);
    assert_eq!(denial(verdict(ALLOW, "trx", EXPIRATION)), [Code::Expired]);
    let delayed = |delay| format!("{ALLOW}delay = '{delay}'\n");
    assert_eq!(denial(verdict(&delayed("3h"), "trx", NOW)), [Code::Expired]);

    // Adds 2^28 ms, about 75 hours, to the expiration.
    let mut ahead = raw("trx");
    ahead[19] += 1;
    let verdict = |rest: &str, now_ms| {
        decide(&installed(policy(rest)), &keys(), ("hot", CHAIN), &ahead, now_ms)
    };
    assert_eq!(denial(verdict(ALLOW, NOW)), [Code::FromTheFuture]);
    assert_eq!(denial(verdict(ALLOW, NOW + 52 * HOUR)), [Code::FromTheFuture]);
    approved(verdict(ALLOW, NOW + 53 * HOUR));
    assert_matches!(verdict(&delayed("53h"), NOW), Verdict::Needs(_));
}

#[test]
fn a_wallet_may_state_its_fee_allowance() {
    let stated = |amount: &str| format!("fee_allowance = '{amount}'\n{ALLOW}");
    let fee = approved(verdict(&stated("3 TRX"), "trc20", NOW)).outline().transaction.fee_max;
    assert_eq!(fee, Amount::from_u64(33_000_000));
    assert_eq!(denial(verdict(&stated("21 TRX"), "trc20", NOW)), [Code::FeeTooHigh]);
    let fee = |rest: &str| approved(verdict(rest, "memo", NOW)).outline().transaction.fee_max;
    assert_eq!(fee(&stated("1 TRX")), fee(ALLOW), "a lower allowance does not hide fees");

    let parse = |rest: &str| Document::parse(policy(rest).as_bytes()).unwrap();
    let (default, low, high) = (parse(ALLOW), parse(&stated("1")), parse(&stated("2")));
    let unchanged = classify(&low, &low);
    assert_eq!(classify(&low, &high), unchanged);
    for (old, new) in [(&high, &low), (&default, &low), (&low, &default)] {
        assert_ne!(classify(old, new), unchanged);
    }
    let on_evm = header() + &wallet("hot", "ethereum:1", "'transfer'") + &stated("1");
    assert!(problem(&on_evm).contains("fee_allowance is not supported on ethereum:1"));
}

#[test]
fn a_key_is_shared_with_no_other_network_and_no_evm_wallet() {
    for other in ["tron:mainnet", "ethereum:1"] {
        let said = problem(&policy(&wallet("other", other, "'transfer'")));
        assert!(said.contains("overlap"), "{said}");
        let apart = policy(&(wallet("other", other, "'transfer'") + "path = 'm/1'\n"));
        Document::parse(apart.as_bytes()).unwrap();
    }
}

#[test]
fn calls_need_a_rule_by_selector_or_signature() {
    assert_eq!(denial(verdict(ALLOW, "call", NOW)), [Code::NoRule]);
    let rule = |matches: &str| {
        let contract = text("token");
        format!(
            "[[rule]]\nid = 'call'\neffect = 'allow'\nmatch = {{ contract = '{contract}', {matches} }}\n"
        )
    };
    let selector = hex::encode(&alloy_primitives::keccak256("deposit(address,uint256)")[..4]);
    approved(verdict(&rule(&format!("selector = '0x{selector}'")), "call", NOW));

    let batch = rule("function = 'pay(address[] to,uint256[] amounts)'")
        + "transfers = [{ to = 'to', token = '@contract', amount = 'amounts' }]\n";
    let batch = approved(verdict(&batch, "batch", NOW));
    let token = Asset::parse(&format!("trc20:{}", text("token"))).unwrap();
    let paid = batch.debits().iter().filter(|debit| debit.asset == token);
    assert_eq!(paid.fold(Amount::ZERO, |sum, it| sum.saturating_add(it.amount)), 20_100.into());
    let transaction = &batch.outline().transaction;
    assert!(transaction.transfers.iter().all(|it| it.kind.moves(&it.asset)));
    assert!(transaction.rendering.concat().contains("more transfers"));
}

#[test]
fn a_deny_rule_for_an_evm_address_covers_its_key_on_tron() {
    let evm = quorate_policy::chain::Address::Ethereum([0xee; 20]);
    let rules =
        format!("{ALLOW}[[rule]]\nid = 'no'\neffect = 'deny'\nmatch = {{ to = ['{evm}'] }}\n");
    assert_eq!(denial(verdict(&rules, "trc20", NOW)), [Code::DeniedByRule]);
}

#[test]
fn a_sweep_from_a_deposit_address_counts_only_its_fee() {
    let account = |path: &[u32]| {
        let key = keys().public_key_at(path).unwrap();
        let address = quorate_policy::address::at(chain(), Scheme::Ecdsa, &key).unwrap();
        hex::encode(&bitcoin::base58::decode_check(&address.to_string()).unwrap()[1..])
    };
    let policy = installed(policy(&format!("children = 'm/1/*'\n{ALLOW}")));
    for name in ["trx", "trc20"] {
        let from_child = hex::encode(raw(name)).replace(&account(&[]), &account(&[1, 7]));
        let sweep = hex::decode(from_child.replace(&"ee".repeat(20), &account(&[]))).unwrap();
        let verdict = |wallet, raw: &[u8]| decide(&policy, &keys(), (wallet, CHAIN), raw, NOW);
        assert_eq!(approved(verdict("hot/7", &sweep)).debits().len(), 1);
        let payment = hex::decode(from_child).unwrap();
        assert_eq!(approved(verdict("hot/7", &payment)).debits().len(), 2);
        assert_eq!(denial(verdict("hot/8", &sweep)), [Code::Undecodable]);
    }
}

#[test]
fn a_kind_or_token_alone_needs_the_family() {
    for matches in
        ["kind = 'trc20_approve'".to_owned(), format!("asset = 'trc20:{}'", text("token"))]
    {
        let rule = format!("[[rule]]\nid = 'no'\neffect = 'deny'\nmatch = {{ {matches} }}\n");
        let document = Document::parse((header() + &rule).as_bytes()).unwrap();
        assert!(OptionalFamilies::of_policy(&document).contains("tron"), "{matches}");
    }
}

#[test]
fn an_exempt_recipient_of_a_budget_needs_the_family() {
    let budget = format!(
        "[[budget]]\nid = 'daily'\nmatch = {{ except_to = '{}' }}\ncount = 5\nwindow = '24h'\n",
        text("token")
    );
    let policy = header().edit("schema = 1", "schema = 3") + &budget;
    let document = Document::parse(policy.as_bytes()).unwrap();
    assert!(OptionalFamilies::of_policy(&document).contains("tron"));
}
