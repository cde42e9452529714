//! Tests of transfers in the store: attempts, rounds, reports, polls and archiving.

use std::{collections::BTreeSet, sync::Arc};

use coordinator::{
    ids::TransferId,
    state::{Event, State},
    store::{
        Case, Decided, Decision, Judge, Move, NewRequest, Reach, Release, RequestId, Store,
        StoreError,
        lists::Query,
        search::{Indexed, KeyFinder, PaymentStatus, Search},
        transfers::{PageBounds, TransferFilter, TransferStore},
    },
    transfer_machine::{
        ClosingOutcome, NewReport,
        TransferState::{self, Final, Included, Sent, Signed},
    },
};
use ed25519_dalek::SigningKey;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Chain},
    intent::{Intent, SignedIntent},
    payload::{
        Attempt, Claim, Observation, RetryIntent, RoundEnd, RoundKey, SignedObservation,
        TransferIntent,
    },
    transaction_hash::transaction_hash,
};
use quorate_proto::{
    books::RowKind,
    v1::{self, Quote, QuoteQuery},
};

use super::{Backend, approve, books, judgement, reason, wait};

pub(super) mod closing;
mod migration;

const ALL: PageBounds = PageBounds { after: None, limit: 100, bytes: usize::MAX };
const NOW: u64 = 1_000;

fn sign(initiator: &str, key: &str, raw_tx: Vec<u8>) -> SignedIntent {
    let intent = Intent {
        cluster_id: "c-test".into(),
        key_id: [1; 32],
        wallet: "hot".into(),
        chain: "solana:devnet".into(),
        raw_tx,
        initiator: initiator.into(),
        idempotency_key: key.into(),
        created_ms: 1,
        expires_ms: 1_000_000,
        note: String::new(),
    };
    SignedIntent::sign(intent, &SigningKey::from_bytes(&[3; 32])).expect("signs")
}

/// Returns a retry of round 0 that names the conflict key 1.
fn first_retry(transfer: &SignedIntent) -> RetryIntent {
    RetryIntent::new(transfer.clone(), 0, RoundKey::Transaction { id: [1; 32], raw: vec![1] })
}

fn id_of(signed: &SignedIntent) -> RequestId {
    RequestId::from_bytes(signed.digest())
}

