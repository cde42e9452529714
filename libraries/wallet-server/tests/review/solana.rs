//! Solana messages, with the program ids, addresses and rents of Solana's crates.

use quorate_core::id::Purpose;
use quorate_core::party::channel::Scheme;
use solana_rent::Rent;
use solana_sdk_ids::{compute_budget, system_program, sysvar};
use spl_associated_token_account_interface::instruction::create_associated_token_account_idempotent;
use spl_generic_token::token;

use super::{Batch, SOL, SPL, WRAPPED_SOL, public_key};

type Key = [u8; 32];

const BOB: Key = [4; 32];
const NONCE: Key = [5; 32];
const SYSTEM: Key = system_program::ID.to_bytes();
const SIGNATURE_FEE: u128 = 5_000;

/// The roles of accounts, in the order of a message.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    Signer,
    Writable,
    ReadOnly,
}

struct Instruction(Key, Vec<(Role, Key)>, Vec<u8>);

fn wallet() -> Key {
    public_key(Purpose::Ed25519, &[]).try_into().unwrap()
}

fn usdc() -> Key {
    let mint = bs58::decode("EPjFWdd5AufqSSqeM2qN1xzybapC8G4wEGGkZwyTDt1v").into_vec();
    mint.unwrap().try_into().unwrap()
}

/// Compiles a legacy message whose fee the wallet pays.
fn message(instructions: &[Instruction]) -> Vec<u8> {
    let mut accounts = vec![(Role::Signer, wallet())];
    for Instruction(program, own, _) in instructions {
        accounts.extend(own.iter().copied().chain([(Role::ReadOnly, *program)]));
    }
    accounts.sort_by_key(|(role, _)| *role);
    let mut seen = std::collections::BTreeSet::new();
    accounts.retain(|(_, key)| seen.insert(*key));

    let byte = |number: usize| u8::try_from(number).unwrap();
    let count = |role| byte(accounts.iter().filter(|it| it.0 == role).count());
    let index = |key: &Key| byte(accounts.iter().position(|it| it.1 == *key).unwrap());
    let mut bytes = vec![count(Role::Signer), 0, count(Role::ReadOnly), byte(accounts.len())];
    bytes.extend(accounts.iter().flat_map(|(_, key)| *key));
    bytes.extend([9; 32]);
    bytes.push(byte(instructions.len()));
    for Instruction(program, own, data) in instructions {
        bytes.extend([index(program), byte(own.len())]);
        bytes.extend(own.iter().map(|(_, key)| index(key)));
        bytes.push(byte(data.len()));
        bytes.extend(data);
    }
    bytes
}

fn ed25519(preimage: impl Into<Vec<u8>>) -> Batch {
    Batch::new(Purpose::Ed25519, Scheme::Ed25519, preimage)
}

fn batch(instructions: &[Instruction]) -> Batch {
    ed25519(message(instructions))
}

fn system(code: u32, accounts: &[(Role, Key)], arguments: &[u8]) -> Instruction {
    Instruction(SYSTEM, accounts.to_vec(), [&code.to_le_bytes(), arguments].concat())
}

fn transfer(lamports: u64) -> Instruction {
    system(2, &[(Role::Signer, wallet()), (Role::Writable, BOB)], &lamports.to_le_bytes())
}

/// Returns the creation of Bob's token account, and a `TransferChecked` to it.
fn token_payment(mint: Key, amount: u64) -> [Instruction; 2] {
    let [payer, owner, token, program] =
        [wallet(), BOB, mint, token::ID.to_bytes()].map(Into::into);
    let creation = create_associated_token_account_idempotent(&payer, &owner, &token, &program);
    let accounts = Vec::from_iter(creation.accounts.iter().map(|account| {
        let role = if account.is_writable { Role::Writable } else { Role::ReadOnly };
        (role, account.pubkey.to_bytes())
    }));

    let ends = vec![(Role::Writable, [6; 32]), (Role::ReadOnly, mint), accounts[1], accounts[0]];
    let data = [&[12], &amount.to_le_bytes()[..], &[6]].concat();
    [
        Instruction(creation.program_id.to_bytes(), accounts, creation.data),
        Instruction(token::ID.to_bytes(), ends, data),
    ]
}

fn rent(space: usize) -> u64 {
    Rent::default().minimum_balance(space)
}

