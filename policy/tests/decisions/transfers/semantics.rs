//! Rules for wrapped SOL, passkeys' transfers and stake merges, and changes of those rules.

use std::assert_matches;

use quorate_policy::evaluate::explanation::explain_with;
use quorate_policy::evaluate::{Explanation, explain};
use quorate_policy::governance::{Change, check_tightening, classify};
use quorate_policy::lint::Advice;
use quorate_policy::lint::semantics::lint_semantics;
use quorate_policy::payload::round_id;
use quorate_policy::solana::TokenProgram;
use quorate_policy::solana::attempt::{SolanaOptions, SolanaToken, solana_attempt};
use quorate_policy::solana::build::{Account, Instruction};
use quorate_policy::solana::marker::Marker;
use quorate_policy::transfers::initiation::{authorize, transfer_challenge};
use quorate_testkit::edit::EditText as _;

use super::*;
use crate::decisions::passkeys::{bobs_assertion, with_passkeys};
use crate::decisions::restrictions::{SIEM, book, guardian, policy, restrict};
use crate::decisions::webauthn::BOUND;

pub(super) const WRAPPED: &str = "spl:So11111111111111111111111111111111111111112";
const WRAPPED_2022: &str = "spl:9pan9bMn5HatX4EJdBwg9VgCa7Uz5HL8N1m5D3NdXejP";
pub(super) const WALLET: &str = "kinds = ['transfer', 'spl_transfer']\nmax_fee = '100000'";
const APPROVAL: &str = "require = [{ group = 'treasury', min = 1 }]";

pub(super) fn allow(id: &str, matches: &str, conditions: &str) -> String {
    format!("[[rule]]\nid = '{id}'\neffect = 'allow'\nmatch = {{ {matches} }}\n{conditions}\n")
}

fn deny(id: &str, matches: &str) -> String {
    allow(id, matches, "").edit("'allow'", "'deny'")
}

fn to(number: u8) -> String {
    format!("to = '{}'", place(number))
}

pub(super) fn text(rules: &str) -> String {
    let listed = address("listed", place(1), "2026-11-20T00:00:00Z");
    with_passkeys(policy_text("solana:devnet", WALLET, &(listed + rules)))
}

fn with_schema_3(text: &str) -> String {
    text.edit("schema = 1", "schema = 3")
}

pub(super) fn party(rules: &str) -> Party {
    Party::new(&text(rules), root(wallet_key()))
}

pub(super) fn transfer(party: &Party, asset: &str, amount: u64, recipient: u8) -> SignedIntent {
    party.transfer(&payment(Asset::parse(asset).unwrap(), amount, place(recipient)), "1")
}

fn by_passkey(party: &Party) -> SignedIntent {
    let intent = party.intent(payment(Asset::Native, SOL, place(1)).encode(), "bob", "1");
    let assertion = bobs_assertion(&transfer_challenge(&intent), BOUND);
    authorize(intent, &assertion).unwrap()
}

fn merge_into(party: &Party, destination: u8) -> SignedIntent {
    let accounts = [place(destination), place(41), Address::from_bytes(wallet_key())];
    let merge = Instruction {
        program: Address::parse("Stake11111111111111111111111111111111111111").unwrap(),
        accounts: accounts.map(|address| Account { address, writable: true }).into(),
        data: vec![7, 0, 0, 0],
    };
    submit(party.intent(message(&[], &[merge], 3), "svc:payout", "1"))
}

/// Builds the first attempt for a transfer, as the relayer does.
pub(super) fn attempt(party: &Party, transfer: &SignedIntent) -> SignedIntent {
    let wallet = party.policy.document().wallets().values().next().unwrap();
    let sender = party.keys.public_key_at(&wallet.path).unwrap().try_into().unwrap();
    let raw = solana_attempt(
        Address::from_bytes(sender),
        &Marker::of(transfer),
        &TransferIntent::decode(&transfer.intent().raw_tx).unwrap(),
        Some(SolanaToken { program: TokenProgram::Token, decimals: 9 }),
        SolanaOptions { blockhash: [4; 32], unit_limit: 60_000, unit_price: 1 },
    );
    party.attempt(raw.unwrap(), 0, vec![claim(transfer, round_id(&transfer.digest(), 0))])
}

