//! Sweeps on all chains: quoted fee caps, `--amount all`, the sweeper, and the amount received.

mod bitcoin;
mod ceilings;
mod evm;
mod held;
mod solana;
mod stale_books;
mod tron;

use std::{fs, process::Output, time::Duration};

use quorate_client::{Client, RequestId, TransferState, TransferStatus, transfer::TransferQuery};
use quorate_demo::local::{LocalCluster, relayer::LocalRelayer};
use quorate_founding::sample::INITIATOR;
use serde_json::Value;

use crate::{
    chain_services::{TOP_UP, block_address, create_gas_station, create_relayer},
    verbs::{ok, quorate, run_ok},
    watched::Watched,
    world::start_cluster_with,
};

/// On a busy machine, a debug build needs longer than the default timeouts for 200 inputs.
const COORDINATOR: &str = "[signing]\nanswer_timeout = \"60s\"\nlate_after = \"60s\"\n[links]\nheartbeat_timeout = \"2m\"\n";
const TIMEOUT: Duration = Duration::from_secs(300);

/// The wallet `deposits`, with 300 deposit addresses.
struct WalletSpec<'a> {
    chain: &'a str,
    scheme: &'a str,
    max_fee: &'a str,
    /// The transfer kind of its tokens, and their assets and names.
    tokens: Option<(&'a str, &'a [(&'a str, &'a str)])>,
    /// The most that one top-up may cost, in base units.
    top_up_limit: u64,
}

/// A cluster with the documented rules: its initiator can pay only the main address.
struct Fixture {
    relayer: LocalRelayer,
    watcher: Watched,
    cluster: LocalCluster,
    client: Client,
    main: String,
    _dir: tempfile::TempDir,
}

impl Fixture {
    async fn create(spec: &WalletSpec<'_>) -> Self {
        Self::create_with(spec, "").await
    }

    /// Like [`Self::create`], with more tables in the policy.
    async fn create_with(spec: &WalletSpec<'_>, more_tables: &str) -> Self {
        let WalletSpec { chain, scheme, max_fee, tokens, top_up_limit } = spec;
        let (cluster, dir) = start_cluster_with(COORDINATOR).await;
        let key = cluster.create_key_of("deposits", scheme).await.expect("a key");
        let main = key.public.address(chain, &"m/0".parse().expect("a path")).expect("an address");
        let relayer = create_relayer(&cluster);
        let watcher = Watched::create(&cluster).await;
        let kinds = tokens.map_or_else(String::new, |(kind, _)| format!(", '{kind}'"));
        let mut policy = format!(
            "[[wallet]]\nid = 'deposits'\nkey_id = '{}'\npath = 'm/0'\nchildren = 'm/0/0/0-299'\n\
             chain = '{chain}'\nkinds = ['transfer'{kinds}]\nmax_fee = '{max_fee}'\n\
             [[relayer]]\nid = 'relayer-1'\nkey = '{}'\nwallets = ['deposits']\n\
             cancellations = {{ count = 100, window = '1d' }}\n\
             [[rule]]\nid = 'sweeps'\neffect = 'allow'\n\
             match = {{ wallet = 'deposits', to = ['{main}'], initiator = '{INITIATOR}' }}\n\
             [[rule]]\nid = 'gas'\neffect = 'allow'\n\
             match = {{ wallet = 'deposits', kind = 'transfer', to = 'allowlist', initiator = 'gas' }}\n\
             limits = [{{ scope = 'tx', asset = 'native', max = '{top_up_limit}' }}, {{ scope = 'wallet', window = '1d', count = 5000 }}]\n",
            hex::encode(key.id),
            relayer.public_key(),
        );
        for (asset, name) in tokens.iter().flat_map(|(_, tokens)| *tokens) {
            policy += &format!(
                "[[asset]]\nchain = '{chain}'\nasset = '{asset}'\nname = '{name}'\ndecimals = 6\n"
            );
        }
        if chain.starts_with("ethereum") {
            policy += &format!(
                "[[asset]]\nchain = '{chain}'\nasset = 'native'\nname = 'ETH'\ndecimals = 18\n"
            );
        }
        policy += &create_gas_station(&relayer);
        policy += more_tables;
        let policy =
            cluster.made().sample.render() + &watcher.guardian() + &policy.replace('\'', "\"");
        cluster.install_text(&cluster.made().sample, &policy).await.expect("the policy");
        let client = cluster.client("client").await.expect("a client");
        Self { relayer, watcher, cluster, client, main, _dir: dir }
    }

