//! Transfers and their attempts, through frames and real stores. The simulator covers the rules for
//! conflict keys with hostile parties.

use prost::bytes::Bytes;
use quorate_audit::Kind;
use quorate_policy::amount::Amount;
use quorate_policy::approval::{Approval, Decision};
use quorate_policy::chain::{Address, Asset};
use quorate_policy::document::{Document, PolicyHash};
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::payload::{
    Attempt, Claim, RetryIntent, RoundEnd, RoundKey, TransferIntent, round_id,
};
use quorate_policy::reading::summary::Summary;
use quorate_policy::solana::attempt::{SolanaOptions, solana_attempt};
use quorate_policy::solana::marker::Marker;
use quorate_policy::statement::{SignedStatement, Statement};
use quorate_policy::transfers::closing::verify_closing;
use quorate_proto::cause::Cause;
use quorate_proto::convert::wallet_keys::PackageKeys;
use quorate_proto::frames;
use quorate_proto::non_signing::MAX_ATTEMPT_EVIDENCE;
use quorate_proto::v1::{
    self, Failure, FailureCode, coordinator_frame::Body as Call, node_frame::Body as Answer,
};
use quorate_proto::v1::{Close, NonSigningRoundCall, RoundEvidence, transfer_call};
use quorate_testkit::edit::EditText as _;
use signer_node::config::Unlock;
use signer_node::seal::{Owner, Secret};
use signer_node::store::{Change, Store, Table};

use crate::engine::cluster::*;
use crate::engine::reshare::Wish;

const RELAYER: &str = "relayer-1";

/// Returns a cluster with a relayer, and a rule with these further keys.
async fn with_rule(keys: &str) -> Cluster {
    let mut cluster = Cluster::new().await;
    cluster.generate("hot", "ed25519").await;
    cluster.install(&cluster.document(&[&relayer_rules(keys)]), &["erin", "frank"]).await;
    cluster
}

fn relayer_rules(keys: &str) -> String {
    let relayer = hex::encode(key(RELAYER).verifying_key().to_bytes());
    format!(
        r#"[[relayer]]
id = "{RELAYER}"
key = "{relayer}"
wallets = ["hot"]
[[rule]]
id = "pay"
effect = "allow"
match = {{ wallet = "hot", to = "allowlist", initiator = ["svc:payout"] }}
{keys}
"#
    )
}

impl Cluster {
    /// Returns a transfer with the idempotency key of [`Cluster::pay`] for this salt.
    fn transfer(&self, salt: u8) -> SignedIntent {
        let payload = TransferIntent {
            asset: Asset::Native,
            amount: Amount::from_u64(SOL),
            stated_amount: String::new(),
            recipient: place(9),
            memo: String::new(),
            fee_cap: None,
            authorization: Vec::new(),
        };
        let intent = Intent { raw_tx: payload.encode(), ..self.intent("hot", place(9), 1, salt) };
        SignedIntent::sign(intent, &key("svc:payout")).unwrap()
    }

    /// Returns the first attempt of the round after `ended`. The salt selects the blockhash.
    fn attempt(&self, transfer: &SignedIntent, ended: &[RoundEnd], salt: u8) -> SignedIntent {
        let round = u8::try_from(ended.len()).unwrap();
        let wallet = Address::from_bytes(self.keys["hot"].public_key().try_into().unwrap());
        let payment = TransferIntent::decode(&transfer.intent().raw_tx).unwrap();
        let options = SolanaOptions { blockhash: [salt; 32], unit_limit: 60_000, unit_price: 1 };
        let marker = Marker::of(transfer);
        let claim = Claim {
            transfer: transfer.clone(),
            conflict_key: round_id(&transfer.digest(), round),
            ended: ended.to_vec(),
        };
        let transaction = solana_attempt(wallet, &marker, &payment, None, options).unwrap();
        let intent = Intent {
            raw_tx: Attempt { transaction, number: 0, claims: vec![claim] }.encode(),
            initiator: RELAYER.to_owned(),
            expires_ms: self.now() + HOUR,
            ..self.intent("hot", place(9), 1, salt)
        };
        SignedIntent::sign(intent, &key(RELAYER)).unwrap()
    }

