use std::sync::Arc;

use alloy_primitives::U64;
use parking_lot::Mutex;
use serde_json::Value;

use super::*;
use crate::scripted_chain;

const OWNERS: [Address; 2] = [Address::repeat_byte(1), Address::repeat_byte(2)];
const TOKEN: Address = Address::repeat_byte(7);

fn approval(spender: u64, amount: u8) -> Value {
    let topics =
        [Erc20::Approval::SIGNATURE_HASH, OWNERS[1].into_word(), U256::from(spender).into()];
    json!({
        "address": TOKEN, "topics": topics, "data": B256::with_last_byte(amount),
        "transactionHash": B256::ZERO, "logIndex": "0x0",
    })
}

struct Fixture {
    scan: ApprovalScan,
    tokens: BTreeSet<Asset>,
    ranges: Arc<Mutex<Vec<[u64; 2]>>>,
}

impl Fixture {
    /// `script` gets a query's range and the number of earlier queries.
    async fn new(script: fn([u64; 2], usize) -> Value) -> Self {
        let ranges = Arc::<Mutex<Vec<[u64; 2]>>>::default();
        let seen = Arc::clone(&ranges);
        let answer = move |_: &str, params: &Value| {
            let range =
                ["fromBlock", "toBlock"].map(|it| U64::deserialize(&params[0][it]).unwrap().to());
            let answer = script(range, seen.lock().len());
            seen.lock().push(range);
            answer
        };
        let wallet = (ChainAddress::Ethereum([1; 20]), [].as_slice());
        let account = scripted_chain::account("ethereum:1", wallet, answer).await;
        let mut scan = ApprovalScan::new(account.endpoints.iter().next().unwrap().clone());
        scan.owners.extend(OWNERS.map(|it| (it, OwnerScan::default())));
        Self { scan, tokens: BTreeSet::new(), ranges }
    }

    /// Searches from the state as the journal stores it, and returns the ranges of the queries.
    async fn search(&mut self, first: u64, last: u64) -> Result<Vec<[u64; 2]>, RpcError> {
        self.scan.owners = serde_json::from_str(&json!(self.scan.owners).to_string()).unwrap();
        let request =
            ScanRequest { first, tokens: &self.tokens, deadline: None, progress: &|_, _| () };
        let result = self.scan.advance(&request, last).await;
        let ranges = std::mem::take(&mut *self.ranges.lock());
        result.map(|_| ranges)
    }

    /// Returns each owner's numbers of candidates of known and of other tokens.
    fn found(&self) -> [(usize, usize); 2] {
        OWNERS.map(|it| &self.scan.owners[&it]).map(|it| (it.known.len(), it.unknown.len()))
    }
}

#[tokio::test]
async fn a_refused_range_is_split_for_all_owners_and_no_block_is_skipped() {
    let fixture = Fixture::new(|[from, to], _| match (from..=to).count() {
        ..=10 => (from..=to).map(|it| approval(it, 1)).collect(),
        _ => json!({"code": -32602}),
    });
    let mut fixture = fixture.await;
    assert!(fixture.search(7, 406).await.unwrap().len() < 60);
    assert_eq!(fixture.found(), [(0, 0), (0, 400)]);
}

#[tokio::test]
async fn a_rate_limit_does_not_shrink_the_range() {
    let fixture = Fixture::new(|_, count| if count < 3 { json!({"code": 429}) } else { json!([]) });
    assert_eq!(fixture.await.search(0, 9_000).await.unwrap(), [[0, 9_000]; 4]);
}

#[tokio::test]
async fn a_search_continues_from_its_position() {
    let mut fixture = Fixture::new(|_, _| json!([])).await;
    assert_eq!(fixture.search(50, 999).await.unwrap(), [[50, 999]]);
    assert!(fixture.search(50, 999).await.unwrap().is_empty());
    fixture.scan.owners.insert(Address::ZERO, OwnerScan::default());
    assert_eq!(fixture.search(50, 1_099).await.unwrap(), [[872, 1_099], [50, 1_099]]);
    assert_eq!(fixture.search(10, 1_099).await.unwrap(), [[10, 1_099]], "an earlier first block");
    for wrong_then_true_head in [u64::MAX, 1_199] {
        fixture.search(10, wrong_then_true_head).await.unwrap();
    }
    assert_eq!(fixture.search(10, 1_200).await.unwrap(), [[1_072, 1_200]]);
}

#[tokio::test]
async fn pruned_history_names_the_setting() {
    let fixture =
        Fixture::new(|[from, _], _| if from < 500 { json!({"code": 4444}) } else { json!([]) });
    let mut fixture = fixture.await;
    assert!(
        fixture.search(0, 999).await.unwrap_err().to_string().contains("allowances_from_block")
    );
    assert_eq!(fixture.search(500, 999).await.unwrap(), [[500, 999]]);
}

#[tokio::test]
async fn candidates_are_bounded_and_dropped_ones_return_with_their_token() {
    let fixture =
        Fixture::new(|_, _| (0..700).map(|it| approval(it, (it >= 100).into())).collect());
    let mut fixture = fixture.await;
    fixture.search(0, 999).await.unwrap();
    assert_eq!(fixture.found()[1], (0, 500));
    fixture.tokens.insert(Asset::Erc20(TOKEN.into_array()));
    fixture.search(0, 999).await.unwrap();
    assert_eq!(fixture.found()[1], (600, 0));
}

#[tokio::test]
async fn an_endpoint_that_refused_everything_gets_long_ranges_again() {
    let fixture =
        Fixture::new(|[_, to], _| if to < 8 { json!({"code": -32000}) } else { json!([]) });
    let mut fixture = fixture.await;
    assert!(fixture.search(0, 7).await.is_err());
    assert_eq!(fixture.search(0, 999).await.unwrap(), [[0, 999]]);
}

#[tokio::test]
async fn a_block_full_of_spam_does_not_end_the_search() {
    let answer = |_: &str, params: &Value| match params[0]["address"].as_array() {
        Some(all) if all.contains(&json!(TOKEN)) => json!([approval(1, 1)]),
        _ => json!({"code": -32005, "message": "query returned more than 10000 results"}),
    };
    let wallet = (ChainAddress::Ethereum([1; 20]), [].as_slice());
    let account = scripted_chain::account("ethereum:1", wallet, answer).await;
    let mut fixture = Fixture::new(|_, _| Value::Null).await;
    fixture.scan.endpoint = account.endpoints.iter().next().unwrap().clone();
    fixture.tokens.insert(Asset::Erc20(TOKEN.into_array()));
    fixture.search(8, 9).await.unwrap();
    assert_eq!(fixture.found(), [(0, 0), (1, 0)]);
    assert!(fixture.scan.owners.values().all(|it| it.overflowed_with.is_some()));
}
