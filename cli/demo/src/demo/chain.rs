//! `quorate demo --chain`: a cluster, a relayer and a local EVM chain.

mod policy;
mod story;

use std::{
    path::Path,
    time::{Duration, Instant},
};

use ed25519_dalek::SigningKey;
use quorate_client::{Client, RequestId, Transfer, TransferState, TransferStatus};
use quorate_founding::{
    people,
    sample::{self, Sample},
};
use quorate_node_cli::{
    fail::{Exit, Fail},
    output::Reply,
};
use quorate_policy::{approval::Decision, chain::Address};
use serde_json::json;

use super::{
    DemoDir, TARGETS, WebListener, leave_running,
    report::Report,
    story::chains::{CHAIN_ID, ETHEREUM, EXCHANGE, TOKEN, TOKEN_UNIT},
};
use crate::{
    Result,
    args::DemoArgs,
    bench::HIGH_LIMITS,
    local::{
        Key, LocalCluster,
        anvil::{Anvil, require_anvil},
        executable,
        relayer::LocalRelayer,
    },
};

/// The wallet that pays withdrawals.
pub(crate) const HOT_WALLET: &str = ETHEREUM;
/// The wallet with deposit addresses.
const DEPOSITS: &str = "deposits";
const RELAYER: &str = "relayer-1";
const WATCHER: &str = "watcher-1";
/// The number of deposit addresses that the watcher derives when it starts.
const LOOKAHEAD: u32 = 1_000;
/// Two calls a second, so that the watcher finds a deposit through a contract within seconds.
const BALANCE_CALLS_PER_DAY: u32 = 172_800;
const GAS_STATION: &str = "gas-station";
const ETHER: u128 = 1_000_000_000_000_000_000;
/// The hot wallet's first balance of the token, in base units.
const HOT_TOKENS: u64 = 10_000_000 * TOKEN_UNIT;
/// The number of allow-listed customers of a [`ChainCluster`].
const CUSTOMERS: u8 = 210;
/// The longest wait for a transfer to reach a state.
const TIMEOUT: Duration = Duration::from_secs(300);

/// Runs the demo, or with `--keep-running` only starts its services.
pub(super) async fn run(args: &DemoArgs, mut report: Report) -> Result<Reply> {
    let executable = executable()?;
    let anvil = require_anvil()?;
    let place = DemoDir::new(args)?;

    report.heading("Starting three nodes, a coordinator, a relayer and a local Ethereum chain");
    let started =
        "the policy names the relayer; it holds no key share and cannot choose a recipient";
    if !args.keep_running {
        let mut chain = ChainCluster::start(&executable, &anvil, &place.dir()).await?;
        report.check_and_show("chain-up", true, started);
        let end = story::run(&mut chain, &mut report).await;
        return Ok(report.finish(&chain.cluster.made().cluster, &end));
    }

    let mut cluster = LocalCluster::create(&executable, &place.dir(), true)?;
    let web = WebListener::configure(&cluster)?;
    cluster.serve_metrics()?.write_targets(&place.dir().join(TARGETS))?;
    cluster.start().await?;
    let [solana, ecdsa, taproot] = &super::story::create_keys(&cluster).await?;
    let sample = super::story::policy(&cluster, [solana, ecdsa, taproot], None);
    let services = ChainServices::start(&executable, &anvil, &cluster, sample, ecdsa).await?;
    report.check_and_show("chain-up", true, started);

    let file = cluster.made().cluster.clone();
    report.set_next_steps(leave_running(cluster, Some(services), place, &web, args)?);
    Ok(report.finish(&file, &Ok(())))
}

fn token() -> String {
    Address::Ethereum(TOKEN).to_string()
}

/// Returns the tables with which a relayer or watcher reaches the chain. `settings` are further
/// lines of the chain's table.
fn chain_tables(anvil: &Anvil, settings: &str) -> String {
    format!(
        "[chain.local]\nid = \"ethereum:{CHAIN_ID}\"\npoll_interval = \"200ms\"\n{settings}\n\n\
         [endpoint.anvil]\nchain = \"local\"\nurl = \"{}\"\n",
        anvil.url()
    )
}

