use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use super::*;
use crate::{
    balances::BalanceReader,
    evm::{
        logs::account,
        test_node::{Anvil, scripted_endpoint},
    },
};

/// A token in which each owner's balance is its address: `mstore(0, calldataload(4)) return(0, 32)`.
const MIRROR: &str = "60043560005260206000f3";

fn owner(number: u64) -> Address {
    Address::left_padding_from(&(0x1000 | number << 16).to_be_bytes())
}

fn pairs(count: u64, asset: Asset) -> Vec<(ChainAddress, Asset)> {
    (0..count).map(|number| (account(owner(number)), asset)).collect()
}

fn mirrored(count: u64) -> Vec<Option<Amount>> {
    (0..count).map(|number| Some(Amount::from_be_bytes(owner(number).into_word().0))).collect()
}

/// Returns the amounts, and the calls that they took.
async fn read(
    (endpoint, reader): (&Endpoint, &EvmBalances),
    pairs: &[(ChainAddress, Asset)],
    at: &BlockRef,
) -> (Vec<Option<Amount>>, u64) {
    let before = endpoint.stats().calls;
    let amounts = reader.read(pairs, at).await.unwrap().amounts;
    (amounts, endpoint.stats().calls.saturating_sub(before))
}

#[tokio::test]
async fn the_evm_runs_a_batch() {
    let Some(anvil) = Anvil::start(&["--prune-history", "4"]) else { return };
    let token = async |byte, code: &str| Asset::Erc20(anvil.install(byte, code).await.into_array());
    let mirror = token(0xa1, MIRROR).await;
    // Reading memory this far takes 330,000 gas, so a hundred calls exceed anvil's limit.
    let costly = token(0xa2, &format!("620600005150{MIRROR}")).await;
    // They revert with a word, use all gas, return one byte, and have no code.
    let broken = [
        token(0xa3, "60206000fd").await,
        token(0xa4, "fe").await,
        token(0xa5, "60016000f3").await,
        token(0xa6, "").await,
    ];
    let rich = U256::from(0xef) << 248;
    anvil.call("anvil_setBalance", json!([owner(0), rich])).await;
    anvil.call("anvil_setBalance", json!([owner(499), "0x7"])).await;
    let (height, hash) = anvil.mine().await;
    anvil.mine().await;
    anvil.call("anvil_setBalance", json!([owner(499), "0x8"])).await;
    let at = &BlockRef { height, hash: Some(hash) };
    let reader = (&anvil.endpoint, &EvmBalances::new(anvil.endpoint.clone()));

    let mut coins = vec![Some(Amount::ZERO); 500];
    (coins[0], coins[499]) = (Some(to_amount(rich)), Some(7.into()));
    assert_eq!(read(reader, &pairs(500, Asset::Native), at).await, (coins, 1));
    assert_eq!(read(reader, &pairs(500, mirror), at).await, (mirrored(500), 1));

    let assets = broken.into_iter().chain([mirror, Asset::Native]);
    let mixed = Vec::from_iter(assets.map(|asset| (account(owner(0)), asset)));
    let expected = [vec![None; 4], mirrored(1), vec![Some(to_amount(rich))]].concat();
    assert_eq!(read(reader, &mixed, &BlockRef { height, hash: None }).await, (expected.clone(), 1));
    for (pair, expected) in mixed.into_iter().zip(expected) {
        assert_eq!(read(reader, &[pair], at).await, (vec![expected], 1));
    }
    assert_eq!(read(reader, &pairs(100, costly), at).await, (mirrored(100), 3));

    anvil.call("anvil_mine", json!([8])).await;
    let error = reader.1.read(&pairs(9, Asset::Native), at).await.unwrap_err();
    assert_eq!(error.class(), ErrorClass::Pruned, "{error}");
}

#[tokio::test]
async fn a_token_that_was_short_of_gas_has_no_wrong_balance() {
    let Some(anvil) = Anvil::start(&[]) else { return };
    // It reverts, and so returns its gas, unless it has 400,000.
    let token = anvil.install(0xa1, &format!("62061a805a11600d57600080fd5b{MIRROR}")).await;
    let queries = [BalanceQuery { owner: owner(0), token: Some(token) }];
    for (gas, is_read) in [(300_000, false), (700_000, true)] {
        let call = json!([{"data": batch::code(&queries), "gas": U64::from(gas)}, "latest"]);
        let output = Bytes::deserialize(anvil.call("eth_call", call).await).unwrap();
        match batch::decode(&queries, &output) {
            BatchOutput::Amounts(_, amounts) => assert!(is_read && amounts == mirrored(1)),
            BatchOutput::TooLarge => assert!(!is_read),
            BatchOutput::Refused => panic!("{output}"),
        }
    }
}

#[test]
fn a_full_batch_fits_the_limits_on_code() {
    let query =
        BalanceQuery { owner: Address::repeat_byte(1), token: Some(Address::repeat_byte(2)) };
    // EIP-3860.
    assert!(batch::code(&[query; MAX_BALANCES]).len() <= 49_152);
}