fn ready() -> Judge {
    Arc::new(|_: &Case<'_>| judgement(Decision::Wait(Vec::new(), v1::Needs::default())))
}

fn deny(code: &'static str) -> Judge {
    Arc::new(move |_: &Case<'_>| judgement(Decision::Deny(vec![reason(code)])))
}

fn codes(decided: &Decided) -> Vec<&str> {
    decided.record.status.reasons.iter().map(|reason| reason.code.as_str()).collect()
}

/// Returns a signed Solana transaction, whose hash is its signature.
fn signed_tx(byte: u8) -> Vec<u8> {
    [&[1][..], &[byte; 64], b"message"].concat()
}

struct Stores {
    requests: Arc<Store>,
    transfers: TransferStore,
}

impl Stores {
    fn open(backend: &dyn Backend) -> Self {
        let (requests, transfers) = backend.open_with_transfers();
        Self { requests, transfers }
    }

    async fn submit(&self, signed: &SignedIntent, judge: Judge) -> Decided {
        let intent = signed.intent();
        let new = NewRequest {
            id: id_of(signed),
            initiator: intent.initiator.clone(),
            idempotency_key: intent.idempotency_key.clone(),
            wallet: intent.wallet.clone(),
            signed_intent: signed.encode().into(),
            transaction: signed.digest(),
            expires_ms: intent.expires_ms,
            ..super::new(0)
        };
        self.transfers.submit(new, "5 SOL".into(), judge, NOW).await.expect("stored")
    }

    async fn transfer(&self, key: &str) -> SignedIntent {
        let payment = TransferIntent {
            asset: Asset::Native,
            amount: Amount::from_u64(5),
            stated_amount: String::new(),
            recipient: Address::from_bytes([9; 32]),
            memo: String::new(),
            fee_cap: None,
            authorization: Vec::new(),
        };
        let signed = sign("payout", key, payment.encode());
        self.submit(&signed, ready()).await;
        assert_eq!(self.state(&signed).await.0, TransferState::Waiting);
        self.transfers.confirm_announcement(TransferId::of(&signed), NOW).await.expect("stored");
        signed
    }

    /// Stores closing commitments that the engine has verified.
    async fn close(&self, transfer: &SignedIntent) {
        let commitments = [(1, vec![1].into()), (2, vec![2].into())].into();
        let outcome = ClosingOutcome::Closed { commitments, is_observed: false };
        self.transfers
            .record_closing(TransferId::of(transfer), outcome, NOW)
            .await
            .expect("stored");
    }

    /// Builds an attempt in the current round of each transfer.
    async fn attempt(
        &self,
        transfers: &[&SignedIntent],
        conflict_key: u8,
        name: &str,
    ) -> SignedIntent {
        let mut claims = Vec::new();
        for transfer in transfers {
            let stored = self.transfers.transfer(id_of(transfer)).await.expect("read");
            let ended = stored.round_ends().map(|end| RoundEnd::decode(end).expect("decodes"));
            let (transfer, conflict_key) = ((*transfer).clone(), [conflict_key; 32]);
            claims.push(Claim { transfer, conflict_key, ended: ended.collect() });
        }
        sign("relayer", name, Attempt { transaction: vec![1, 2, 3], number: 0, claims }.encode())
    }

    /// Submits and releases an attempt, and returns its transaction hash.
    async fn pay(&self, transfers: &[&SignedIntent], conflict_key: u8, byte: u8) -> String {
        let attempt = self.attempt(transfers, conflict_key, &format!("attempt-{byte}")).await;
        let decided = self.submit(&attempt, approve(5)).await;
        assert_eq!(decided.record.state, State::Signing, "{:?}", codes(&decided));
        self.release(&attempt, byte).await;
        let stored = self.transfers.transfer(id_of(transfers[0])).await.expect("read");
        stored.transaction_hash().expect("a hash").to_owned()
    }

    async fn release(&self, request: &SignedIntent, byte: u8) {
        let release = Release {
            signed_tx: signed_tx(byte).into(),
            ..super::release(0).release.expect("a release")
        };
        let step = Move { release: Some(release), ..Move::plain(Event::Release, NOW) };
        self.requests.advance(id_of(request), step).await.expect("stored");
    }

    /// Returns whether the report was accepted.
    async fn report(
        &self,
        transfer: &SignedIntent,
        issued_ms: u64,
        outcome: &str,
        hash: &str,
    ) -> bool {
        let stored = self.transfers.transfer(id_of(transfer)).await.expect("read");
        let part = v1::ChainReport {
            transfer_id: transfer.digest().to_vec().into(),
            round: stored.round().into(),
            outcome: outcome.into(),
            transaction_hash: hash.into(),
            ..Default::default()
        };
        let report = NewReport { issued_ms, transfers: vec![part], ..relayer_report() };
        self.transfers.report(report, NOW).await.expect("stored").is_empty()
    }

    /// Stores an observation; two end a round.
    async fn observe(&self, transfer: &SignedIntent, observer: &str, round: u8, key: u8) -> bool {
        let (observer, transfer) = (observer.into(), transfer.digest());
        let observation =
            Observation { observer, transfer, round, conflict_key: [key; 32], block: 7 };
        let signed = SignedObservation { observation, signature: [0; 64] };
        self.transfers.observe(signed, |_| true, |all| all.len() >= 2, NOW).await.expect("stored")
    }

    async fn step(&self, signed: &SignedIntent, event: Event) -> Result<State, StoreError> {
        let moved = self.requests.advance(id_of(signed), Move::plain(event, NOW)).await;
        moved.map(|record| record.state)
    }

    async fn state(&self, transfer: &SignedIntent) -> (TransferState, State) {
        let stored = self.transfers.transfer(id_of(transfer)).await.expect("read");
        (stored.state, stored.request.state)
    }

    async fn payment_events(&self, transfer: &SignedIntent) -> Vec<String> {
        let events = self.requests.events(0, 1_000).await.expect("read").into_iter();
        let own = events.filter(|event| event.request == Some(id_of(transfer)));
        own.filter_map(|event| Some(event.kind.strip_prefix("payment-")?.to_owned())).collect()
    }
}

fn relayer_report() -> NewReport {
    NewReport { relayer: "relayer".into(), wallets: hot(), ..NewReport::default() }
}

fn hot() -> BTreeSet<String> {
    ["hot".to_owned()].into()
}

pub(super) async fn only_a_reserved_attempt_fixes_the_conflict_key(backend: &dyn Backend) {
    let stores = Stores::open(backend);
    let transfer = stores.transfer("a").await;
    let first = stores.attempt(&[&transfer], 1, "first").await;
    for judge in [wait(), deny("limit")] {
        let refused = stores.submit(&first, judge).await;
        assert_eq!((refused.record.state, refused.changed), (State::Denied, false));
        assert_eq!(stores.requests.request(id_of(&first)).await, Err(StoreError::NotFound));
    }
    stores.pay(&[&transfer], 2, 1).await;
    assert_eq!(codes(&stores.submit(&first, approve(5)).await), ["conflict_key_fixed"]);

    // One stopped transfer refuses the whole batch, and fixes no key of the others.
    let (open, cancelled) = (stores.transfer("b").await, stores.transfer("c").await);
    assert_eq!(stores.step(&cancelled, Event::Cancel).await, Ok(State::Announced));
    let batch = stores.attempt(&[&open, &cancelled], 3, "batch").await;
    assert_eq!(codes(&stores.submit(&batch, approve(10)).await), ["transfer_closed"]);
    stores.pay(&[&open], 4, 2).await;

    let heads = stores.transfers.queue_heads(NOW).await.expect("read");
    assert_eq!(heads["hot"].id, TransferId::of(&transfer), "the oldest unmined transfer");
}

pub(super) async fn a_transfer_that_may_be_signed_never_invites_a_refund(backend: &dyn Backend) {
    let stores = Stores::open(backend);
    let (expired, rejected) = (stores.transfer("a").await, stores.transfer("b").await);
    let cancelled = stores.transfer("d").await;
    let hash = stores.pay(&[&expired, &rejected, &cancelled], 1, 1).await;
    assert_eq!(stores.step(&cancelled, Event::Cancel).await, Ok(State::Released));
    assert_eq!(stores.step(&expired, Event::Expire).await, Ok(State::Released));
    let denied = stores.requests.decide(id_of(&rejected), None, deny("rejected"), Reach::Sign, NOW);
    denied.await.expect("stored");
    for transfer in [&expired, &rejected, &cancelled] {
        // Only a dishonest node could have completed this quorum.
        stores.close(transfer).await;
        assert_eq!(stores.state(transfer).await, (Signed, State::Released));
        let bump = stores.attempt(&[transfer], 1, "bump").await;
        assert_eq!(codes(&stores.submit(&bump, approve(5)).await), ["transfer_closed"]);
        assert!(stores.report(transfer, 1, "final", &hash).await);
        assert_eq!(stores.payment_events(transfer).await, ["signed", "sent", "final"]);
    }

    // An attempt that is being signed holds the closing back, and a failed one leaves it to the nodes.
    let transfer = stores.transfer("c").await;
    let attempt = stores.attempt(&[&transfer], 2, "lost").await;
    stores.submit(&attempt, approve(5)).await;
    stores.step(&transfer, Event::Expire).await.expect("stored");
    stores.close(&transfer).await;
    assert_eq!(stores.step(&attempt, Event::Fail).await, Ok(State::Failed));
    assert_eq!(stores.transfers.due_closings(NOW, 9).await, Ok(vec![TransferId::of(&transfer)]));
    stores.close(&transfer).await;
    assert_eq!(stores.state(&transfer).await, (TransferState::Void, State::Expired));
    assert_eq!(stores.payment_events(&transfer).await, ["void"]);
}

pub(super) async fn reports_may_come_late_twice_and_out_of_order(backend: &dyn Backend) {
    let stores = Stores::open(backend);
    let (transfer, other) = (stores.transfer("a").await, stores.transfer("b").await);
    assert!(!stores.report(&transfer, 1, "unpaid", "").await, "nothing is signed");
    let foreign = stores.pay(&[&other], 2, 9).await;
    let first = stores.pay(&[&transfer], 1, 1).await;
    let second = stores.pay(&[&transfer], 1, 2).await;
    for (issued_ms, outcome, hash, is_accepted, state) in [
        (10, "final", &foreign, false, Signed),
        (20, "sent", &second, true, Sent),
        (30, "included", &first, true, Included),
        (20, "sent", &second, false, Included),
        (30, "included", &first, true, Included),
        (50, "included", &first, true, Included),
        (40, "sent", &second, false, Included),
        (60, "blocked", &String::new(), true, Included),
        (70, "sent", &second, true, Sent),
        (70, "final", &first, true, Final),
        (90, "unpaid", &String::new(), false, Final),
    ] {
        assert_eq!(
            stores.report(&transfer, issued_ms, outcome, hash).await,
            is_accepted,
            "{issued_ms}"
        );
        assert_eq!(stores.state(&transfer).await.0, state, "{issued_ms} {outcome}");
    }
    let stored = stores.transfers.transfer(id_of(&transfer)).await.expect("read");
    assert_eq!((stored.transaction_hash(), stored.request.state), (Some(&*first), State::Released));
    assert_eq!(
        stores.payment_events(&transfer).await,
        ["signed", "replaced", "sent", "sent", "final"]
    );

    for (issued_ms, wallet, amount) in
        [(20, "hot", "7"), (10, "hot", "5"), (10, "hot/3", "2"), (10, "hot/4", "0")]
    {
        let balance = v1::Balance {
            wallet: wallet.into(),
            asset: "native".into(),
            amount: amount.into(),
            ..Default::default()
        };
        let report = NewReport { issued_ms, balances: vec![balance], ..relayer_report() };
        stores.transfers.report(report, NOW).await.expect("stored");
    }
    for (wallet, expected) in
        [(None, &["hot 7"][..]), (Some("hot".to_owned()), &["hot 7", "hot/3 2"])]
    {
        let balances = stores.transfers.balances(wallet).await.expect("read").into_iter();
        assert_eq!(
            balances.map(|it| format!("{} {}", it.wallet, it.amount)).collect::<Vec<_>>(),
            expected
        );
    }
}

pub(super) async fn a_quote_is_stored_only_if_it_is_wanted_and_newer(backend: &dyn Backend) {
    let store = Stores::open(backend).transfers;
    let query = |wallet: &str| QuoteQuery { wallet: wallet.into(), asset: "native".into() };
    let report = async |wallet: &str, issued_ms: u64, now_ms| {
        let QuoteQuery { wallet, asset } = query(wallet);
        let quote = Quote { wallet, asset, fee: issued_ms.to_string(), ..Quote::default() };
        let report = NewReport { issued_ms, quotes: vec![quote], ..relayer_report() };
        store.report(report, now_ms).await.expect("stored");
    };
    let fee = async |wallet, now_ms| {
        store.quote(query(wallet), now_ms).await.expect("read").quote.map(|it| it.fee)
    };
    let wanted = async |now_ms| store.wanted_quotes(hot(), now_ms).await.expect("read");

    report("hot/3", 1, NOW).await;
    assert_eq!([fee("hot/3", NOW).await, fee("cold", NOW).await], [None, None]);
    assert_eq!(wanted(NOW).await, [query("hot/3")]);
    for (wallet, issued_ms) in [("hot/3", 20), ("hot/3", 10), ("cold", 30)] {
        report(wallet, issued_ms, NOW).await;
    }
    assert_eq!([fee("hot/3", NOW).await, fee("cold", NOW).await], [Some("20".into()), None]);
    assert_eq!(wanted(NOW).await, []);

    // An older quote is still returned, and a newer one is wanted for as long as callers ask.
    assert_eq!(fee("hot/3", NOW + 1_000).await, Some("20".into()));
    assert_eq!([wanted(NOW + 1_000).await.len(), wanted(NOW + 31_000).await.len()], [1, 0]);
    assert_eq!(fee("hot/3", NOW + 31_000).await, None);
    assert_eq!(wanted(NOW + 31_000).await, [query("hot/3")]);

    // A quote that arrived while the clock was ahead is outdated once that is corrected.
    report("hot/3", 40, NOW + 3_000_000).await;
    assert_eq!(fee("hot/3", NOW + 32_000).await, None);
    assert_eq!(wanted(NOW + 32_000).await, [query("hot/3")]);
}

pub(super) async fn a_transfer_fails_only_when_it_can_no_longer_be_paid(backend: &dyn Backend) {
    let stores = Stores::open(backend);
    let transfer = stores.transfer("a").await;
    stores.pay(&[&transfer], 1, 1).await;
    let outdated = stores.attempt(&[&transfer], 1, "outdated").await;
    assert!(stores.report(&transfer, 1, "unpaid", "").await);
    assert!(!stores.observe(&transfer, "one", 0, 2).await, "another conflict key");
    for _ in 0..2 {
        assert!(stores.observe(&transfer, "one", 0, 1).await);
        assert_eq!(stores.state(&transfer).await.0, TransferState::Unknown);
    }
    assert!(stores.observe(&transfer, "two", 0, 1).await);
    assert_eq!(stores.state(&transfer).await.0, TransferState::Approved);
    assert_eq!(codes(&stores.submit(&outdated, approve(5)).await), ["wrong_round"]);
    assert_eq!(stores.step(&transfer, Event::Cancel).await, Ok(State::Announced));

    // A new policy replaces both observers before the nodes have closed it.
    let (observer, id) = ("three".into(), transfer.digest());
    let observation =
        Observation { observer, transfer: id, round: 0, conflict_key: [1; 32], block: 8 };
    let renewed = SignedObservation { observation, signature: [0; 64] };
    let is_valid = |it: &SignedObservation| it.observation.observer == "three";
    let stored = stores.transfers.observe(renewed.clone(), is_valid, |all| !all.is_empty(), NOW);
    assert_eq!(stored.await, Ok(true));
    let record = stores.transfers.transfer(id_of(&transfer)).await.expect("read");
    let ends = Vec::from_iter(record.round_ends().map(|end| RoundEnd::decode(end)));
    assert_eq!(ends, [Ok(RoundEnd::Observed(vec![renewed]))]);
    stores.close(&transfer).await;
    assert_eq!(stores.state(&transfer).await, (TransferState::Failed, State::Failed));
    assert_eq!(stores.payment_events(&transfer).await, ["signed", "unknown", "failed"]);

    // Waived rounds prove that nothing was signed, and there are only sixteen.
    let waived = stores.transfer("b").await;
    for round in 0..16 {
        assert_eq!(stores.state(&waived).await.0, TransferState::Approved);
        let stored =
            stores.transfers.waive_round(TransferId::of(&waived), round, vec![vec![1].into()], NOW);
        stored.await.expect("stored");
    }
    stores.close(&waived).await;
    assert_eq!(stores.state(&waived).await, (TransferState::Void, State::Denied));
}

pub(super) async fn a_retry_opens_a_round_but_proves_nothing(backend: &dyn Backend) {
    let stores = Stores::open(backend);
    let transfer = stores.transfer("a").await;
    let hash = stores.pay(&[&transfer], 1, 1).await;
    let retry = |name: &str| {
        let payload = first_retry(&transfer);
        sign("payout", name, payload.encode())
    };
    let round = async || stores.transfers.transfer(id_of(&transfer)).await.expect("read").round();
    assert_eq!(codes(&stores.submit(&retry("early"), ready()).await), ["wrong_round"]);
    assert!(stores.report(&transfer, 1, "unpaid", "").await);
    let other = RetryIntent::new(transfer.clone(), 0, RoundKey::Coin { txid: [9; 32], vout: 0 });
    let other = sign("payout", "other", other.encode());
    assert_eq!(codes(&stores.submit(&other, ready()).await), ["conflict_key_fixed"]);
    let unnamed = RetryIntent::unverified(transfer.clone(), 0, Vec::new());
    let unnamed = sign("payout", "unnamed", unnamed.encode());
    assert_eq!(codes(&stores.submit(&unnamed, ready()).await), ["conflict_key_fixed"]);

    stores.submit(&retry("withdrawn"), ready()).await;
    assert_eq!(round().await, 1);
    assert_eq!(stores.step(&retry("withdrawn"), Event::Cancel).await, Ok(State::Cancelled));
    assert_eq!((round().await, stores.state(&transfer).await.0), (0, TransferState::Unknown));

    let used = retry("used");
    stores.submit(&used, wait()).await;
    assert_eq!(codes(&stores.submit(&retry("second"), wait()).await), ["wrong_round"]);
    assert_eq!(round().await, 0);
    stores.requests.decide(id_of(&used), None, ready(), Reach::Sign, NOW).await.expect("stored");
    assert_eq!((round().await, stores.state(&transfer).await.0), (1, TransferState::Approved));

    // The first round pays after all, which stops the second.
    assert!(stores.report(&transfer, 2, "included", &hash).await);
    let attempt = stores.attempt(&[&transfer], 2, "next").await;
    assert_eq!(codes(&stores.submit(&attempt, approve(5)).await), ["transfer_closed"]);
    assert!(stores.report(&transfer, 3, "sent", &hash).await);
    stores.pay(&[&transfer], 2, 2).await;
    assert!(stores.step(&used, Event::Cancel).await.is_err());

    // Observers confirm only the second round.
    for observer in ["one", "two"] {
        assert!(stores.observe(&transfer, observer, 1, 2).await);
    }
    assert_eq!(stores.step(&transfer, Event::Expire).await, Ok(State::Released));
    assert_eq!(stores.state(&transfer).await.0, TransferState::Unknown);
    assert_eq!(stores.requests.request(id_of(&used)).await.expect("read").state, State::Released);

    // They can still end the round that the retry ended.
    for observer in ["one", "two"] {
        assert_eq!(stores.transfers.due_closings(NOW, 9).await, Ok(Vec::new()));
        assert!(stores.observe(&transfer, observer, 0, 1).await);
    }
    stores.close(&transfer).await;
    assert_eq!(stores.state(&transfer).await.0, TransferState::Failed);
}

pub(super) async fn polls_miss_no_change_and_one_instance_has_the_lease(backend: &dyn Backend) {
    let stores = Stores::open(backend);
    let mut transfers = Vec::new();
    for number in 0..5 {
        transfers.push(stores.transfer(&format!("t-{number}")).await);
    }
    let poll = async |wallets, since, after| {
        let bounds = PageBounds { after, limit: 2, ..ALL };
        let page = stores.transfers.poll(wallets, since, bounds, NOW).await.expect("read");
        let keys = page.transfers.iter().map(|it| it.request.status.idempotency_key.clone());
        (keys.collect::<Vec<_>>().join(" "), page.next, page.as_of)
    };
    let (first, next, as_of) = poll(hot(), 0, None).await;
    // These changes have the same time as the submissions.
    stores.pay(&[&transfers[3]], 1, 1).await;
    stores.step(&transfers[0], Event::Cancel).await.expect("stored");
    stores.close(&transfers[0]).await;
    let (second, next, _) = poll(hot(), 0, next).await;
    let (third, next, _) = poll(hot(), 0, next).await;
    assert_eq!(([&*first, &*second, &*third], next), (["t-0 t-1", "t-2 t-3", "t-4"], None));
    let (changed, _, as_of) = poll(hot(), as_of, None).await;
    assert_eq!(changed, "t-3 t-0");
    assert_eq!(poll(hot(), as_of, None).await.0, "");
    assert_eq!(poll(hot(), 0, None).await.0, "t-1 t-2");
    assert_eq!(poll(["cold".to_owned()].into(), 0, None).await.0, "");

    for (instance, now_ms, is_held) in [
        ("a", 0, true),
        ("b", 0, false),
        ("a", 9_000, true),
        ("b", 12_000, false),
        ("b", 20_000, true),
        ("a", 20_000, false),
        // A lease that was renewed while the clock was ahead ends with its correction.
        ("b", 3_000_000, true),
        ("a", 30_000, true),
        ("b", 30_000, false),
    ] {
        let lease =
            stores.transfers.lease("relayer".into(), instance.into(), now_ms + 5_000, now_ms);
        assert_eq!(lease.await, Ok(is_held), "{instance} at {now_ms}");
    }
}

pub(super) async fn a_transfer_is_listed_once_and_archived_only_when_ended(backend: &dyn Backend) {
    let stores = Stores::open(backend);
    let (paid, open) = (stores.transfer("paid").await, stores.transfer("open").await);
    let first = stores.pay(&[&paid, &open], 1, 1).await;
    let second = stores.pay(&[&paid, &open], 1, 2).await;
    stores.transfer("other").await;
    assert!(stores.report(&paid, 1, "final", &second).await);
    stores.step(&open, Event::Expire).await.expect("stored");

    let listed = stores.requests.page(Query::default()).await.expect("read").requests;
    let listed: Vec<_> = listed.iter().map(|it| it.idempotency_key.as_str()).collect();
    assert_eq!(listed, ["other", "open", "paid"]);
    let keys: KeyFinder = Arc::new(|_| None);
    while stores.requests.index_payments(Arc::clone(&keys)).await != Ok(Indexed::All) {}
    for (text, expected) in
        [(None, &["other", "open", "paid"][..]), (Some(&first), &["open", "paid"])]
    {
        let mut search = Search::default();
        (search.text, search.limit) = (text.cloned(), 3);
        let found = stores.requests.search(search, BTreeSet::new()).await.expect("read");
        let keys: Vec<_> = found.payments.iter().map(|it| it.idempotency_key.as_str()).collect();
        assert_eq!((&keys[..], found.next), (expected, None));
        let own = found.payments.last().and_then(|payment| payment.own_version());
        assert_eq!(own.and_then(|it| it.transaction_hash.as_ref()), Some(&second));
    }
    let all = TransferFilter::default;
    let wallet = Some("hot".to_owned());
    for (filter, expected) in [
        (all(), "other open paid"),
        (TransferFilter { is_open: true, wallet: wallet.clone(), ..all() }, "other open"),
        (TransferFilter { state: Some(Final), ..all() }, "paid"),
        (TransferFilter { state: Some(Signed), wallet, ..all() }, "open"),
        (TransferFilter { wallet: Some("cold".into()), ..all() }, ""),
        (TransferFilter { transaction_hash: Some(first.clone()), ..all() }, "open paid"),
        // The index has no key, so it has decoded none of them.
        (TransferFilter { candidates: Some(Vec::new()), ..all() }, "other open paid"),
    ] {
        let page = stores.transfers.list(filter, ALL, NOW).await.expect("read");
        let keys = page.transfers.iter().map(|it| it.request.status.idempotency_key.as_str());
        assert_eq!(keys.collect::<Vec<_>>().join(" "), expected);
    }

    let archive = async || {
        let ended = stores.requests.ended(10_000, 100, usize::MAX).await.expect("read");
        stores.requests.archive(ended, 10_000).await.expect("stored")
    };
    assert_eq!([archive().await, archive().await], [1, 0]);
    let archived = stores.transfers.transfer(id_of(&paid)).await.map(drop);
    assert_eq!(archived, Err(StoreError::Archived { state: State::Released }));
    assert!(stores.report(&open, 1, "final", &second).await);
    assert_eq!([archive().await, archive().await], [1, 2]);
}

pub(super) async fn a_relayer_causes_a_bounded_number_of_events(backend: &dyn Backend) {
    let stores = Stores::open(backend);
    let transfer = stores.transfer("a").await;
    let hash = stores.pay(&[&transfer], 1, 1).await;
    for (issued_ms, outcome) in (1..=70).zip(["sent", "unpaid"].into_iter().cycle()) {
        assert!(stores.report(&transfer, issued_ms, outcome, &hash).await);
    }
    assert!(stores.report(&transfer, 71, "final", &hash).await);
    let events = stores.requests.events(0, 1_000).await.expect("read");
    assert_eq!(events.iter().filter(|event| event.kind == "transfer-report").count(), 64);
    let events = stores.payment_events(&transfer).await;
    assert_eq!(events[63..], ["sent", "unknown", "sent", "final"]);
}

pub(super) async fn observations_end_a_round_whose_retry_is_withdrawn(backend: &dyn Backend) {
    let stores = Stores::open(backend);
    let transfer = stores.transfer("a").await;
    stores.pay(&[&transfer], 1, 1).await;
    assert!(stores.report(&transfer, 1, "unpaid", "").await);
    let payload = first_retry(&transfer);
    let retry = sign("payout", "retry", payload.encode());
    stores.submit(&retry, ready()).await;
    for observer in ["one", "two"] {
        assert!(stores.observe(&transfer, observer, 0, 1).await);
    }
    assert_eq!(stores.step(&retry, Event::Cancel).await, Ok(State::Cancelled));
    stores.pay(&[&transfer], 2, 2).await;
    assert_eq!(stores.state(&transfer).await.0, Signed);
}

pub(super) async fn each_payment_is_listed_under_one_status(backend: &dyn Backend) {
    let stores = Stores::open(backend);
    let paid = stores.transfer("paid").await;
    let hash = stores.pay(&[&paid], 1, 1).await;
    assert!(stores.report(&paid, 1, "final", &hash).await);

    let stopped = stores.transfer("stopped").await;
    let hash = stores.pay(&[&stopped], 2, 2).await;
    assert!(stores.report(&stopped, 1, "sent", &hash).await);
    assert_eq!(stores.step(&stopped, Event::Expire).await, Ok(State::Released));
    stores.transfer("approved").await;
    let void = stores.transfer("void").await;
    stores.step(&void, Event::Expire).await.expect("stored");
    stores.close(&void).await;

    let cancellation = stores.attempt(&[], 2, "cancellation").await;
    for (request, byte) in [(sign("payout", "raw", vec![3; 80]), 3), (cancellation, 4)] {
        stores.submit(&request, approve(5)).await;
        stores.release(&request, byte).await;
    }
    let keys: KeyFinder = Arc::new(|_| None);
    while stores.requests.index_payments(Arc::clone(&keys)).await != Ok(Indexed::All) {}

    let mut listed = Vec::new();
    for status in PaymentStatus::ALL {
        let mut search = Search::default();
        search.status = Some(status);
        search.group_versions = true;
        let found = stores.requests.search(search, BTreeSet::new()).await.expect("read");
        for payment in found.payments {
            assert_eq!(payment.status, status);
            listed.push(format!("{}: {}", status.name, payment.idempotency_key));
        }
    }
    assert_eq!(
        listed,
        ["approved: approved", "signed: raw", "sent: stopped", "paid: paid", "expired: void"]
    );
}

pub(super) async fn a_raw_request_is_found_by_its_hash(backend: &dyn Backend) {
    let stores = Stores::open(backend);
    let keys: KeyFinder = Arc::new(|_| None);
    // The index sees one request before its release, and the other only afterwards.
    for (byte, is_indexed_early) in [(1, true), (2, false)] {
        let index = async || {
            while stores.requests.index_payments(Arc::clone(&keys)).await != Ok(Indexed::All) {}
        };
        let request = sign("payout", &format!("raw-{byte}"), vec![byte; 80]);
        stores.submit(&request, approve(5)).await;
        if is_indexed_early {
            index().await;
        }
        stores.release(&request, byte).await;
        index().await;
        let chain = Chain::parse("solana:devnet").expect("a chain");
        let mut search = Search::default();
        (search.text, search.limit) = (transaction_hash(chain, &signed_tx(byte)), 3);
        let found = stores.requests.search(search, BTreeSet::new()).await.expect("read");
        assert_eq!(found.payments.iter().map(|it| it.id).collect::<Vec<_>>(), [id_of(&request)]);
    }
}

pub(super) async fn a_row_of_the_books_names_the_payments_of_its_recipient(backend: &dyn Backend) {
    let stores = Stores::open(backend);
    let mut transfers = Vec::new();
    for (key, recipient, amount) in [("a", 1, 5), ("b", 2, 5), ("c", 2, 6), ("d", 3, 5)] {
        let payment = TransferIntent {
            asset: Asset::Native,
            amount: Amount::from_u64(amount),
            stated_amount: String::new(),
            recipient: Address::from_bytes([recipient; 32]),
            memo: String::new(),
            fee_cap: None,
            authorization: Vec::new(),
        };
        let mut intent = sign("payout", key, payment.encode()).intent().clone();
        intent.note = format!("note {key}");
        let signed = SignedIntent::sign(intent, &SigningKey::from_bytes(&[3; 32])).expect("signs");
        stores.submit(&signed, ready()).await;
        stores.transfers.confirm_announcement(TransferId::of(&signed), NOW).await.expect("stored");
        transfers.push(signed);
    }
    let batch = stores.attempt(&Vec::from_iter(&transfers[..3]), 1, "batch").await;
    let single = stores.attempt(&[&transfers[3]], 2, "single").await;
    let raw = sign("payout", "raw", vec![1, 2, 3]);
    for request in [&batch, &single, &raw] {
        assert_eq!(stores.submit(request, approve(5)).await.record.state, State::Signing);
    }
    let cases = [
        (&batch, RowKind::Withdrawal, 1, -5, "a/note a"),
        (&batch, RowKind::Internal, 2, 6, "c/note c"),
        (&batch, RowKind::Withdrawal, 2, -11, "b/note b c/note c"),
        (&batch, RowKind::Withdrawal, 9, -5, ""),
        (&batch, RowKind::Fee, 1, -5, ""),
        (&single, RowKind::Fee, 9, -1, "d/note d"),
        (&raw, RowKind::Withdrawal, 9, -1, "raw/"),
        (&sign("payout", "unknown", vec![4]), RowKind::Withdrawal, 1, -5, ""),
    ];
    let rows = (0..).zip(&cases).map(|(seed, (request, kind, recipient, amount, _))| {
        let (mut row, to) = (books::row(seed), Address::from_bytes([*recipient; 32]).to_string());
        (row.kind, row.time_ms, row.amount) = (*kind, 0, books::amount(*amount));
        row.request_id = Some(id_of(request).to_string());
        *if *amount > 0 { &mut row.address } else { row.counterparty.insert(String::new()) } = to;
        row
    });
    let stored =
        stores.transfers.append_pages(books::book([rows.collect()]), Default::default(), NOW);
    stored.await.expect("stored").expect("accepted");
    let list = stores.transfers.book_rows(Default::default(), None, 100).await.expect("read");
    let found = list.rows.iter().rev().map(|listed| {
        let references = listed.references.iter().map(|it| format!("{}/{}", it.reference, it.note));
        references.collect::<Vec<_>>().join(" ")
    });
    assert_eq!(found.collect::<Vec<_>>(), cases.map(|case| case.4));
    let ids = [1, 2].map(|it| &list.rows[it].references[0]).map(|it| (it.id, it.is_transfer));
    assert_eq!(ids, [(id_of(&raw), false), (id_of(&transfers[3]), true)]);
}

pub(super) async fn final_transfers_after_the_last_booked_block_are_unbooked(
    backend: &dyn Backend,
) {
    let stores = Stores::open(backend);
    let unbooked = |wallet: &str, bounds| {
        stores.transfers.unbooked(wallet.into(), books::CHAIN.into(), bounds)
    };
    assert!(unbooked("hot", ALL).await.expect("read").is_none(), "there are no books yet");

    let appended = stores.transfers.append_pages(books::book([]), Default::default(), NOW);
    appended.await.expect("stored").expect("accepted");

    let reports = [
        ("final", books::BLOCK + 2),
        ("final", books::BLOCK),
        ("included", books::BLOCK + 1),
        ("final", books::BLOCK + 1),
    ];
    let mut ids = Vec::new();
    for (number, (outcome, block)) in (1..).zip(reports) {
        let transfer = stores.transfer(&format!("key-{number}")).await;
        let part = v1::ChainReport {
            transfer_id: transfer.digest().to_vec().into(),
            outcome: outcome.into(),
            transaction_hash: stores.pay(&[&transfer], number, number).await,
            block,
            ..Default::default()
        };
        let report = NewReport { issued_ms: 1, transfers: vec![part], ..relayer_report() };
        assert!(stores.transfers.report(report, NOW).await.expect("stored").is_empty());
        ids.push(TransferId::of(&transfer));
    }

    let mut after = None;
    for expected in [ids[3], ids[0]] {
        let bounds = PageBounds { after, limit: 1, ..ALL };
        let page = unbooked("hot", bounds).await.expect("read").expect("books");
        assert_eq!(Vec::from_iter(page.transfers.iter().map(|it| it.id())), [expected]);
        after = page.next;
    }
    assert_eq!(after, None);

    let other = unbooked("cold", ALL).await.expect("read").expect("books");
    assert!(other.transfers.is_empty());
}

/// Returns whether PostgreSQL accepts these statements.
fn psql(url: &str, sql: &str) -> bool {
    let ran = std::process::Command::new("psql").args([url, "-qc", sql]).output();
    ran.expect("psql").status.success()
}
