//! Checks a configuration against the coordinator and the chains, without changing anything.

mod books;
mod load;

use std::sync::Arc;

use futures_util::future::{BoxFuture, join_all};
use quorate_chain_access::{
    capabilities::{self, Capability, Service},
    configured::Chains,
    decimals,
    rpc::{Endpoint, RpcError},
    settings::ChainSettings,
};
use quorate_client::{
    Client,
    admin::Wallet,
    transfer::quotes::{default_fee_cap, policy_wallet},
};
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain, Kind, implementation},
    document::{
        Document,
        relayer::{is_top_up_machine, observer_key, relayer_key, relayers},
        units::Units,
    },
};

use self::books::Rotation;
use crate::{
    cluster::{connect, parse_policy},
    service::{self, RunError},
    settings::{Config, WatchSettings},
};

/// The detail of a check that has passed, or of one that has failed.
type Finding = Result<String, String>;

/// The result of one check.
#[derive(Debug, serde::Serialize)]
pub struct Check {
    /// The subject, such as `endpoint own`.
    pub name: String,
    /// Whether it passed.
    pub ok: bool,
    /// The finding, and the next step after a failure.
    pub detail: String,
    /// The features that an endpoint has or lacks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub capabilities: Vec<Capability>,
    /// The calls that an endpoint can expect, without those for each transfer and wallet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub calls_per_day: Option<u64>,
}

impl Check {
    fn new(name: impl Into<String>, result: Finding) -> Self {
        let ok = result.is_ok();
        let (Ok(detail) | Err(detail)) = result;
        Self { name: name.into(), ok, detail, capabilities: Vec::new(), calls_per_day: None }
    }
}

/// Checks the endpoints, the coordinator, the tokens, the public keys and each wallet. Fails only if
/// a CA file cannot be read.
pub fn check(
    config: &Config,
    key: [u8; 32],
    top_up_key: Option<[u8; 32]>,
) -> BoxFuture<'_, Result<Vec<Check>, RunError>> {
    Box::pin(run_checks(config, key, top_up_key))
}

async fn run_checks(
    config: &Config,
    key: [u8; 32],
    top_up_key: Option<[u8; 32]>,
) -> Result<Vec<Check>, RunError> {
    let chains = service::chains(config)?;
    let connected = connect(config).await;
    let cluster = connected.and_then(|(client, text)| Ok((client, Arc::new(parse_policy(&text)?))));
    let policy = cluster.as_ref().ok().map(|(_, policy)| policy);

    let mut calls = Vec::new();
    for (settings, endpoints) in chains.iter() {
        for endpoint in endpoints.iter() {
            calls.push(check_endpoint(endpoint, settings, config.watch.as_ref(), policy));
        }
    }
    let mut checks = join_all(calls).await;

    let (client, policy) = match cluster {
        Ok(cluster) => cluster,
        Err(error) => {
            checks.push(Check::new("coordinator", Err(error.to_string())));
            return Ok(checks);
        }
    };
    let found = format!("connected; policy version {}", policy.version());
    checks.push(Check::new("coordinator", Ok(found)));
    checks.push(Check::new("cluster file", check_cluster_file(&client, &policy).await));
    checks.extend(check_tokens(&chains, &policy).await);

    if let Some(watch) = &config.watch {
        checks.extend(check_books(&checks, &chains, watch, &policy));
        checks.push(Check::new("key", check_guardian(&policy, &config.id, key)));
        checks.extend(check_watched(&client, &chains, watch).await);
        return Ok(checks);
    }

    checks.push(Check::new("key", check_key(&policy, &config.id, key)));
    if let Some((initiator, _)) = &config.top_up
        && let Some(key) = top_up_key
    {
        checks.push(Check::new("top_up", check_top_up(&policy, initiator, key)));
    }
    let own = relayers(&policy).find(|relayer| relayer.id.as_str() == config.id);
    for wallet in own.map(|relayer| relayer.wallets.clone()).unwrap_or_default() {
        let result = check_wallet(&client, &chains, &policy, wallet.as_str()).await;
        checks.push(Check::new(format!("wallet {wallet}"), result));
    }
    Ok(checks)
}

