//! Rules, limits and headlines for wrapped SOL, references and stake splits.

use quorate_policy::chain::Address;
use quorate_policy::context::SummaryVersion;
use quorate_policy::decode::request::decode_request;
use quorate_policy::evaluate::Code;
use quorate_policy::intent::SignedIntent;
use quorate_policy::reading::TransactionSummary;
use quorate_policy::solana::build::{Account, Instruction, TokenTransfer};
use quorate_policy::solana::{TokenProgram, associated_token_account};

use super::{ask, me, with_tokens};
use crate::decisions::block_lists::list;
use crate::decisions::restrictions::{SIEM, book, guardian, policy, restrict};
use crate::decisions::support::*;

const WRAPPED: &str = "So11111111111111111111111111111111111111112";
const TOKEN: &str = "TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA";
const STAKE: &str = "Stake11111111111111111111111111111111111111";
const STAKE_RENT: u64 = 2_282_880;

fn wrapped_account(owner: Address) -> Address {
    let mint = Address::parse(WRAPPED).unwrap();
    associated_token_account(&owner, &mint, TokenProgram::Token).unwrap()
}

fn pay_wrapped(owner: Address, amount: u64) -> SignedIntent {
    let (from, to) = (wrapped_account(me()), wrapped_account(owner));
    let mint = Address::parse(WRAPPED).unwrap();
    let token = TokenTransfer { from, mint, to, authority: me(), decimals: 9 };
    ask(&[Instruction::token_transfer(&token, amount)])
}

fn instruction(program: &str, accounts: &[Address], data: &[u8]) -> Instruction {
    let accounts = accounts.iter().map(|address| Account { address: *address, writable: true });
    let program = Address::parse(program).unwrap();
    Instruction { program, accounts: accounts.collect(), data: data.to_vec() }
}

fn split(rent: u64) -> SignedIntent {
    let data = [&[3, 0, 0, 0][..], &(5 * SOL).to_le_bytes()].concat();
    let split = instruction(STAKE, &[place(40), place(41), me()], &data);
    ask(&[Instruction::transfer(me(), place(41), rent), split])
}

/// An allow rule, with a daily limit on SOL if `max` is given.
fn rule(id: &str, matches: &str, max: Option<u64>) -> String {
    let limit = max.map_or_else(String::new, |max| {
        format!("{{ scope = 'wallet', window = '24h', asset = 'native', max = '{max}' }}")
    });
    let limits = if max.is_some() { format!("limits = [{limit}]\n") } else { limit };
    format!("[[rule]]\nid = '{id}'\neffect = 'allow'\nmatch = {{ {matches} }}\n{limits}")
}

#[test]
fn wrapped_sol_shares_the_limit_on_sol() {
    let max = Some(3 * SOL + 2 * FEE);
    let by_mint = format!("asset = 'spl:{WRAPPED}'");
    for rules in [
        rule("all", "", max),
        rule("sol", "asset = 'native'", max) + &rule("wrapped", &by_mint, None),
        rule("sol", "kind = 'transfer'", max) + &rule("tokens", "kind = 'spl_transfer'", None),
        rule("sol", "asset = 'native'", None) + &rule("wrapped", &by_mint, max),
    ] {
        let policy = installed(&with_tokens(&rules));
        let mut case = Case::new(&policy);
        assert!(case.spend(&pay(place(1), SOL), &[]), "{rules}");
        assert_eq!(denied(&case.decide(&pay_wrapped(place(1), 2 * SOL + 1), &[])), [Code::Limit]);
        assert!(case.spend(&pay_wrapped(place(1), 2 * SOL), &[]), "{rules}");
        assert_eq!(denied(&case.decide(&pay_wrapped(place(1), 1), &[])), [Code::Limit]);
    }
}

#[test]
fn a_rule_for_sol_limits_wrapped_sol_to_its_destinations_but_does_not_allow_it() {
    let sol = rule("sol", &format!("asset = 'native', to = ['{}']", place(1)), Some(SOL));
    let policy = installed(&with_tokens(&sol));
    assert_eq!(denied(&Case::new(&policy).decide(&pay_wrapped(place(1), 1), &[])), [Code::NoRule]);

    let policy = installed(&with_tokens(&(sol + &rule("tokens", "kind = 'spl_transfer'", None))));
    let case = Case::new(&policy);
    assert_eq!(denied(&case.decide(&pay_wrapped(place(1), 2 * SOL), &[])), [Code::Limit]);
    assert!(is_approved(&case.decide(&pay_wrapped(place(2), 2 * SOL), &[])));
}

#[test]
fn a_split_counts_its_rent_and_more_is_a_payment() {
    let decide = |max, request: &SignedIntent| {
        let policy = installed(&document(&rule("own", "kind = 'own_account'", Some(max))));
        Case::new(&policy).decide(request, &[])
    };
    assert!(is_approved(&decide(STAKE_RENT + FEE, &split(STAKE_RENT))));
    assert_eq!(denied(&decide(STAKE_RENT + FEE - 1, &split(STAKE_RENT))), [Code::Limit]);
    assert_eq!(denied(&decide(SOL, &split(STAKE_RENT + 1))), [Code::NoRule]);
}

#[test]
fn references_and_memos_meet_the_block_lists() {
    let open = book(&(document(&rule("all", "", None)) + &guardian(SIEM)));
    let closed = restrict(&open, &list(&[place(2)]));
    let case = Case::new(policy(&closed));
    let pay = Instruction::transfer(me(), place(1), 1);
    let with_reference = |address| {
        let mut pay = pay.clone();
        pay.accounts.push(Account { address, writable: false });
        ask(&[pay])
    };
    assert!(is_approved(&case.decide(&with_reference(place(3)), &[])));
    assert_eq!(denied(&case.decide(&with_reference(place(2)), &[])), [Code::DeniedByRule]);
    let with_memo = ask(&[pay.clone(), Instruction::memo(&format!("for {}", place(2)))]);
    assert_eq!(denied(&case.decide(&with_memo, &[])), [Code::DeniedByRule]);
}

#[test]
fn headlines_name_the_operation() {
    let document = parse(&with_tokens(&rule("all", "", None)));
    let wallet = document.wallets().values().next().unwrap();
    let own = wrapped_account(me());
    let wrap = [Instruction::transfer(me(), own, 3 * SOL), instruction(TOKEN, &[own], &[17])];
    let close = |account| ask(&[instruction(TOKEN, &[account, me(), me()], &[9])]);
    let merge = instruction(STAKE, &[place(40), place(41), me()], &[7, 0, 0, 0]);
    let unchecked = "whose validator no rule has checked";
    for (request, expected) in [
        (ask(&wrap), "3 SOL wrapped".to_owned()),
        (close(own), format!("all SOL in token account {own} unwrapped")),
        (close(place(7)), format!("token account {} closed", place(7))),
        (split(STAKE_RENT), format!("5 SOL of the stake in {} split off", place(40))),
        (ask(&[merge.clone(), merge.clone()]), format!("2 merged into a stake {unchecked}")),
        (ask(&[merge]), format!("in {} merged into {}, {unchecked}", place(41), place(40))),
        (pay_wrapped(place(1), 1), "which is wrapped SOL".to_owned()),
    ] {
        let (intent, keys) = (request.intent(), root(wallet_key()));
        let decoded = decode_request(&document, wallet, intent, &keys, SummaryVersion::V2).unwrap();
        let lines = TransactionSummary::new(&document, intent, &decoded);
        assert!(lines.headlines()[0].contains(&expected), "{:?}", lines.headlines());
    }
}