#[test]
fn a_payment_is_charged_with_its_priority_fee() {
    batch(&[transfer(7)]).assert_charges(&[(SOL, SIGNATURE_FEE + 7)]);
    batch(&[transfer(7)]).and(batch(&[transfer(8)])).assert_charges(&[(SOL, 10_015)]);

    let budget = |code: u8, value: &[u8]| {
        Instruction(compute_budget::ID.to_bytes(), Vec::new(), [&[code], value].concat())
    };
    let (units, price) = (1_000_u32.to_le_bytes(), 3_000_000_u64.to_le_bytes());
    let prioritized = batch(&[budget(2, &units), budget(3, &price), transfer(7)]);
    prioritized.assert_charges(&[(SOL, SIGNATURE_FEE + 3_000 + 7)]);
}

#[test]
fn tokens_are_charged_and_rent_goes_to_the_coin() {
    let coins = SIGNATURE_FEE + u128::from(rent(165));
    batch(&token_payment(usdc(), 40)).assert_charges(&[(SOL, coins), (SPL, 40)]);
    batch(&token_payment(usdc(), 40)[..1]).assert_charges(&[(SOL, coins)]);
    batch(&token_payment([8; 32], 40)).assert_declined("no limit for asset spl:");

    let wrapped = batch(&token_payment(token::native_mint::ID.to_bytes(), 40));
    wrapped.assert_charges(&[(SOL, coins + 40), (WRAPPED_SOL, 40)]);
}

#[test]
fn nonce_accounts_cannot_carry_funds_past_the_limit() {
    let sysvars = [sysvar::recent_blockhashes::ID, sysvar::rent::ID];
    let [blockhashes, rents] = sysvars.map(|id| (Role::ReadOnly, id.to_bytes()));
    let (authority, nonce) = ((Role::Signer, wallet()), (Role::Writable, NONCE));
    let create = |lamports: u64| {
        let arguments = [&lamports.to_le_bytes()[..], &80_u64.to_le_bytes(), &SYSTEM].concat();
        let creation = system(0, &[authority, (Role::Signer, NONCE)], &arguments);
        batch(&[creation, system(6, &[nonce, blockhashes, rents], &wallet())])
    };
    create(rent(80)).assert_charges(&[(SOL, 2 * SIGNATURE_FEE + u128::from(rent(80)))]);
    create(rent(80) + 1).assert_declined("more than its rent");

    let accounts = [nonce, (Role::Writable, BOB), blockhashes, rents, authority];
    let withdrawal = batch(&[system(5, &accounts, &900_u64.to_le_bytes())]);
    withdrawal.assert_charges(&[(SOL, SIGNATURE_FEE + 900)]);
}

#[test]
fn unknown_programs_and_lookup_tables_are_undecoded() {
    let swap = batch(&[transfer(1), Instruction([7; 32], vec![(Role::Signer, wallet())], vec![1])]);
    assert_eq!(swap.assert_undecoded().chain, "solana:mainnet");
    swap.and(batch(&[transfer(1)])).assert_declined("one at a time");

    // `Assign` would hand the wallet's account to a program.
    batch(&[system(1, &[(Role::Signer, wallet())], &[7; 32])]).assert_undecoded();

    let table = [&[1][..], &[3; 32], &[1, 0], &[0]].concat();
    ed25519([vec![0x80], message(&[transfer(1)]), table].concat()).assert_undecoded();
}

#[test]
fn a_message_is_decoded_for_the_key_that_signs_it() {
    batch(&[transfer(1)]).at(&[1]).assert_declined("not the wallet");
    batch(&[transfer(1)]).with_context("a note").assert_declined("leave it empty");
}

#[test]
fn offchain_messages_and_plain_texts_are_texts() {
    ed25519(*b"\xffsolana offchain\0\0\x05\0Hello").assert_text();
    ed25519("example.com wants you to sign in with your Solana account:\n\nNonce: 1").assert_text();
    ed25519("Grüße, 世界").assert_text();
    ed25519("You accept these terms. ".repeat(150)).assert_text();
}

#[test]
fn no_text_can_be_a_transaction_or_a_hash() {
    // A legacy message with 33 signers, 65 accounts and 32 instructions, which solders sanitizes.
    let accounts = String::from_iter((0..65).map(|number| format!("{number:032}")));
    let legacy = format!("!  A{accounts}{}", " ".repeat(32 + 1 + 32 * 67));
    ed25519(legacy.clone()).assert_declined("could be a transaction");
    ed25519(format!("{legacy}.")).assert_declined("could be a transaction");
    ed25519(legacy.strip_suffix(' ').unwrap()).assert_text();

    ed25519("é is version 67").assert_declined("versioned transaction");
    ed25519("a".repeat(32)).assert_declined("could be a hash");
    ed25519("Hello\0").assert_declined("truncated");
}
