//! The lifetime of unused pool entries.

use quorate_proto::v1::FailureCode;

use super::*;
use crate::engine::reshare::Wish;

const QUORUM: [usize; 2] = [0, 1];

impl Cluster {
    /// Lets time pass, and has every node drop what has expired.
    fn age_pools(&self, ms: u64) {
        self.advance(ms);
        (0..3).for_each(|node| self.engine(node).fill_pools());
    }

    async fn try_entry(&self, policy: &str, nonce: u8, entry: &[u8]) -> Result<(), FailureCode> {
        let withdrawal = self.withdrawal(nonce, FINNEY);
        let approval = self.approve_ecdsa(&withdrawal, policy);
        let call = self.open_call(&QUORUM, &withdrawal, &approval, entry);

        let opened = self.open_entry(0, &call).await;
        opened.map(drop).map_err(|failure| failure.code())
    }
}

#[tokio::test]
async fn an_idle_pool_keeps_its_entries_for_a_week() {
    let (cluster, policy) = ready().await;
    // `filled` would ask for more entries, which shortens the life of the present ones.
    let pool =
        cluster.until(|| Some(cluster.entries(&QUORUM)).filter(|pool| pool.len() >= 2)).await;

    for _ in 0..6 {
        cluster.age_pools(24 * HOUR);
    }
    assert_eq!(cluster.try_entry(&policy, 1, &pool[0]).await, Ok(()));

    cluster.age_pools(24 * HOUR);
    assert_eq!(cluster.try_entry(&policy, 2, &pool[1]).await, Err(FailureCode::Stale));
}

#[tokio::test]
async fn old_entries_end_shortly_after_a_coordinator_asks_for_more() {
    let (cluster, policy) = ready().await;
    let pool =
        cluster.until(|| Some(cluster.entries(&QUORUM)).filter(|pool| pool.len() >= 2)).await;
    cluster.age_pools(HOUR);

    let call = v1::FillPool { signers: indices(&QUORUM), count: 1 };
    cluster.call(0, Call::FillPool(call)).await.unwrap();
    cluster.age_pools(29_000);
    assert_eq!(cluster.try_entry(&policy, 1, &pool[0]).await, Ok(()));

    cluster.age_pools(1_000);
    assert_eq!(cluster.try_entry(&policy, 2, &pool[1]).await, Err(FailureCode::Stale));
}

#[tokio::test]
async fn a69_a_refresh_that_keeps_the_pair_setups_ends_every_entry() {
    let (mut cluster, policy) = ready().await;
    let pool = cluster.filled(&QUORUM, 2).await;

    cluster.reshare("eth", &Wish { fresh: false, ..Wish::refresh(&[0, 1, 2]) }).await;
    for (nonce, entry) in (1..).zip(&pool) {
        assert_eq!(cluster.try_entry(&policy, nonce, entry).await, Err(FailureCode::Stale));
    }
    cluster.every_ecdsa_quorum_signs(&policy, &[0, 1, 2], 2).await;
}