async fn check_endpoint(
    endpoint: &Endpoint,
    settings: &ChainSettings,
    watch: Option<&WatchSettings>,
    policy: Option<&Arc<Document>>,
) -> Check {
    let name = format!("endpoint {}", endpoint.name());
    let chain = settings.chain;
    // Read before a refused call can lower it.
    let ceiling = u64::from(endpoint.stats().calls_per_second);
    let (service, calls) = match watch {
        Some(watch) => {
            let following = load::of_watcher(settings, watch.allowance_interval);
            (Service::Watcher, following.saturating_add(books::daily_calls(watch, settings)))
        }
        None => (Service::Relayer, load::of_relayer(settings)),
    };

    let checked = async {
        endpoint.check_identity().await?;
        capabilities::check(endpoint, settings, service, policy).await
    };
    let capabilities = match checked.await {
        Ok(capabilities) => capabilities,
        Err(error) => return Check::new(name, Err(error.to_string())),
    };

    let condition = match service {
        Service::Relayer => " while transfers are open, plus those for each transfer and balance",
        Service::Watcher if settings.block_time.is_none() => " at one block per poll_interval",
        Service::Watcher => "",
    };
    let required = || capabilities.iter().filter(|capability| capability.required);
    let missing = required().find(|capability| capability.supported == Some(false));
    let unknown = required().find(|capability| capability.supported.is_none());
    let result = if let Some(missing) = missing {
        Err(format!("serves {chain}, but lacks {}", missing.name))
    } else if let Some(unknown) = unknown {
        Err(format!("serves {chain}, but the check of {} failed", unknown.name))
    } else if service == Service::Watcher && calls > ceiling.saturating_mul(load::SECONDS_PER_DAY) {
        Err(format!(
            "{calls} calls a day exceed its budget; raise calls_per_second or poll_interval, or lower books.calls_per_day"
        ))
    } else {
        Ok(format!("serves {chain}; about {calls} calls a day{condition}"))
    };
    Check { capabilities, calls_per_day: Some(calls), ..Check::new(name, result) }
}

/// Describes each chain's deposits through contracts. A weak setup is a choice, and fails no check.
fn check_books(
    endpoint_checks: &[Check],
    chains: &Chains,
    watch: &WatchSettings,
    policy: &Document,
) -> Vec<Check> {
    // The endpoints were checked in this order.
    let mut remaining = endpoint_checks.iter();
    let mut checks = Vec::new();
    for (settings, endpoints) in chains.iter() {
        let own = Vec::from_iter(remaining.by_ref().take(endpoints.iter().count()));
        let rotation = Rotation::of(watch, policy, settings);
        if let Some(outcome) = books::contract_deposits(settings, rotation, &own) {
            checks.push(Check::new(format!("books {}", settings.chain), Ok(outcome)));
        }
    }
    checks
}

/// Compares the decimals of each named token on the configured chains with the policy's.
async fn check_tokens(chains: &Chains, policy: &Document) -> Vec<Check> {
    let mut checks = Vec::new();
    for token in policy.assets().iter().filter(|named| named.asset != Asset::Native) {
        let Some((_, endpoints)) = chains.get(token.chain) else { continue };
        let result = match decimals::read(&endpoints, token.chain, token.asset).await {
            Ok(None) => Ok(format!(
                "reports no decimals, so nothing has checked the policy's {}; compare the address and the decimals with the issuer's",
                token.decimals
            )),
            Ok(on_chain) => match decimals::mismatch(&token.name, token.decimals, on_chain) {
                Some(mismatch) => {
                    Err(format!("{mismatch}; correct its [[asset]] with `quorate policy edit`"))
                }
                None => Ok(format!("has {} decimals, as the policy says", token.decimals)),
            },
            Err(error) => {
                Err(format!("failed to read its decimals; check the endpoints ({error})"))
            }
        };
        checks.push(Check::new(format!("token {} on {}", token.name, token.chain), result));
    }
    checks
}

