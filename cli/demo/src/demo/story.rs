//! The steps of the main demo. Their order matters: each relies on the state left by earlier ones.

mod budget;
mod bumps;
pub(in crate::demo) mod chains;
mod limits;
pub(in crate::demo) mod settlement;
mod takeover;
mod tron;

use std::time::{Duration, Instant};

use ed25519_dalek::SigningKey;
use quorate_client::{Ask, Client, Error, Order, Prepared, Released, Retry, State};
use quorate_founding::{
    people,
    sample::{self, SampleWallet},
};
use quorate_policy::{
    approval::Decision,
    chain::Asset,
    document::PolicyHash,
    statement::{Freeze, SignedStatement, Statement, Unfreeze},
};

use super::{
    report::{CHAIN, Report, denial},
    ssh::SshKey,
};
use crate::{
    DemoError, Result,
    local::{Key, LocalCluster},
    transactions::solana::transfer,
};

pub(super) const SOL: u64 = 1_000_000_000;
pub(in crate::demo) const WALLET: &str = "hot";
const DAILY: u64 = 12 * SOL;
const LARGE: u64 = SOL;
const APPROVAL_DELAY: Duration = Duration::from_secs(3);
const TIMEOUT: Duration = Duration::from_secs(60);
/// On the allow-list.
pub(in crate::demo) const EXCHANGE: [u8; 32] = [0xee; 32];
/// Not on the allow-list.
pub(super) const UNLISTED: [u8; 32] = [0x66; 32];

/// State shared by the steps.
struct Story<'a> {
    cluster: &'a mut LocalCluster,
    report: &'a mut Report,
    client: Client,
    initiator: SigningKey,
    key: Key,
    taproot: Key,
    ssh: Option<SshKey>,
    payments: u8,
}

/// Runs every step; that of the trader's budget only if `has_budget`.
pub(super) async fn run(
    cluster: &mut LocalCluster,
    report: &mut Report,
    has_budget: bool,
) -> Result<()> {
    cluster.start().await?;
    report.check_and_show(
        "cluster-up",
        true,
        "3 nodes connected to the coordinator and authenticated",
    );

    report.title("Generating keys; no node ever holds a whole private key");
    let key = cluster.create_key(WALLET).await?;
    report.check(
        "dkg",
        true,
        format!("2-of-3 key for Solana, by distributed key generation: {:?}", key.public),
    );
    let ecdsa = cluster.create_key_of("ecdsa", "ecdsa").await?;
    report.check(
        "dkg-ecdsa",
        true,
        format!("key for Ethereum, with ECDSA pair setups: {:?}", ecdsa.public),
    );
    let taproot = cluster.create_key_of("taproot", "bip340").await?;
    report.check("dkg-taproot", true, format!("key for Bitcoin: {:?}", taproot.public));
    report.summary(
        "they generated three 2-of-3 keys together; no node ever holds a whole private key",
    );

    report.title("Installing a policy signed by two governors");
    let ssh = SshKey::generate(&cluster.layout().people().join("carol-ssh"))?;
    let mut sample = policy(cluster, [&key, &ecdsa, &taproot], ssh.as_ref());
    if tron::is_supported() {
        sample.wallets.push(tron::wallet(&ecdsa));
    }
    let mut text = policy_text(&sample);
    if has_budget {
        text.push_str(&budget::tables(cluster, &key)?);
    }
    let hash = cluster.install_text(&sample, &text).await?;
    report.check(
        "policy-installed",
        true,
        format!("active on the coordinator and every node: {hash}"),
    );
    report.summary("two governors signed a policy, which every node enforces by itself");

    let client = cluster.client("client").await?;
    for wallet in &sample.wallets {
        let wallet = client.wallet(&wallet.id).await?;
        report.say(&format!(
            "wallet {} (path {}): {} on {}",
            wallet.id, wallet.path, wallet.address, wallet.chain
        ));
        report.wallet(&wallet);
    }
    let initiator = cluster.initiator()?;
    let mut story = Story { cluster, report, client, initiator, key, taproot, ssh, payments: 0 };

    story
        .report
        .section("Solana: the hot wallet may pay 12 SOL in 24 hours, to listed addresses only");
    story.small("small", "0.4 SOL to the exchange needs no approval", SOL * 4 / 10).await?;
    story.report.summary("0.4 SOL to the exchange needs no approval: signed");
    story.large().await?;
    story.over_limit().await?;
    story.nearly_all().await?;
    story.not_listed().await?;
    story.late_approval().await?;
    story.new_recipient().await?;

    story.report.section("Other chains, under the same policy");
    story.other_chains().await?;
    if tron::is_supported() {
        story.usdt_on_tron().await?;
    }

    if has_budget {
        story.budget().await?;
    }
    story.freeze().await?;
    story.node_killed().await?;
    story.rest_without_a_node().await?;
    story.takeover().await
}