#[test]
fn wrapped_sol_meets_the_conditions_of_sol() {
    let large = format!("asset = 'native', amount_over = '{SOL}', {}", to(1));
    for (condition, code) in [(APPROVAL, Code::ApprovalsMissing), ("delay = '30s'", Code::Delay)] {
        let party = party(&(allow("large", &large, condition) + ANYWHERE));
        for asset in ["native", WRAPPED, WRAPPED_2022] {
            let large = transfer(&party, asset, 2 * SOL, 1);
            assert_eq!(needs(&party.decide(&large, &[])), [code], "{asset}");
            assert_eq!(needs(&party.decide(&attempt(&party, &large), &[])), [code], "{asset}");
            assert!(party.is_ready(&transfer(&party, asset, SOL / 2, 1), &[]));
            assert!(party.is_ready(&transfer(&party, asset, 2 * SOL, 2), &[]));
        }
        assert!(party.is_ready(&transfer(&party, &format!("spl:{}", place(9)), 2 * SOL, 1), &[]));
    }
}

#[test]
fn deny_rules_and_restrictions_on_sol_deny_wrapped_sol() {
    for coin in ["asset = 'native'", "kind = 'transfer'"] {
        let matches = format!("{coin}, {}", to(1));
        let open = book(&(text(ANYWHERE) + &guardian(SIEM)));
        let restricted = policy(&restrict(&open, &format!("deny = {{ {matches} }}"))).clone();
        let restricted = Party { policy: restricted, ..party("") };
        for party in [party(&(deny("no", &matches) + ANYWHERE)), restricted] {
            let denied = transfer(&party, WRAPPED, SOL, 1);
            party.assert_denied(&denied, Code::DeniedByRule, "wrapped");
            party.assert_denied(&attempt(&party, &denied), Code::DeniedByRule, "wrapped");
            party.approved(&attempt(&party, &transfer(&party, WRAPPED, SOL, 2)), &[]);
        }
    }
}

#[test]
fn a_passkey_starts_a_transfer_only_under_a_rule_that_names_the_person() {
    let named = allow("bob", "initiator = 'bob'", "");
    let elsewhere = allow("bob", &format!("initiator = 'bob', {}", to(2)), "");
    for other in [String::new(), named.edit("bob", "erin"), elsewhere] {
        let party = party(&(other + ANYWHERE));
        let transfer = by_passkey(&party);
        party.assert_denied(&transfer, Code::NoRule, "match.initiator");
        party.assert_denied(&attempt(&party, &transfer), Code::NoRule, "match.initiator");
        let by_key = party.intent(payment(Asset::Native, SOL, place(1)).encode(), "bob", "2");
        assert!(party.is_ready(&submit(by_key), &[]));
    }
    let closed = party(&(deny("no", "") + &named));
    closed.assert_denied(&by_passkey(&closed), Code::DeniedByRule, "deny rule");

    let party = party(&(named + &allow("all", "", APPROVAL)));
    let transfer = by_passkey(&party);
    assert_eq!(needs(&party.decide(&transfer, &[])), [Code::ApprovalsMissing]);
    party.approved(
        &attempt(&party, &transfer),
        &[party.vote(&transfer, "alice", Decision::Approve)],
    );
}

#[test]
fn a_stake_merge_needs_a_rule_that_lists_its_destination() {
    for (matches, is_allowed) in [
        ("kind = 'own_account'", false),
        ("to = 'allowlist'", false),
        ("kind = ['spl_transfer', 'own_account'], to = 'allowlist'", false),
        (&to(41), false),
        (&to(1), true),
        ("kind = 'own_account', to = 'allowlist'", true),
    ] {
        let party = party(&(allow("own", matches, "") + ANYWHERE));
        assert_eq!(
            is_approved(&party.decide(&merge_into(&party, 1), &[])),
            is_allowed,
            "{matches}"
        );
        party.assert_denied(&merge_into(&party, 2), Code::NoRule, "destination stake account");
    }
    let party = party(&(allow("own", &to(1), "") + &allow("all", "", APPROVAL)));
    assert_eq!(needs(&party.decide(&merge_into(&party, 1), &[])), [Code::ApprovalsMissing]);
}

#[test]
fn receipts_of_older_builds_verify_only_under_policies_that_those_builds_read() {
    let old = text(&(deny("no", &format!("asset = 'native', {}", to(2))) + ANYWHERE));
    for (text, verifies) in [(with_schema_3(&old), false), (old, true)] {
        let party = Party::new(&text, root(wallet_key()));
        let transfers = [by_passkey(&party), transfer(&party, WRAPPED, SOL, 2)];
        for signed in transfers.iter().map(|it| attempt(&party, it)).chain([merge_into(&party, 1)])
        {
            let facts = Facts {
                now_ms: NOW,
                first_seen_ms: None,
                frozen: false,
                ledger: &party.ledger.view(signed.digest()),
                share_of_limit: Fraction::WHOLE,
            };
            let (document, hash, keys) =
                (party.policy.document(), party.policy.hash(), &*party.keys);
            let receipt =
                explain_with((document, hash), keys, &signed, &[], &facts, &party.first_seen);
            assert_eq!(matches!(receipt, Explanation::WouldSign { .. }), verifies, "{receipt:?}");
            let dry_run = explain(document, hash, keys, &signed, &[], &facts);
            assert_matches!(dry_run, Explanation::Denied(_));
        }
    }
}