    /// Asks the first of some signers for its share, and presents only these acknowledgements.
    async fn first_share(
        &self,
        signers: [usize; 2],
        signed: &SignedIntent,
        receipts: &[Vec<u8>],
    ) -> Result<Answer, Failure> {
        let mut ascending = signers;
        ascending.sort_unstable();
        let mut request = self.request(&ascending, signed, &[]).await;
        request.receipts = receipts.iter().cloned().map(Bytes::from).collect();
        self.call(signers[0], Call::Sign(request)).await
    }

    async fn waive_transfer(
        &self,
        node: usize,
        transfer: &SignedIntent,
        round: Option<u8>,
    ) -> Result<Vec<u8>, Failure> {
        let signed = transfer.encode().into();
        let sharing = self.key_state(node, "hot").sharing;
        let call =
            match round {
                Some(round) => frames::Call::Transfer(transfer_call::Kind::NonSigningRound(
                    NonSigningRoundCall { signed_transfer: signed, round: round.into(), sharing },
                )),
                None => frames::Call::Body(Call::NonSigning(v1::NonSigningCall {
                    signed_intent: signed,
                    sharing,
                })),
            };
        match answer_of(&self.engine(node), call).await.unwrap() {
            frames::Answer::Body(Answer::NonSigning(answer)) => Ok(answer.waiver.to_vec()),
            frames::Answer::Refusal(failure, _) => Err(*failure),
            other => panic!("{other:?}"),
        }
    }

    async fn withdraw_transfer(
        &self,
        node: usize,
        transfer: &SignedIntent,
    ) -> Result<Answer, Failure> {
        let intent_digest = transfer.digest().to_vec().into();
        self.call(node, Call::Withdraw(v1::Withdraw { intent_digest, reason: String::new() })).await
    }
}

#[tokio::test]
async fn a96_an_attempt_needs_its_quorum_and_binds_its_transfer_durably() {
    let mut cluster = with_rule("acknowledgements = \"strict\"\ndelay = \"30m\"").await;
    let transfer = cluster.transfer(1);
    let mut receipts = Vec::new();
    for node in 0..2 {
        receipts.push(cluster.announce(node, &transfer).await.unwrap());
    }
    cluster.advance(31 * MINUTE);
    assert_eq!(code(cluster.first_share([0, 1], &transfer, &[]).await), FailureCode::NotYet);

    // The signers are a majority, which this rule does not accept.
    let attempt = cluster.attempt(&transfer, &[], 2);
    let refusal = cluster.first_share([0, 2], &attempt, &[]).await.unwrap_err();
    assert!(refusal.message.starts_with("2 of 3 quota holders"), "{refusal:?}");
    let third = [cluster.announce(1, &attempt).await.unwrap()];
    cluster.first_share([0, 2], &attempt, &third).await.unwrap();

    // Node 3 first sees the transfer in the attempt, so only the others' times end the delay.
    cluster.announce(2, &attempt).await.unwrap();
    let refusal = cluster.first_share([2, 0], &attempt, &third).await.unwrap_err();
    assert_eq!(refusal.message, "request is not ready to sign yet");
    receipts.extend(third);
    receipts.resize(MAX_ATTEMPT_EVIDENCE + 1, Vec::new());
    assert_eq!(
        code(cluster.first_share([2, 0], &attempt, &receipts).await),
        FailureCode::Malformed
    );
    cluster.first_share([2, 0], &attempt, &receipts[..MAX_ATTEMPT_EVIDENCE]).await.unwrap();

    let entries = cluster.recorded(2).await;
    let share = entries.iter().find(|entry| entry.kind == Kind::SHARE).unwrap();
    assert_eq!(share.details["transfers"][0]["transfer"], hex::encode(transfer.digest()));
    assert_eq!(share.details["transfers"][0]["round"], 0);

    cluster.restart(2).await;
    let (other_bytes, same_key) = (cluster.attempt(&transfer, &[], 3), cluster.pay(SOL, 1));
    assert_eq!(code(cluster.announce(2, &other_bytes).await), FailureCode::Conflict);
    assert_eq!(code(cluster.announce(2, &same_key).await), FailureCode::Conflict);
    cluster.withdraw_transfer(2, &transfer).await.unwrap();
    assert_eq!(code(cluster.announce(2, &attempt).await), FailureCode::Denied);
    for round in [None, Some(0)] {
        assert_eq!(code(cluster.waive_transfer(2, &transfer, round).await), FailureCode::Conflict);
    }

    let forged = SignedIntent::sign(cluster.transfer(4).intent().clone(), &key(RELAYER)).unwrap();
    let with_forged = cluster.attempt(&forged, &[], 5);
    assert_eq!(code(cluster.announce(0, &with_forged).await), FailureCode::NotAuthorised);
}

