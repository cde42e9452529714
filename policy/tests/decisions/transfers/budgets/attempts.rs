//! The charges of a relayer's attempts, which may pay several transfers.

use super::*;
use crate::chains::psbt::{Case as Psbt, unknown_party};
use crate::decisions::transfers::bitcoin;

/// One satoshi in 10^-18 BTC.
const SATOSHI: u64 = 10_000_000_000;
const PAYMENT: u64 = 1_000;

fn bitcoin_party(keys: &[&str]) -> Party {
    Party::new(&with_schema_3(&bitcoin::text(&budget(keys))), bitcoin::keys())
}

/// Returns transfers of [`PAYMENT`] satoshi by each initiator, and the attempt that pays them all.
fn batch(party: &Party, initiators: &[&str]) -> (Vec<SignedIntent>, SignedIntent) {
    let mut transfers = Vec::new();
    let mut outputs = Vec::new();
    for (seed, initiator) in (1..).zip(initiators) {
        let transfer = bitcoin::transfer(party, &unknown_party(seed), PAYMENT);
        let raw = transfer.intent().raw_tx.clone();
        transfers.push(submit(party.intent(raw, initiator, &seed.to_string())));
        outputs.push(bitcoin::output(unknown_party(seed), PAYMENT));
    }

    // The input has 100,000 satoshi, and the fee is 1,000.
    outputs.push(bitcoin::change(&[3, 1, 4], 99_000 - PAYMENT * initiators.len() as u64));
    let attempt = bitcoin::attempt(party, &Psbt { outputs, ..bitcoin::batch() }, &transfers);
    (transfers, attempt)
}

#[test]
fn a_batch_of_transfers_that_each_fit_is_weighed_as_their_sum() {
    let party = bitcoin_party(&["max = '0.00048 BTC'\nwindow = '24h'\n", ASK_RISK]);
    let (transfers, attempt) = batch(&party, &["alice"; 50]);
    assert!(transfers.iter().all(|transfer| party.is_ready(transfer, &[])));
    party.assert_denied(&attempt, Code::Limit, "has 0.00048 BTC left; this asks 0.0005 BTC");

    let approvals = [3, 49].map(|at| party.vote(&transfers[at], "dave", Decision::Approve));
    assert_eq!(denied(&party.decide(&attempt, &approvals[..1])), [Code::Limit]);
    let rest = charge("budget/daily/BTC", 48 * PAYMENT * SATOSHI);
    assert_eq!(party.charges(&attempt, &approvals), [rest]);
}

#[test]
fn a_batch_charges_the_initiator_of_each_transfer_and_not_the_relayer() {
    let bounds = "per = 'initiator'\neach = '0.00001 BTC'\ncount = 2\nwindow = '24h'\n";
    let party = bitcoin_party(&[bounds, ASK_RISK]);
    let (_, attempt) = batch(&party, &["alice", "bob", "alice"]);
    let counts = [
        charge("budget/daily/BTC/initiator/alice", 2),
        charge("budget/daily/BTC/initiator/bob", 1),
    ];
    assert_eq!(party.charges(&attempt, &[]), counts);

    let (_, attempt) = batch(&party, &["alice"; 3]);
    party.assert_denied(&attempt, Code::Limit, "has 2 payments left; this asks 3 payments");
}

#[test]
fn an_attempt_is_denied_without_approvals_and_waits_for_their_delay() {
    let above = ASK_RISK.edit("] }", "], delay = '30m' }");
    for bound in ["each = '0 BTC'\n", "max = '0 BTC'\nwindow = '24h'\n"] {
        let mut party = bitcoin_party(&[bound, &above]);
        let (transfers, attempt) = batch(&party, &["alice"]);
        party.assert_asks(&transfers[0], "budget daily");
        party.assert_denied(&attempt, Code::Limit, "budget daily");

        let approval = [party.vote(&transfers[0], "dave", Decision::Approve)];
        party.first_seen.insert(transfers[0].digest(), NOW - HOUR);
        party.first_seen.insert(time_key(&approval[0]), NOW - 30 * MINUTE + 1);
        assert_eq!(needs(&party.decide(&attempt, &approval)), [Code::Delay]);
        party.now_ms += 1;
        assert_eq!(party.charges(&attempt, &approval), []);
    }
}

#[test]
fn in_schema_4_an_attempt_waits_until_above_was_held_for_the_delay_of_a_rule() {
    let wait = "[[rule]]\nid = 'wait'\neffect = 'allow'\nmatch = {}\ndelay = '30m'\n";
    let text = bitcoin::text(&budget(&["each = '0 BTC'\n", ASK_RISK, wait]));
    let mut party = Party::new(&text.edit("schema = 1", "schema = 4"), bitcoin::keys());
    let (transfers, attempt) = batch(&party, &["alice"]);

    let approval = [party.vote(&transfers[0], "dave", Decision::Approve)];
    party.first_seen.insert(transfers[0].digest(), NOW - HOUR);
    party.first_seen.insert(time_key(&approval[0]), NOW - 30 * MINUTE + 1);
    assert_eq!(needs(&party.decide(&attempt, &approval)), [Code::Delay]);
    party.now_ms += 1;
    assert_eq!(party.charges(&attempt, &approval), []);
}

#[test]
fn a_ready_transfer_shows_the_end_of_the_delay_from_approval() {
    let above = ASK_RISK.edit("] }", "], delay = '30m' }");
    let mut party = bitcoin_party(&["each = '0 BTC'\n", &above]);
    let (transfers, _) = batch(&party, &["alice"]);
    let approval = [party.vote(&transfers[0], "dave", Decision::Approve)];
    party.first_seen.insert(transfers[0].digest(), NOW - HOUR);
    party.first_seen.insert(time_key(&approval[0]), NOW - 40 * MINUTE);

    let verdict = party.decide(&transfers[0], &approval);
    let Verdict::Needs(ready) = &verdict else { panic!("{verdict:?}") };
    assert_eq!((ready.reasons.len(), ready.not_before_ms), (0, NOW - 10 * MINUTE));
}

#[test]
fn an_approval_of_the_attempt_does_not_lift_the_budget_of_its_transfer() {
    let party = bitcoin_party(&["each = '0 BTC'\n", ASK_RISK]);
    let (_, attempt) = batch(&party, &["alice"]);
    let approval = [party.vote(&attempt, "dave", Decision::Approve)];
    assert_eq!(denied(&party.decide(&attempt, &approval)), [Code::Limit]);
}

#[test]
fn a_cancellation_is_charged_to_no_budget() {
    let party = bitcoin_party(&["count = 0\nwindow = '24h'\n"]);
    let outputs = vec![bitcoin::change(&[3], 99_000)];
    let cancellation = bitcoin::attempt(&party, &Psbt { outputs, ..bitcoin::batch() }, &[]);
    let approved = party.approved(&cancellation, &[]);
    assert!(approved.metered().iter().all(|demand| !demand.meter.is_budget()));
}
