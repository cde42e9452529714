//! Sweeps on all chains: quoted fee caps, `--amount all`, the sweeper, and the amount received.

mod bitcoin;
mod ceilings;
mod evm;
mod held;
mod solana;
mod stale_books;
mod tron;

use std::{
    ops::{Deref, DerefMut},
    process::Output,
    time::Duration,
};

use quorate_client::{RequestId, TransferState, TransferStatus, transfer::TransferQuery};
use quorate_founding::sample::INITIATOR;
use serde_json::Value;

use crate::{
    chain_services::{RelayedCluster, block_address},
    verbs::{ok, quorate, run_ok},
    world::ClusterBuilder,
};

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
    services: RelayedCluster,
    main: String,
}

impl Deref for Fixture {
    type Target = RelayedCluster;

    fn deref(&self) -> &RelayedCluster {
        &self.services
    }
}

impl DerefMut for Fixture {
    fn deref_mut(&mut self) -> &mut RelayedCluster {
        &mut self.services
    }
}

impl Fixture {
    async fn create(spec: &WalletSpec<'_>) -> Self {
        Self::create_with(spec, "").await
    }

    /// Like [`Self::create`], with more tables in the policy.
    async fn create_with(spec: &WalletSpec<'_>, more_tables: &str) -> Self {
        let WalletSpec { chain, scheme, max_fee, tokens, top_up_limit } = spec;
        let services = RelayedCluster::start(ClusterBuilder::new(), TIMEOUT).await;
        let key = services.cluster.create_key_of("deposits", scheme).await.expect("a key");
        let main = key.public.address(chain, &"m/0".parse().expect("a path")).expect("an address");
        let kinds = tokens.map_or_else(String::new, |(kind, _)| format!(", '{kind}'"));
        let mut policy = services.policy_with_services(
            "wallets = ['deposits']\ncancellations = { count = 100, window = '1d' }",
        );
        policy += &format!(
            "[[wallet]]\nid = 'deposits'\nkey_id = '{}'\npath = 'm/0'\nchildren = 'm/0/0/0-299'\n\
             chain = '{chain}'\nkinds = ['transfer'{kinds}]\nmax_fee = '{max_fee}'\n\
             [[rule]]\nid = 'sweeps'\neffect = 'allow'\n\
             match = {{ wallet = 'deposits', to = ['{main}'], initiator = '{INITIATOR}' }}\n\
             [[rule]]\nid = 'gas'\neffect = 'allow'\n\
             match = {{ wallet = 'deposits', kind = 'transfer', to = 'allowlist', initiator = 'gas' }}\n\
             limits = [{{ scope = 'tx', asset = 'native', max = '{top_up_limit}' }}, {{ scope = 'wallet', window = '1d', count = 5000 }}]\n",
            hex::encode(key.id),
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
        services.install(&(policy + more_tables)).await;
        Self { services, main }
    }

    async fn start_watcher(&mut self, tables: &str) {
        self.watcher.start(&format!("lookahead = 300\n{tables}")).await;
    }

    async fn address(&self, child: u32) -> String {
        self.services.address(&format!("deposits/{child}")).await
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
        self.services.until(id, condition).await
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
