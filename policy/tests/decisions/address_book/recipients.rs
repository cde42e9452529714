//! The warnings that approvers get about recipients.

use quorate_policy::chain::{Kind, token_accounts};
use quorate_policy::recipients::{AddressSource, KnownAddresses, Payee, RecipientWarning};
use quorate_policy::solana::build::{Instruction, TokenTransfer};
use quorate_policy::solana::{TokenProgram, associated_token_account};
use quorate_policy::text::appearance::{MarkedAddress, appearance, lookalike_starts};
use sha2::{Digest as _, Sha256};

use super::*;
use crate::decisions::readings::decoded;

/// Two addresses that differ in one byte in the middle.
fn pair() -> (Address, Address) {
    let mut poisoned = [0xab; 20];
    poisoned[10] = 0;
    (Address::Ethereum([0xab; 20]), Address::Ethereum(poisoned))
}

fn known(book: &RecordSet, to: Address, now_ms: u64) -> KnownAddresses {
    let mut known = KnownAddresses::new(&[to]);
    known.add_policy(policy(book).document(), now_ms);
    known
}

fn warning(book: &RecordSet, to: Address, now_ms: u64) -> Option<RecipientWarning> {
    known(book, to, now_ms).warning(Payee::of_transfer(to))
}

fn resembled(warning: Option<RecipientWarning>) -> Option<(AddressSource, Address)> {
    match warning? {
        RecipientWarning::Lookalike(known) => Some((known.source, known.address)),
        other => panic!("not a lookalike: {other:?}"),
    }
}

#[test]
fn only_an_entry_in_force_clears_a_lookalike() {
    let (real, poisoned) = pair();
    let listed = add(&book(&text(RULE)), vec![entry(real)], NOW);
    assert_eq!(resembled(warning(&listed, poisoned, NOW)), Some((AddressSource::Waiting, real)));
    assert_eq!(resembled(warning(&listed, poisoned, DUE)), Some((AddressSource::Listed, real)));
    assert_eq!(warning(&listed, real, DUE), None);
    assert_eq!(warning(&remove(&listed, &entry(real), NOW), poisoned, DUE), None);

    let mut paid = known(&listed, poisoned, DUE);
    paid.add(AddressSource::Paid, poisoned, "");
    assert!(paid.warning(Payee::of_transfer(poisoned)).is_some());

    let both = add(&listed, vec![entry(poisoned)], DUE);
    assert!(warning(&both, poisoned, DUE).is_some());
    assert_eq!(warning(&both, poisoned, DUE + 2 * HOUR), None);
}

#[test]
fn the_addresses_of_a_deny_rule_are_not_listed() {
    let real = place(1);
    let mut bytes = *real.solana().unwrap();
    // Adding a multiple of 58^4 keeps the last four digits of base58.
    let sum = u64::from_be_bytes(bytes[24..].try_into().unwrap()) + 58_u64.pow(4);
    bytes[24..].copy_from_slice(&sum.to_be_bytes());
    let poisoned = Address::from_bytes(bytes);

    for (effect, is_listed) in [("allow", true), ("deny", false)] {
        let rule = format!(
            "[[rule]]\nid = \"one\"\neffect = \"{effect}\"\nmatch = {{ to = [\"{real}\"] }}\n"
        );
        let found = warning(&book(&text(&(rule + RULE))), poisoned, NOW);
        assert_eq!(matches!(found, Some(RecipientWarning::Lookalike(_))), is_listed, "{effect}");
    }
}

#[test]
fn the_zero_address_gets_a_warning_even_if_it_is_listed() {
    let zero = Address::Ethereum([0; 20]);
    let listed = add(&book(&text(RULE)), vec![entry(zero)], NOW);
    let bitcoin = Address::parse("1111111111111111111114oLvT2").unwrap();
    for to in [zero, Address::from_bytes([0; 32]), bitcoin] {
        assert_eq!(warning(&listed, to, DUE), Some(RecipientWarning::ZeroAddress), "{to}");
    }
}

#[test]
fn an_unlisted_owner_off_the_curve_gets_a_warning() {
    let owner = Address::from_bytes(wallet_key());
    let account = token_accounts(owner, place(9)).next().unwrap();
    let empty = book(&text(RULE));
    assert_eq!(warning(&empty, owner, NOW), None);
    assert_eq!(warning(&empty, account, NOW), Some(RecipientWarning::OffCurve));
    assert_eq!(warning(&add(&empty, vec![entry(account)], NOW), account, DUE), None);

    // A raw token transfer names a token account, which is always off the curve.
    let raw = pay(account, 1);
    for (kind, warns) in [(Kind::Transfer, true), (Kind::SplTransfer, false)] {
        let payee = Payee::of_request(raw.intent(), [(kind, account)]).pop_first().unwrap();
        assert_eq!(known(&empty, account, NOW).warning(payee).is_some(), warns, "{kind}");
    }
}

#[test]
fn a_raw_token_transfer_that_opens_an_account_names_its_owner() {
    let (wallet, owner, mint) = (Address::from_bytes(wallet_key()), place(1), place(9));
    let to = associated_token_account(&owner, &mint, TokenProgram::Token);
    let accounts =
        TokenTransfer { from: place(8), mint, to: to.unwrap(), authority: wallet, decimals: 6 };
    let instructions = [
        Instruction::open_token_account(wallet, owner, mint, TokenProgram::Token).unwrap(),
        Instruction::token_transfer(&accounts, 5),
    ];

    let intent = intent_of(message(&[], &instructions, 3), "svc:payout");
    let transaction = decoded(&intent, &root(wallet_key()));
    assert!(transaction.transfers.iter().all(|transfer| transfer.to != owner));
    assert_eq!(Vec::from_iter(Payee::token_owners(&transaction)), [Payee::of_transfer(owner)]);
}

#[test]
fn a_shared_prefix_and_letter_case_are_not_compared() {
    assert_eq!(appearance("0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed"), "5aadeae");
    assert_eq!(appearance("bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4"), "w504t3f");
    assert_eq!(lookalike_starts("0x5aAeb6"), ["0x5aa", "0x5aA", "0x5Aa", "0x5AA"]);
    assert_eq!(lookalike_starts("bc1qw508d6"), ["bc1qw50", "bc1pw50"]);

    let parts = |address, other| {
        let marked = MarkedAddress::new(address, other);
        [marked.start, marked.difference, marked.end]
    };
    assert_eq!(parts("0xAb1c2Ef", "0xaB3c4eF"), ["0xAb", "1c2", "Ef"]);
    assert_eq!(parts("AbcdEf", "ABcEf"), ["A", "bcd", "Ef"]);
}

/// Seven hexadecimal digits are compared, so 100,000 of 2^28 recipients resemble a listed address.
#[test]
fn few_ordinary_recipients_resemble_one_of_100_000_addresses() {
    let random = |number: u32| {
        let hash = Sha256::digest(number.to_be_bytes());
        appearance(&format!("0x{}", hex::encode(&hash[..20])))
    };
    let listed = std::collections::HashSet::<String>::from_iter((0..100_000).map(random));
    let warned = (100_000..120_000).filter(|number| listed.contains(&random(*number))).count();
    assert!(warned < 20, "{warned} of 20,000");
}
