//! `quorate demo --lifecycle`: shares are refreshed, moved, lost, stolen and restored, while keys
//! and addresses stay the same.

#[cfg(debug_assertions)]
mod months;
mod shares;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    time::{Duration, Instant},
};

use ed25519_dalek::SigningKey;
use quorate_client::{Client, Order, PublicKey, ceremony::Change};
use quorate_core::{
    id::{NodeId, Params},
    identity::{ExchangeKey, IdentityPublic},
};
use quorate_founding::{
    sample::{self, SampleWallet},
    trial::TrialOptions,
};
use quorate_node_cli::{
    backup::{Problem, compare, file::BackupFile, words},
    fail::{Exit, Fail},
};
use quorate_policy::cluster::{ClusterFile, NodeEntry};
use rand_core::UnwrapErr;
use serde_json::json;

use self::shares::ShareCopy;
use super::{
    report::Report,
    story::{
        EXCHANGE, SOL, WALLET,
        chains::{self, BITCOIN, ETHEREUM},
    },
};
use crate::{
    DemoError, Result,
    local::{Key, LocalCluster, free_address},
    transactions::solana::transfer,
};

const TIMEOUT: Duration = Duration::from_secs(60);
/// Window of all rolling limits. After a total loss, the amount spent in it is unknown.
const WINDOW: Duration = Duration::from_secs(20);
/// Key names, sorted as a key operation lists them.
const KEYS: [&str; 3] = ["ecdsa", WALLET, "taproot"];
/// Nodes that run from the start.
const FIRST_NODES: [u16; 6] = [1, 2, 3, 4, 5, 6];
/// Nodes that hold the keys at the end.
const LAST_HOLDERS: [u16; 5] = [2, 3, 5, 6, 7];

/// Describes a cluster of seven nodes; each key uses a subset.
pub(super) fn cluster(dir: PathBuf) -> Result<TrialOptions> {
    #[cfg(debug_assertions)]
    months::wait();
    Ok(TrialOptions {
        nodes: 7,
        minority_threshold: true,
        days: 90,
        ..TrialOptions::local(dir, free_address()?)
    })
}

/// State shared by the steps.
struct Lifecycle<'a> {
    cluster: &'a mut LocalCluster,
    report: &'a mut Report,
    client: Client,
    operator: Client,
    initiator: SigningKey,
    /// In the order of [`KEYS`].
    keys: [Key; 3],
    payments: u8,
}

/// Runs every step.
pub(super) async fn run(cluster: &mut LocalCluster, report: &mut Report) -> Result<()> {
    cluster.start_coordinator()?;
    for index in FIRST_NODES {
        cluster.start_node(index)?;
    }
    cluster.connected(FIRST_NODES.len()).await?;
    report.check_and_show(
        "cluster-up",
        true,
        "6 of 7 nodes are running; nodes 1, 2 and 3 will hold the keys",
    );

    report.heading("Generating three 2-of-3 keys on nodes 1, 2 and 3");
    let ecdsa = cluster.create_key_on(&[1, 2, 3], "ecdsa", "ecdsa", 2).await?;
    let hot = cluster.create_key_on(&[1, 2, 3], WALLET, "ed25519", 2).await?;
    let taproot = cluster.create_key_on(&[1, 2, 3], "taproot", "bip340", 2).await?;
    report.check_and_show("dkg", true, "ECDSA, Ed25519 and BIP 340");

    let mut sample = cluster.made().sample.clone();
    sample.loosen_delay = "0s".to_owned();
    // A restored node asks all quota holders for earlier idempotency keys, and node 4 is
    // permanently lost by then.
    sample.quota_holders = vec![1, 2, 3, 5, 6];
    let limits = (1000 * SOL, 100 * SOL);
    sample.wallets.push(SampleWallet::solana(WALLET, hot.id, ("exchange", EXCHANGE), limits, "3s"));
    sample.wallets.push(chains::ethereum_wallet(&ecdsa));
    sample.wallets.push(chains::bitcoin_wallet(&taproot));
    for wallet in &mut sample.wallets {
        wallet.window = format!("{}s", WINDOW.as_secs());
    }
    cluster.install(&sample).await?;
    #[cfg(debug_assertions)]
    months::pass(cluster, &FIRST_NODES, report).await?;

    let client = cluster.client("client").await?;
    for wallet in [WALLET, ETHEREUM, BITCOIN] {
        report.wallet(&client.wallet(wallet).await?);
    }
    let initiator = cluster.initiator()?;
    let operator = cluster.client("operator").await?;
    let keys = [ecdsa, hot, taproot];
    let mut life = Lifecycle { cluster, report, client, operator, initiator, keys, payments: 0 };
    life.check_keys("begin", 0, 2, &[1, 2, 3]).await?;
    life.refresh().await?;
    life.reshare().await?;
    life.disk_lost().await?;
    life.total_loss().await
}

