#![expect(clippy::arithmetic_side_effects, reason = "small numbers of a test")]

use std::assert_matches;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use quorate_clock::Now;
use quorate_core::id::{KeyId, NodeId};
use quorate_policy::amount::Amount;
use quorate_policy::chain::{Address, Asset, Chain};
use quorate_policy::conflict::ConflictKey;
use quorate_policy::id::WalletId;
use quorate_policy::ledger::{Debit, LedgerView, ScopeKey};
use quorate_policy::limit_counter::{CountedQuantity, LimitCounter, LimitDemand, LimitOutcome};
use quorate_policy::quota_holders::QuotaHolderHistory;
use quorate_policy::quota_share::QuotaShare;
use quorate_policy::time::Period;
use quorate_proto::link::ReservationProof;

use super::check::{LimitCheck, LimitRole};
use super::row::{LedgerRow, ProofScope, Reservation};
use super::{ENTRY_RETENTION, Ledger, RefundStatus};
use crate::codec::Writer;
use crate::id::RequestDigest;
use crate::legacy::convert_ledger_row;
use crate::limits::proofs::VerifiedProofs;
use crate::time::{NowExt as _, WallTime, WitnessedTime};

const DAY_MS: u64 = 86_400_000;

/// The start time, which is later than the length of any window.
const START_MS: u64 = 400 * DAY_MS;

const fn request(byte: u8) -> RequestDigest {
    RequestDigest::from_bytes([byte; 32])
}

fn debit(amount: u64) -> Debit {
    Debit {
        wallet: WalletId::parse("hot").unwrap(),
        chain: Chain::SolanaDevnet,
        destination: Some(Address::from_bytes([9; 32])),
        asset: Asset::Native,
        amount: Amount::from_u64(amount),
    }
}

fn demand(asked: u64, limit: u64) -> LimitDemand {
    let scope =
        ScopeKey::Wallet { wallet: WalletId::parse("hot").unwrap(), asset: Some(Asset::Native) };
    LimitDemand {
        meter: LimitCounter::new(&scope, Period::from_ms(DAY_MS), CountedQuantity::Amounts),
        name: "1d limit".to_owned(),
        asked: Amount::from_u64(asked),
        limit: Amount::from_u64(limit),
    }
}

fn units(amount: u64) -> QuotaShare {
    QuotaShare::of(Amount::from_u64(amount), 1)
}

/// Returns the reservation of half of `amount`, with a share that may be released.
fn signed(intent: u8, package: u8, at_ms: u64, amount: u64) -> Reservation {
    Reservation {
        intent: request(intent),
        number: 0,
        package: Some([package; 32]),
        reserved_at: WitnessedTime::from_ms(at_ms),
        expires_at: WallTime::from_ms(at_ms + 10),
        raw: [intent; 32],
        conflicts: vec![[package; 32], [0xee; 32]],
        version: [intent; 32],
        debits: vec![debit(amount)],
        divisor: 2,
        quota_shares: BTreeMap::new(),
        proof_scope: None,
    }
}

fn proof_scope(intent: u8, at_ms: u64, amount: u64) -> Reservation {
    Reservation {
        package: None,
        divisor: 0,
        quota_shares: BTreeMap::from([(demand(0, 0).meter, units(amount))]),
        proof_scope: Some(ProofScope {
            key: KeyId::from_bytes([7; 32]),
            position: (0, 0),
            members: BTreeSet::from([[1; 32], [2; 32]].map(NodeId::from_bytes)),
        }),
        ..signed(intent, 0, at_ms, amount)
    }
}

fn now(wall_ms: u64, witnessed_ms: u64) -> Now {
    Now::new(wall_ms, witnessed_ms)
}

fn three() -> QuotaHolderHistory {
    let mut holders = QuotaHolderHistory::default();
    holders.change(0, BTreeSet::from([1, 2, 3]));
    holders
}

/// Returns the check of node 1, which signs with node 2 and is shown no proofs. Of three holders, it
/// reserves two thirds of a payment.
fn limit_check<'a>(
    ledger: &'a Ledger,
    holders: &'a QuotaHolderHistory,
    intent: u8,
    now: Now,
) -> LimitCheck<'a> {
    static SIGNERS: LazyLock<BTreeSet<u16>> = LazyLock::new(|| BTreeSet::from([1, 2]));
    static NO_PROOFS: LazyLock<VerifiedProofs> = LazyLock::new(VerifiedProofs::default);
    LimitCheck {
        ledger,
        holders,
        own_index: 1,
        intent: request(intent),
        now,
        higher_threshold: 2,
        role: LimitRole::Signer { signers: &SIGNERS, proofs: &NO_PROOFS },
        is_attempt: false,
        shown_key_of: None,
        earlier: None,
        has_signed: false,
        reached_at: now.wall_time(),
    }
}

