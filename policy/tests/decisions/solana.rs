//! Rules for common Solana payments: owners and their token accounts, rent, durable nonces and
//! stakes.

mod treasury;

use quorate_policy::chain::Address;
use quorate_policy::evaluate::Code;
use quorate_policy::governance::{Change, classify};
use quorate_policy::intent::SignedIntent;
use quorate_policy::solana::build::{self, Instruction, NONCE_ACCOUNT_LAMPORTS, TokenTransfer};
use quorate_policy::solana::{TokenProgram, Version, associated_token_account};
use quorate_testkit::edit::EditText as _;

use crate::decisions::support::*;

const MINT: u8 = 60;
/// The rent-exempt balance of a token account, in lamports.
const RENT: u64 = 2_039_280;

fn me() -> Address {
    Address::from_bytes(wallet_key())
}

pub(crate) fn account(owner: Address, program: TokenProgram) -> Address {
    associated_token_account(&owner, &place(MINT), program).unwrap()
}

pub(crate) fn tokens(to: Address) -> Instruction {
    let token =
        TokenTransfer { from: place(70), mint: place(MINT), to, authority: me(), decimals: 6 };
    Instruction::token_transfer(&token, 5)
}

pub(crate) fn ask(instructions: &[Instruction]) -> SignedIntent {
    let message = build::message(me(), instructions, [4; 32], Version::V0).unwrap();
    submit(intent_of(message, "svc:payout"))
}

/// The usual document, whose wallet may also move tokens.
pub(crate) fn with_tokens(rules: &str) -> String {
    document(rules).edit("kinds = [\"transfer\"]", "kinds = [\"transfer\", \"spl_transfer\"]")
}

#[test]
fn an_allow_listed_owner_covers_its_associated_token_accounts() {
    let mint = format!("spl:{}", place(MINT));
    let listed = |owner, from| {
        address("owner", owner, from).edit("\"native\"", &format!("\"native\", \"{mint}\""))
    };
    let rules = format!(
        "{}{}[[rule]]\nid = \"list\"\neffect = \"allow\"\nmatch = {{ to = \"allowlist\" }}\n",
        listed(place(1), "2026-11-20T00:00:00Z"),
        listed(place(2), "2027-01-01T00:00:00Z").edit("\"owner\"", "\"new owner\"")
    );
    let policy = installed(&with_tokens(&rules));
    let case = Case::new(&policy);
    for program in [TokenProgram::Token, TokenProgram::Token2022] {
        let to = |owner| ask(&[tokens(account(owner, program))]);
        assert!(is_approved(&case.decide(&to(place(1)), &[])));
        let cooling = case.decide(&to(place(2)), &[]);
        assert_eq!(denied(&cooling), [Code::AddressCoolingOff]);
        let unknown_party = case.decide(&to(place(3)), &[]);
        assert_eq!(denied(&unknown_party), [Code::NoRule]);
        assert!(
            sentences(&unknown_party)[0].contains("or its owner were on the allow-list"),
            "{:?}",
            sentences(&unknown_party)
        );
    }
    // Another mint is not listed, and the account of one mint says nothing about another's.
    let other = associated_token_account(&place(1), &place(61), TokenProgram::Token).unwrap();
    assert_eq!(denied(&case.decide(&ask(&[tokens(other)]), &[])), [Code::NoRule]);
}

#[test]
fn an_owner_in_a_rule_covers_its_associated_token_accounts() {
    let to = ask(&[tokens(account(place(1), TokenProgram::Token))]);
    let owner = place(1);
    let allow =
        format!("[[rule]]\nid = \"one\"\neffect = \"allow\"\nmatch = {{ to = [\"{owner}\"] }}\n");
    let policy = installed(&with_tokens(&allow));
    assert!(is_approved(&Case::new(&policy).decide(&to, &[])));
    let deny = format!(
        "[[rule]]\nid = \"all\"\neffect = \"allow\"\nmatch = {{ }}\n[[rule]]\nid = \"not\"\neffect = \"deny\"\nmatch = {{ to = [\"{owner}\"] }}\n"
    );
    let policy = installed(&with_tokens(&deny));
    let verdict = Case::new(&policy).decide(&to, &[]);
    assert_eq!(denied(&verdict), [Code::DeniedByRule]);
}

