//! Block lists and deny rules: every address that a request reaches, on every chain.

use std::assert_matches;

use alloy_consensus::{SignableTransaction as _, TxEip1559};
use alloy_primitives::{TxKind, keccak256};
use quorate_policy::chain::{Address, BitcoinAddress, BitcoinScript, Network};
use quorate_policy::document::restriction::{MAX_ADDRESSES, Restriction};
use quorate_policy::evaluate::{Code, Verdict};
use quorate_policy::intent::SignedIntent;
use quorate_policy::records::{RecordSet, RestrictionError};
use quorate_policy::solana::build::Instruction;
use quorate_policy::solana::{TokenProgram, associated_token_account};
use quorate_policy::transaction::Scheme;
use quorate_testkit::edit::EditText as _;
use serde_json::json;

use crate::chains::psbt;
use crate::decisions::restrictions::{SIEM, at, book, guardian, policy, restrict, restriction};
use crate::decisions::support::*;
use crate::decisions::{messages, solana};

const ALL: &str = "[[rule]]\nid = \"all\"\neffect = \"allow\"\nmatch = {}\n";

pub(crate) fn list(addresses: &[Address]) -> String {
    let lines: String = addresses.iter().map(|one| format!("{one}\n")).collect();
    format!(
        "[blocklist]\nname = \"sanctions\"\nsource = \"the ministry\"\ndate = \"2026-11-30\"\naddresses = '''\n{lines}'''"
    )
}

/// Returns the first reason of a denial by a block list or deny rule.
fn refusal(verdict: &Verdict) -> String {
    assert_eq!(denied(verdict)[0], Code::DeniedByRule);
    sentences(verdict).remove(0)
}

#[test]
fn a_refusal_names_address_list_source_and_date() {
    let open = book(&(document(ALL) + &guardian(SIEM)));
    let closed = restrict(&open, &list(&[place(2)]));
    let case = Case::new(policy(&closed));
    assert!(is_approved(&case.decide(&pay(place(1), 1), &[])));
    let among = message(&[(place(1), 1), (place(2), 1)], &[], 3);
    let said = refusal(&case.decide(&submit(intent_of(among, "svc:payout")), &[]));
    let expected = format!(
        "the destination {} is on block list sanctions (source \"the ministry\", dated 2026-11-30)",
        place(2)
    );
    assert!(said.starts_with(&expected), "{said}");
}

#[test]
fn blocking_a_solana_owner_blocks_its_token_accounts() {
    let open = book(&(solana::with_tokens(ALL) + &guardian(SIEM)));
    let closed = restrict(&open, &list(&[place(2), place(3)]));
    let case = Case::new(policy(&closed));
    for program in [TokenProgram::Token, TokenProgram::Token2022] {
        let to = |owner| solana::ask(&[solana::tokens(solana::account(owner, program))]);
        assert!(is_approved(&case.decide(&to(place(1)), &[])));
        let said = refusal(&case.decide(&to(place(3)), &[]));
        assert!(said.contains(&format!("its owner {}", place(3))), "{said}");
    }
}

/// Returns an owner's associated accounts for wrapped SOL.
fn wrapped(owner: Address) -> [Address; 2] {
    [
        ("So11111111111111111111111111111111111111112", TokenProgram::Token),
        ("9pan9bMn5HatX4EJdBwg9VgCa7Uz5HL8N1m5D3NdXejP", TokenProgram::Token2022),
    ]
    .map(|(mint, program)| {
        associated_token_account(&owner, &Address::read(mint).unwrap(), program).unwrap()
    })
}

/// Builds one policy for each way to block an address: block list, restriction and deny rule.
fn blocking_policies(text: &str, address: Address) -> [RecordSet; 3] {
    let text = text.to_owned() + &guardian(SIEM);
    let matches = format!("{{ to = ['{address}'] }}");
    [
        restrict(&book(&text), &list(&[address])),
        restrict(&book(&text), &format!("deny = {matches}")),
        book(&format!("{text}[[rule]]\nid = 'no'\neffect = 'deny'\nmatch = {matches}\n")),
    ]
}

