//! `quorate cluster drill`: rehearses disaster recovery with this binary on this machine, using a shadow
//! key in a temporary cluster.
//!
//! No real cluster is touched. The steps follow the runbooks, and the times are measured on this
//! machine.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use quorate_client::{Order, ceremony::Change};
use quorate_core::{id::Params, identity::ExchangeKey};
use rand_core::UnwrapErr;
use serde_json::{Value, json};

use crate::{
    args::{ClusterInitArgs, DrillCommand, Loss},
    fail::{Exit, Fail},
    local::{Key, LocalCluster, free_address},
    output::{Output, Reply},
    people,
    sample::{self, SampleWallet},
    transactions::solana::transfer,
};

const TIMEOUT: Duration = Duration::from_secs(60);
/// The window of the shadow wallet's limit.
const WINDOW: Duration = Duration::from_secs(10);
const SHADOW: &str = "shadow";
const PAYEE: [u8; 32] = [0xee; 32];
/// Nodes that hold the shadow key. A fourth node is the spare.
const HOLDERS: [u16; 3] = [1, 2, 3];
const SPARE: u16 = 4;

/// Runs the drill.
///
/// # Errors
/// The shadow cluster cannot be set up, or a step of the drill fails.
pub(crate) async fn run(command: &DrillCommand, output: Output) -> Result<Reply, Fail> {
    let DrillCommand::Run(args) = command;
    let executable = std::env::current_exe()
        .map_err(|e| Fail::failed(format_args!("cannot locate the current executable: {e}")))?;
    let dir = tempfile::Builder::new()
        .prefix("quorate-drill-")
        .tempdir()
        .map_err(|e| Fail::failed(format_args!("cannot create a temporary directory: {e}")))?;

    let init = ClusterInitArgs {
        nodes: 4,
        minority_threshold: true,
        ..ClusterInitArgs::local(dir.path().join("cluster"), free_address()?)
    };
    let mut drill = Drill {
        cluster: LocalCluster::create_as(&executable, &init, false)?,
        output,
        step: Instant::now(),
        steps: Vec::new(),
        payments: 0,
        key: None,
    };

    drill.begin().await?;
    let end = match args.loss {
        Loss::Node => drill.node_loss().await,
        Loss::Total => drill.total_loss().await,
        Loss::Coordinator => drill.coordinator_loss().await,
    };
    Ok(drill.finish(args.loss, &end))
}

/// Returns a wallet of the shadow key with a short limit window.
fn wallet(key: &Key) -> SampleWallet {
    let amounts = (1_000_000_000, 1_000_000_000);
    let mut wallet = SampleWallet::solana(SHADOW, key.id, ("payee", PAYEE), amounts, "1s");
    wallet.window = format!("{}s", WINDOW.as_secs());
    wallet
}

struct Drill {
    cluster: LocalCluster,
    output: Output,
    step: Instant,
    steps: Vec<(&'static str, Duration)>,
    payments: u8,
    key: Option<Key>,
}

impl Drill {
    /// Ends a step and prints its duration.
    fn done(&mut self, what: &'static str) {
        let took = self.step.elapsed();
        self.step = Instant::now();
        let text = format!("{:>8.2} s  {what}", took.as_secs_f64());
        self.output.say(&text);
        self.steps.push((what, took));
    }

    async fn begin(&mut self) -> Result<(), Fail> {
        self.cluster.start_coordinator()?;
        for node in HOLDERS {
            self.cluster.start_node(node)?;
        }
        self.cluster.connected(HOLDERS.len()).await?;
        let nodes = HOLDERS.map(u32::from);
        let key = self.cluster.create_key_on(&nodes, SHADOW, "ed25519", 2).await?;
        let mut sample = self.cluster.made().sample.clone();
        sample.wallets.push(wallet(&key));
        self.key = Some(key);
        self.cluster.install(&sample).await?;
        self.done("a shadow cluster with a 2-of-3 shadow key is running");
        self.sign().await?;
        self.done("signed a test payment");
        Ok(())
    }

    /// Retries a payment from the shadow wallet until one is signed. A node restored from a backup
    /// refuses until the limit window has passed.
    async fn sign(&mut self) -> Result<(), Fail> {
        let until = Instant::now().checked_add(TIMEOUT);
        let initiator = people::read_key(&self.cluster.layout().initiator_key())?;
        loop {
            self.payments = self.payments.saturating_add(1);
            let key = self.key.as_ref().ok_or_else(|| Fail::failed("the drill has no key"))?;
            let raw = transfer(key.solana()?, PAYEE, 1, [self.payments; 32])?;
            let name = format!("drill-{}", self.payments);
            match self.pay(&raw, &name, &initiator).await {
                Err(fail)
                    if matches!(fail.exit, Exit::Unavailable | Exit::Ended | Exit::Denied)
                        && until.is_some_and(|until| Instant::now() < until) =>
                {
                    tokio::time::sleep(Duration::from_millis(500)).await;
                }
                end => return end,
            }
        }
    }

    async fn pay(
        &self,
        raw: &[u8],
        name: &str,
        initiator: &ed25519_dalek::SigningKey,
    ) -> Result<(), Fail> {
        let client = self.cluster.client("client").await?;
        let order = Order::new(SHADOW, raw.to_vec(), name, sample::INITIATOR);
        let prepared = client.prepare(&order, initiator).await?;
        client.submit(&prepared).await?;
        client.wait(prepared.id(), TIMEOUT).await?;
        Ok(())
    }