fn proof(node: u8, amount: u64) -> (u16, ReservationProof) {
    let proof = ReservationProof {
        intent: [1; 32],
        node_id: [node; 32],
        key_id: [7; 32],
        sharing: (0, 0),
        given_ms: 0,
        parts: vec![(demand(0, 0).meter.digest(), units(amount))],
        signature: [0; 64],
    };
    (node.into(), proof)
}

/// Returns the share of a payment of 90 that the first signer reserves, beside the holders 1 to 3;
/// `None` if no quota would let it sign. `proofs` has nodes and the amounts that they prove.
fn share_of_90(signers: [u16; 2], proofs: &[(u8, u64)]) -> Option<u64> {
    let ledger = Ledger::default();
    let holders = three();
    let valid = proofs.iter().map(|(node, amount)| proof(*node, *amount)).collect();
    let proofs = VerifiedProofs { valid, refusal: None };
    let limit_check = LimitCheck {
        own_index: signers[0],
        role: LimitRole::Signer { signers: &signers.into(), proofs: &proofs },
        ..limit_check(&ledger, &holders, 1, now(START_MS, START_MS))
    };
    (0..=90).find(|quota| fits(&limit_check, 90, 3 * quota))
}

fn fits(limit_check: &LimitCheck<'_>, asked: u64, limit: u64) -> bool {
    limit_check.weigh(&demand(asked, limit), &[]) == Some(LimitOutcome::Fits)
}

#[test]
fn every_row_has_one_encoding() {
    let mut both = proof_scope(1, 5, 9);
    both.package = Some([3; 32]);
    let rows = [
        LedgerRow::Reserved(signed(1, 2, 3, 4)),
        LedgerRow::Reserved(proof_scope(1, 3, 4)),
        LedgerRow::Reserved(both),
        LedgerRow::NonSigning { subject: request(1).into(), expires_at: WallTime::from_ms(5) },
        LedgerRow::Refunded { intent: request(1), number: 6 },
    ];
    let mut keys = BTreeSet::new();
    for row in rows {
        let bytes = row.encode();
        assert_eq!(LedgerRow::decode(&bytes).as_ref(), Ok(&row));
        assert_eq!(convert_ledger_row(&row.key(), &bytes, 9), None);
        assert!(keys.insert(row.key()));
        for end in 0..bytes.len() {
            assert!(LedgerRow::decode(&bytes[..end]).is_err());
        }
    }
}

#[test]
fn a_row_of_an_earlier_build_counts_as_the_share_of_one_signer() {
    // Encoded directly in that build's format: intent, package, times, raw transaction, conflicts,
    // debits.
    let address = Address::from_bytes([9; 32]).to_string();
    let debit = Writer::new()
        .bytes(b"hot")
        .bytes(b"solana:devnet")
        .bytes(address.as_bytes())
        .bytes(b"native")
        .fixed(&Amount::from_u64(90).to_be_bytes())
        .finish();
    let body = Writer::new()
        .fixed(&[1; 32])
        .fixed(&[2; 32])
        .u64(START_MS)
        .u64(START_MS + 10)
        .fixed(&[3; 32])
        .list(&[[4; 32]])
        .list(&[debit])
        .finish();
    let key = [[1; 32], [2; 32]].concat();
    let row = convert_ledger_row(&key, &body, 3).expect("an earlier format").unwrap();
    let mut ledger = Ledger::default();
    ledger.record(&row);
    assert!(ledger.released(&request(1), &[2; 32]));
    let steps = ledger.steps(&demand(0, 0).meter, WitnessedTime::from_ms(START_MS));
    let all = steps
        .iter()
        .fold(QuotaShare::ZERO, |all, (_, quota_share)| all.saturating_add(*quota_share));
    assert_eq!(all, units(30));
}

#[test]
fn a89_a_second_share_of_one_intent_moves_its_reservation_without_a_refund() {
    let mut ledger = Ledger::default();
    let holders = three();
    ledger.record(&LedgerRow::Reserved(signed(1, 1, START_MS, 40)));
    ledger.record(&LedgerRow::Reserved(signed(1, 2, START_MS + DAY_MS / 2, 40)));
    let later = now(START_MS + DAY_MS + DAY_MS / 4, START_MS + DAY_MS + DAY_MS / 4);
    // 20 of this node's 30 are reserved, and count from the second share on.
    let other = limit_check(&ledger, &holders, 2, later);
    assert!(fits(&other, 15, 90) && !fits(&other, 16, 90));
    // The request itself may go on.
    assert!(fits(&limit_check(&ledger, &holders, 1, later), 40, 90));
    assert!(ledger.released(&request(1), &[2; 32]) && !ledger.released(&request(1), &[3; 32]));
    assert_eq!(ledger.refund_status(&request(1)), RefundStatus::Stays);
    ledger.compact(WallTime::MAX, later.witnessed_time());
    assert!(!fits(&limit_check(&ledger, &holders, 2, later), 16, 90));
}

