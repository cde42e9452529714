//! Renewal of pair setups: required for old ones, and signed for poisoned ones.

use quorate_policy::governance::KeyOperation;
use quorate_policy::statement::pair_setups::PairSetups;
use quorate_proto::convert::reshare::Draft;
use quorate_proto::v1::FailureCode;
use quorate_testkit::edit::EditText as _;

use super::hostile::spoil;
use super::*;
use crate::engine::reshare::Wish;

const RENEWED: [u8; 32] = PairSetups::renewed_request([7; 32]);

impl Cluster {
    /// The second node corrupts an opening, and the first one detects it.
    pub(crate) async fn fail_check(&self, policy: &str, nonce: u8) {
        let quorum = [0, 1];
        let entry = self.filled(&quorum, 1).await.remove(0);
        let signed = self.withdrawal(nonce, FINNEY);
        let approval = self.approve_ecdsa(&signed, policy);
        let call = self.open_call(&quorum, &signed, &approval, &entry);
        let mut first = self.open_at_all(&quorum, &call).await;
        first[1] = spoil(self, &first[1], &self.identity(1));
        let failure = self.finish_entry(0, &entry, &first).await;
        let failure = failure.expect_err("a failed check");
        assert_eq!((failure.code(), failure.culprits), (FailureCode::SecurityAbort, vec![2]));
    }

    /// The same order, by somebody else.
    fn as_signed_by(&self, person: &str, order: &[u8]) -> tonic::codegen::Bytes {
        let order = SignedStatement::decode(order).unwrap();
        let matter = KeyOperation::of(order.statement()).unwrap();
        let statement = matter.statement(self.common(person, 8));
        let signed = SignedStatement::sign(&statement, &key(person));
        signed.unwrap().encode().into()
    }

    /// Installs a policy with a refresh interval of 30 days, and waits until a refresh is due.
    async fn schedule_refreshes(&self, previous: &str) -> String {
        let policy = self.document_version(2, Some(previous), &[RULES]);
        let policy = policy.edit("[[wallet]]\n", "[[wallet]]\nrefresh_every = \"30d\"\n");
        self.advance(HOUR);
        self.install(&policy, &["erin", "frank"]).await;
        self.advance_days(33).await;
        policy
    }

    async fn advance_days(&self, days: u32) {
        for _ in 0..days {
            self.advance(24 * HOUR);
            for node in 0..3 {
                self.engine(node).tick().await.unwrap();
            }
            self.certify().await;
        }
    }

    /// An unsigned refresh of `eth`, which the second and third node deal.
    fn scheduled_refresh(&self, fresh: bool) -> v1::StartReshare {
        let wish = Wish { fresh, dealers: vec![1, 2], ..Wish::refresh(&[0, 1, 2]) };
        v1::StartReshare { statements: Vec::new(), ..self.draft("eth", &wish).0 }
    }

    /// Runs a key's first refresh at all nodes.
    async fn run_refresh(&self, call: &v1::StartReshare) {
        for node in 0..3 {
            self.begin(node, call).await.unwrap();
        }
        for node in 0..3 {
            self.reached(node, &call.name, (1, 1)).await;
        }
    }

    fn is_poisoned(&self, strikes: u32) {
        let pair = self.pair(0, 2);
        assert_eq!((pair.status.as_str(), pair.strikes), ("poisoned", strikes));
    }
}

#[tokio::test]
async fn a18_only_an_order_signed_after_the_failure_renews_a_pair() {
    let (mut cluster, policy) = ready().await;
    let all = Wish::refresh(&[0, 1, 2]);
    let (early, _) = cluster.draft("eth", &all);
    cluster.advance(60_000);
    cluster.engine(0).tick().await.unwrap();
    cluster.fail_check(&policy, 0).await;
    for _ in 0..2 {
        cluster.is_poisoned(1);
        // This order was signed before the failure.
        assert_eq!(code(cluster.begin(0, &early).await), FailureCode::SecurityAbort);
        let kept = Wish { fresh: false, ..all.clone() };
        let (call, _) = cluster.draft("eth", &kept);
        assert_eq!(code(cluster.begin(0, &call).await), FailureCode::SecurityAbort);
        let (call, _) = cluster.draft_with_id(&["eth"], &all, RENEWED).remove(0);
        assert_eq!(code(cluster.begin(0, &call).await), FailureCode::SecurityAbort);
        // Neither the coordinator nor an approver without that authority can renew it.
        let (mut call, _) = cluster.draft("eth", &all);
        call.statements = vec![cluster.as_signed_by("alice", &call.statements[0])];
        for _ in 0..2 {
            assert_eq!(code(cluster.begin(0, &call).await), FailureCode::NotAuthorised);
            call.statements.clear();
        }
        assert_eq!(code(cluster.ask_key(0, "again").await), FailureCode::SecurityAbort);
        cluster.restart(0).await;
    }
    cluster.advance(60_000);
    cluster.reshare("eth", &all).await;
    for _ in 0..2 {
        let pair = cluster.pair(0, 2);
        // The failure is still counted.
        assert_eq!((pair.status.as_str(), pair.generation, pair.strikes), ("active", 2, 1));
        cluster.every_ecdsa_quorum_signs(&policy, &[0, 1, 2], 2).await;
        cluster.restart(0).await;
        // Its entries are gone; those of the other pairs are not announced again.
        let mut pools = cluster.pools.lock();
        pools.retain(|(_, signers), _| !signers.contains(&1));
    }
    // The next failure is a failure of the new setup.
    cluster.fail_check(&policy, 1).await;
    cluster.is_poisoned(2);
    assert_eq!(cluster.pair(0, 2).generation, 2);
    cluster.advance(60_000);
    cluster.restart(0).await;
    cluster.is_poisoned(2);
    cluster.reshare("eth", &all).await;
    assert_eq!(cluster.pair(0, 2).generation, 3);
}

