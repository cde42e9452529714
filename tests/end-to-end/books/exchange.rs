//! An exchange on anvil: its services, its backends, the faults that they suffer, and the checks.

use std::{
    collections::BTreeSet,
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use quorate_client::books::RowKind;
use quorate_founding::sample::INITIATOR;
use quorate_testkit::edit::EditText as _;
use serde_json::{Value, json};

use super::{
    backend::{Backend, WebhookReceiver},
    contracts::{
        FORWARD, FORWARDER, REBASING, TAXED, UNWRAP, WRAP, WRAPPED, calldata, selector, word,
    },
    expected::{COIN, VerifiedRows},
    generator::{DEPOSIT_ADDRESSES, Generator, TOKENS, WITHOUT_GAS, asset, number},
};
use crate::{
    providers::{
        chain::{ERC20, LOCAL},
        deployment::{Deployment, KeyOrigin},
    },
    relayer::proxy::Profile,
};

/// Five calls a second, with which the rotation reads every token in three seconds.
const CALLS_PER_DAY: u32 = 5 * 86_400;
/// The start of the names of the journal and of the files beside it, such as the audit log.
const JOURNAL: &str = "journal.";

pub(super) struct Exchange {
    pub(super) deployment: Deployment,
    pub(super) generator: Generator,
    webhooks: WebhookReceiver,
    /// It misses every webhook.
    row_backend: Backend,
    /// It takes webhooks and rows.
    full_backend: Backend,
    old_journal: tempfile::TempDir,
}

impl Exchange {
    /// Prepares the chain and the cluster. `QUORATE_SEED` replaces the seed. Returns `None` if the
    /// test has to be skipped.
    pub(super) async fn create(seed: u64, provider_count: usize, key: KeyOrigin) -> Option<Self> {
        let mut deployment =
            Deployment::create_with(LOCAL, provider_count, key, extend_policy).await?;
        let webhooks = WebhookReceiver::start(&deployment.watcher).await;
        deployment.watcher_tables = format!(
            "[books]\ncalls_per_day = {CALLS_PER_DAY}\nrebasing = [\"{}\"]\n{}",
            asset(REBASING),
            webhooks.sink
        );
        let seed = env::var("QUORATE_SEED").map_or(seed, |text| text.parse().expect("a number"));
        Some(Self {
            generator: Generator::prepare(&deployment, seed).await,
            deployment,
            webhooks,
            row_backend: Backend::default(),
            full_backend: Backend::default(),
            old_journal: tempfile::tempdir().expect("a directory"),
        })
    }

    /// Starts the services, and waits for all opening balances: a contract's earlier deposit could
    /// become a part of them.
    pub(super) async fn open_books(&mut self, endpoint_keys: &str) {
        self.deployment.start("poll_interval = \"500ms\"", endpoint_keys).await;
        self.generator.expected.are_reconciled(&self.deployment.watcher, 0).await;
    }

    /// Gives the last provider a profile.
    pub(super) fn set(&self, profile: Profile) {
        self.deployment.providers.last().expect("a provider").set(profile);
    }

    /// Gives the only provider a profile for the whole test, and adapts the generator's record.
    pub(super) fn set_for_good(&mut self, profile: Profile) {
        self.set(profile);
        self.generator.has_traces = profile.has_traces();
        self.generator.has_old_state = !matches!(profile, Profile::NewestState { .. });
        self.generator.expected.sums_unexplained = !self.generator.has_old_state;
    }

    /// Runs the whole workload. The cluster is frozen afterwards.
    pub(super) async fn run(&mut self) {
        self.trade().await;
        self.survives_a_crash().await;
        self.survives_an_old_journal().await;
        self.survives_a_lost_journal().await;
        self.survives_a_lost_coordinator_store().await;
        self.survives_a_theft_and_a_fork().await;
        self.adds_up().await;
    }

    /// Makes every kind of deposit and transfer. A webhook must report each deposit.
    async fn trade(&mut self) {
        let Self { deployment, generator, .. } = self;
        let (plain, taxed) = (asset(ERC20), asset(TAXED));
        generator.receive_all_kinds(deployment).await;
        generator.call_all_kinds(deployment).await;
        for (kind, wallets, asset) in [
            (RowKind::Sweep, (WITHOUT_GAS, Some("deposits")), plain.as_str()),
            (RowKind::Sweep, ("deposits/1", Some("deposits")), COIN),
            (RowKind::Withdrawal, ("hot", None), &taxed),
            (RowKind::Deposit, ("hot", Some("deposits/2")), &plain),
            (RowKind::Deposit, ("deposits", Some("deposits/3")), COIN),
        ] {
            generator.send(deployment, kind, wallets, asset).await;
        }
        generator.reorg(deployment).await;
        self.settle().await;
        assert!(self.generator.expected.rows.iter().any(|row| row.kind == RowKind::TopUp));
        self.webhooks_report_each_deposit().await;
    }

    pub(super) async fn webhooks_report_each_deposit(&self) {
        let credits = || {
            let mut backend = Backend::default();
            backend.take_webhooks(&self.webhooks);
            backend.compare(&self.generator.expected)
        };
        let are_delivered = async || matches!(credits(), [made, due] if made.len() >= due.len());
        self.deployment.watcher.until("a webhook for each deposit", are_delivered).await;
        let [made, due] = credits();
        assert_eq!(made, due);

        let unscreened =
            self.generator.expected.rows.iter().filter(|it| it.marks == ["unscreened"]);
        let found = self.webhooks.of("deposit.found");
        let found = BTreeSet::from_iter(found.iter().map(|it| it["movement_id"].to_string()));
        assert_eq!(found.len(), unscreened.count());
    }

    /// Deposits arrive while the endpoint refuses every call.
    pub(super) async fn survives_a_spent_quota(&mut self) {
        self.set(Profile::QuotaSpent);
        self.generator.receive(&self.deployment).await;
        super::watcher_is_refused(&self.deployment).await;
        self.set(Profile::CreditQuota);
        self.settle().await;
    }

    /// The watcher is killed with a block that it may have read, but that is not final.
    async fn survives_a_crash(&mut self) {
        self.generator.receive(&self.deployment).await;
        self.deployment.wait_for_blocks(1).await;
        self.kill_watcher();
        copy_journal(self.deployment.watcher.process.dir(), self.old_journal.path());
        self.restart_watcher_after_traffic().await;
        self.webhooks_report_each_deposit().await;
    }

    async fn survives_an_old_journal(&mut self) {
        self.kill_watcher();
        copy_journal(self.old_journal.path(), self.deployment.watcher.process.dir());
        self.generator.send_overdraft(&self.deployment).await;
        self.restart_watcher_after_traffic().await;
    }

    async fn survives_a_lost_journal(&mut self) {
        let Self { deployment, generator, .. } = self;
        generator.send(deployment, RowKind::Withdrawal, ("hot", None), COIN).await;
        self.lose_journal().await;
    }

    pub(super) async fn lose_journal(&mut self) {
        self.generator.receive(&self.deployment).await;
        self.kill_watcher();
        remove(&files(self.deployment.watcher.process.dir(), JOURNAL));
        self.restart_watcher_after_traffic().await;
    }

    /// A start searches the unexplained rows again, which must stay as they are.
    pub(super) async fn searches_again_without_its_journal(&mut self) {
        self.kill_watcher();
        remove(&files(self.deployment.watcher.process.dir(), JOURNAL));
        self.deployment.watcher.process.start().expect("a process");
        let height = self.deployment.chain.height().await;
        self.generator.expected.are_reconciled(&self.deployment.watcher, height + 5).await;
    }

    async fn survives_a_lost_coordinator_store(&mut self) {
        self.deployment.relayer.crash().expect("a running relayer");
        self.deployment.lose_coordinator_store().await;
        self.generator.receive(&self.deployment).await;
        self.settle().await;
    }

    /// The backends have read pages that neither the watcher nor the coordinator has any more.
    async fn survives_a_theft_and_a_fork(&mut self) {
        assert!(!self.deployment.watcher.is_frozen().await);
        self.kill_watcher();
        copy_journal(self.deployment.watcher.process.dir(), self.old_journal.path());
        self.generator.steal(&self.deployment).await;
        self.restart_watcher_after_traffic().await;
        let watcher = &self.deployment.watcher;
        watcher.until("the freeze", async || watcher.is_frozen().await).await;

        self.kill_watcher();
        copy_journal(self.old_journal.path(), self.deployment.watcher.process.dir());
        self.deployment.lose_coordinator_store().await;
        assert!(self.restart_watcher_after_traffic().await, "the book has not forked");
    }

    /// Only the backend remembers a contract's deposit that the chain moves to another block.
    pub(super) async fn survives_a_fork_with_a_moved_deposit(&mut self) {
        self.kill_watcher();
        copy_journal(self.deployment.watcher.process.dir(), self.old_journal.path());
        self.deployment.watcher.process.start().expect("a process");
        let snapshot = self.deployment.chain.call("evm_snapshot", json!([])).await;
        let (to, wei) = self.generator.pay_through_contract(&self.deployment).await;
        self.settle().await;

        self.kill_watcher();
        copy_journal(self.old_journal.path(), self.deployment.watcher.process.dir());
        self.deployment.relayer.crash().expect("a running relayer");
        self.deployment.lose_coordinator_store().await;
        self.generator.move_deposit(&self.deployment, snapshot, &to, wei).await;
        self.deployment.watcher.process.start().expect("a process");
        self.generator.expected.are_booked(&self.deployment.watcher).await;
        assert!(self.row_backend.take_rows(&self.deployment.watcher).await);
        let [made, due] = self.row_backend.compare(&self.generator.expected);
        assert_eq!((made, self.row_backend.reversed_credits()), (due, 1));
    }

    /// The watcher is down until the endpoint has lost the state around a contract's deposit.
    pub(super) async fn reports_what_it_cannot_explain(&mut self) {
        self.kill_watcher();
        self.generator.receive_unexplained(&self.deployment).await;
        self.deployment.chain.call("anvil_mine", json!([150])).await;
        self.deployment.watcher.process.start().expect("a process");
        self.adds_up().await;
        let is_reported = async || !self.webhooks.of("balance.unexplained").is_empty();
        self.deployment.watcher.until("balance.unexplained", is_reported).await;
    }

    fn kill_watcher(&mut self) {
        self.deployment.watcher.process.crash().expect("a running watcher");
    }

    /// Returns as [`Self::settle`].
    async fn restart_watcher_after_traffic(&mut self) -> bool {
        self.generator.receive(&self.deployment).await;
        self.deployment.watcher.process.start().expect("a process");
        self.settle().await
    }

    /// Waits until the books equal the record, and lets the backends read. Returns whether they had
    /// to go back to an earlier page.
    pub(super) async fn settle(&mut self) -> bool {
        self.generator.record_own_transactions(&self.deployment).await;
        let (watcher, expected) = (&self.deployment.watcher, &self.generator.expected);
        expected.are_booked(watcher).await;
        self.full_backend.take_webhooks(&self.webhooks);
        let mut is_rewound = true;
        for backend in [&mut self.row_backend, &mut self.full_backend] {
            is_rewound &= backend.take_rows(watcher).await;
            let [made, due] = backend.compare(expected);
            assert_eq!((made, backend.reversed_credits()), (due, 0));
        }
        is_rewound
    }

    /// Waits for a reconciliation after the last transaction, and checks everything.
    pub(super) async fn adds_up(&mut self) {
        let height = self.deployment.chain.height().await;
        self.generator.expected.are_reconciled(&self.deployment.watcher, height).await;
        self.settle().await;
        self.equals_the_chain().await;
    }

    pub(super) async fn equals_the_chain(&self) {
        let (chain, addresses) = (&self.deployment.chain, &self.generator.addresses);
        let books = VerifiedRows::read(&(&self.deployment.watcher).into(), None).await;
        let amount = |quantity: Value| word(quantity.as_str().expect("a quantity")).to::<i128>();
        for address in addresses.values() {
            let coins = chain.call("eth_getBalance", json!([address, "latest"])).await;
            assert_eq!(books.balance(address, COIN), amount(coins), "{address}");
            for token in TOKENS {
                let call =
                    json!({"to": token, "data": calldata("balanceOf(address)", &[word(address)])});
                let tokens = chain.call("eth_call", json!([call, "latest"])).await;
                assert_eq!(
                    books.balance(address, &asset(token)),
                    amount(tokens),
                    "{address} {token}"
                );
            }
        }
        let own =
            [RowKind::Withdrawal, RowKind::Sweep, RowKind::TopUp, RowKind::Internal, RowKind::Fee];
        for row in &books.rows {
            assert_eq!(addresses[&row.wallet], row.address);
            // Neither of these rows stands for one transaction.
            if row.block_hash.is_none() && !row.has_mark("from_balance") {
                let is_own = own.contains(&row.kind) || row.is_own_payment();
                let is_signed = is_own && !row.has_mark("unsigned");
                assert_eq!(row.request_id.is_some(), is_signed, "{row:?}");
            }
            if row.kind == RowKind::Deposit && row.transaction_hash.is_none() {
                assert!(row.block_hash.is_some(), "{row:?}");
            }
            if row.kind != RowKind::Opening {
                let params = json!([format!("{:#x}", row.block), false]);
                let block = chain.call("eth_getBlockByNumber", params).await;
                assert_eq!(row.time_ms, number(&block["timestamp"]) * 1_000, "{row:?}");
            }
        }
    }
}

/// Adds the workload's tokens and contract calls to the policy, and lets it be loosened at once.
fn extend_policy(mut policy: String) -> String {
    for (token, name, decimals) in [(TAXED, "TAX", 6), (REBASING, "REB", 6), (WRAPPED, "WETH", 18)]
    {
        policy += &format!(
            "[[asset]]\nchain = '{LOCAL}'\nasset = '{}'\nname = '{name}'\ndecimals = {decimals}\n",
            asset(token)
        );
    }

    for (contract, function) in [(WRAPPED, WRAP), (WRAPPED, UNWRAP), (FORWARDER, FORWARD)] {
        let selector = selector(function);
        policy += &format!(
            "[[rule]]\nid = 'call-{selector}'\neffect = 'allow'\nmatch = {{ wallet = 'hot', \
             contract = '{contract}', selector = '{selector}', initiator = '{INITIATOR}' }}\n"
        );
    }

    policy
        .edit_first("kinds = ['transfer'", "kinds = ['contract_call', 'transfer'")
        .replace("m/2/*", &format!("m/2/0-{}", DEPOSIT_ADDRESSES - 1))
        .edit("delay = \"24h\"", "delay = \"0s\"")
}

/// Returns the files and directories whose names start with a prefix.
fn files(dir: &Path, prefix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).expect("a directory").flatten();
    let named = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
    named.map(|entry| entry.path()).collect()
}

fn remove(paths: &[PathBuf]) {
    for path in paths {
        fs::remove_file(path).or_else(|_| fs::remove_dir_all(path)).expect("removed");
    }
}

/// Replaces the journal in one directory by a copy of that in another.
fn copy_journal(from: &Path, to: &Path) {
    remove(&files(to, JOURNAL));
    let copied = Command::new("cp").arg("-a").args(files(from, JOURNAL)).arg(to).status();
    assert!(copied.expect("cp").success());
}