#[test]
fn a87_rent_of_a_recipients_account_counts_as_spending_not_fee() {
    let mint = format!("spl:{}", place(MINT));
    let rules = |native: u64| {
        format!(
            "[[rule]]\nid = \"tokens\"\neffect = \"allow\"\nmatch = {{ asset = \"{mint}\" }}\nlimits = [{{ scope = \"wallet\", window = \"24h\", asset = \"native\", max = \"{native}\" }}]\n"
        )
    };
    let open =
        Instruction::open_token_account(me(), place(1), place(MINT), TokenProgram::Token).unwrap();
    let paid = ask(&[open.clone(), tokens(account(place(1), TokenProgram::Token))]);
    // The wallet's highest fee is 100000 lamports, far below the rent.
    let policy = installed(&with_tokens(&rules(RENT + FEE)));
    assert!(is_approved(&Case::new(&policy).decide(&paid, &[])));
    let policy = installed(&with_tokens(&rules(RENT + FEE - 1)));
    let verdict = Case::new(&policy).decide(&paid, &[]);
    assert_eq!(denied(&verdict), [Code::Limit]);
    // Creating an account without paying into it gives away the rent, which this rule does not
    // allow.
    let verdict = Case::new(&policy).decide(&ask(&[open]), &[]);
    assert!(denied(&verdict).contains(&Code::NoRule));
}

#[test]
fn a87_one_durable_nonce_is_held_by_one_request_and_each_counts() {
    let rules = format!(
        "[[rule]]\nid = \"all\"\neffect = \"allow\"\nmatch = {{ }}\nlimits = [{{ scope = \"wallet\", window = \"24h\", asset = \"native\", max = \"{}\" }}]\n",
        3 * SOL / 2
    );
    let policy = installed(&document(&rules));
    let mut case = Case::new(&policy);
    let pay = |account, value, to| {
        let advance = Instruction::advance_nonce(place(account), me());
        let pay = Instruction::transfer(me(), place(to), SOL);
        let message = build::message(me(), &[advance, pay], [value; 32], Version::V0).unwrap();
        let mut intent = intent_of(message, "svc:payout");
        intent.expires_ms = NOW + if to == 1 { HOUR } else { 3 * HOUR };
        submit(intent)
    };
    assert!(case.spend(&pay(50, 4, 1), &[]));
    let second = pay(50, 4, 2);
    let verdict = case.decide(&second, &[]);
    assert_eq!(denied(&verdict), [Code::Conflict, Code::Limit]);
    assert!(sentences(&verdict)[0].contains("uses durable nonce"));
    // A different nonce value or account does not conflict; only the limit denies it.
    for other in [pay(50, 5, 2), pay(51, 4, 2)] {
        assert_eq!(denied(&case.decide(&other, &[])), [Code::Limit]);
    }
    // Once the first can no longer be signed, the second may replace it. Both still count: the
    // nonce value may really be a recent blockhash, in which case the chain confirms both.
    case.now_ms = NOW + 2 * HOUR;
    assert_eq!(denied(&case.decide(&second, &[])), [Code::Limit]);
}

#[test]
fn creating_an_own_account_matches_transfer_or_own_account() {
    let allow = |matches: &str| {
        format!("[[rule]]\nid = \"r\"\neffect = \"allow\"\nmatch = {{ {matches} }}\n")
    };
    let create = Instruction::create_nonce_account(me(), "n", NONCE_ACCOUNT_LAMPORTS).unwrap();
    let make = ask(&create);
    let pay = pay(place(1), 1);
    let decide = |text: &str, request| {
        let policy = installed(text);
        let verdict = Case::new(&policy).decide(request, &[]);
        if is_approved(&verdict) { Vec::new() } else { denied(&verdict) }
    };
    // A policy that predates these kinds.
    let text = document(&allow("kind = \"transfer\""));
    assert_eq!(decide(&text, &make), []);
    // A policy that allows only this kind.
    let text = document(&allow("kind = \"own_account\""));
    assert_eq!(decide(&text, &make), []);
    assert_eq!(decide(&text, &pay), [Code::NoRule]);
    let text = document(&allow("")).edit("\"transfer\"", "\"own_account\"");
    assert_eq!(decide(&text, &make), []);
    assert_eq!(decide(&text, &pay), [Code::KindNotAllowed]);
    let text = document(&allow("")).edit("\"transfer\"", "\"stake\"");
    assert_eq!(decide(&text, &make), [Code::KindNotAllowed]);
    // A rule that denies transfers also denies these.
    let deny = "[[rule]]\nid = \"no\"\neffect = \"deny\"\nmatch = { kind = \"transfer\" }\n";
    let text = document(&format!("{}{deny}", allow("")));
    assert_eq!(decide(&text, &make), [Code::DeniedByRule]);
}

/// Delegates an existing stake account, in the form used in `data/solana/programs.json`.
fn delegate(vote: Address) -> Instruction {
    let account = |address, writable| build::Account { address, writable };
    Instruction {
        program: Address::parse("Stake11111111111111111111111111111111111111").unwrap(),
        accounts: vec![account(place(40), true), account(vote, false), account(me(), false)],
        data: vec![2, 0, 0, 0],
    }
}