#[test]
fn lamports_do_not_reach_a_blocked_owner_as_wrapped_sol() {
    let books = blocking_policies(&document(ALL), place(2));
    let me = Address::from_bytes(wallet_key());
    for (other, blocked) in wrapped(place(1)).into_iter().zip(wrapped(place(2))) {
        let withdrawal = solana::ask(&[Instruction::withdraw_nonce(place(50), blocked, me, 1)]);
        for book in &books {
            let case = Case::new(policy(book));
            assert!(is_approved(&case.decide(&pay(other, 1), &[])));
            refusal(&case.decide(&pay(blocked, 1), &[]));
            refusal(&case.decide(&withdrawal, &[]));
        }
        let said = refusal(&Case::new(policy(&books[0])).decide(&pay(blocked, 1), &[]));
        assert!(said.contains(&format!("its owner {}", place(2))), "{said}");
    }
}

#[test]
fn an_allow_rule_does_not_allow_wrapped_sol_but_its_conditions_apply() {
    let listed = address("desk", place(2), "2026-11-20T00:00:00Z");
    for to in [format!("['{}']", place(2)), "'allowlist'".to_owned()] {
        let rule = format!(
            "{listed}[[rule]]\nid = 'desk'\neffect = 'allow'\nmatch = {{ to = {to} }}\nrequire = [{{ group = 'risk', min = 1 }}]\n\
             limits = [{{ scope = 'destination', window = '1h', asset = 'native', max = '5' }}]\n"
        );
        let (alone, beside) =
            (installed(&document(&rule)), installed(&document(&(rule.clone() + ALL))));
        let decide = |policy, to, lamports| Case::new(policy).decide(&pay(to, lamports), &[]);
        for (other, own) in wrapped(place(1)).into_iter().zip(wrapped(place(2))) {
            assert_eq!(denied(&decide(&alone, own, 1)), [Code::NoRule]);
            assert_eq!(needs(&decide(&beside, own, 1)), [Code::ApprovalsMissing]);
            assert_eq!(denied(&decide(&beside, own, 6)), [Code::Limit]);
            assert!(is_approved(&decide(&beside, other, 6)));
        }
    }
}

#[test]
fn a_blocked_bitcoin_key_is_not_paid_at_its_other_address() {
    let chain = psbt::CHAIN.to_string();
    let text = document(ALL).edit("solana:devnet", &chain).edit("kinds =", "path = 'm/3'\nkinds =");
    let forms = [BitcoinScript::P2pkh, BitcoinScript::P2wpkh];
    for (blocked, paid) in [(forms[0], forms[1]), (forms[1], forms[0])] {
        let blocked = BitcoinAddress::new(Network::Regtest, blocked([2; 20]));
        for book in blocking_policies(&text, Address::Bitcoin(blocked)) {
            let decide = |hash| {
                let mut case = psbt::Case::new(Scheme::Bip340);
                case.outputs[0].script = paid(hash).to_script();
                let mut intent = intent_of(case.maps(2).write(), "svc:payout");
                intent.chain.clone_from(&chain);
                Case::new(policy(&book)).decide_with(&case.keys, &submit(intent), &[])
            };
            assert!(is_approved(&decide([1; 20])));
            refusal(&decide([2; 20]));
        }
    }
}

#[test]
fn addresses_inside_typed_data_are_checked() {
    let [contract, blocked, other] = [1, 2, 3].map(|byte| Address::Ethereum([byte; 20]));
    let rule = format!(
        "[[rule]]\nid = 'mail'\neffect = 'allow'\nmatch = {{ contract = '{contract}', type = 'Mail' }}\n"
    );
    let text = messages::text_with(messages::KINDS, &rule);
    let decide = |book: &RecordSet, to: Address| {
        let mail = messages::typed("mail", |data| {
            data["domain"]["verifyingContract"] = json!(contract.to_string());
            data["message"]["to"]["wallet"] = json!(to.to_string());
        });
        Case::new(policy(book)).decide_with(&keys(), &mail, &[])
    };
    for book in blocking_policies(&text, blocked) {
        assert!(is_approved(&decide(&book, other)));
        refusal(&decide(&book, blocked));
    }
    // A rule against burning tokens does not stop messages with an empty field.
    let zero = Address::Ethereum([0; 20]);
    assert!(is_approved(&decide(&blocking_policies(&text, zero)[2], zero)));
}

