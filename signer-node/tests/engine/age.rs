//! Archiving: a long-running node remembers total spending, not every payment.

use quorate_proto::v1::{
    self, FailureCode, coordinator_frame::Body as Call, node_frame::Body as Answer,
};

use crate::engine::cluster::*;

const DAY: u64 = 24 * HOUR;

const WEEKLY: &str = r#"[[rule]]
id = "pay"
effect = "allow"
match = { wallet = "hot", to = "allowlist" }
limits = [{ scope = "wallet", window = "7d", asset = "native", max = "4000000000" }]
"#;

impl Cluster {
    pub(crate) fn count(&self, node: usize, table: &str) -> i64 {
        let sql = format!("SELECT count(*) FROM {table}");
        let database = self.database(node);
        database.query_row(&sql, [], |row| row.get(0)).unwrap()
    }

    /// Returns the number of time steps that a node reports for the weekly limit.
    async fn steps(&self, node: usize) -> usize {
        let counter = v1::Meter {
            scope: "wallet/hot/native".to_owned(),
            window_ms: 7 * DAY,
            requests: false,
        };
        let query = v1::QuotaQuery { meters: vec![counter] };
        match self.call(node, Call::QuotaQuery(query)).await {
            Ok(Answer::Reservations(booked)) => booked.meters[0].sums.len(),
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn a87_spending_counts_after_the_payment_is_archived() {
    let mut cluster = Cluster::new().await;
    cluster.generate("hot", "ed25519").await;
    let policy = cluster.document(&[WEEKLY]);
    cluster.install(&policy, &["erin", "frank"]).await;
    // Each of three nodes has a third of 4 SOL, and without proofs each of two signers reserves two
    // thirds of a payment.
    let first = cluster.pay(19 * SOL / 10, 1);
    cluster.sign(&[0, 1], &first, &[]).await.unwrap();
    cluster.engine(0).tick().await.unwrap();
    assert_eq!((cluster.count(0, "ledger"), cluster.steps(0).await), (1, 1));

    cluster.advance(3 * DAY);
    cluster.engine(0).tick().await.unwrap();
    assert_eq!((cluster.count(0, "ledger"), cluster.steps(0).await), (0, 1));
    for restarted in [false, true] {
        if restarted {
            cluster.restart(0).await;
        }
        let status = cluster.engine(0).status();
        assert_eq!(status.ledger_entries, 1);
        let second = cluster.pay(SOL / 5, 2 + u8::from(restarted));
        let refused = cluster.sign(&[0, 2], &second, &[]).await;
        assert_eq!(code(refused), FailureCode::Limit);
    }
    cluster.advance(5 * DAY);
    let third = cluster.pay(SOL / 5, 4);
    cluster.sign(&[0, 2], &third, &[]).await.unwrap();
}