pub(super) fn policy(
    cluster: &LocalCluster,
    [key, ecdsa, taproot]: [&Key; 3],
    ssh: Option<&SshKey>,
) -> sample::Sample {
    let mut sample = cluster.made().sample.clone();
    // One request is backdated, and its recipient must already be on the allow-list at that time.
    sample.not_before_ms = sample.not_before_ms.saturating_sub(settlement::AGO_MS);
    sample.loosen_delay = "0s".to_owned();
    sample.unfreeze_delay = "0s".to_owned();
    if let (Some(ssh), Some(carol)) = (ssh, sample.people.last_mut()) {
        carol.credentials.push(("ssh".to_owned(), ssh.public.clone()));
    }
    sample.wallets.push(SampleWallet::solana(
        WALLET,
        key.id,
        ("exchange", EXCHANGE),
        (DAILY, LARGE),
        &format!("{}s", APPROVAL_DELAY.as_secs()),
    ));
    sample.wallets.push(chains::ethereum_wallet(ecdsa));
    sample.wallets.push(chains::bitcoin_wallet(taproot));
    sample.wallets.push(limits::vault(key));
    sample.wallets.push(settlement::wallet(key));
    sample
}

/// Creates the keys that [`policy`] takes.
pub(super) async fn create_keys(cluster: &LocalCluster) -> Result<[Key; 3]> {
    Ok([
        cluster.create_key(WALLET).await?,
        cluster.create_key_of("ecdsa", "ecdsa").await?,
        cluster.create_key_of("taproot", "bip340").await?,
    ])
}

pub(super) async fn install(cluster: &LocalCluster, sample: &sample::Sample) -> Result<PolicyHash> {
    cluster.install_text(sample, &policy_text(sample)).await
}

/// Renders a demo policy, adding display names for its assets.
pub(super) fn policy_text(sample: &sample::Sample) -> String {
    let ethereum = format!("ethereum:{}", chains::CHAIN_ID);
    let assets = [
        (ethereum.as_str(), Asset::Native.to_string(), "ETH", 18),
        (&ethereum, Asset::Erc20(chains::TOKEN).to_string(), "USDC", 6),
        (CHAIN, format!("spl:{}", settlement::USDC), "USDC", 6),
        (tron::CHAIN, tron::usdt(), "USDT", 6),
    ];
    let has_wallet = |chain: &str| sample.wallets.iter().any(|wallet| wallet.chain == chain);
    let assets = assets.into_iter().filter(|(chain, ..)| has_wallet(chain));
    let table = |(chain, asset, name, decimals)| {
        format!(
            "\n[[asset]]\nchain = \"{chain}\"\nasset = \"{asset}\"\nname = \"{name}\"\ndecimals = {decimals}\n"
        )
    };
    sample.render() + assets.map(table).collect::<String>().as_str()
}