#[test]
fn recipients_spenders_and_contracts_count_on_ethereum_also_in_typed_data() {
    let (listed, other) = ([0xba; 20], [0x60; 20]);
    let call = |contract: [u8; 20], function: &str, argument: [u8; 20]| {
        let selector = keccak256(function);
        let input = [&selector[..4], &[0; 12], &argument, &[1; 32]].concat();
        let transaction = TxEip1559 {
            chain_id: 1,
            gas_limit: 50_000,
            max_fee_per_gas: 1,
            to: TxKind::Call(contract.into()),
            input: input.into(),
            ..TxEip1559::default()
        };
        messages::ask(transaction.encoded_for_signing(), function)
    };
    let mail = |contract: [u8; 20], to: [u8; 20]| {
        messages::typed("mail", |data| {
            data["domain"]["verifyingContract"] = json!(Address::Ethereum(contract).to_string());
            data["message"]["to"]["wallet"] = json!(Address::Ethereum(to).to_string());
        })
    };
    let rules = format!(
        "{ALL}[[rule]]\nid = \"mail\"\neffect = \"allow\"\nmatch = {{ contract = [\"{}\", \"{}\"], type = \"Mail\" }}\n{}",
        Address::Ethereum(listed),
        Address::Ethereum(other),
        guardian(SIEM)
    );
    let open = book(&messages::text_with(messages::KINDS, &rules));
    let closed = restrict(&open, &list(&[Address::Ethereum(listed)]));
    let decide =
        |book, intent: &SignedIntent| Case::new(policy(book)).decide_with(&keys(), intent, &[]);
    let (transfer, approve) = ("transfer(address,uint256)", "approve(address,uint256)");
    for (intent, role) in [
        (call(other, transfer, listed), "the destination"),
        (call(other, approve, listed), "the destination"),
        (call(listed, transfer, other), "the token"),
        (mail(listed, other), "the destination"),
        (mail(other, listed), "field to.wallet"),
    ] {
        assert!(is_approved(&decide(&open, &intent)), "{role}");
        let said = refusal(&decide(&closed, &intent));
        assert!(said.starts_with(role), "{said}");
    }
    assert!(is_approved(&decide(&closed, &mail(other, other))));
    assert!(is_approved(&decide(&closed, &call(other, transfer, other))));
}

#[test]
fn a_list_is_bounded_and_holds_addresses_only() {
    let numbered = |n: usize| {
        let mut bytes = [0xff; 32];
        bytes[24..].copy_from_slice(&(n as u64).to_be_bytes());
        Address::from_bytes(bytes)
    };
    let many: Vec<Address> = (0..=MAX_ADDRESSES).map(numbered).collect();
    let read = |measure: &str| Restriction::parse(&restriction(measure, SIEM).document);
    let one = list(&[place(1)]);
    for (measure, why) in [
        (list(&many), "1 to 10000 lines"),
        (list(&[]), "1 to 10000 lines"),
        (one.edit(&place(1).to_string(), "n/a"), "`n/a`"),
        (one.edit("2026-11-30", "2026-11-31"), "must be a day"),
    ] {
        let said = read(&measure).unwrap_err().to_string();
        assert!(said.contains(why), "{said}");
    }
    let open = book(&(document(ALL) + &guardian(SIEM)));
    let full = restrict(&open, &list(&many[1..]));
    let case = Case::new(policy(&full));
    assert!(is_approved(&case.decide(&pay(many[0], 1), &[])));
    refusal(&case.decide(&pay(many[MAX_ADDRESSES], 1), &[]));
    assert_matches!(
        full.with_restriction(&restriction(&one, SIEM), at(NOW)),
        Err(RestrictionError::Full { what: "listed Solana addresses", .. })
    );
}
