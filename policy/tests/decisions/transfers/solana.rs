//! Transfers on Solana, and their markers.

use std::assert_matches;

use quorate_policy::evaluate::Explanation;
use quorate_policy::evaluate::explanation::explain_with;
use quorate_policy::payload::{RoundEnd, round_id};
use quorate_policy::solana::attempt::{SolanaOptions, SolanaToken, solana_attempt, solana_reclaim};
use quorate_policy::solana::build::{self, Instruction, NONCE_ACCOUNT_LAMPORTS};
use quorate_policy::solana::marker::{MARKER_LAMPORTS, Marker};
use quorate_policy::solana::{OPEN, TokenProgram, Version, associated_token_account};
use quorate_policy::transfers::rounds::bindings;

use super::*;

const CAP: u64 = 100_000;
const DAY: u64 = 24 * HOUR;
const OPTIONS: SolanaOptions =
    SolanaOptions { blockhash: [4; 32], unit_limit: 60_000, unit_price: 1 };

fn party(rules: &str) -> Party {
    let wallet = format!("kinds = ['transfer', 'spl_transfer']\nmax_fee = '{CAP}'");
    Party::new(&policy_text("solana:devnet", &wallet, rules), root(wallet_key()))
}

fn own() -> Address {
    Address::from_bytes(wallet_key())
}

fn attempt(party: &Party, transfer: &SignedIntent, raw: Vec<u8>, number: u8) -> SignedIntent {
    party.attempt(raw, number, vec![claim(transfer, round_id(&transfer.digest(), 0))])
}

/// Replaces the only occurrence of some bytes.
fn patched(raw: &[u8], from: &[u8], to: &[u8]) -> Vec<u8> {
    let at = raw.windows(from.len()).position(|window| window == from).unwrap();
    [&raw[..at], to, &raw[at + from.len()..]].concat()
}

#[test]
fn an_attempt_needs_exactly_the_marker_of_its_transfer() {
    assert_eq!(MARKER_LAMPORTS, solana_rent::Rent::default().minimum_balance(0));
    let party = party(ANYWHERE);
    let payment =
        TransferIntent { memo: "tag 7".to_owned(), ..payment(Asset::Native, SOL, place(1)) };
    let transfer = party.transfer(&payment, "1");
    let marker = Marker::of(&transfer);
    assert_eq!(Marker::from_seed(marker.seed().as_bytes()), Some(marker.clone()));
    let build =
        |marker, payment, options| solana_attempt(own(), marker, payment, None, options).unwrap();
    let good = build(&marker, &payment, OPTIONS);
    for (number, caps) in [(0, 1), (7, 8)] {
        let approved = party.approved(&attempt(&party, &transfer, good.clone(), number), &[]);
        assert_eq!(reserved_fee(&approved), caps * CAP + MARKER_LAMPORTS);
    }
    party.assert_denied(&attempt(&party, &transfer, good.clone(), 8), Code::Undecodable, "below 8");

    let unmarked = [
        Instruction::unit_limit(60_000),
        Instruction::unit_price(1),
        Instruction::transfer(own(), place(1), SOL),
        Instruction::memo("tag 7"),
    ];
    let nonced = [&[Instruction::advance_nonce(place(9), own())], &unmarked[..]].concat();
    let compile = |all| build::message(own(), all, [4; 32], Version::Legacy).unwrap();
    let other_memo = TransferIntent { memo: "tag 8".to_owned(), ..payment.clone() };
    let lamports = MARKER_LAMPORTS.to_le_bytes();
    let (next_round, of_other) =
        (Marker::legacy(&transfer, 1), Marker::of(&party.transfer(&payment, "2")));
    for (raw, words) in [
        (compile(&unmarked), "transfer's marker"),
        (compile(&nonced), "transfer's marker"),
        (build(&next_round, &payment, OPTIONS), "transfer's marker"),
        (build(&of_other, &payment, OPTIONS), "transfer's marker"),
        (patched(&good, &lamports, &[0; 8]), "reserved"),
        (
            patched(
                &good,
                &[&lamports[..], &[0; 9]].concat(),
                &[&lamports[..], &[0; 8], &[1]].concat(),
            ),
            "reserved",
        ),
        (build(&marker, &other_memo, OPTIONS), "memo"),
        (
            build(&marker, &payment, SolanaOptions { blockhash: OPEN, ..OPTIONS }),
            "recent blockhash",
        ),
        (build(&marker, &payment, SolanaOptions { unit_limit: 59_999, ..OPTIONS }), "at least"),
    ] {
        party.assert_denied(&attempt(&party, &transfer, raw, 0), Code::Undecodable, words);
    }

    // Each number binds one message, so the fees of failed attempts are bounded.
    let other = build(&marker, &payment, SolanaOptions { blockhash: [5; 32], ..OPTIONS });
    let conflicts = |number| {
        let [first, second] = [(good.clone(), 0), (other.clone(), number)]
            .map(|(raw, number)| bindings(attempt(&party, &transfer, raw, number).intent()));
        first.iter().any(|a| second.iter().any(|b| a.name == b.name && a.value != b.value))
    };
    assert!(conflicts(0) && !conflicts(1));
}