    fn start_relayer(&mut self, tables: &str) {
        self.relayer.configure(&format!("{tables}{TOP_UP}")).expect("written");
        self.relayer.start().expect("a process");
    }

    async fn start_watcher(&mut self, tables: &str) {
        self.watcher.start(&format!("lookahead = 300\n{tables}")).await;
    }

    async fn address(&self, child: u32) -> String {
        self.client.confirmed_wallet(&format!("deposits/{child}")).await.expect("a child").address
    }

    fn relayer_log(&self) -> String {
        fs::read_to_string(self.relayer.log()).expect("the log")
    }

    /// Runs a subcommand of `transfer` as the initiator.
    fn run_as_text(&self, args: &[&str]) -> Output {
        let key = self.cluster.layout().initiator_key();
        let signer = ["--initiator", INITIATOR, "--initiator-key", key.to_str().expect("a path")];
        quorate(self.cluster.layout().root(), &[&["transfer"], args, &signer].concat())
    }

    /// Like [`Self::run_as_text`], with JSON output.
    fn run(&self, args: &[&str]) -> Output {
        self.run_as_text(&[args, &["--json"]].concat())
    }

    /// Sweeps one address with `transfer send`, and returns the status once it is approved.
    fn send(&self, child: u32, amount: &str, key: &str) -> Value {
        let wallet = format!("deposits/{child}");
        ok(&self.run(&[
            "--wallet",
            &wallet,
            "--amount",
            amount,
            "--idempotency-key",
            key,
            "--until",
            "approved",
        ]))
    }

    /// Runs one pass of the sweeper.
    fn sweep(&self, thresholds: &[&str], flags: &[&str]) -> Value {
        ok(&self.run(&[&["sweep"], flags, &["--over"], thresholds].concat()))
    }

    fn block(&self, address: &str) {
        block_address(&self.cluster, address);
    }

    /// Waits until `transfer balances` shows that the deposit addresses hold an amount.
    async fn books_show(&self, asset: &str, condition: impl Fn(u128) -> bool) {
        let is_booked = async || {
            let shown = run_ok(self.cluster.layout().root(), "transfer balances");
            let mut totals = shown["totals"].as_array().expect("totals").iter();
            totals.any(|it| it["asset"] == asset && condition(number(&it["at_deposit_addresses"])))
        };
        self.watcher.until("the books show the deposits", is_booked).await;
    }

    /// Waits for the transfer that an object of the CLI names.
    async fn until(
        &self,
        shown: &Value,
        condition: impl Fn(&TransferStatus) -> bool,
    ) -> TransferStatus {
        let id: RequestId = shown["transfer_id"].as_str().expect("an id").parse().expect("hex");
        let status = self.client.watch_transfer(id, TIMEOUT, &condition).await.expect("a status");
        assert!(condition(&status), "{status:?}\n{}", self.relayer_log());
        status
    }

    async fn is_paid(&self, shown: &Value) -> TransferStatus {
        self.until(shown, |it| it.state == TransferState::Final).await
    }

    /// Waits until the sweeps of a pass are paid, and returns the sender and amount of each.
    async fn are_paid(&self, pass: &Value) -> Vec<String> {
        let mut all = Vec::new();
        for sweep in pass["sweeps"].as_array().expect("sweeps") {
            let paid = self.is_paid(sweep).await;
            assert_eq!(paid.recipient, self.main);
            all.push(format!("{} {}", paid.wallet, paid.amount_text));
        }
        all
    }

    /// Returns the transfers of an initiator, newest first.
    async fn transfers_of(&self, initiator: &str) -> Vec<TransferStatus> {
        let page = self.client.list_transfers(&TransferQuery::default()).await.expect("a list");
        page.transfers.into_iter().filter(|it| it.initiator == initiator).collect()
    }
}

fn number(text: &Value) -> u128 {
    text.as_str().expect("a string").parse().expect("a number")
}