#[tokio::test]
async fn a_batch_names_the_block_in_which_it_ran() {
    let Some(anvil) = Anvil::start(&[]) else { return };
    let queries = [BalanceQuery { owner: owner(0), token: None }];
    let height_at = async |block: Value| {
        let output = anvil.call("eth_call", json!([{"data": batch::code(&queries)}, block])).await;
        match batch::decode(&queries, &Bytes::deserialize(output).unwrap()) {
            BatchOutput::Amounts(height, _) => height,
            _ => panic!("no balances"),
        }
    };
    let (height, hash) = anvil.mine().await;
    anvil.mine().await;
    assert_eq!(height_at(json!({"blockHash": hash})).await, height);
    assert_eq!(height_at(json!("latest")).await, height + 1);

    // In the place of ArbSys, one contract returns 119 and another reverts with it.
    for (code, expected) in
        [("0x607760005260206000f3", 119), ("0x607760005260206000fd", height + 1)]
    {
        anvil.call("anvil_setCode", json!([Address::with_last_byte(100), code])).await;
        assert_eq!(height_at(json!("latest")).await, expected);
    }
}

const AT: BlockRef = BlockRef { height: 9, hash: None };

/// Returns the output of a batch that ran at a height, with this many balances of 7.
fn output(height: u64, count: usize) -> Value {
    json!(format!("0x01{height:064x}{:064x}{}", 0, format!("{:064x}00", 7).repeat(count)))
}

#[tokio::test(start_paused = true)]
async fn a_reading_from_the_newest_state_does_not_name_the_block_that_was_asked_for() {
    for runs_batches in [true, false] {
        let (endpoint, _) = scripted_endpoint(move |method, _| match method {
            "eth_call" if runs_batches => output(12, 2),
            "eth_call" => json!({"code": -32602, "message": "missing to"}),
            "eth_blockNumber" => json!("0xc"),
            _ => json!("0x7"),
        });
        let at = BlockRef { hash: Some(B256::ZERO.to_string()), ..AT };
        let reading = EvmBalances::new(endpoint).read(&pairs(2, Asset::Native), &at).await.unwrap();
        assert_eq!((reading.heights, reading.hash), (12..=12, None));
    }
}

#[tokio::test(start_paused = true)]
async fn plain_calls_replace_refused_creation_code_for_a_while() {
    for refusal in [json!({"code": -32602, "message": "missing to"}), json!("0x")] {
        let (endpoint, _) = scripted_endpoint(move |method, params| match method {
            _ if params[1].is_object() => json!({"code": -32000, "message": "header not found"}),
            "eth_call" => refusal.clone(),
            _ => json!("0x7"),
        });
        let (reader, pairs) =
            ((&endpoint, &EvmBalances::new(endpoint.clone())), pairs(9, Asset::Native));
        assert_eq!(read(reader, &pairs, &AT).await, (vec![Some(7.into()); 9], 16));
        assert_eq!((read(reader, &pairs, &AT).await.1, reader.1.calls(9)), (9, 9));
        tokio::time::advance(LIMIT_LIFETIME).await;
        assert_eq!(reader.1.calls(9), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failure_is_no_balance_and_does_not_end_batches() {
    for (answer, class) in [
        (json!({"code": -32000, "message": "header for hash not found"}), ErrorClass::Unavailable),
        (json!({"code": -32000, "message": "missing trie node 6d5a"}), ErrorClass::Pruned),
        (
            json!({"code": -32000, "message": "old data not available due to pruning"}),
            ErrorClass::Pruned,
        ),
        (json!(""), ErrorClass::Unavailable),
        (Value::Null, ErrorClass::Unavailable),
    ] {
        let (endpoint, settings) = scripted_endpoint(move |_, _| answer.clone());
        let reader = BalanceReader::new(endpoint, &settings);
        let error = reader.read(&pairs(9, Asset::Native), &AT).await.unwrap_err();
        assert_eq!((error.class(), reader.calls(500)), (class, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn missing_state_does_not_pause_the_endpoint() {
    for (status, message) in [
        (200, "World state unavailable"),
        (403, "project ID does not have access to archive state"),
        (503, "historical state is not available"),
    ] {
        let is_pruned = Arc::new(AtomicBool::new(false));
        let shared = Arc::clone(&is_pruned);
        let (endpoint, settings) = scripted_endpoint(move |_, _| match shared.load(Relaxed) {
            true => json!({"code": -32002, "message": message, "status": status}),
            false => output(9, 1),
        });
        let reader = BalanceReader::new(endpoint.clone(), &settings);
        reader.read(&pairs(1, Asset::Native), &AT).await.unwrap();
        is_pruned.store(true, Relaxed);
        let error = reader.read(&pairs(9, Asset::Native), &AT).await.unwrap_err();
        assert_eq!((error.class(), endpoint.stats().failures), (ErrorClass::Pruned, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_lagging_node_does_not_end_batches_for_long() {
    // Only the fourth call reaches a node that has the block.
    let calls = std::sync::atomic::AtomicU32::new(0);
    let (endpoint, _) = scripted_endpoint(move |_, _| match calls.fetch_add(1, Relaxed) {
        3 => json!("0x7"),
        _ => json!({"code": -32000, "message": "header not found"}),
    });
    let reader = EvmBalances::new(endpoint);
    reader.read(&pairs(9, Asset::Native), &AT).await.unwrap_err();
    assert_eq!(reader.calls(9), 1);
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_meets_a_lagging_node_is_repeated_whole() {
    let has_refused = AtomicBool::new(false);
    let (endpoint, _) = scripted_endpoint(move |_, _| match has_refused.swap(true, Relaxed) {
        false => json!({"code": -32000, "message": "header not found"}),
        true => output(9, 9),
    });
    let reader = (&endpoint, &EvmBalances::new(endpoint.clone()));
    assert_eq!(read(reader, &pairs(9, Asset::Native), &AT).await, (vec![Some(7.into()); 9], 2));
    assert_eq!(reader.1.calls(MAX_BALANCES), 1);
}