#[test]
fn a_rule_names_the_validator() {
    let rule = format!(
        "[[rule]]\nid = \"stake\"\neffect = \"allow\"\nmatch = {{ kind = \"stake\", to = [\"{}\"] }}\n",
        place(41)
    );
    let policy = installed(&document(&rule));
    let case = Case::new(&policy);
    assert!(is_approved(&case.decide(&ask(&[delegate(place(41))]), &[])));
    let other = case.decide(&ask(&[delegate(place(42))]), &[]);
    assert_eq!(denied(&other), [Code::NoRule]);
    // Coins sent to the vote account would be the validator's.
    assert_eq!(denied(&case.decide(&pay(place(41), 1), &[])), [Code::NoRule]);
}

/// Removing a token account from a rule is a loosening if a rule for its owner still allows the
/// payment with fewer approvals.
#[test]
fn classification_treats_owner_and_token_account_rules_as_overlapping() {
    let token_account = account(place(1), TokenProgram::Token);
    let rules = |first: &str| {
        with_tokens(&format!(
            "[[rule]]\nid = \"account\"\neffect = \"allow\"\nmatch = {{ to = [{first}] }}\nrequire = [{{ group = \"treasury\", min = 2 }}]\n\
             [[rule]]\nid = \"owner\"\neffect = \"allow\"\nmatch = {{ to = [\"{}\"] }}\n",
            place(1)
        ))
    };
    let old = rules(&format!("\"{token_account}\", \"{}\"", place(2)));
    let new = rules(&format!("\"{}\"", place(2)));
    let change = classify(&parse(&old), &parse(&new));
    assert_eq!(change.change, Change::Loosen, "{:?}", change.loosened);
}

#[test]
fn the_cool_off_of_a_token_account_does_not_hold_up_its_listed_owner() {
    let to = account(place(1), TokenProgram::Token);
    let list = address("account", to, "2027-01-01T00:00:00Z")
        + &address("owner", place(1), "2026-11-20T00:00:00Z");
    let rules = list.edit("native", &format!("spl:{}", place(MINT)))
        + "[[rule]]\nid = \"list\"\neffect = \"allow\"\nmatch = { to = \"allowlist\" }\n";
    let policy = installed(&with_tokens(&rules));
    assert!(is_approved(&Case::new(&policy).decide(&ask(&[tokens(to)]), &[])));
}

/// `CreateAccount` and `InitializeNonceAccount` for an account whose key signs beside the wallet.
fn keyed_nonce_account(lamports: u64) -> SignedIntent {
    let sysvar = |name| *Address::parse(name).unwrap().solana().unwrap();
    let accounts = [
        wallet_key(),
        public("thief", "nonce"),
        [0; 32],
        sysvar("SysvarRecentB1ockHashes11111111111111111111"),
        sysvar("SysvarRent111111111111111111111111111111111"),
    ];
    let message = [
        &[2, 0, 3, 5][..],
        accounts.as_flattened(),
        &[4; 32],
        &[2],
        // Program, accounts and the length of the data; then instruction, lamports, space and
        // owner.
        &[2, 2, 0, 1, 52],
        &0_u32.to_le_bytes(),
        &lamports.to_le_bytes(),
        &80_u64.to_le_bytes(),
        &[0; 32],
        &[2, 3, 1, 3, 4, 36],
        &6_u32.to_le_bytes(),
        &wallet_key(),
    ];
    submit(intent_of(message.concat(), "svc:payout"))
}

#[test]
fn a_nonce_account_with_a_key_gets_its_rent_and_no_more() {
    let rule = "[[rule]]\nid = 'own'\neffect = 'allow'\nmatch = { kind = 'own_account' }\n";
    let policy = installed(&document(rule));
    let decide = |request: &SignedIntent| Case::new(&policy).decide(request, &[]);
    assert!(is_approved(&decide(&keyed_nonce_account(NONCE_ACCOUNT_LAMPORTS))));
    let verdict = decide(&keyed_nonce_account(NONCE_ACCOUNT_LAMPORTS + 1));
    assert_eq!(denied(&verdict), [Code::KindNotAllowed]);

    // Nobody has a key for a seeded account.
    let seeded = Instruction::create_nonce_account(me(), "n", SOL).unwrap();
    assert!(is_approved(&decide(&ask(&seeded))));
    // A top-up is a payment, from the wallet and from another of its accounts.
    let keyed = Address::from_bytes(public("thief", "nonce"));
    for top_up in [
        Instruction::transfer(me(), keyed, SOL),
        Instruction::withdraw_nonce(place(50), keyed, me(), SOL),
    ] {
        assert_eq!(denied(&decide(&ask(&[top_up]))), [Code::NoRule]);
    }
}