#[test]
fn signing_again_with_more_signers_reserves_no_less_on_future_limits() {
    let mut ledger = Ledger::default();
    assert_eq!(ledger.effective_divisor(&request(1), 3), 3);
    ledger.record(&LedgerRow::Reserved(signed(1, 1, START_MS, 60)));
    let divisor = ledger.effective_divisor(&request(1), 3);
    ledger.record(&LedgerRow::Reserved(Reservation { divisor, ..signed(1, 2, START_MS, 60) }));
    assert_eq!(ledger.reserved(&request(1), &demand(0, 0).meter), units(30));
    // A node that has since left the committee still counts what it signed.
    assert_eq!(ledger.effective_divisor(&request(1), 0), 2);
}

#[test]
fn a_reservation_proof_counts_only_if_it_states_the_whole_share() {
    assert_eq!(share_of_90([1, 2], &[]), Some(60));
    assert_eq!(share_of_90([1, 2], &[(3, 29)]), Some(60));
    assert_eq!(share_of_90([1, 2], &[(3, 30)]), Some(30));
    // A node counts once, whether it signs, proves or does both.
    assert_eq!(share_of_90([1, 2], &[(2, 90)]), Some(60));
    assert_eq!(share_of_90([1, 2], &[(3, 15), (3, 15)]), Some(60));
    assert_eq!(share_of_90([1, 2], &[(3, 90), (3, 90)]), Some(30));
}

#[test]
fn a_signer_reserves_nothing_if_the_proofs_alone_suffice() {
    assert_eq!(share_of_90([1, 2], &[(2, 60), (3, 60)]), Some(0));
    assert_eq!(share_of_90([1, 2], &[(2, 59), (3, 90)]), Some(30));
}

#[test]
fn only_quota_holders_count_among_the_signers() {
    assert_eq!(share_of_90([1, 4], &[]), None);
    assert_eq!(share_of_90([1, 4], &[(2, 59)]), None);
    assert_eq!(share_of_90([1, 4], &[(2, 60)]), Some(60));
    assert_eq!(share_of_90([4, 1], &[]), None);
    assert_eq!(share_of_90([4, 1], &[(2, 60)]), Some(0));
    assert_eq!(share_of_90([4, 5], &[(2, 30), (3, 30)]), None);
    assert_eq!(share_of_90([4, 5], &[(1, 30), (2, 30), (3, 30)]), Some(0));
}

#[test]
fn an_amount_of_zero_needs_no_holders() {
    let ledger = Ledger::default();
    let mut holders = QuotaHolderHistory::default();
    holders.change(0, BTreeSet::from([3, 4]));
    let limit_check = limit_check(&ledger, &holders, 1, now(START_MS, START_MS));
    assert!(fits(&limit_check, 0, 90) && !fits(&limit_check, 1, 90));
}

#[test]
fn a_reservation_without_a_share_can_be_refunded() {
    let mut ledger = Ledger::default();
    let holders = three();
    let at = now(START_MS, START_MS);
    ledger.record(&LedgerRow::Reserved(proof_scope(1, START_MS, 30)));
    assert_matches!(ledger.refund_status(&request(1)), RefundStatus::Refundable(_));
    assert!(!fits(&limit_check(&ledger, &holders, 2, at), 1, 90));
    assert!(limit_check(&ledger, &holders, 2, at).conflict(&[1; 32]).is_some());
    ledger.record(&LedgerRow::Refunded { intent: request(1), number: 1 });
    assert_eq!(ledger.refund_status(&request(1)), RefundStatus::Nothing);
    let other = limit_check(&ledger, &holders, 2, at);
    assert!(fits(&other, 45, 90) && other.conflict(&[1; 32]).is_none());
    assert_eq!(other.holder(&[0xee; 32], START_MS), None);
    // Not with two sharings: the members of one cannot commit for the other.
    let mut second = proof_scope(1, START_MS, 30);
    second.proof_scope.as_mut().unwrap().position = (1, 0);
    ledger.record(&LedgerRow::Reserved(proof_scope(1, START_MS, 30)));
    ledger.record(&LedgerRow::Reserved(second));
    assert_eq!(ledger.refund_status(&request(1)), RefundStatus::Stays);
}