#[tokio::test]
async fn an_attempt_waits_for_the_delay_from_its_transfers_approval() {
    let mut cluster = Cluster::new().await;
    cluster.generate("hot", "ed25519").await;
    let rules = relayer_rules(
        "require = [{ group = 'treasury', min = 1 }]\ndelay = '30m'\ndelay_from = 'approval'",
    );
    let policy = cluster.document(&[&rules]).edit("schema = 1", "schema = 3");
    cluster.install(&policy, &["erin", "frank"]).await;
    let transfer = cluster.transfer(1);
    for node in 0..2 {
        cluster.announce(node, &transfer).await.unwrap();
    }
    cluster.advance(HOUR);

    let document = Document::parse(policy.as_bytes()).unwrap();
    let summary = Summary::v2(&document, transfer.intent(), &PackageKeys(&cluster.keys["hot"]));
    let approval = Approval::new(
        cluster.common("alice", 3),
        transfer.intent(),
        *PolicyHash::of(policy.as_bytes()).as_bytes(),
        Decision::Approve,
        summary.unwrap().lines.details().to_vec(),
    );
    let approvals = [SignedStatement::sign(&Statement::Approval(approval), &key("alice")).unwrap()];
    cluster.forward(0, &transfer, &approvals[0]).await.unwrap();

    cluster.advance(29 * MINUTE);
    let attempt = cluster.attempt(&transfer, &[], 2);
    let early = cluster.request(&[0, 1], &attempt, &approvals).await;
    assert_eq!(code(cluster.share(0, &early).await), FailureCode::NotYet);

    // Only the first node has held the approval.
    cluster.advance(2 * MINUTE);
    let request = cluster.request(&[0, 1], &attempt, &approvals).await;
    assert_eq!(code(cluster.share(1, &request).await), FailureCode::NotYet);
    cluster.share(0, &request).await.unwrap();
}

