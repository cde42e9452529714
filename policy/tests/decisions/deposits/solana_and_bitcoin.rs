//! Deposit addresses on Solana and Bitcoin.

use quorate_policy::chain::{Address, Family};
use quorate_policy::evaluate::Code;
use quorate_policy::intent::Intent;
use quorate_policy::message::from_text;
use quorate_policy::solana::build::{self, Account, Instruction, TokenTransfer};
use quorate_policy::solana::{OPEN, TokenProgram, Version, associated_token_account};
use quorate_policy::statement::{LateBlockhash, Statement};
use quorate_policy::transaction::{Scheme, WalletKeys};
use quorate_testkit::edit::EditText as _;

use super::{approved, counts_only_the_fee};
use crate::chains::psbt;
use crate::decisions::support::*;

const LISTED: &str =
    "[[rule]]\nid = \"listed\"\neffect = \"allow\"\nmatch = { to = \"allowlist\" }\n";

/// An unrelated Ed25519 key at every path.
struct KeyPerPath;

impl WalletKeys for KeyPerPath {
    fn scheme(&self) -> Option<Scheme> {
        Some(Scheme::Ed25519)
    }

    fn public_key_at(&self, path: &[u32]) -> Option<Vec<u8>> {
        Some(solana_address(path).solana()?.to_vec())
    }
}

fn solana_address(path: &[u32]) -> Address {
    Address::from_bytes(public(&format!("{path:?}"), "wallet"))
}

fn solana_policy() -> String {
    crate::decisions::solana::with_tokens(LISTED)
        .edit("max_fee = ", "children = \"m/1/*\"\nmax_fee = ")
}

fn from_child_7(payer: Address, instruction: Instruction, blockhash: [u8; 32]) -> Intent {
    let raw = build::message(payer, &[instruction], blockhash, Version::V0).unwrap();
    Intent { wallet: "hot-sol/7".to_owned(), ..intent_of(raw, "svc:payout") }
}

#[test]
fn solana_sweeps_coins_and_associated_token_accounts() {
    let policy = installed(&solana_policy());
    let (main, child, mint) = (solana_address(&[]), solana_address(&[1, 7]), place(60));
    let decide = |instruction| {
        let intent = submit(from_child_7(child, instruction, [4; 32]));
        Case::new(&policy).decide_with(&KeyPerPath, &intent, &[])
    };
    let account = |owner| associated_token_account(&owner, &mint, TokenProgram::Token).unwrap();
    let tokens = |from, to| {
        Instruction::token_transfer(
            &TokenTransfer { from, mint, to, authority: child, decimals: 6 },
            5,
        )
    };
    for instruction in
        [Instruction::transfer(child, main, SOL), tokens(account(child), account(main))]
    {
        assert!(counts_only_the_fee(&approved(decide(instruction))));
    }
    // The child may only be a delegate of the first source, and anybody may own the second target.
    for instruction in [tokens(place(70), account(main)), tokens(account(child), place(70))] {
        assert_eq!(denied(&decide(instruction)), [Code::NoRule]);
    }
}

const TOKEN: &str = "TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA";

fn instruction(program: &str, writable: &[Address], readonly: &[Address], code: u8) -> Instruction {
    let accounts = writable.iter().chain(readonly);
    let accounts = accounts.map(|it| Account { address: *it, writable: writable.contains(it) });
    let program = Address::parse(program).unwrap();
    Instruction { program, accounts: accounts.collect(), data: vec![code] }
}

#[test]
fn a_solana_child_closes_token_accounts_only_towards_itself_or_the_main_address() {
    let own = "[[rule]]\nid = 'own'\neffect = 'allow'\nmatch = { kind = 'own_account' }\n";
    let policy = installed(&(solana_policy() + own));
    let child = solana_address(&[1, 7]);
    let close =
        |to| from_child_7(child, instruction(TOKEN, &[place(70), to], &[child], 9), [4; 32]);
    let decide = |intent| Case::new(&policy).decide_with(&KeyPerPath, &submit(intent), &[]);
    for to in [child, solana_address(&[])] {
        // Assembling decodes without the policy, as clients do.
        let signed = approved(decide(close(to))).assemble(&KeyPerPath, &[vec![7; 64]]);
        assert!(signed.unwrap().ends_with(&close(to).raw_tx));
    }
    for to in [place(9), solana_address(&[1]), solana_address(&[1, 8])] {
        assert_eq!(denied(&decide(close(to))), [Code::Undecodable]);
    }
}