/// Compares every two policies of up to two of these rules.
#[test]
fn no_accepted_tightening_allows_more() {
    let rules = [
        allow("a", "", ""),
        allow("b", "initiator = 'bob'", ""),
        allow("c", &to(1), ""),
        allow("d", "to = 'allowlist'", ""),
        allow("e", "kind = 'own_account', to = 'allowlist'", ""),
        allow("f", "kind = 'spl_transfer'", ""),
        allow("g", "kind = 'transfer'", APPROVAL),
        allow("h", "asset = 'native', to = 'allowlist'", "delay = '1m'"),
        allow("i", &format!("asset = 'native', {}", to(2)), APPROVAL),
        deny("j", "kind = 'transfer'"),
    ];
    let any = party("");
    let wrapped = |recipient| transfer(&any, WRAPPED, SOL, recipient);
    let requests = [by_passkey(&any), merge_into(&any, 1), wrapped(1), wrapped(2)];
    let pairs = rules.iter().enumerate().flat_map(|(at, one)| {
        rules[..at].iter().map(move |other| format!("{one}{other}")).chain([one.clone()])
    });
    let policies = Vec::from_iter(pairs.map(|rules| {
        let party = party(&rules);
        let passes = requests
            .each_ref()
            .map(|it| is_approved(&party.decide(it, &[])) || party.is_ready(it, &[]));
        (party.policy.document().clone(), parse(&with_schema_3(&text(&rules))), passes, rules)
    }));
    for (old, _, before, old_rules) in &policies {
        for (new, raised, after, new_rules) in &policies {
            if after.iter().zip(before).any(|(after, before)| after > before) {
                let is_stopped = classify(old, new).change == Change::Loosen
                    || check_tightening(old, new).is_err();
                assert!(is_stopped, "{old_rules}to\n{new_rules}");
                assert_eq!(
                    classify(old, raised).change,
                    Change::Loosen,
                    "{old_rules}to\n{new_rules}"
                );
            }
        }
    }
}

#[test]
fn stored_tightenings_keep_their_class_and_new_ones_need_schema_3() {
    let narrowed = |matches: &str| (text(ANYWHERE), text(&allow("pay", matches, "")));
    let without_sol = |condition, tokens: &str, wallet: &str| {
        let tokens = allow("tokens", &format!("kind = 'spl_transfer'{tokens}"), "");
        let text = |rules: &str| text(rules).edit(WALLET, &format!("{WALLET}\n{wallet}"));
        (text(&(allow("sol", "kind = 'transfer'", condition) + &tokens)), text(&tokens))
    };
    for ((old, new), allows_more) in [
        (narrowed("initiator = 'bob'"), true),
        (narrowed("initiator = ['alice', 'svc:payout']"), false),
        (narrowed(&to(1)), true),
        (narrowed("to = 'allowlist'"), false),
        (without_sol(APPROVAL, "", ""), true),
        (without_sol("acknowledgements = 'strict'", "", ""), true),
        (without_sol("", "", ""), false),
        (without_sol(APPROVAL, ", to = 'allowlist'", ""), false),
        (without_sol(APPROVAL, ", to = 'allowlist'", "children = 'm/1/*'"), true),
    ] {
        assert_needs_schema_3(&old, &new, allows_more);
    }
}

#[test]
fn lint_names_the_rules_that_allow_less_than_in_older_builds() {
    let backend = format!("initiator = 'svc:payout', {}", to(1));
    let tokens = allow("tokens", &backend, "");
    let sol = allow("r", &format!("asset = 'native', {backend}"), APPROVAL);
    for (rules, expected) in [
        (allow("r", &to(1), ""), Some("rule r does not allow transfers initiated with a passkey")),
        (allow("r", "kind = 'own_account'", ""), Some("rule r does not allow stake merges")),
        (format!("{sol}{tokens}"), Some("rule r: its conditions also apply to wrapped SOL")),
        (deny("r", "asset = 'native'") + &tokens, Some("rule r: it also denies wrapped SOL")),
        (sol, None),
        (tokens, None),
    ] {
        let found = lint_semantics(&parse(&text(&rules)));
        assert_eq!(Vec::from_iter(found.iter().map(Advice::headline)), expected.as_slice());
    }
}