impl Lifecycle<'_> {
    /// Checks that the public keys are unchanged, the sharing is the expected one, and every key
    /// signs.
    async fn check_keys(
        &mut self,
        step: &str,
        epoch: u32,
        threshold: u32,
        nodes: &[u16],
    ) -> Result<()> {
        let infos = self.operator.keys().await?;
        let cluster = self.cluster.read()?;

        let mut rows = Vec::new();
        let mut same = true;
        for key in &self.keys {
            let info = infos
                .iter()
                .find(|info| info.key_id[..] == key.id[..])
                .ok_or_else(|| DemoError::failed(format_args!("key {} is not listed", key.name)))?;
            let current = PublicKey::decode(&info.public_package)?;
            let committee = committee(&cluster, &current)?;
            same = same
                && current.bytes() == key.public.bytes()
                && current.chain_code() == key.public.chain_code()
                && current.package().epoch().0 == epoch
                && u32::from(current.package().params().threshold()) == threshold
                && committee == nodes;
            rows.push(json!({
                "name": key.name, "public_key": hex::encode(current.bytes()), "chain_code": hex::encode(current.chain_code()),
                "epoch": current.package().epoch().0, "attempt": current.package().attempt().0,
                "threshold": current.package().params().threshold(), "nodes": committee,
            }));
        }

        self.report.step(step, &rows);
        self.report.check(
            format!("{step}-same-keys"),
            same,
            format!(
                "public keys and addresses unchanged; epoch {epoch}, {threshold} of nodes {nodes:?}"
            ),
        );
        self.sign(step).await?;

        let holders = Vec::from_iter(nodes.iter().map(ToString::to_string)).join(", ");
        let addresses = if epoch == 0 { "" } else { ", with the same addresses" };
        self.report.summary(&format!(
            "{threshold} of nodes {holders} signed on Solana, Ethereum and Bitcoin{addresses}"
        ));
        Ok(())
    }

    /// Signs one payment per chain, each below the approval threshold.
    async fn sign(&mut self, step: &str) -> Result<()> {
        self.payments = self.payments.saturating_add(1);
        let number = self.payments;
        let [_, hot, taproot] = &self.keys;

        let payments = [
            ("solana", WALLET, transfer(hot.solana()?, EXCHANGE, SOL / 100, [number; 32])?),
            ("ethereum", ETHEREUM, chains::small_ether(u64::from(number))),
            ("bitcoin", BITCOIN, chains::small_withdrawal(taproot, number, 2_000)?),
        ];

        for (family, wallet, raw) in payments {
            let started = Instant::now();
            let name = format!("{step}-{family}");
            let order = Order::new(wallet, raw.clone(), &name, sample::INITIATOR);
            let prepared = self.client.prepare(&order, &self.initiator).await?;
            self.client.submit(&prepared).await?;
            let end = self.client.wait(prepared.id(), TIMEOUT).await?;

            let chain = self.client.wallet(wallet).await?.chain;
            self.report.released(&name, &chain, &raw, &end, started);
            let signers = &end.status().signers;
            let detail =
                format!("signed by nodes {signers:?}, verified locally against the same key");
            self.report.check(name, true, detail);
        }
        Ok(())
    }

    /// Has `who` authorise a change to the shares of all three keys, and waits for it to finish.
    async fn change_shares(&mut self, step: &str, change: &Change, who: &[&str]) -> Result<()> {
        let started = Instant::now();
        let ended = self.cluster.reshare(&KEYS, change, who).await?;
        for line in &ended.lines {
            self.report.say(&format!("| {line}"));
        }

        let governors = who.join(" and ");
        let why = ended.why();
        let detail = format!(
            "{} of {} keys in {:.2} s, authorised by {governors}: {why}",
            ended.status.finished,
            ended.status.total,
            started.elapsed().as_secs_f64(),
        );
        self.report.check(format!("{step}-ordered"), ended.is_done(), detail);
        self.report.summary(&format!("all three keys have new shares, authorised by {governors}"));

        if !ended.is_done() {
            let message = format!("key operation {step} failed: {why}");
            return Err(Fail::new(Exit::Ended, message).into());
        }
        Ok(())
    }

    async fn refresh(&mut self) -> Result<()> {
        self.report.heading("Refresh: new shares on the same nodes, authorised by one governor");
        let stolen = ShareCopy::of(self.cluster, 1)?;
        let other = ShareCopy::of(self.cluster, 2)?;
        self.report.check_and_show(
            "control-two-shares-are-the-key",
            stolen.count_recoverable(&[&other], &self.keys)? == self.keys.len(),
            "an attacker who copies the stores of nodes 1 and 2 in one epoch can recover every key",
        );
        let change = Change { fresh_pairs: true, ..Change::default() };
        self.change_shares("refresh", &change, &["alice"]).await?;
        self.check_keys("refresh", 1, 2, &[1, 2, 3]).await?;
        let other = ShareCopy::of(self.cluster, 2)?;
        self.report.check_and_show(
            "old-share-useless",
            stolen.count_recoverable(&[&other], &self.keys)? == 0,
            "node 1's share from before the refresh and node 2's from after it recover no key",
        );
        Ok(())
    }

    async fn reshare(&mut self) -> Result<()> {
        self.report.heading("Reshare from 2-of-3 to 3-of-5 while node 1 is down");
        let removed = ShareCopy::of(self.cluster, 1)?;
        self.cluster.crash_node(1)?;

        let change = Change {
            members: BTreeSet::from([2, 3, 4, 5, 6]),
            threshold: 3,
            dealers: BTreeSet::from([2, 3]),
            fresh_pairs: true,
        };
        self.change_shares("reshare", &change, &["alice", "bob"]).await?;
        self.check_keys("reshare", 2, 3, &[2, 3, 4, 5, 6]).await?;

        let two = &ShareCopy::of(self.cluster, 2)?;
        let three = &ShareCopy::of(self.cluster, 3)?;
        let control = ShareCopy::of(self.cluster, 4)?;
        self.report.check_and_show(
            "removed-share-useless",
            removed.count_recoverable(&[two, three], &self.keys)? == 0
                && control.count_recoverable(&[two, three], &self.keys)? == self.keys.len(),
            "the shares of nodes 1, 2 and 3 recover no key; those of nodes 2, 3 and 4 do (control)",
        );

        self.cluster.start_node(1)?;
        self.cluster.connected(6).await?;
        let erased = self.erased(1).await?;
        self.report.check_and_show(
            "removed-share-erased",
            erased,
            "node 1 restarted, received the activation certificate and erased its shares",
        );
        Ok(())
    }

    /// Returns whether the node erases all its shares before the timeout.
    async fn erased(&self, node: u16) -> Result<bool> {
        let started = Instant::now();
        while started.elapsed() < TIMEOUT {
            if ShareCopy::of(self.cluster, node)?.is_empty() {
                return Ok(true);
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        Ok(false)
    }

    async fn disk_lost(&mut self) -> Result<()> {
        self.report.heading("Node 4 loses its disk and is replaced by node 7, a new machine");
        self.cluster.crash_node(4)?;
        self.cluster.lose_store(4)?;
        self.cluster.start_node(7)?;
        self.cluster.connected(6).await?;
        self.sign("without-node-4").await?;
        self.report.summary("signing continues without node 4");
        let change = Change {
            members: BTreeSet::from(LAST_HOLDERS),
            dealers: BTreeSet::from([2, 3, 5, 6]),
            fresh_pairs: true,
            ..Change::default()
        };
        self.change_shares("replace", &change, &["alice", "bob"]).await?;
        self.check_keys("replace", 3, 3, &LAST_HOLDERS).await
    }

    /// Checks that nothing is signed until every limit's window has passed since `restored`,
    /// because no node knows what was spent before the loss.
    async fn check_limit_window_after_restore(&mut self, restored: Instant) -> Result<()> {
        let started = Instant::now();
        let [_, hot, _] = &self.keys;

        let mut refused = 0_u8;
        let mut signed = false;
        while started.elapsed() < TIMEOUT {
            let blockhash = [200_u8.saturating_add(refused); 32];
            let raw = transfer(hot.solana()?, EXCHANGE, SOL / 100, blockhash)?;
            let name = format!("blind-{refused}");
            let order = Order::new(WALLET, raw, &name, sample::INITIATOR);
            let prepared = self.client.prepare(&order, &self.initiator).await?;
            if self.client.submit(&prepared).await.is_ok()
                && self.client.wait(prepared.id(), TIMEOUT).await.is_ok()
            {
                signed = true;
                break;
            }
            refused = refused.saturating_add(1);
            tokio::time::sleep(Duration::from_secs(2)).await;
        }

        self.report.check(
            "limits-blind",
            signed && restored.elapsed() >= WINDOW,
            format!(
                "nodes that lost their ledgers refused to sign for {:.0} s, until the limit window ({} s here) had passed",
                restored.elapsed().as_secs_f64(),
                WINDOW.as_secs()
            ),
        );
        let window = WINDOW.as_secs();
        self.report.summary(&format!(
            "earlier spending is unknown, so signing paused for one limit window ({window} s here)"
        ));
        Ok(())
    }

    async fn total_loss(&mut self) -> Result<()> {
        self.report.heading("Backing up all shares, then losing every node");
        let mut rng = UnwrapErr(getrandom::SysRng);
        let recovery = ExchangeKey::generate(&mut rng);
        let params = Params::new(2, 3).map_err(DemoError::failed)?;
        let parts = quorate_core::backup::split(&recovery, params, &mut rng);
        let backups = self.back_up(recovery.public()).await?;
        drop(recovery);
        let governance = self.cluster.copy_governance().await?;

        for node in LAST_HOLDERS {
            self.cluster.crash_node(node)?;
            self.cluster.lose_store(node)?;
        }
        self.cluster.connected(1).await?;

        // Simulate typing in the printed words of two of the three recovery key shares.
        let typed = parts.iter().skip(1).map(|part| words::read(&words::print(part).join(" ")));
        let typed = typed.collect::<Result<Vec<_>, _>>().map_err(DemoError::failed)?;
        let recovery = quorate_core::backup::join(&typed).map_err(DemoError::failed)?;
        let started = Instant::now();
        for (node, files) in &backups {
            self.cluster.restore(*node, files, &recovery)?;
            self.cluster.start_node(*node)?;
        }
        self.cluster.connected(6).await?;
        self.cluster.recover(&LAST_HOLDERS, &governance, 4).await?;
        self.cluster.caught_up().await?;
        self.report.check_and_show(
            "restored",
            true,
            format!(
                "all five nodes restored from backups with two of three recovery key shares in {:.2} s",
                started.elapsed().as_secs_f64()
            ),
        );

        self.report.heading(
            "Refresh after the restore: pair setups and nonces are lost, and copies of the shares exist",
        );
        let change = Change { fresh_pairs: true, ..Change::default() };
        self.change_shares("restore", &change, &["alice"]).await?;
        self.check_limit_window_after_restore(started).await?;
        self.check_keys("restore", 4, 3, &LAST_HOLDERS).await?;

        let old = backups.values().flatten().next();
        let old = old.ok_or_else(|| DemoError::failed("no backup was made"))?;
        let comparisons = self.compare_with_keys(old).await?;
        self.report.check_and_show(
            "old-backup-refused",
            comparisons.iter().any(|result| matches!(result, Err(Problem::Stale { .. }))),
            "backups from before the refresh are rejected as stale",
        );
        Ok(())
    }

    /// Backs up and verifies every share, and returns each node's files.
    async fn back_up(&mut self, recovery_key: [u8; 32]) -> Result<BTreeMap<u16, Vec<String>>> {
        let mut backups = BTreeMap::new();
        for node in LAST_HOLDERS {
            backups.insert(node, self.cluster.back_up(node, recovery_key)?);
        }

        let files: Vec<&String> = backups.values().flatten().collect();
        let mut is_verified = files.len() == const { LAST_HOLDERS.len() * KEYS.len() };
        for file in &files {
            is_verified &= self.compare_with_keys(file).await?.iter().any(Result::is_ok);
        }
        self.report.check_and_show(
            "backups-verified",
            is_verified,
            format!(
                "{} backups, each verified against the public key without decrypting it",
                files.len()
            ),
        );
        Ok(backups)
    }

    /// Verifies a backup, and compares it with the current sharing of each key.
    async fn compare_with_keys(&self, backup: &str) -> Result<Vec<Result<(), Problem>>> {
        let keys = self.operator.keys().await?;
        let file = BackupFile::parse(backup.as_bytes())?;
        let cluster = self.cluster.read()?;
        let verified = file.verify(&cluster)?;

        let mut comparisons = Vec::new();
        for key in keys {
            let known = PublicKey::decode(&key.public_package)?;
            comparisons.push(compare(verified.package(), known.package()));
        }
        Ok(comparisons)
    }
}

/// Returns the indexes of the nodes that hold a key, in ascending order.
fn committee(cluster: &ClusterFile, key: &PublicKey) -> Result<Vec<u16>> {
    let index_of = |id: &NodeId| {
        let has_id = |node: &&NodeEntry| {
            IdentityPublic::from_bytes(&node.identity)
                .is_ok_and(|identity| identity.node_id() == *id)
        };
        let node = cluster.nodes.iter().find(has_id);
        node.map(|node| node.index)
            .ok_or_else(|| DemoError::failed(format_args!("node {id} is not in the cluster file")))
    };
    let mut indexes =
        key.package().nodes().values().map(index_of).collect::<Result<Vec<_>, _>>()?;
    indexes.sort_unstable();
    Ok(indexes)
}