#[test]
fn tokens_go_to_the_recipients_associated_account_and_meet_its_rules() {
    let (owner, mint) = (place(1), place(60));
    let allow = format!("[[rule]]\nid = 'pay'\neffect = 'allow'\nmatch = {{ to = '{owner}' }}\n");
    let party = party(&allow);
    let payment = payment(Asset::SplMint([60; 32]), 5, owner);
    let transfer = party.transfer(&payment, "1");
    assert!(party.is_ready(&transfer, &[]));
    for program in [TokenProgram::Token, TokenProgram::Token2022] {
        let build = |payment| {
            let token = Some(SolanaToken { program, decimals: 6 });
            let raw = solana_attempt(own(), &Marker::of(&transfer), payment, token, OPTIONS);
            attempt(&party, &transfer, raw.unwrap(), 0)
        };
        let account = associated_token_account(&owner, &mint, program).unwrap();
        assert_eq!(party.approved(&build(&payment), &[]).debits()[0].destination, Some(account));
        for (decimals, is_paid) in [(6, true), (9, false)] {
            let asset = format!(
                "[[asset]]\nchain = 'solana:devnet'\nasset = '{}'\nname = 'T'\ndecimals = {decimals}",
                payment.asset
            );
            let verdict = self::party(&(allow.clone() + &asset)).decide(&build(&payment), &[]);
            assert_eq!(is_approved(&verdict), is_paid, "{verdict:?}");
        }
        let diverted = TransferIntent { recipient: place(2), ..payment.clone() };
        party.assert_denied(&build(&diverted), Code::Undecodable, "transfer's recipient");
        let deny =
            format!("{allow}[[rule]]\nid = 'no'\neffect = 'deny'\nmatch = {{ to = '{account}' }}");
        self::party(&deny).assert_denied(&build(&payment), Code::DeniedByRule, "");
    }
}

#[test]
fn only_the_relayer_uses_markers_and_reclaims_them_after_a_week() {
    let mut party = party(ANYWHERE);
    let payment = payment(Asset::Native, SOL, place(1));
    let marker = Marker::of(&party.transfer(&payment, "1"));
    let create = solana_attempt(own(), &marker, &payment, None, OPTIONS).unwrap();
    let reclaim = solana_reclaim(own(), core::slice::from_ref(&marker), OPTIONS).unwrap();
    let as_nonce = Instruction::create_nonce_account(own(), marker.seed(), NONCE_ACCOUNT_LAMPORTS);
    let as_nonce = build::message(own(), &as_nonce.unwrap(), [4; 32], Version::V0).unwrap();
    // The transfer expires at the first instant of the next day.
    party.now_ms = NOW + 9 * DAY;
    for (raw, code) in [
        (&create, Code::KindNotAllowed),
        (&reclaim, Code::KindNotAllowed),
        (&as_nonce, Code::Undecodable),
    ] {
        party.assert_denied(&submit(party.intent(raw.clone(), "svc:payout", "1")), code, "marker");
    }
    party.assert_denied(&party.attempt(create, 0, Vec::new()), Code::Undecodable, "only reclaim");
    let signed = party.attempt(reclaim, 0, Vec::new());
    party.approved(&signed, &[]);
    party.now_ms -= 1;
    party.assert_denied(&signed, Code::Undecodable, "cannot be reclaimed before");
}

#[test]
fn a_later_round_has_the_same_marker_except_in_old_receipts() {
    let party = party(ANYWHERE);
    let payment = payment(Asset::Native, SOL, place(1));
    let transfer = party.transfer(&payment, "1");
    let [shared, per_round] = [0, 1].map(|round| {
        let raw = solana_attempt(own(), &Marker::legacy(&transfer, round), &payment, None, OPTIONS);
        let ended = vec![RoundEnd::Waived(vec![vec![1]])];
        let claim = Claim { ended, ..claim(&transfer, round_id(&transfer.digest(), 1)) };
        party.attempt(raw.unwrap(), 0, vec![claim])
    });
    party.approved(&shared, &[]);
    party.assert_denied(&per_round, Code::Undecodable, "upgrade the relayer");
    for signed in [shared, per_round] {
        let facts = Facts {
            now_ms: party.now_ms,
            first_seen_ms: None,
            frozen: false,
            ledger: &party.ledger.view(signed.digest()),
            share_of_limit: Fraction::WHOLE,
        };
        let policy = (party.policy.document(), party.policy.hash());
        let receipt = explain_with(policy, &*party.keys, &signed, &[], &facts, &party.first_seen);
        assert_matches!(receipt, Explanation::WouldSign { .. });
    }
}