/// A chain, a relayer and optionally a watcher for a cluster.
#[derive(Debug)]
pub(super) struct ChainServices {
    anvil: Anvil,
    relayer: LocalRelayer,
    watcher: Option<LocalRelayer>,
}

impl ChainServices {
    /// Starts all three, installs the sample policy with the chain's wallets, and funds them.
    pub(super) async fn start(
        executable: &Path,
        anvil: &Path,
        cluster: &LocalCluster,
        sample: Sample,
        key: &Key,
    ) -> Result<Self> {
        let mut watcher = LocalRelayer::watcher(executable, cluster, WATCHER)?;
        let guardian = policy::guardian(WATCHER, &watcher.public_key());
        let other_chains = sample.wallets.iter().map(|wallet| wallet.id.clone());
        let ignored = Vec::from_iter(other_chains.filter(|id| id != ETHEREUM));
        let edit_policy = |text: String| text + &guardian;
        let services =
            Self::start_with(executable, anvil, cluster, sample, key, edit_policy).await?;

        // The books open after the funding, so that it counts as opening balances.
        let anvil = &services.anvil;
        anvil.call("anvil_mine", json!([2])).await?;
        let start_block = anvil.number("eth_blockNumber", json!([])).await?;
        watcher.configure(&format!(
            "[watch]\nlookahead = {LOOKAHEAD}\nignore_wallets = {ignored:?}\n\n\
             [books]\ncalls_per_day = {BALANCE_CALLS_PER_DAY}\n\n{}",
            chain_tables(anvil, &format!("start_block = {start_block}"))
        ))?;
        watcher.start()?;
        Ok(Self { watcher: Some(watcher), ..services })
    }

    /// Like [`Self::start`], without a watcher and with a change to the policy.
    async fn start_with(
        executable: &Path,
        anvil: &Path,
        cluster: &LocalCluster,
        mut sample: Sample,
        key: &Key,
        edit_policy: impl FnOnce(String) -> String,
    ) -> Result<Self> {
        let anvil = Anvil::start(anvil, &cluster.layout().root().join("anvil.log")).await?;
        let mut relayer = LocalRelayer::create(executable, cluster, RELAYER)?;
        let gas_key = people::new_key(&relayer.dir().join("gas.key"))?;
        sample.wallets.retain(|wallet| wallet.id != ETHEREUM);
        let tables = policy::tables(&sample, key, &relayer.public_key(), &hex::encode(gas_key))?;
        let text = super::story::policy_text(&sample) + &tables;
        cluster.install_text(&sample, &edit_policy(text)).await?;

        let client = cluster.client("client").await?;
        let token = token();
        let hot = client.wallet(ETHEREUM).await?.address;
        anvil.install_token(&token).await?;
        anvil.set_tokens(&token, &hot, HOT_TOKENS).await?;
        anvil.set_coins(&hot, 1_000 * ETHER).await?;
        anvil.set_coins(&client.wallet(DEPOSITS).await?.address, 100 * ETHER).await?;

        relayer.configure(&format!(
            "[top_up]\ninitiator = \"{GAS_STATION}\"\nkey = \"gas.key\"\n\n{}",
            chain_tables(&anvil, "replace_after = \"2s\"\ncancel_after = \"1m\"")
        ))?;
        relayer.start()?;
        Ok(Self { anvil, relayer, watcher: None })
    }

    /// Returns the lines that the connection file gains.
    pub(super) fn connection(&self) -> Vec<(&'static str, String)> {
        let mut lines = vec![
            ("rpc_url", self.anvil.url().to_owned()),
            ("deposit_wallet", DEPOSITS.to_owned()),
            ("ethereum_payee", Address::Ethereum(EXCHANGE).to_string()),
        ];
        lines.extend(self.watcher.iter().map(|watcher| ("watcher_key", watcher.public_key())));
        lines
    }

    pub(super) fn process_ids(&self) -> Vec<u32> {
        let services = self.watcher.iter().chain([&self.relayer]);
        services.filter_map(LocalRelayer::process_id).chain([self.anvil.process_id()]).collect()
    }

