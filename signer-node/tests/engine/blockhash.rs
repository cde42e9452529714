//! Messages whose blockhash is filled in after approval. Each yields only one transaction.

use quorate_policy::intent::SignedIntent;
use quorate_policy::statement::{LateBlockhash, SignedStatement, Statement};
use quorate_proto::v1::FailureCode;

use crate::engine::cluster::*;
use crate::engine::reshare::{Wish, ready};

fn blockhash(cluster: &Cluster, signed: &SignedIntent, fill: u8) -> SignedStatement {
    let statement = Statement::LateBlockhash(LateBlockhash {
        common: cluster.common("svc:payout", fill),
        request: signed.digest(),
        blockhash: [fill; 32],
    });
    SignedStatement::sign(&statement, &key("svc:payout")).unwrap()
}

#[tokio::test]
async fn a_node_takes_one_blockhash_for_a_request_also_after_a_restart() {
    let (mut cluster, policy) = ready(3).await;
    // The salt is the blockhash: 32 zero bytes leave it open.
    let signed = cluster.pay(1, 0);
    let yes = cluster.approve(&signed, &policy, "alice");
    let [first, second] = [5, 6].map(|fill| [yes.clone(), blockhash(&cluster, &signed, fill)]);
    let open = cluster.request(&[0, 1], &signed, &first[..1]).await;
    assert_eq!(code(cluster.share(0, &open).await), FailureCode::NotYet);
    let request = cluster.request(&[0, 1], &signed, &first).await;
    cluster.share(0, &request).await.unwrap();

    cluster.restart(0).await;
    let other = cluster.request(&[0, 2], &signed, &second).await;
    assert_eq!(code(cluster.share(0, &other).await), FailureCode::Conflict);
    let again = cluster.request(&[0, 1], &signed, &first).await;
    cluster.share(0, &again).await.unwrap();
}

/// Holders of the old shares may have signed it with a blockhash that the new holders do not know.
#[tokio::test]
async fn new_shares_refuse_a_late_blockhash_for_an_older_request() {
    let (mut cluster, policy) = ready(3).await;
    let old = cluster.pay(1, 0);
    cluster.reshare("hot", &Wish::refresh(&[0, 1, 2])).await;
    cluster.advance(HOUR);
    let mut new = cluster.pay(2, 0).intent().clone();
    new.idempotency_key = "another".to_owned();
    let new = SignedIntent::sign(new, &key("svc:payout")).unwrap();
    for (signed, is_newer) in [(old, false), (new, true)] {
        let yes = cluster.approve(&signed, &policy, "alice");
        let shown = [yes, blockhash(&cluster, &signed, 5)];
        let request = cluster.request(&[0, 1], &signed, &shown).await;
        let share = cluster.share(0, &request).await;
        if is_newer {
            share.unwrap();
        } else {
            assert_eq!(code(share), FailureCode::Denied);
        }
    }
}
