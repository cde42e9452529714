//! `quorate cluster drill`: rehearses disaster recovery with this binary on this machine, using a
//! throwaway key, the *shadow key*, in a temporary cluster.
//!
//! No real cluster is touched. The steps follow the runbooks, and the times are measured on this
//! machine.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use quorate_client::{Ask, Error, Fix, Order, ceremony::Change};
use quorate_core::{id::Params, identity::ExchangeKey};
use quorate_founding::{
    sample::{self, SampleWallet},
    trial::TrialOptions,
};
use quorate_node_cli::{
    fail::{Exit, Fail},
    output::{Output, Reply},
};
use rand_core::UnwrapErr;
use serde_json::{Value, json};

use crate::{
    DemoError, Result,
    args::{DrillCommand, Loss},
    local::{ACTIVE_POLICY, Key, LocalCluster, executable, free_address, temporary_dir},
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
pub async fn run(command: &DrillCommand, output: Output) -> Result<Reply> {
    let DrillCommand::Run(args) = command;
    let executable = executable()?;
    let dir = temporary_dir("quorate-drill-")?;

    let init = TrialOptions {
        nodes: 4,
        minority_threshold: true,
        ..TrialOptions::local(dir.path().join("cluster"), free_address()?)
    };
    let cluster = LocalCluster::create_as(&executable, &init, false)?;

    let mut drill = Drill::begin(cluster, output).await?;
    let end = match args.loss {
        Loss::Node => drill.node_loss().await,
        Loss::Total => drill.total_loss().await,
        Loss::Coordinator => drill.coordinator_loss().await,
    };
    Ok(drill.finish(args.loss, &end))
}

struct Drill {
    cluster: LocalCluster,
    output: Output,
    step_started: Instant,
    steps: Vec<(&'static str, Duration)>,
    payments: u8,
    key: Key,
}

impl Drill {
    /// Ends a step and prints its duration.
    fn done(&mut self, what: &'static str) {
        let took = self.step_started.elapsed();
        self.step_started = Instant::now();
        let text = format!("{:>8.2} s  {what}", took.as_secs_f64());
        self.output.say(&text);
        self.steps.push((what, took));
    }

    async fn begin(mut cluster: LocalCluster, output: Output) -> Result<Self> {
        let step_started = Instant::now();
        cluster.start_coordinator()?;
        for node in HOLDERS {
            cluster.start_node(node)?;
        }
        cluster.connected(HOLDERS.len()).await?;
        let key = cluster.create_key_on(&HOLDERS.map(u32::from), SHADOW, "ed25519", 2).await?;

        let mut drill = Self { cluster, output, step_started, steps: Vec::new(), payments: 0, key };
        drill.install_policy().await?;
        drill.done("a shadow cluster with a 2-of-3 shadow key is running");
        drill.sign().await?;
        drill.done("signed a test payment");
        Ok(drill)
    }

    /// Installs a policy whose one wallet has the shadow key and a short limit window.
    async fn install_policy(&self) -> Result<()> {
        let amounts = (1_000_000_000, 1_000_000_000);
        let mut wallet = SampleWallet::solana(SHADOW, self.key.id, ("payee", PAYEE), amounts, "1s");
        wallet.window = format!("{}s", WINDOW.as_secs());

        let mut sample = self.cluster.made().sample.clone();
        sample.wallets.push(wallet);
        self.cluster.install(&sample).await.map(drop)
    }

    /// Retries a payment from the shadow wallet until one is signed. A node restored from a backup
    /// refuses until the limit window has passed.
    async fn sign(&mut self) -> Result<()> {
        let started = Instant::now();
        loop {
            self.payments = self.payments.saturating_add(1);
            match self.pay().await {
                Err(DemoError::Client(error))
                    if is_temporary(&error) && started.elapsed() < TIMEOUT =>
                {
                    tokio::time::sleep(Duration::from_millis(500)).await;
                }
                end => return end,
            }
        }
    }

    async fn pay(&self) -> Result<()> {
        let raw = transfer(self.key.solana()?, PAYEE, 1, [self.payments; 32])?;
        let order = Order::new(SHADOW, raw, format!("drill-{}", self.payments), sample::INITIATOR);

        let client = self.cluster.client("client").await?;
        let prepared = client.prepare(&order, &self.cluster.initiator()?).await?;
        client.submit(&prepared).await?;
        client.wait(prepared.id(), TIMEOUT).await?;
        Ok(())
    }

    async fn reshare(&self, change: &Change, who: &[&str]) -> Result<()> {
        let ended = self.cluster.reshare(&[SHADOW], change, who).await?;
        if ended.is_done() {
            Ok(())
        } else {
            Err(Fail::new(Exit::Ended, format_args!("key operation failed: {}", ended.why()))
                .into())
        }
    }

    async fn node_loss(&mut self) -> Result<()> {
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
            dealers: BTreeSet::from([1, 2]),
            fresh_pairs: true,
            ..Change::default()
        };
        self.reshare(&change, &["alice", "bob"]).await?;
        self.done("replaced node 3 with node 4, authorised by two governors");
        self.cluster.crash_node(1)?;
        self.sign().await?;
        self.done("signed with nodes 2 and 4 while node 1 is down");
        Ok(())
    }

    async fn total_loss(&mut self) -> Result<()> {
        let mut rng = UnwrapErr(getrandom::SysRng);
        let recovery = ExchangeKey::generate(&mut rng);
        let params = Params::new(2, 3).map_err(DemoError::failed)?;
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
        let recovery = quorate_core::backup::join(kept).map_err(DemoError::failed)?;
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

    async fn coordinator_loss(&mut self) -> Result<()> {
        self.cluster.crash_coordinator()?;
        self.cluster.lose_coordinator_store()?;
        self.done("killed the coordinator and deleted its database");
        self.cluster.start_coordinator()?;
        self.cluster.connected(HOLDERS.len()).await?;
        self.done("started a new coordinator with the old configuration; the nodes reconnected");
        self.install_again().await?;
        self.done("reinstalled the policy from the signed documents that operators keep");
        self.until_wallet_is_ready().await?;
        self.sign().await?;
        self.done("the first signature after the loss");
        Ok(())
    }

    /// Waits until a new coordinator has learnt the key from the nodes. Until then it refuses the
    /// wallet's payments as unknown.
    async fn until_wallet_is_ready(&self) -> Result<()> {
        let client = self.cluster.client("client").await?;
        let started = Instant::now();
        while started.elapsed() < TIMEOUT
            && !client.wallets().await?.iter().any(|wallet| wallet.ready)
        {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    }

    /// Reinstalls the policy. The drill signs new statements, whereas operators would send saved
    /// ones.
    async fn install_again(&self) -> Result<()> {
        let client = self.cluster.client("operator").await?;
        if client.policy(ACTIVE_POLICY).await.is_ok_and(|policy| policy.active) {
            return Ok(());
        }
        self.install_policy().await
    }

    fn finish(self, loss: Loss, end: &Result<()>) -> Reply {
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
        let failure = end.as_ref().err().map(ToString::to_string);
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

/// Returns whether a payment may be signed later, while the cluster recovers.
const fn is_temporary(error: &Error) -> bool {
    matches!(
        error,
        Error::Retry(_)
            | Error::Ask(Ask::Frozen { .. })
            | Error::Fix(Fix::Denied { .. } | Fix::Ended { .. })
    )
}