    async fn reshare(&self, change: &Change, who: &[&str]) -> Result<(), Fail> {
        let ended = self.cluster.reshare(&[SHADOW], change, who).await?;
        if ended.is_done() {
            Ok(())
        } else {
            Err(Fail::new(Exit::Ended, format_args!("key operation failed: {}", ended.why())))
        }
    }

    async fn node_loss(&mut self) -> Result<(), Fail> {
        self.cluster.crash_node(3)?;
        self.cluster.lose_store(3)?;
        self.done("killed node 3 and deleted its store");
        self.sign().await?;
        self.done("signed with the other two nodes");
        self.cluster.start_node(SPARE)?;
        self.cluster.connected(3).await?;
        self.done("started node 4");
        let change = Change {
            members: BTreeSet::from([1, 2, SPARE]),
            threshold: 0,
            dealers: BTreeSet::from([1, 2]),
            fresh_pairs: true,
        };
        self.reshare(&change, &["alice", "bob"]).await?;
        self.done("replaced node 3 with node 4, authorised by two governors");
        self.cluster.crash_node(1)?;
        self.sign().await?;
        self.done("signed with nodes 2 and 4 while node 1 is down");
        Ok(())
    }

    async fn total_loss(&mut self) -> Result<(), Fail> {
        let mut rng = UnwrapErr(getrandom::SysRng);
        let recovery = ExchangeKey::generate(&mut rng);
        let params = Params::new(2, 3).map_err(Fail::failed)?;
        let parts = quorate_core::backup::split(&recovery, params, &mut rng);
        let mut backups = Vec::new();
        for node in HOLDERS {
            backups.push((node, self.cluster.back_up(node, recovery.public())?));
        }
        drop(recovery);
        let governance = self.cluster.copy_governance().await?;
        self.done("backed up every node to a 2-of-3 recovery key");

        for node in HOLDERS {
            self.cluster.crash_node(node)?;
            self.cluster.lose_store(node)?;
        }
        self.done("killed all nodes and deleted their stores");

        let kept = parts.get(1..).unwrap_or_default();
        let recovery = quorate_core::backup::join(kept).map_err(Fail::failed)?;
        for (node, files) in &backups {
            self.cluster.restore(*node, files, &recovery)?;
        }
        self.done("restored all stores with two of the three recovery key shares");

        for node in HOLDERS {
            self.cluster.start_node(node)?;
        }
        self.cluster.connected(HOLDERS.len()).await?;
        self.cluster.recover(&HOLDERS, &governance, SPARE).await?;
        self.cluster.caught_up().await?;
        self.done("named the policy to the restarted nodes, which confirmed each other's epoch");

        self.reshare(&Change::default(), &["alice"]).await?;
        self.done("refreshed the shares, which invalidates the backups");

        self.sign().await?;
        self.done("the first signature after the loss");
        Ok(())
    }

    async fn coordinator_loss(&mut self) -> Result<(), Fail> {
        self.cluster.crash_coordinator()?;
        self.cluster.lose_coordinator_store()?;
        self.done("killed the coordinator and deleted its database");
        self.cluster.start_coordinator()?;
        self.cluster.connected(HOLDERS.len()).await?;
        self.done("started a new coordinator with the old configuration; the nodes reconnected");
        self.install_again().await?;
        self.done("reinstalled the policy from the signed documents that operators keep");
        self.sign().await?;
        self.done("the first signature after the loss");
        Ok(())
    }

    /// Reinstalls the policy. The drill signs new statements, whereas operators would send saved
    /// ones.
    async fn install_again(&self) -> Result<(), Fail> {
        let client = self.cluster.client("operator").await?;
        if client.policy(0).await.is_ok_and(|policy| policy.active) {
            return Ok(());
        }
        let mut sample = self.cluster.made().sample.clone();
        let key = self.key.as_ref().ok_or_else(|| Fail::failed("the drill has no key"))?;
        sample.wallets.push(wallet(key));
        self.cluster.install(&sample).await.map(|_| ())
    }

    fn finish(self, loss: Loss, end: &Result<(), Fail>) -> Reply {
        let word = match loss {
            Loss::Node => "node-loss",
            Loss::Total => "total-loss",
            Loss::Coordinator => "coordinator-loss",
        };
        // Recovery time excludes the setup and the first signature.
        let recovery: Duration = self.steps.iter().skip(2).map(|(_, took)| *took).sum();
        let steps: Vec<Value> = self
            .steps
            .iter()
            .map(|(what, took)| json!({"step": what, "ms": took.as_secs_f64() * 1000.0}))
            .collect();
        let failure = end.as_ref().err().map(|fail| fail.message.clone());
        let json = json!({
            "drill": word, "ok": failure.is_none(), "steps": steps, "failure": failure,
            "recovery_ms": recovery.as_secs_f64() * 1000.0,
        });
        match failure {
            None => {
                Reply::new(format!("{word}: recovered in {:.2} s", recovery.as_secs_f64()), json)
            }
            Some(why) => Reply::new(format!("{word}: FAILED: {why}"), json).exit(Exit::CheckFailed),
        }
    }
}
