//! The part of the demo's policy that concerns the local chain.

use quorate_founding::sample::{GROUP, INITIATOR, Sample};
use quorate_policy::{chain::Address, time::format_utc};

use super::{CHAIN_ID, DEPOSITS, ETHEREUM, EXCHANGE, GAS_STATION, RELAYER, token};
use crate::{DemoError, Result, local::Key};

const HOT_PATH: &str = "m/0/0";

/// Returns the tables to append to a sample policy. The *gas station* is the machine as which the
/// relayer sends top-ups.
pub(super) fn tables(
    sample: &Sample,
    key: &Key,
    relayer_key: &str,
    gas_key: &str,
) -> Result<String> {
    let chain = format!("ethereum:{CHAIN_ID}");
    let key_id = hex::encode(key.id);
    let hot = key.public.child(&HOT_PATH.parse().map_err(DemoError::failed)?)?.address(&chain)?;
    let usdc = format!("erc20:{}", token());
    let people = sample.people.iter().map(|person| person.id.as_str());
    let initiators: Vec<&str> = [INITIATOR].into_iter().chain(people).collect();
    let payouts = format!(
        r#"wallet = "{ETHEREUM}", kind = ["transfer", "erc20_transfer"], to = "allowlist", initiator = {initiators:?}"#
    );
    let sweeps = format!(
        r#"wallet = "{DEPOSITS}", kind = ["transfer", "erc20_transfer"], initiator = "{INITIATOR}""#
    );
    let exchange = entry(sample, "exchange-eth", &Address::Ethereum(EXCHANGE).to_string());
    Ok(format!(
        r#"
[[relayer]]
id = "{RELAYER}"
key = "{relayer_key}"
wallets = ["{ETHEREUM}", "{DEPOSITS}"]
retry_approvals = [{{ group = "{GROUP}", min = 1 }}]
cancellations = {{ count = 100, window = "1d" }}

[[machine]]
id = "{GAS_STATION}"
key = "{gas_key}"
top_ups_only = true

[[asset]]
chain = "{chain}"
asset = "native"
name = "ETH"
decimals = 18

[[asset]]
chain = "{chain}"
asset = "{usdc}"
name = "USDC"
decimals = 6

[[wallet]]
id = "{ETHEREUM}"
key_id = "{key_id}"
path = "{HOT_PATH}"
chain = "{chain}"
kinds = ["transfer", "erc20_transfer", "message"]
max_fee = "0.01 ETH"
max_replacement_fee = "0.01 ETH"

[[wallet]]
id = "{DEPOSITS}"
key_id = "{key_id}"
path = "m/5"
children = "m/6/0-99999"
chain = "{chain}"
kinds = ["transfer", "erc20_transfer"]
max_fee = "0.01 ETH"
{exchange}
[[rule]]
id = "{ETHEREUM}-payouts"
effect = "allow"
match = {{ {payouts} }}
limits = [
  {{ scope = "wallet", window = "24h", asset = "native", max = "100 ETH" }},
  {{ scope = "wallet", window = "24h", asset = "{usdc}", max = "500000 USDC" }},
]

[[rule]]
id = "{ETHEREUM}-large-eth"
effect = "allow"
match = {{ {payouts}, asset = "native", amount_over = "1 ETH" }}
require = [{{ group = "{GROUP}", min = 2 }}]

[[rule]]
id = "{ETHEREUM}-large-usdc"
effect = "allow"
match = {{ {payouts}, asset = "{usdc}", amount_over = "10000 USDC" }}
require = [{{ group = "{GROUP}", min = 2 }}]

[[rule]]
id = "{ETHEREUM}-messages"
effect = "allow"
match = {{ wallet = "{ETHEREUM}", kind = "message", initiator = "{INITIATOR}" }}

[[rule]]
id = "sweeps"
effect = "allow"
match = {{ {sweeps}, to = "allowlist" }}

[[rule]]
id = "sweeps-to-hot"
effect = "allow"
match = {{ {sweeps}, to = ["{hot}"] }}

[[rule]]
id = "gas-top-ups"
effect = "allow"
match = {{ wallet = "{DEPOSITS}", kind = "transfer", to = "allowlist", initiator = "{GAS_STATION}" }}
limits = [{{ scope = "wallet", window = "24h", asset = "native", max = "10 ETH" }}]
"#
    ))
}

/// Returns a watcher's entry.
pub(super) fn guardian(id: &str, key: &str) -> String {
    format!("\n[[guardian]]\nid = \"{id}\"\nkey = \"{key}\"\n")
}

/// Returns the allow-list entries of customers.
pub(super) fn customers(sample: &Sample, addresses: impl Iterator<Item = String>) -> String {
    addresses.zip(0_u32..).map(|(to, n)| entry(sample, &format!("customer-{n}"), &to)).collect()
}

fn entry(sample: &Sample, label: &str, to: &str) -> String {
    let added = format_utc(sample.not_before_ms);
    let token = token();
    format!(
        r#"
[[address]]
label = "{label}"
chain = "ethereum:{CHAIN_ID}"
to = "{to}"
assets = ["native", "erc20:{token}"]
added = "{added}"
usable_after = "{added}"
"#
    )
}