#[tokio::test]
async fn a89_waivers_end_a_round_only_while_the_key_keeps_its_members() {
    let mut cluster = with_rule("").await;
    let (transfer, withdrawn) = (cluster.transfer(1), cluster.transfer(2));
    cluster.announce(0, &withdrawn).await.unwrap();
    cluster.withdraw_transfer(0, &withdrawn).await.unwrap();
    let attempt = cluster.attempt(&withdrawn, &[], 3);
    assert_eq!(code(cluster.first_share([0, 1], &attempt, &[]).await), FailureCode::Denied);

    let mut commitments = Vec::new();
    for node in 0..3 {
        commitments.push(cluster.waive_transfer(node, &transfer, Some(0)).await.unwrap());
    }
    assert_eq!(code(cluster.waive_transfer(0, &attempt, Some(0)).await), FailureCode::Malformed);
    let in_waived_round = cluster.attempt(&transfer, &[], 4);
    assert_eq!(code(cluster.announce(0, &in_waived_round).await), FailureCode::Denied);

    // A commitment for another round does not replace the missing one.
    let other = cluster.waive_transfer(2, &transfer, Some(5)).await.unwrap();
    let partial = [RoundEnd::Waived(vec![commitments[0].clone(), commitments[1].clone(), other])];
    let attempt = cluster.attempt(&transfer, &partial, 5);
    assert_eq!(code(cluster.first_share([0, 1], &attempt, &[]).await), FailureCode::NotYet);

    // Node 1 restarts after its vote for a refresh, and still knows that the members stay the same.
    cluster.forbid(0, "sharings", "substr(body, 1, 1) = x'03'");
    cluster.start_wish("hot", &Wish::refresh(&[0, 1, 2])).await;
    for node in [1, 2] {
        cluster.reached(node, "hot", (1, 1)).await;
    }
    cluster.stop(0).await;
    cluster.allow(0);
    cluster.start(0).await.unwrap();
    assert_eq!(cluster.key_state(0, "hot").prepared.len(), 1);
    cluster.waive_transfer(0, &transfer, Some(6)).await.unwrap();
    cluster.activate(0, "hot", &cluster.chain(1, "hot").await.certificates[0]).await.unwrap();
    cluster.follow(0, "hot").await;

    let attempt = cluster.attempt(&transfer, &[RoundEnd::Waived(commitments)], 6);
    cluster.restart(0).await;
    cluster.first_share([0, 1], &attempt, &[]).await.unwrap();

    cluster.advance(20 * MINUTE);
    cluster.reshare("hot", &Wish { members: vec![0, 1], ..Wish::refresh(&[0, 1, 2]) }).await;
    assert_eq!(code(cluster.first_share([1, 0], &attempt, &[]).await), FailureCode::Conflict);
    assert_eq!(code(cluster.waive_transfer(1, &transfer, Some(0)).await), FailureCode::Conflict);

    // The change stays dated at its own time, across a later refresh and a restart.
    cluster.advance(11 * MINUTE);
    let later = cluster.transfer(7);
    cluster.reshare("hot", &Wish::refresh(&[0, 1])).await;
    cluster.restart(0).await;
    cluster.waive_transfer(0, &later, None).await.unwrap();
    let attempt = cluster.attempt(&later, &[], 8);
    assert_eq!(code(cluster.first_share([0, 1], &attempt, &[]).await), FailureCode::Denied);
    assert_eq!(code(cluster.waive_transfer(0, &transfer, None).await), FailureCode::Conflict);
}

#[tokio::test]
async fn a_waived_transfer_keeps_its_idempotency_key_even_if_it_was_never_announced() {
    let cluster = with_rule("").await;
    let (transfer, same_key) = (cluster.transfer(1), cluster.pay(SOL, 1));
    for _ in 0..2 {
        cluster.waive_transfer(0, &transfer, None).await.unwrap();
    }
    assert_eq!(code(cluster.announce(0, &same_key).await), FailureCode::Conflict);
}

/// The new members would waive a round without asking the node that has left.
#[tokio::test]
async fn a_leaving_dealer_without_the_certificate_neither_signs_nor_waives_a_transfer() {
    let mut cluster = with_rule("").await;
    cluster.forbid(2, "sharings", "substr(body, 1, 1) = x'03'");
    let attempt = cluster.attempt(&cluster.transfer(1), &[], 2);
    let request = cluster.request(&[0, 2], &attempt, &[]).await;
    cluster.start_wish("hot", &Wish { members: vec![0, 1], ..Wish::refresh(&[0, 1, 2]) }).await;
    for node in [0, 1] {
        cluster.reached(node, "hot", (1, 1)).await;
    }
    cluster.stop(2).await;
    cluster.allow(2);
    cluster.start(2).await.unwrap();
    let refusal = cluster.call(2, Call::Sign(request)).await.unwrap_err();
    assert!(refusal.message.starts_with("an unfinished reshare removes this node"), "{refusal:?}");
    let refusal = cluster.waive_transfer(2, &cluster.transfer(3), None).await.unwrap_err();
    assert!(refusal.message.starts_with("a reshare of the key is unfinished"), "{refusal:?}");
}