#[test]
fn row_keys_stay_unique_after_a_refund() {
    let mut ledger = Ledger::default();
    let mut names = BTreeSet::new();
    for _ in 0..3 {
        let number = ledger.next_number(&request(1));
        let reserved = LedgerRow::Reserved(Reservation { number, ..proof_scope(1, START_MS, 30) });
        ledger.record(&reserved);
        let refunded =
            LedgerRow::Refunded { intent: request(1), number: ledger.next_number(&request(1)) };
        ledger.record(&refunded);
        assert!(names.insert(reserved.key()) && names.insert(refunded.key()));
    }
    ledger.compact(WallTime::MAX, WitnessedTime::from_ms(START_MS));
    assert!(ledger.last_row_numbers.is_empty());
}

#[test]
fn a96_a_request_holds_its_conflict_keys_until_it_expires() {
    let mut ledger = Ledger::default();
    let holders = three();
    ledger.record(&LedgerRow::Reserved(signed(1, 7, 1_000, 1)));
    let end = 1_010 + quorate_policy::conflict::MARGIN_MS;
    let holder = |ledger: &Ledger, intent: u8, now_ms: u64| {
        limit_check(ledger, &holders, intent, now(0, 0)).holder(&[7; 32], now_ms)
    };
    assert_eq!(holder(&ledger, 2, end - 1), Some([1; 32]));
    assert_eq!(holder(&ledger, 1, end - 1), None);
    assert_eq!(holder(&ledger, 2, end), None);
    // The next request holds it, even after the first is forgotten.
    ledger.record(&LedgerRow::Reserved(signed(2, 7, end, 1)));
    ledger.compact(WallTime::from_ms(1_010) + ENTRY_RETENTION, WitnessedTime::ZERO);
    assert_eq!(holder(&ledger, 3, end + 1), Some([2; 32]));
    ledger.compact(WallTime::from_ms(end + 10) + ENTRY_RETENTION, WitnessedTime::ZERO);
    assert!(ledger.conflict_holders.is_empty() && ledger.requests.is_empty());
}

#[test]
fn a90_a_wall_clock_set_ahead_frees_no_quota() {
    let mut ledger = Ledger::default();
    let holders = three();
    ledger.record(&LedgerRow::Reserved(signed(1, 1, START_MS, 60)));
    // The wall says that two days passed, the boot clock says one second.
    let ahead = now(START_MS + 2 * DAY_MS, START_MS + 1_000);
    assert!(!fits(&limit_check(&ledger, &holders, 2, ahead), 1, 90));
    let later = now(START_MS + 2 * DAY_MS, START_MS + 2 * DAY_MS);
    assert!(fits(&limit_check(&ledger, &holders, 2, later), 45, 90));
}

#[test]
fn a_new_or_restored_node_has_no_quota_for_one_window() {
    let mut ledger = Ledger::default();
    let mut holders = three();
    let one_more = |ledger: &Ledger, holders: &QuotaHolderHistory, at_ms: u64| {
        fits(&limit_check(ledger, holders, 2, now(at_ms, at_ms)), 1, 90)
    };
    assert!(one_more(&ledger, &holders, START_MS));
    ledger.mark_lost_before(WitnessedTime::from_ms(START_MS));
    // The step in which a window begins counts in full.
    let after = START_MS + DAY_MS + DAY_MS / 60;
    assert!(!one_more(&ledger, &holders, START_MS + DAY_MS - 1));
    assert!(one_more(&ledger, &holders, after));
    holders.change(after, BTreeSet::from([2, 3]));
    holders.change(after + 1, BTreeSet::from([1, 2, 3]));
    assert!(!one_more(&ledger, &holders, after + DAY_MS));
    assert!(one_more(&ledger, &holders, after + 1 + DAY_MS + DAY_MS / 60));
}

#[test]
fn an_overflowing_amount_exhausts_the_limit() {
    let mut ledger = Ledger::default();
    let holders = three();
    let at = now(START_MS, START_MS);
    let mut entry = signed(1, 1, START_MS, 0);
    entry.debits[0].amount = Amount::MAX;
    ledger.record(&LedgerRow::Reserved(entry));
    let other = limit_check(&ledger, &holders, 2, at);
    let mut endless = demand(1, 0);
    endless.limit = Amount::MAX;
    assert_matches!(other.weigh(&endless, &[]), Some(LimitOutcome::Exceeds { .. }));
}