/// A service cannot verify what a node signs that its cluster file lacks.
async fn check_cluster_file(client: &Client, policy: &Document) -> Finding {
    let reported = client.cluster_info().await.map_err(|error| error.to_string())?;
    for index in reported.nodes.iter().filter_map(|node| u16::try_from(node.index).ok()) {
        if client.cluster().node(index).is_none() && !policy.retired_nodes().contains(&index) {
            return Err(format!(
                "lacks node {index}, which the coordinator reports; update the file with `quorate setup accept`, and restart the service"
            ));
        }
    }
    Ok("has every node that the coordinator reports".to_owned())
}

fn check_key(policy: &Document, id: &str, key: [u8; 32]) -> Finding {
    match (relayer_key(policy, id), observer_key(policy, id)) {
        (Some(known), _) if known == key => Ok(format!("the policy names relayer {id}")),
        (_, Some(known)) if known == key => Ok(format!("the policy names observer {id}")),
        _ => Err(format!(
            "the policy has no active relayer or observer {id} with this key; add one with key = \"{}\"",
            hex::encode(key)
        )),
    }
}

fn check_guardian(policy: &Document, id: &str, key: [u8; 32]) -> Finding {
    if policy.guardian_key(id) == Some(key) {
        return Ok(format!("the policy names guardian {id}"));
    }
    let key = hex::encode(key);
    Err(format!(
        "the policy has no active guardian {id} with this key; add one with key = \"{key}\""
    ))
}

/// Lists the main addresses that a watcher follows.
async fn check_watched(client: &Client, chains: &Chains, settings: &WatchSettings) -> Vec<Check> {
    let mut wallets = match client.wallets().await {
        Ok(wallets) => wallets,
        Err(error) => return vec![Check::new("wallets", Err(error.to_string()))],
    };
    wallets.retain(|wallet| !settings.ignored_wallets.contains(&wallet.id));
    let check = |Wallet { id, chain, address, .. }| {
        let result = match Chain::parse(&chain).ok() {
            Some(known) if chains.get(known).is_some() => {
                Ok(format!("watches {address} on {chain}"))
            }
            Some(known) if !implementation(known.family()).decodes_effects() => {
                Ok("is opaque, and so is not watched".to_owned())
            }
            Some(_) => Err(format!(
                "{chain} is not configured; add it, or list the wallet in watch.ignore_wallets"
            )),
            None => {
                Err(format!("{chain} cannot be watched; list the wallet in watch.ignore_wallets"))
            }
        };
        Check::new(format!("wallet {id}"), result)
    };
    wallets.into_iter().map(check).collect()
}

fn check_top_up(policy: &Document, initiator: &str, key: [u8; 32]) -> Finding {
    if !policy.initiator_keys(initiator).contains(&key) {
        let key = hex::encode(key);
        Err(format!(
            "the policy has no machine {initiator} with this key; add one with key = \"{key}\""
        ))
    } else if is_top_up_machine(policy, initiator) {
        Ok(format!("the policy names machine {initiator}, for top-ups only"))
    } else {
        Err(format!("machine {initiator} can initiate any request; set its top_ups_only = true"))
    }
}