impl Cluster {
    /// Asks a node for its closing commitment, with evidence for round 0.
    async fn close(
        &self,
        node: usize,
        transfer: &SignedIntent,
        end: Option<&RoundEnd>,
    ) -> Result<Bytes, Cause> {
        self.close_with_approvals(node, transfer, end, &[]).await
    }

    async fn close_with_approvals(
        &self,
        node: usize,
        transfer: &SignedIntent,
        end: Option<&RoundEnd>,
        approvals: &[SignedStatement],
    ) -> Result<Bytes, Cause> {
        let evidence = end.map(|end| RoundEvidence { round: 0, end: end.encode().into() });
        let call = Close {
            signed_transfer: transfer.encode().into(),
            rounds: evidence.into_iter().collect(),
            approvals: approvals.iter().map(|approval| approval.encode().into()).collect(),
            key: None,
        };
        let call = frames::Call::Transfer(transfer_call::Kind::Close(call));
        match answer_of(&self.engine(node), call).await.unwrap() {
            frames::Answer::Closing(closing) => Ok(closing.commitment),
            frames::Answer::Refusal(_, cause) => Err(cause),
            other => panic!("{other:?}"),
        }
    }

    fn is_closed(&self, transfer: &SignedIntent, commitments: &[Bytes]) -> bool {
        let holders = self.roster.members().map(|it| *it.identity.as_bytes()).collect();
        verify_closing(&transfer.digest(), commitments, &holders, 2)
    }

    /// Restarts a node on its store as layout 6 had it: without the history of these transfers.
    async fn upgrade(&mut self, node: usize, transfers: &[&SignedIntent]) {
        const UPGRADED: [u8; 1] = [20];
        self.stop(node).await;
        let secret = Secret::read(&Unlock::KeyFile(self.home(node).join("store.key"))).unwrap();
        let owner = Owner::new("c-01", *self.id(node).as_bytes());
        let open = || Store::open(&self.config(node).store, &secret, owner.clone()).ok();
        let (store, contents, _) = wait_for(open).await.unwrap();
        let table = Table::Sharings;
        let mut changes = vec![Change::Prune { table, through: u64::MAX }];
        let kept = contents.rows(table).iter().filter(|row| row.key != UPGRADED);
        changes.extend(kept.map(|it| Change::Append {
            table,
            key: it.key.clone(),
            body: it.body.clone(),
        }));
        for transfer in transfers {
            let key = [&[1], round_id(&transfer.digest(), 0).as_slice()].concat();
            assert!(store.lookup(Table::Names, &key).unwrap().is_some());
            changes.push(Change::Remove { table: Table::Names, key });
        }
        store.commit(changes, contents.mark.unwrap()).durable().await.unwrap();
        store.close().await;
        self.start(node).await.unwrap();
    }