#[test]
fn equal_bytes_are_duplicates_only_for_the_same_sender() {
    let mut ledger = Ledger::default();
    let holders = three();
    let at = now(START_MS, START_MS);
    let nonce = |sender: u8| ConflictKey::Nonce {
        chain: Chain::Ethereum(1),
        account: Address::Ethereum([sender; 20]),
        nonce: 0,
    };
    let rows =
        [(1, 7, vec![nonce(1).digest()]), (2, 7, vec![nonce(2).digest()]), (3, 8, Vec::new())];
    for (intent, raw, conflicts) in rows {
        ledger.record(&LedgerRow::Reserved(Reservation {
            raw: [raw; 32],
            conflicts,
            ..signed(intent, intent, START_MS, 1)
        }));
    }
    let view = limit_check(&ledger, &holders, 9, at);
    let duplicate = |raw: u8, sender: u8| view.duplicate(&[raw; 32], &[nonce(sender)]);
    assert_eq!(duplicate(7, 1), Some([1; 32]));
    assert_eq!(duplicate(7, 2), Some([2; 32]));
    assert_eq!(duplicate(7, 3), None);
    assert_eq!(duplicate(8, 3), Some([3; 32]), "the sender is unknown");
    assert!(view.conflict(&[7; 32]).is_some(), "a lookup without a nonce matches every sender");
    let own = limit_check(&ledger, &holders, 1, at);
    assert_eq!(own.duplicate(&[7; 32], &[nonce(1)]), None);
    assert_eq!(own.conflict(&[7; 32]), Some([2; 32]));

    ledger.record(&LedgerRow::Refunded { intent: request(1), number: 1 });
    let view = limit_check(&ledger, &holders, 9, at);
    assert_eq!(view.duplicate(&[7; 32], &[nonce(1)]), None);
    assert_eq!(view.duplicate(&[7; 32], &[nonce(2)]), Some([2; 32]));
}

#[test]
fn a_budget_share_is_stored_and_counts_after_a_restart_and_under_another_window() {
    let budget = |asked, days: u64| {
        let window = Period::from_ms(days * DAY_MS);
        let meter = LimitCounter::named("budget/daily/ETH", window, CountedQuantity::Amounts);
        LimitDemand { meter: meter.unwrap(), ..demand(asked, 90) }
    };
    let holders = three();
    let start = now(START_MS, START_MS);
    let mut ledger = Ledger::default();

    // The debit implies the share of the limit, and nothing implies that of the budget.
    let quota_shares = BTreeMap::from([(budget(40, 1).meter, units(20))]);
    let row = LedgerRow::Reserved(Reservation { quota_shares, ..signed(1, 1, START_MS, 40) });
    ledger.record(&LedgerRow::decode(&row.encode()).unwrap());

    let other = limit_check(&ledger, &holders, 2, start);
    for days in [1, 7] {
        assert_eq!(other.weigh(&budget(15, days), &[]), Some(LimitOutcome::Fits));
        assert_ne!(other.weigh(&budget(16, days), &[]), Some(LimitOutcome::Fits));
    }
}

#[test]
fn a_cancellation_of_a_reserved_attempt_needs_quota_only_for_its_excess() {
    let chain = Chain::Ethereum(1);
    let coin = |vout| ConflictKey::Outpoint { chain, txid: "ab".repeat(32), vout };
    let common = ConflictKey::synthetic(chain, &coin(0).digest());
    let attempt = Reservation {
        conflicts: [coin(0), coin(1), common].iter().map(ConflictKey::digest).collect(),
        ..signed(1, 1, START_MS, 40)
    };
    let mut ledger = Ledger::default();
    ledger.record(&LedgerRow::Reserved(attempt));
    ledger.record(&LedgerRow::Reserved(signed(2, 2, START_MS, 20)));

    // This node has reserved 20 for the attempt, which has expired, and 10 for another payment.
    let holders = three();
    let later = START_MS + DAY_MS / 2;
    let fits = |is_attempt, uses: &[ConflictKey], fee, limit| {
        let check =
            LimitCheck { is_attempt, ..limit_check(&ledger, &holders, 3, now(later, later)) };
        check.weigh(&demand(fee, limit), uses) == Some(LimitOutcome::Fits)
    };
    assert!(fits(true, &[coin(0)], 30, 90) && fits(true, &[coin(0)], 30, 3));
    assert!(!fits(true, &[coin(0)], 33, 90) && fits(true, &[coin(0)], 33, 96));
    // Neither another coin of the attempt nor a raw request ends all its versions.
    assert!(!fits(true, &[coin(1)], 3, 90) && !fits(false, &[coin(0)], 3, 90));
}