#[tokio::test]
async fn a18_a_refresh_that_the_policy_asks_for_renews_no_failed_pair() {
    let (cluster, first) = ready().await;
    let policy = cluster.schedule_refreshes(&first).await;
    cluster.fail_check(&policy, 0).await;
    let call = cluster.scheduled_refresh(true);
    assert_eq!(code(cluster.begin(0, &call).await), FailureCode::SecurityAbort);
    // The refresh is due at the nodes that saw no failure.
    cluster.begin(2, &call).await.unwrap();
    cluster.is_poisoned(1);
}

#[tokio::test]
async fn the_coordinator_cannot_drop_the_renewal_from_a_key_operation() {
    let (mut cluster, _) = ready().await;
    cluster.generate("second", "ecdsa").await;
    let all = Wish::refresh(&[0, 1, 2]);
    let mut calls = cluster.draft_with_id(&["eth", "second"], &all, RENEWED);
    let (first, _) = calls.remove(0);
    let (second, _) = calls.remove(0);

    let kept = Wish { fresh: false, ..all };
    let (mut downgraded, _) = cluster.draft_with_id(&["eth"], &kept, RENEWED).remove(0);
    downgraded.statements.clone_from(&first.statements);
    assert_eq!(code(cluster.begin(0, &downgraded).await), FailureCode::Denied);
    assert_eq!(code(cluster.begin(0, &second).await), FailureCode::Conflict);

    cluster.run_refresh(&first).await;
    cluster.restart(0).await;
    cluster.run_refresh(&second).await;
    assert_eq!(cluster.pair(0, 2).generation, 2);
}

#[tokio::test]
async fn a_scheduled_refresh_keeps_only_recent_pair_setups() {
    let (mut cluster, first) = ready().await;
    cluster.schedule_refreshes(&first).await;
    cluster.generate("second", "ecdsa").await;
    let all = Wish::refresh(&[0, 1, 2]);
    let kept = cluster.scheduled_refresh(false);
    assert_eq!(code(cluster.begin(0, &kept).await), FailureCode::Stale);

    // These setups are newer than the key's shares, but older than the interval.
    cluster.reshare("second", &all).await;
    cluster.advance_days(31).await;
    assert_eq!(code(cluster.begin(0, &kept).await), FailureCode::Stale);

    cluster.reshare("second", &all).await;
    cluster.run_refresh(&kept).await;
    cluster.follow(0, "eth").await;
    assert_eq!(cluster.pair(0, 2).generation, 3);

    // A minute early, they are younger than the interval, but no newer than the shares.
    cluster.advance_days(29).await;
    cluster.advance(24 * HOUR - 60_000);
    let early = cluster.scheduled_refresh(false);
    assert_eq!(code(cluster.begin(0, &early).await), FailureCode::Stale);
}

#[tokio::test]
async fn a_scheduled_refresh_makes_no_first_setup_at_a_restored_node() {
    let (mut cluster, first) = ready().await;
    let secrets = cluster.secrets(0);
    cluster.reshare("eth", &Wish::refresh(&[0, 1, 2])).await;
    cluster.rebuild(0, &secrets).await;
    cluster.advance(HOUR);
    cluster.engine(0).tick().await.unwrap();
    let chain = cluster.chain(1, "eth").await;
    cluster.activate(0, "eth", &chain.certificates[0]).await.unwrap();
    cluster.schedule_refreshes(&first).await;

    let failure = cluster.begin(0, &cluster.scheduled_refresh(true)).await.unwrap_err();

    assert!(failure.message.contains("whether its pair with node"), "{failure:?}");
}

#[tokio::test]
async fn a_draft_renews_the_pair_setups_unless_it_has_no_ecdsa_key() {
    let (mut cluster, _) = ready().await;
    cluster.generate("sol", "ed25519").await;

    for (names, fresh_pairs, expected) in [
        (&["sol"][..], false, PairSetups::Kept),
        (&["eth"], false, PairSetups::Renewed),
        (&["sol", "eth"], false, PairSetups::Renewed),
        (&["sol", "eth"], true, PairSetups::Fresh),
    ] {
        let draft = Draft {
            request: [7; 32],
            keys: names.iter().map(|name| (*name, &cluster.keys[*name], 1, 1)).collect(),
            members: [].into(),
            threshold: 0,
            dealers: [].into(),
            fresh_pairs,
        };
        let plan = draft.plan(&cluster.roster).unwrap();
        assert_eq!(plan.pair_setups, expected, "{names:?}");
        plan.check().unwrap();
    }
}
