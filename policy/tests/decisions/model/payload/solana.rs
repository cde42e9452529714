//! Solana messages: SOL, tokens, wrapped SOL and stake merges.

use quorate_policy::chain::Address;
use quorate_policy::solana::build::{Account, Instruction, TokenTransfer};
use quorate_policy::solana::{TokenProgram, associated_token_account};

use super::{Payload, TransferSpec};
use crate::decisions::model::fixture::{Fixture, Generator, NATIVE};
use crate::decisions::support::{FEE, message, place, public, root, wallet_key};

pub(crate) const WRAPPED_MINTS: [&str; 2] =
    ["So11111111111111111111111111111111111111112", "9pan9bMn5HatX4EJdBwg9VgCa7Uz5HL8N1m5D3NdXejP"];
const WRAPPED: &str = WRAPPED_MINTS[0];
const USDC: &str = "EPjFWdd5AufqSSqeM2qN1xzybapC8G4wEGGkZwyTDt1v";

pub(crate) fn owners() -> [Address; 3] {
    ["one", "two", "three"].map(|name| Address::from_bytes(public(name, "owner")))
}

pub(crate) fn token_accounts() -> Vec<Address> {
    owners().into_iter().flat_map(|it| [account(it, WRAPPED), account(it, USDC)]).collect()
}

fn account(owner: Address, mint: &str) -> Address {
    associated_token_account(&owner, &Address::parse(mint).unwrap(), TokenProgram::Token).unwrap()
}

pub(in crate::decisions::model) fn fixture() -> Fixture {
    let [one, two, three] = owners();
    Fixture {
        family: "solana",
        chain: "solana:devnet",
        other_chain: "solana:mainnet",
        coin: "SOL",
        coin_decimals: 9,
        kinds: &["transfer", "spl_transfer", "own_account", "message"],
        implies_staking: true,
        unit: 2_000_000,
        assets: vec![NATIVE.to_owned(), format!("spl:{WRAPPED}"), format!("spl:{USDC}")],
        addresses: [one, two, three, account(one, WRAPPED)].map(|it| it.to_string()).into(),
        functions: Vec::new(),
        extended_targets: Vec::new(),
        has_fee_allowance: false,
        has_memos: true,
        transfer_rent: 890_880,
        keys: Box::new(root(wallet_key())),
        payload,
        labels: &["coin", "token", "wrapped coin", "stake merge", "batch"],
    }
}

fn payload(generator: &Generator<'_>) -> Payload {
    let mut payload = Payload { fee_max: generator.fee(), ..Payload::default() };
    // With a million units, the price in micro-lamports is the priority fee in lamports.
    let mut all =
        vec![Instruction::unit_limit(1_000_000), Instruction::unit_price(payload.fee_max - FEE)];
    let is_batch = generator.random.percent(30);
    for _ in 0..=u8::from(is_batch) {
        let (label, instruction, transfer) = instruction(generator);
        all.push(instruction);
        payload.labels.push(label);
        payload.transfers.push(transfer);
    }
    payload.labels.extend(is_batch.then_some("batch"));
    Payload { raw: message(&[], &all, 3), ..payload }
}

fn instruction(generator: &Generator<'_>) -> (&'static str, Instruction, TransferSpec) {
    let (owner, amount) = (generator.random.pick(&owners()), generator.amount(4));
    let wallet = Address::from_bytes(wallet_key());
    let transfer = |kind, asset: &str, to: Address| TransferSpec {
        owner: (to != owner).then(|| owner.to_string()),
        ..TransferSpec::new(kind, asset, &to.to_string(), amount)
    };
    let coins =
        |to| ("coin", Instruction::transfer(wallet, to, amount), transfer("transfer", NATIVE, to));
    let tokens = |label, name| {
        let (from, to, mint) =
            (account(wallet, name), account(owner, name), Address::parse(name).unwrap());
        let accounts = TokenTransfer { from, mint, to, authority: wallet, decimals: 9 };
        let transfer = transfer("spl_transfer", &format!("spl:{name}"), to);
        (label, Instruction::token_transfer(&accounts, amount), transfer)
    };
    match generator.random.below(7) {
        0 | 1 => coins(owner),
        2 => coins(account(owner, WRAPPED)),
        3 => tokens("token", USDC),
        4 | 5 => tokens("wrapped coin", WRAPPED),
        _ => {
            let merge = Instruction {
                program: Address::parse("Stake11111111111111111111111111111111111111").unwrap(),
                accounts: [owner, place(41), wallet]
                    .map(|address| Account { address, writable: true })
                    .into(),
                data: vec![7, 0, 0, 0],
            };
            let transfer = transfer("own_account", NATIVE, owner);
            ("stake merge", merge, TransferSpec { amount: 0, is_stake_merge: true, ..transfer })
        }
    }
}