    /// Detaches them, so that they keep running after this process exits.
    pub(super) fn release(self) {
        self.watcher.into_iter().for_each(LocalRelayer::release);
        self.relayer.release();
        self.anvil.release();
    }
}

/// A cluster with the wallets `eth-hot` and `deposits`, a relayer and a chain. Dropping it kills
/// them.
#[derive(Debug)]
pub struct ChainCluster {
    /// The relayer.
    pub relayer: LocalRelayer,
    /// The cluster.
    pub cluster: LocalCluster,
    /// The chain.
    pub anvil: Anvil,
    /// The address of the token that the policy calls USDC.
    pub token: String,
    /// A backend's connection.
    pub client: Client,
    /// The backend's key.
    pub initiator: SigningKey,
}

impl ChainCluster {
    /// Creates the cluster under `dir` and starts everything.
    pub async fn start(executable: &Path, anvil: &Path, dir: &Path) -> Result<Self> {
        let cluster = LocalCluster::create(executable, dir, false)?;
        Self::start_with(executable, anvil, cluster, |text| text).await
    }

    /// Like [`Self::start`], with a cluster that is created but not started, and a change to the
    /// policy.
    pub async fn start_with(
        executable: &Path,
        anvil: &Path,
        mut cluster: LocalCluster,
        edit_policy: impl FnOnce(String) -> String,
    ) -> Result<Self> {
        cluster.configure_coordinator(HIGH_LIMITS)?;
        cluster.start().await?;
        let key = cluster.create_key_of("ecdsa", "ecdsa").await?;
        let sample = cluster.made().sample.clone();
        let customers = policy::customers(&sample, (0..CUSTOMERS).map(Self::customer));
        let edit = |text: String| edit_policy(text + &customers);
        let services = ChainServices::start_with(executable, anvil, &cluster, sample, &key, edit);
        let ChainServices { anvil, relayer, .. } = services.await?;
        let client = cluster.client("client").await?;
        let initiator = cluster.initiator()?;
        Ok(Self { relayer, cluster, anvil, token: token(), client, initiator })
    }

    /// Returns the address of a customer. Numbers below 210 are on the allow-list.
    #[must_use]
    pub fn customer(number: u8) -> String {
        let mut address = [0xc5; 20];
        let [.., last] = &mut address;
        *last = number;
        Address::Ethereum(address).to_string()
    }

    /// Describes a transfer from the hot wallet to a customer.
    #[must_use]
    pub fn withdrawal(amount: &str, customer: u8, idempotency_key: &str) -> Transfer {
        Transfer::new(
            ETHEREUM,
            amount,
            Self::customer(customer),
            idempotency_key,
            sample::INITIATOR,
        )
    }

    /// Submits a transfer as the backend.
    pub async fn send(&self, transfer: &Transfer) -> Result<RequestId> {
        Ok(self.client.send_transfer(transfer, &self.initiator).await?.id)
    }

    /// Approves a transfer or retry as one of the sample's people.
    pub async fn approve(&self, id: RequestId, person: &str) -> Result<()> {
        let review = self.client.review_with_readings(id).await?;
        let common = self.cluster.header(person)?;
        let approval = self.cluster.sign(person, &review.statement(common, Decision::Approve))?;
        self.client.decide(id, &approval).await?;
        Ok(())
    }

    /// Waits until a transfer's status meets a condition.
    pub async fn wait_until(
        &self,
        id: RequestId,
        condition: impl Fn(&TransferStatus) -> bool + Send + Sync,
    ) -> Result<TransferStatus> {
        let started = Instant::now();
        let status = self.client.watch_transfer(id, TIMEOUT, &condition).await?;
        if condition(&status) {
            return Ok(status);
        }

        let key = &status.idempotency_key;
        let seconds = started.elapsed().as_secs();
        let message =
            format!("transfer {key} is {} after {seconds} s: {}", status.state, status.detail);
        Err(Fail::new(Exit::Unavailable, message)
            .hint(format_args!("read {}", self.relayer.log().display()))
            .into())
    }

    /// Waits until a transfer has this state.
    pub async fn wait_for(&self, id: RequestId, state: TransferState) -> Result<TransferStatus> {
        self.wait_until(id, |status| status.state == state).await
    }
}