impl Story<'_> {
    /// Prints the transaction summary that approvers see.
    async fn review(&self, prepared: &Prepared) -> Result<quorate_client::Review> {
        let review = self.client.review_with_readings(prepared.id()).await?;
        if let Some(readings) = review.readings() {
            self.report.say(&readings.summary());
            for line in readings.lines().details() {
                self.report.say(&format!("| {line}"));
            }
        }
        Ok(review)
    }

    /// Builds the raw transaction and signed intent of the next payment.
    async fn order(
        &mut self,
        name: &str,
        to: [u8; 32],
        lamports: u64,
    ) -> Result<(Vec<u8>, Prepared)> {
        self.payments = self.payments.saturating_add(1);
        let raw = transfer(self.key.solana()?, to, lamports, [self.payments; 32])?;
        let order = Order::new(WALLET, raw.clone(), name, sample::INITIATOR);
        let prepared = self.client.prepare(&order, &self.initiator).await?;
        Ok((raw, prepared))
    }

    /// Makes a payment that needs no approval.
    async fn small(&mut self, name: &'static str, what: &str, lamports: u64) -> Result<Released> {
        self.report.title(what);
        let started = Instant::now();
        let (raw, prepared) = self.order(name, EXCHANGE, lamports).await?;
        self.client.submit(&prepared).await?;
        let end = self.client.wait(prepared.id(), TIMEOUT).await?;
        self.report.released(name, CHAIN, &raw, &end, started);
        self.report.check(
            name,
            true,
            format!("signed by nodes {:?}, signature verified locally", end.status().signers),
        );
        Ok(end)
    }

    async fn large(&mut self) -> Result<()> {
        self.report.title(
            "5 SOL needs 2 of 3 approvals and a 3-second delay, in which any approver can object",
        );

        let started = Instant::now();
        let (raw, prepared) = self.order("large", EXCHANGE, 5 * SOL).await?;
        let status = self.client.submit(&prepared).await?;
        self.report.check(
            "large-waits",
            status.state == State::Announced,
            format!("{}: {}", status.state, status.why()),
        );
        self.report.summary(
            "5 SOL needs 2 of 3 approvals and a 3-second delay, in which any approver can object",
        );

        let review = self.review(&prepared).await?;
        let alice = self.approval("alice", sample::CREDENTIAL, &review)?;
        let status =
            self.client.decide(prepared.id(), &self.cluster.sign("alice", &alice)?).await?;
        self.report.check(
            "large-one-approval",
            status.state == State::Announced,
            format!("alice approved: {}", status.why()),
        );
        self.report.summary("  alice approved: still waiting");

        let (second, how) = self.second_approval(&review)?;
        let approved = Instant::now();
        self.client.decide(prepared.id(), &second).await?;
        // Long enough for signing to finish if the delay were not enforced.
        tokio::time::sleep(Duration::from_millis(500)).await;
        let (is_delayed, detail) = match self.client.fetch(prepared.id()).await {
            Err(error @ Error::Ask(Ask::Approvals { .. })) => (true, format!("{how}; {error}")),
            // On a busy machine this check can come after the delay.
            Ok(_) | Err(Error::Retry(Retry::Deadline { .. }))
                if approved.elapsed() >= APPROVAL_DELAY =>
            {
                (true, format!("{how}; the delay had already passed"))
            }
            Ok(_) => (false, format!("{how}, but it was signed before the delay ended")),
            Err(error) => (false, format!("{how}; {error}")),
        };
        self.report.check("large-locked", is_delayed, detail);

        let end = self.client.wait(prepared.id(), TIMEOUT).await?;
        let waited = approved.elapsed();
        self.report.released("large", CHAIN, &raw, &end, started);
        self.report.check(
            "large-released",
            waited >= APPROVAL_DELAY,
            format!("signed {:.2} s after the last approval", waited.as_secs_f64()),
        );
        self.report.summary(&format!("  {how}: signed after the delay"));
        Ok(())
    }

    fn approval(
        &self,
        person: &str,
        credential: &str,
        review: &quorate_client::Review,
    ) -> Result<Statement> {
        let common = people::statement_header(self.cluster.id(), person, credential)?;
        Ok(review.statement(common, Decision::Approve))
    }

    /// Returns carol's approval, signed with `ssh-keygen` if available.
    fn second_approval(
        &self,
        review: &quorate_client::Review,
    ) -> Result<(SignedStatement, &'static str)> {
        match &self.ssh {
            Some(ssh) => {
                let statement = self.approval("carol", "ssh", review)?;
                let body = self.cluster.layout().people().join("carol-approval.txt");
                Ok((ssh.sign(&statement, &body)?, "carol approved with ssh-keygen"))
            }
            None => {
                let statement = self.approval("carol", sample::CREDENTIAL, review)?;
                Ok((
                    self.cluster.sign("carol", &statement)?,
                    "carol approved (ssh-keygen is unavailable)",
                ))
            }
        }
    }

    /// Submits a payment that must be denied.
    async fn denied(&mut self, name: &'static str, to: [u8; 32], lamports: u64) -> Result<()> {
        let started = Instant::now();
        let (raw, prepared) = self.order(name, to, lamports).await?;
        self.refusal(name, CHAIN, raw, &prepared, started).await
    }

    /// Submits a request that must be denied and reports the reason.
    async fn refusal(
        &mut self,
        name: &'static str,
        chain: &str,
        raw: Vec<u8>,
        prepared: &Prepared,
        started: Instant,
    ) -> Result<()> {
        let end = match self.client.submit(prepared).await {
            Ok(status) if status.state == State::Announced => {
                Err(Ask::Approvals { needs: status.needs.unwrap_or_default() }.into())
            }
            Ok(_) => self.client.fetch(prepared.id()).await,
            Err(error) => Err(error),
        };
        match end {
            Ok(_) => self.report.check(name, false, "signed, but should have been denied"),
            Err(error) => {
                let is_pending = matches!(error, Error::Ask(Ask::Approvals { .. }));
                let why = denial(&error).ok_or_else(|| DemoError::from(error))?;
                self.report.refused(name, chain, &raw, prepared, &why, started);
                self.report.check(name, !is_pending, why);
            }
        }
        Ok(())
    }

    async fn over_limit(&mut self) -> Result<()> {
        self.report.title("Another 7 SOL would exceed the limit of 12 SOL in 24 hours");
        self.denied("over-limit", EXCHANGE, 7 * SOL).await?;
        self.report.summary("another 7 SOL would exceed the limit of 12 SOL: denied");
        Ok(())
    }

    async fn not_listed(&mut self) -> Result<()> {
        self.report.title("0.1 SOL to an address that is not on the allow-list");
        self.denied("not-on-allow-list", UNLISTED, SOL / 10).await?;
        self.report.summary("0.1 SOL to an unlisted address: denied");
        Ok(())
    }

    async fn freeze(&mut self) -> Result<()> {
        self.report.heading("One person can freeze all signing; unfreezing takes two");
        let common = self.cluster.header("bob")?;
        let freeze = self.cluster.sign("bob", &Statement::Freeze(Freeze { common }))?;
        let state = self.client.freeze(&freeze).await?;
        self.report.check("freeze", state.frozen, "bob alone froze the cluster");
        self.denied("frozen", EXCHANGE, SOL / 10).await?;
        self.report.summary("bob froze the cluster; a payment of 0.1 SOL: denied");

        let mut statements = Vec::new();
        // Without the signature of bob, who froze, signing would resume only after an hour.
        for person in ["alice", "bob"] {
            let common = self.cluster.header(person)?;
            statements.push(self.cluster.sign(person, &Statement::Unfreeze(Unfreeze { common }))?);
        }
        let alone = self.client.unfreeze(statements.get(..1).unwrap_or_default()).await;
        let is_frozen = alone.map_or(true, |state| state.frozen);
        self.report.check_and_show(
            "unfreeze-needs-quorum",
            is_frozen,
            "alice alone cannot unfreeze it",
        );
        let state = self.client.unfreeze(&statements).await?;
        self.report.check("unfreeze", !state.frozen, "alice and bob together unfroze it");
        self.small("after-unfreeze", "0.1 SOL after the unfreeze", SOL / 10).await?;
        self.report.summary("alice and bob together unfroze it; a payment of 0.1 SOL: signed");
        Ok(())
    }

    async fn node_killed(&mut self) -> Result<()> {
        self.report.heading("Killing node 3 (SIGKILL)");
        self.cluster.crash_node(3)?;
        let end =
            self.small("node-killed", "0.1 SOL with the two remaining nodes", SOL / 10).await?;
        self.report.check(
            "signed-without-node-3",
            end.status().signers == [1, 2],
            format!("nodes {:?} signed", end.status().signers),
        );
        self.report.summary("0.1 SOL: signed by nodes 1 and 2");
        Ok(())
    }

    fn approvals(&self, review: &quorate_client::Review) -> Result<Vec<SignedStatement>> {
        ["alice", "bob"]
            .into_iter()
            .map(|person| {
                let statement = self.approval(person, sample::CREDENTIAL, review)?;
                self.cluster.sign(person, &statement)
            })
            .collect()
    }
}