#[test]
fn the_rent_of_an_unused_solana_token_account_is_not_a_sweep() {
    let policy = installed(&solana_policy());
    let (main, child, mint) = (solana_address(&[]), solana_address(&[1, 7]), place(60));
    let account = associated_token_account(&main, &mint, TokenProgram::Token).unwrap();
    let readonly = [main, mint, Address::from_bytes([0; 32]), Address::parse(TOKEN).unwrap()];
    let program = "ATokenGPvbdGVxr1b2hvZbsiqW5xWH25efTNsLJA8knL";
    let open = from_child_7(child, instruction(program, &[child, account], &readonly, 1), [4; 32]);
    let verdict = Case::new(&policy).decide_with(&KeyPerPath, &submit(open), &[]);
    assert_eq!(denied(&verdict), [Code::NoRule]);
}

#[test]
fn anybody_but_the_main_address_may_pay_a_childs_fee() {
    let policy = installed(&solana_policy());
    let (main, child) = (solana_address(&[]), solana_address(&[1, 7]));
    // A legacy message with two signers, and a transfer from the second to the main address.
    let decide = |accounts: &[Address], to: u8| {
        let count = accounts.len() as u8;
        let mut raw = vec![2, 0, 1, count + 1];
        raw.extend(accounts.iter().flat_map(|account| *account.solana().unwrap()));
        raw.extend([[0; 32], [4; 32]].concat());
        raw.extend([1, count, 2, 1, to, 12, 2, 0, 0, 0].into_iter().chain(SOL.to_le_bytes()));
        let intent = Intent { wallet: "hot-sol/7".to_owned(), ..intent_of(raw, "svc:payout") };
        Case::new(&policy).decide_with(&KeyPerPath, &submit(intent), &[])
    };
    assert!(counts_only_the_fee(&approved(decide(&[place(9), child, main], 2))));
    let refusal = sentences(&decide(&[main, child], 0));
    assert!(refusal[0].contains("main address cannot pay the fee"), "{refusal:?}");
}

#[test]
fn a_late_blockhash_is_signed_by_the_child() {
    let policy = installed(&solana_policy());
    let child = solana_address(&[1, 7]);
    let sweep = Instruction::transfer(child, solana_address(&[]), SOL);
    let intent = submit(from_child_7(child, sweep, OPEN));
    let blockhash = sign(&Statement::LateBlockhash(LateBlockhash {
        common: common("svc:payout", "key", NOW),
        request: intent.digest(),
        blockhash: [5; 32],
    }));
    let verdict = Case::new(&policy).decide_with(&KeyPerPath, &intent, &[blockhash]);
    assert_eq!(approved(verdict).tasks()[0].path, [1, 7]);
}

#[test]
fn a_bitcoin_child_must_own_every_input_and_change_stays_the_wallets() {
    let wallet = format!(
        "[[wallet]]\nid = \"btc\"\nkey_id = \"{}\"\npath = \"m/3\"\nchildren = \"m/3/0/*\"\nchain = \"bitcoin:regtest\"\nkinds = [\"transfer\", \"message\"]\nmax_fee = \"50000\"\n\
         [[rule]]\nid = \"proofs\"\neffect = \"allow\"\nmatch = {{ wallet = \"btc\", kind = \"message\" }}\n",
        "22".repeat(32)
    );
    let policy = installed(&document(&(wallet + LISTED)));
    let mut payment = psbt::Case::new(Scheme::Ecdsa);
    payment.outputs[0].script = psbt::script(&payment.keys, &[3]);
    let decide = |payment: &psbt::Case, selector: &str, raw| {
        let intent = Intent {
            wallet: selector.to_owned(),
            chain: "bitcoin:regtest".to_owned(),
            key_id: [0x22; 32],
            ..intent_of(raw, "svc:payout")
        };
        Case::new(&policy).decide_with(&payment.keys, &submit(intent), &[])
    };
    assert!(is_approved(&decide(&payment, "btc", payment.maps(0).write())));
    let refusal = sentences(&decide(&payment, "btc/9", payment.maps(0).write()));
    assert!(refusal[0].contains("does not belong to deposit address 9"), "{refusal:?}");

    payment.inputs[0].path = vec![3, 0, 9];
    let sweep = approved(decide(&payment, "btc/9", payment.maps(0).write()));
    assert!(sweep.tasks().iter().all(|task| task.path == [3, 0, 9]));
    let proof = approved(decide(&payment, "btc/9", from_text(Family::Bitcoin, "reserves")));
    assert_eq!(proof.tasks()[0].path, [3, 0, 9]);
}
