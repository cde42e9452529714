//! The rules for combining answers. The closures answer by the endpoint's name, without a call.

mod http;
mod pacing;
mod replies;

use std::assert_matches;

use futures_util::future::{Ready, ready};
use quorate_policy::chain::Address;
use serde_json::{Value, json};

use super::*;
use crate::scripted_chain;

/// Returns endpoints `rpc-1` to `rpc-4`, of which the last is on another chain.
fn endpoints(quorum: usize) -> Endpoints {
    let urls = Vec::from_iter((1..=4).map(|n| format!("http://127.0.0.1/{n}")));
    let settings = RpcSettings { quorum, ..RpcSettings::from_urls(&urls).expect("URLs") };
    let identify: IdentityCheck = |it, _| Box::pin(ready(Ok(it.name() != "rpc-4")));
    Endpoints::new(Chain::Ethereum(1), &settings, identify).expect("endpoints")
}

fn answers(values: [Option<u64>; 4]) -> impl Fn(Endpoint) -> Ready<Result<u64, RpcError>> + Sync {
    move |endpoint| {
        let mut named = (1..).zip(values);
        let value = named.find(|(n, _)| endpoint.name() == format!("rpc-{n}")).and_then(|it| it.1);
        ready(value.ok_or_else(|| RpcError::Unavailable("down".to_owned())))
    }
}

#[tokio::test]
async fn agreement_never_rests_on_fewer_than_the_quorum() {
    let agreed = async |quorum, values| endpoints(quorum).agreed(answers(values)).await;
    assert_eq!(agreed(2, [Some(9), Some(5), Some(5), None]).await, Ok(5));
    let alone = agreed(2, [Some(9), None, None, Some(9)]).await;
    assert_matches!(alone, Err(RpcError::Unavailable(_)));
    for quorum in [1, 2] {
        let split = agreed(quorum, [Some(9), Some(5), None, None]).await;
        assert_matches!(split, Err(RpcError::Disagreement(_)));
    }
}

#[tokio::test]
async fn one_endpoint_can_neither_raise_nor_lower_a_value() {
    for lie in [0, u64::MAX] {
        let values = [Some(lie), Some(7), Some(7), Some(lie)];
        assert_eq!(endpoints(2).ranked(answers(values)).await, Ok(7));
    }
    assert!(endpoints(2).ranked(answers([Some(7), None, None, None])).await.is_err());
    assert_eq!(endpoints(2).any(answers([None, Some(7), None, None])).await, Ok(7));
}

#[tokio::test]
async fn a_missing_result_is_not_null() {
    for (response, expected) in
        [(json!({"result": null}), Some(Value::Null)), (json!({"id": 1}), None)]
    {
        let script = move |_: &str, _: &Value| json!({"raw": response});
        let account =
            scripted_chain::account("ethereum:1", (Address::Ethereum([1; 20]), &[]), script).await;
        let answer = account.endpoints.agreed(|it| async move { it.call("get", json!([])).await });
        assert_eq!(answer.await.ok(), expected);
    }
}
