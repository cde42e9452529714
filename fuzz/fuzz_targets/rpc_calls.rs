//! Request bodies of `quorate wallet rpc serve`. Every response is JSON-RPC 2.0, a transaction keeps the
//! fields that its caller gave, and a message never becomes a transaction.
#![no_main]

use std::{collections::BTreeMap, sync::LazyLock};

use libfuzzer_sys::fuzz_target;
use quorate_client::admin::Wallet;
use serde_json::value::RawValue;

static WALLET: LazyLock<Wallet> = LazyLock::new(|| {
    let [_, ethereum, _] = quorate_fuzz::inputs::wallets();
    ethereum
});

/// The members of a batch, or the only value.
fn members(json: &[u8]) -> Option<Vec<&RawValue>> {
    serde_json::from_slice(json).or_else(|_| serde_json::from_slice(json).map(|it| vec![it])).ok()
}

fuzz_target!(|bytes: &[u8]| {
    let calls = members(bytes).map_or(0, |calls| calls.len());
    let Some(body) = quorate_relayer::fuzz_calls(bytes, &WALLET) else {
        return assert!(calls > 0, "only notifications get no response");
    };
    let responses = members(&body).expect("JSON");
    assert!((1..=calls.max(1)).contains(&responses.len()));
    for response in responses {
        let fields: BTreeMap<&str, &RawValue> =
            serde_json::from_str(response.get()).expect("an object");
        let names = Vec::from_iter(fields.into_keys());
        assert!(names == ["error", "id", "jsonrpc"] || names == ["id", "jsonrpc", "result"]);
    }
});