async fn check_wallet(
    client: &Client,
    chains: &Chains,
    policy: &Document,
    wallet: &str,
) -> Finding {
    let mut open = chains.open(client, wallet).await?;
    let balance = open.driver.balance(&Asset::Native).await;
    let (amount, block) = balance.map_err(|error| error.to_string())?;
    let address = &open.account.wallet.address;
    if amount.is_zero() {
        let mut vaults = policy.wallets().values().flat_map(|wallet| &wallet.vaults);
        if vaults.any(|vault| vault.to_string() == *address) {
            return Ok(format!("{address} is a vault, and holds none of the coin yet"));
        }
        return Err(format!("{address} cannot pay fees; send it the chain's coin"));
    }

    let unquoted =
        |error: RpcError| format!("failed to quote a fee; check the endpoints ({error})");
    open.driver.quote(&Asset::Native).await.map_err(unquoted)?;
    let funds = format!("{address} holds {amount} base units of the coin at block {block}");
    match open.driver.token_transfer_fee().await.map_err(unquoted)? {
        Some(fee) => Ok(format!("{funds}; {}", check_fee_cap(policy, wallet, fee)?)),
        None => Ok(funds),
    }
}

/// Compares a wallet's default fee cap with the fee of a token transfer. A wallet that pays no
/// tokens passes in any case.
fn check_fee_cap(policy: &Document, wallet: &str, fee: Amount) -> Finding {
    let wallet = policy_wallet(policy, wallet).map_err(|error| error.to_string())?;
    let cap = default_fee_cap(wallet);
    let units = Units::of_chain(policy, wallet.chain);
    let needed = format!("a token transfer now needs {}", units.format(Asset::Native, fee));
    let cap_text = units.format(Asset::Native, cap);
    if fee <= cap {
        return Ok(format!("{needed}, within the fee cap of {cap_text}"));
    }

    let setting =
        if wallet.max_replacement_fee.is_some() { "max_replacement_fee" } else { "max_fee" };
    let finding =
        format!("{needed}, above the fee cap of {cap_text}; raise the wallet's {setting}");
    if wallet.kinds.contains(&Kind::Erc20Transfer) {
        Err(format!("{finding} with `quorate policy edit`"))
    } else {
        Ok(format!("{finding} before you add a token"))
    }
}

#[cfg(test)]
mod tests {
    use quorate_chain_access::rpc::scripted::{self, reply};
    use serde_json::json;

    use super::*;

    #[test]
    fn a_cap_that_pays_no_token_transfer_fails_only_a_wallet_with_tokens() {
        let text = include_str!("../../../examples/policies/tiers.toml");
        let coins = Document::parse(text.as_bytes()).unwrap();
        let text =
            text.replacen(r#"kinds   = ["transfer"]"#, "kinds = ['transfer', 'erc20_transfer']", 1);
        let tokens = Document::parse(text.as_bytes()).unwrap();

        let cap = Amount::from_u64(10_000_000_000_000_000);
        assert!(check_fee_cap(&tokens, "hot", cap).is_ok());

        let above = cap.saturating_add(Amount::from_u64(1));
        let advice = "raise the wallet's max_fee";
        assert!(check_fee_cap(&tokens, "hot", above).unwrap_err().contains(advice));
        assert!(check_fee_cap(&coins, "hot", above).unwrap().contains(advice));
    }

    #[tokio::test(start_paused = true)]
    async fn an_endpoint_passes_only_if_each_required_call_works() {
        for (refused, code, is_ok) in [
            ("eth_getLogs", -32601, true),
            ("eth_estimateGas", -32601, false),
            ("eth_estimateGas", -32602, false),
            ("eth_estimateGas", 429, false),
        ] {
            let (settings, endpoints) =
                scripted::chain("ethereum:1", &[10], move |_, method, _| {
                    let hash = alloy_primitives::B256::ZERO;
                    let block = json!({"hash": hash, "number": "0x64", "transactions": []});
                    let answer = match method {
                        _ if method == refused => json!({"error": {"code": code}}),
                        "eth_getBlockByNumber" => json!({"result": block}),
                        "eth_getTransactionReceipt" => json!({"result": null}),
                        _ => json!({"result": "0x64"}),
                    };
                    reply(200, answer.to_string())
                });
            let endpoint = endpoints.iter().next().unwrap();
            let check = check_endpoint(endpoint, &settings, None, None).await;
            assert_eq!((check.ok, check.calls_per_day), (is_ok, Some(15_840)), "{check:?}");
        }
    }
}