    /// Advances the clocks to a week after a transfer's expiry, and has the nodes forget it.
    async fn outlive(&self, transfer: &SignedIntent, salt: u8) {
        self.advance(transfer.intent().expires_ms - self.now() + 7 * 24 * HOUR);
        for node in 0..3 {
            self.announce(node, &self.pay(SOL, salt)).await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_quorum_closes_a_transfer_and_its_idempotency_key_for_good() {
    for (rule, quorum) in [("", 2), ("acknowledgements = \"strict\"", 3)] {
        let mut cluster = with_rule(rule).await;
        let (transfer, mut commitments) = (cluster.transfer(1), Vec::new());
        for node in 0..quorum {
            assert!(!cluster.is_closed(&transfer, &commitments));
            commitments.push(cluster.close(node, &transfer, None).await.unwrap());
        }
        assert!(cluster.is_closed(&transfer, &commitments));
        assert!(!cluster.is_closed(&cluster.transfer(2), &commitments));

        cluster.restart(0).await;
        for refused in [&transfer, &cluster.attempt(&transfer, &[], 3)] {
            assert_eq!(code(cluster.announce(0, refused).await), FailureCode::Denied);
        }
        assert_eq!(code(cluster.announce(0, &cluster.pay(SOL, 1)).await), FailureCode::Conflict);
        assert_eq!(cluster.close(0, &transfer, None).await.unwrap(), commitments[0]);
    }
}

#[tokio::test]
async fn a_forged_transfer_or_one_with_a_taken_key_is_not_closed() {
    let cluster = with_rule("").await;
    let forged = SignedIntent::sign(cluster.transfer(1).intent().clone(), &key(RELAYER)).unwrap();
    let raw = cluster.pay(SOL, 1);
    for refused in [&forged, &raw] {
        assert_eq!(cluster.close(0, refused, None).await, Err(Cause::Unspecified));
    }
    cluster.announce(0, &raw).await.unwrap();
    let taken = Cause::KeyTaken { holder: Some(raw.digest()) };
    assert_eq!(cluster.close(0, &cluster.transfer(1), None).await, Err(taken));
}

#[tokio::test]
async fn a_week_after_expiry_an_unsigned_round_can_be_waived_and_a_signed_one_cannot() {
    let cluster = with_rule("").await;
    let (unsigned, signed) = (cluster.transfer(1), cluster.transfer(2));
    cluster.announce(0, &cluster.attempt(&unsigned, &[], 3)).await.unwrap();
    cluster.first_share([0, 1], &cluster.attempt(&signed, &[], 4), &[]).await.unwrap();
    cluster.outlive(&signed, 5).await;

    let open = Err(Cause::RoundOpen { round: 0 });
    assert_eq!(cluster.close(0, &signed, None).await, open);
    assert_eq!(code(cluster.waive_transfer(0, &signed, Some(0)).await), FailureCode::Conflict);
    let mut commitments = Vec::new();
    for node in 0..3 {
        assert_eq!(
            cluster.close(0, &unsigned, Some(&RoundEnd::Waived(commitments.clone()))).await,
            open
        );
        commitments.push(cluster.waive_transfer(node, &unsigned, Some(0)).await.unwrap());
    }
    cluster.close(0, &unsigned, Some(&RoundEnd::Waived(commitments))).await.unwrap();

    cluster.advance(366 * 24 * HOUR);
    assert_eq!(cluster.close(0, &signed, None).await, Err(Cause::HistoryLost));
}

#[tokio::test]
async fn an_upgrade_keeps_the_bindings_of_open_transfers_and_allows_no_later_solana_round() {
    let mut cluster = with_rule("").await;
    let expired = cluster.transfer(1);
    cluster.outlive(&expired, 2).await;
    let (bound, untouched) = (cluster.transfer(3), cluster.transfer(4));
    cluster.announce(0, &cluster.attempt(&bound, &[], 5)).await.unwrap();
    cluster.upgrade(0, &[&bound]).await;

    let ended = [RoundEnd::Waived(Vec::new())];
    let later_round = cluster.attempt(&untouched, &ended, 6);
    assert_eq!(code(cluster.announce(0, &later_round).await), FailureCode::Denied);
    cluster.announce(1, &later_round).await.unwrap();

    cluster.outlive(&bound, 7).await;
    assert_eq!(cluster.close(0, &bound, None).await, Err(Cause::RoundOpen { round: 0 }));
    cluster.restart(0).await;
    assert_eq!(cluster.close(0, &expired, None).await, Err(Cause::PredatesUpgrade));
    cluster.close(0, &untouched, None).await.unwrap();
    cluster.announce(0, &cluster.attempt(&cluster.transfer(8), &ended, 9)).await.unwrap();
}

#[tokio::test]
async fn a_former_quota_holder_completes_the_quorum_of_its_set() {
    let mut cluster = Cluster::new().await;
    cluster.generate("hot", "ed25519").await;
    let one = cluster.document_with_holders(None, "[1, 2]", WALLET_RULES);
    cluster.install(&one, &["erin", "frank"]).await;
    cluster.advance(HOUR);
    let transfer = cluster.transfer(1);
    assert_eq!(cluster.close(2, &transfer, None).await, Err(Cause::KeysUnknown));
    let two = cluster.document_with_holders(Some(&one), "[2, 3]", WALLET_RULES);
    cluster.install(&two, &["erin", "frank", "grace"]).await;
    cluster.advance(HOUR);

    let mut earlier_set = Vec::new();
    for node in [0, 1] {
        earlier_set.push(cluster.close(node, &transfer, None).await.unwrap());
    }
    assert!(!cluster.is_closed(&transfer, &earlier_set));
    assert_eq!(cluster.close(0, &cluster.transfer(2), None).await, Err(Cause::KeysUnknown));
}

#[tokio::test]
async fn transfers_do_not_count_against_the_limit_for_waiting_requests() {
    let mut cluster = with_rule("").await;
    cluster.stop(0).await;
    // With its old log, the node would wait for peers, which this engine is not connected to.
    cluster.remove_log(0);
    let mut config = cluster.config(0);
    config.limits.live_intents = 1;
    let reading = cluster.clocks[0].reading();
    let open = || signer_node::Engine::open(&config, std::sync::Arc::new(move || Ok(reading))).ok();
    let engine = wait_for(open).await.unwrap();
    for (signed, is_admitted) in [
        (cluster.transfer(1), true),
        (cluster.transfer(2), true),
        (cluster.attempt(&cluster.transfer(2), &[], 4), true),
        (cluster.pay(SOL, 3), true),
        (cluster.pay(SOL, 5), false),
    ] {
        let call = v1::Announce { signed_intent: signed.encode().into(), ..Default::default() };
        let answer = answer_of(&engine, frames::Call::Body(Call::Announce(call))).await;
        assert_eq!(matches!(answer, Some(frames::Answer::Body(_))), is_admitted, "{answer:?}");
    }
    engine.close().await;
}

/// A cluster with an EVM wallet, whose retries and endings need both Alice and Bob.
struct EvmFixture {
    cluster: Cluster,
    policy: String,
}

impl EvmFixture {
    async fn new() -> Self {
        let mut cluster = Cluster::new().await;
        cluster.generate("eth", "ecdsa").await;
        let rules = relayer_rules("")
            .edit("hot", "eth")
            .edit("allowlist", "any")
            .edit("wallets =", "retry_approvals = [{ group = 'treasury', min = 2 }]\nwallets =");
        let policy = cluster.document(&[&rules]).edit("schema = 1", "schema = 4");
        cluster.install(&policy, &["erin", "frank"]).await;
        Self { cluster, policy }
    }

    fn request(&self, raw_tx: Vec<u8>, initiator: &str, idempotency_key: &str) -> SignedIntent {
        let intent = Intent {
            raw_tx,
            initiator: initiator.to_owned(),
            idempotency_key: idempotency_key.to_owned(),
            expires_ms: self.cluster.now() + HOUR,
            ..self.cluster.withdrawal(0, FINNEY).intent().clone()
        };
        SignedIntent::sign(intent, &key(initiator)).unwrap()
    }

    /// Returns a transfer with the payment of [`Cluster::withdrawal`].
    fn transfer(&self, idempotency_key: &str) -> SignedIntent {
        let payment = TransferIntent {
            asset: Asset::Native,
            amount: Amount::from_u64(FINNEY),
            stated_amount: String::new(),
            recipient: Address::Ethereum([0x22; 20]),
            memo: String::new(),
            fee_cap: None,
            authorization: Vec::new(),
        };
        self.request(payment.encode(), "svc:payout", idempotency_key)
    }

    fn summary(&self, signed: &SignedIntent) -> Summary {
        let document = Document::parse(self.policy.as_bytes()).unwrap();
        Summary::v2(&document, signed.intent(), &PackageKeys(&self.cluster.keys["eth"])).unwrap()
    }

    fn nonce(&self, nonce: u64) -> RoundKey {
        let sender = self.summary(&self.transfer("any")).transaction.transfers[0].from;
        RoundKey::Nonce { sender, nonce }
    }

    /// Returns an attempt of round 0, with nonce 3.
    fn attempt(&self, transfer: &SignedIntent, idempotency_key: &str) -> SignedIntent {
        let conflict_key = self.nonce(3).digest(transfer, 0).unwrap();
        let claims = vec![Claim { transfer: transfer.clone(), conflict_key, ended: Vec::new() }];
        let transaction = self.cluster.withdrawal(3, FINNEY).intent().raw_tx.clone();
        self.request(Attempt { transaction, number: 0, claims }.encode(), RELAYER, idempotency_key)
    }

    fn ask(&self, request: &RetryIntent) -> SignedIntent {
        self.request(request.encode(), "svc:payout", "ending")
    }

    /// Asks a node to close a transfer on a retry or an ending that these people have approved.
    async fn close(
        &self,
        node: usize,
        transfer: &SignedIntent,
        request: &RetryIntent,
        approvers: &[&str],
    ) -> Result<Bytes, Cause> {
        let signed = self.ask(request);
        let hash = *PolicyHash::of(self.policy.as_bytes()).as_bytes();
        let mut approvals = Vec::new();
        for name in approvers {
            let lines = self.summary(&signed).lines.all().to_vec();
            let header = self.cluster.common(name, 3);
            let approval = Approval::new(header, signed.intent(), hash, Decision::Approve, lines);
            let statement = Statement::Approval(approval);
            approvals.push(SignedStatement::sign(&statement, &key(name)).unwrap());
        }

        let end = RoundEnd::Retry(signed);
        self.cluster.close_with_approvals(node, transfer, Some(&end), &approvals).await
    }
}

#[tokio::test]
async fn a_bound_round_is_closed_only_on_its_own_approved_ending() {
    let fixture = EvmFixture::new().await;
    let cluster = &fixture.cluster;
    let transfer = fixture.transfer("payout");
    for node in 0..3 {
        cluster.announce(node, &fixture.attempt(&transfer, "first")).await.unwrap();
    }

    let open = Err(Cause::RoundOpen { round: 0 });
    let both = ["alice", "bob"];
    let ending = RetryIntent::ending(transfer.clone(), 0, fixture.nonce(3));
    assert_eq!(cluster.close(0, &transfer, None).await, open);
    for approvers in [&[][..], &["alice"], &["alice", "erin"]] {
        assert_eq!(fixture.close(0, &transfer, &ending, approvers).await, open, "{approvers:?}");
    }
    for other in [
        RetryIntent { conflict_key: Some(fixture.nonce(4)), ..ending.clone() },
        RetryIntent { round: 1, ..ending.clone() },
        RetryIntent { transfer: fixture.transfer("other"), ..ending.clone() },
        RetryIntent { is_ending: false, ..ending.clone() },
    ] {
        assert_eq!(fixture.close(0, &transfer, &other, &both).await, open, "{other:?}");
    }

    let withdrawn = fixture.ask(&ending);
    cluster.announce(2, &withdrawn).await.unwrap();
    cluster.withdraw_transfer(2, &withdrawn).await.unwrap();
    assert_eq!(fixture.close(2, &transfer, &ending, &both).await, open);

    let mut commitments = Vec::new();
    for node in 0..2 {
        commitments.push(fixture.close(node, &transfer, &ending, &both).await.unwrap());
        let further = fixture.attempt(&transfer, "second");
        assert_eq!(code(cluster.announce(node, &further).await), FailureCode::Denied);
    }
    assert!(cluster.is_closed(&transfer, &commitments));
}
