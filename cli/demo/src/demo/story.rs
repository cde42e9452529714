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
use quorate_client::{Ask, Client, Error, Order, Prepared, Released, Retry, Review, State};
use quorate_founding::{
    people,
    sample::{self, SampleWallet},
};
use quorate_policy::{
    approval::Decision,
    chain::Asset,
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
const DAILY_LIMIT: u64 = 12 * SOL;
/// Larger payments need approvals.
const LARGE: u64 = SOL;
const APPROVAL_DELAY: Duration = Duration::from_secs(3);
const TIMEOUT: Duration = Duration::from_secs(60);
/// On the allow-list.
pub(in crate::demo) const EXCHANGE: [u8; 32] = [0xee; 32];
/// Not on the allow-list.
pub(super) const UNLISTED: [u8; 32] = [0x66; 32];

/// A transaction with its signed request.
struct Payment {
    /// Its idempotency key, and its name in the report.
    name: &'static str,
    raw: Vec<u8>,
    prepared: Prepared,
    started: Instant,
}

/// State shared by the steps.
struct Story<'a> {
    cluster: &'a mut LocalCluster,
    report: &'a mut Report,
    client: Client,
    initiator: SigningKey,
    hot_key: Key,
    taproot: Key,
    ssh: Option<SshKey>,
    blockhashes_used: u8,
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
    let hot_key = cluster.create_key(WALLET).await?;
    let detail =
        format!("2-of-3 key for Solana, by distributed key generation: {:?}", hot_key.public);
    report.check("dkg", true, detail);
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
    let mut sample = policy(cluster, [&hot_key, &ecdsa, &taproot], ssh.as_ref());
    if tron::is_supported() {
        sample.wallets.push(tron::wallet(&ecdsa));
    }
    let mut text = policy_text(&sample);
    if has_budget {
        text.push_str(&budget::tables(cluster, &hot_key)?);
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

    report.section("Solana: the hot wallet may pay 12 SOL in 24 hours, to listed addresses only");
    let mut story =
        Story { cluster, report, client, initiator, hot_key, taproot, ssh, blockhashes_used: 0 };
    story.small("small", "0.4 SOL to the exchange needs no approval", SOL * 4 / 10).await?;
    story.report.summary("0.4 SOL to the exchange needs no approval: signed");
    story.large().await?;
    story.over_limit().await?;
    story.most_of_limit().await?;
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
    story.rest_of_limit_without_node().await?;
    story.takeover().await
}

/// Returns the policy with the wallets that every demo on these keys has.
pub(super) fn policy(
    cluster: &LocalCluster,
    [hot_key, ecdsa, taproot]: [&Key; 3],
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
        hot_key.id,
        ("exchange", EXCHANGE),
        (DAILY_LIMIT, LARGE),
        &format!("{}s", APPROVAL_DELAY.as_secs()),
    ));
    sample.wallets.push(chains::ethereum_wallet(ecdsa));
    sample.wallets.push(chains::bitcoin_wallet(taproot));
    sample.wallets.push(limits::vault(hot_key));
    sample.wallets.push(settlement::wallet(hot_key));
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
    async fn review(&self, prepared: &Prepared) -> Result<Review> {
        let review = self.client.review_with_readings(prepared.id()).await?;
        if let Some(readings) = review.readings() {
            self.report.say(&readings.summary());
            for line in readings.lines().details() {
                self.report.say(&format!("| {line}"));
            }
        }
        Ok(review)
    }

    /// Returns a new blockhash, which makes a Solana transaction unique.
    const fn next_blockhash(&mut self) -> [u8; 32] {
        self.blockhashes_used = self.blockhashes_used.saturating_add(1);
        [self.blockhashes_used; 32]
    }

    /// Signs the backend's request for a transaction.
    async fn prepare(&self, name: &'static str, wallet: &str, raw: Vec<u8>) -> Result<Payment> {
        let started = Instant::now();
        let order = Order::new(wallet, raw.clone(), name, sample::INITIATOR);
        let prepared = self.client.prepare(&order, &self.initiator).await?;
        Ok(Payment { name, raw, prepared, started })
    }

    /// Prepares a payment of SOL from the hot wallet.
    async fn prepare_sol(
        &mut self,
        name: &'static str,
        to: [u8; 32],
        lamports: u64,
    ) -> Result<Payment> {
        let raw = transfer(self.hot_key.solana()?, to, lamports, self.next_blockhash())?;
        self.prepare(name, WALLET, raw).await
    }

    fn record_released(&mut self, payment: &Payment, chain: &str, end: &Released) {
        self.report.released(payment.name, chain, &payment.raw, end, payment.started);
    }

    fn record_refused(&mut self, payment: &Payment, chain: &str, why: &str) {
        let Payment { name, raw, prepared, started } = payment;
        self.report.refused(name, chain, raw, prepared, why, *started);
    }

    /// Makes a payment of SOL that needs no approval.
    async fn small(&mut self, name: &'static str, title: &str, lamports: u64) -> Result<Released> {
        self.report.title(title);
        let payment = self.prepare_sol(name, EXCHANGE, lamports).await?;
        self.client.submit(&payment.prepared).await?;
        let end = self.client.wait(payment.prepared.id(), TIMEOUT).await?;
        self.record_released(&payment, CHAIN, &end);
        self.report.check(name, true, describe_signing(&end));
        Ok(end)
    }

    async fn large(&mut self) -> Result<()> {
        let rule =
            "5 SOL needs 2 of 3 approvals and a 3-second delay, in which any approver can object";
        self.report.title(rule);

        let payment = self.prepare_sol("large", EXCHANGE, 5 * SOL).await?;
        let id = payment.prepared.id();
        let status = self.client.submit(&payment.prepared).await?;
        let detail = format!("{}: {}", status.state, status.why());
        self.report.check("large-waits", status.state == State::Announced, detail);
        self.report.summary(rule);

        let review = self.review(&payment.prepared).await?;
        let status = self.client.decide(id, &self.approval("alice", &review)?).await?;
        let detail = format!("alice approved: {}", status.why());
        self.report.check("large-one-approval", status.state == State::Announced, detail);
        self.report.summary("  alice approved: still waiting");

        let (second, how) = self.second_approval(&review)?;
        let approved = Instant::now();
        self.client.decide(id, &second).await?;
        // Long enough for signing to finish if the delay were not enforced.
        tokio::time::sleep(Duration::from_millis(500)).await;
        let (is_delayed, detail) = match self.client.fetch(id).await {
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

        let end = self.client.wait(id, TIMEOUT).await?;
        let waited = approved.elapsed();
        self.record_released(&payment, CHAIN, &end);
        self.report.check(
            "large-released",
            waited >= APPROVAL_DELAY,
            format!("signed {:.2} s after the last approval", waited.as_secs_f64()),
        );
        self.report.summary(&format!("  {how}: signed after the delay"));
        Ok(())
    }

    /// Returns an approval that is signed with the person's key file.
    fn approval(&self, person: &str, review: &Review) -> Result<SignedStatement> {
        let statement = review.statement(self.cluster.header(person)?, Decision::Approve);
        self.cluster.sign(person, &statement)
    }

    fn two_approvals(&self, review: &Review) -> Result<[SignedStatement; 2]> {
        Ok([self.approval("alice", review)?, self.approval("bob", review)?])
    }

    /// Returns carol's approval, signed with `ssh-keygen` if available, and how she signed it.
    fn second_approval(&self, review: &Review) -> Result<(SignedStatement, &'static str)> {
        let Some(ssh) = &self.ssh else {
            return Ok((
                self.approval("carol", review)?,
                "carol approved (ssh-keygen is unavailable)",
            ));
        };
        let common = people::statement_header(self.cluster.id(), "carol", "ssh")?;
        let statement = review.statement(common, Decision::Approve);
        let body = self.cluster.layout().people().join("carol-approval.txt");
        Ok((ssh.sign(&statement, &body)?, "carol approved with ssh-keygen"))
    }

    async fn expect_sol_denied(
        &mut self,
        name: &'static str,
        to: [u8; 32],
        lamports: u64,
    ) -> Result<()> {
        let payment = self.prepare_sol(name, to, lamports).await?;
        self.submit_expecting_denial(&payment, CHAIN).await
    }

    /// Submits a payment and reports why it is denied. The check fails if it is signed, or only
    /// waits for approvals.
    async fn submit_expecting_denial(&mut self, payment: &Payment, chain: &str) -> Result<()> {
        let end = match self.client.submit(&payment.prepared).await {
            Ok(status) if status.state == State::Announced => {
                Err(Ask::Approvals { needs: status.needs.unwrap_or_default() }.into())
            }
            Ok(_) => self.client.fetch(payment.prepared.id()).await,
            Err(error) => Err(error),
        };
        match end {
            Ok(_) => self.report.check(payment.name, false, "signed, but should have been denied"),
            Err(error) => {
                let is_pending = matches!(error, Error::Ask(Ask::Approvals { .. }));
                let why = denial(&error).ok_or_else(|| DemoError::from(error))?;
                self.record_refused(payment, chain, &why);
                self.report.check(payment.name, !is_pending, why);
            }
        }
        Ok(())
    }

    async fn over_limit(&mut self) -> Result<()> {
        self.report.title("Another 7 SOL would exceed the limit of 12 SOL in 24 hours");
        self.expect_sol_denied("over-limit", EXCHANGE, 7 * SOL).await?;
        self.report.summary("another 7 SOL would exceed the limit of 12 SOL: denied");
        Ok(())
    }

    async fn not_listed(&mut self) -> Result<()> {
        self.report.title("0.1 SOL to an address that is not on the allow-list");
        self.expect_sol_denied("not-on-allow-list", UNLISTED, SOL / 10).await?;
        self.report.summary("0.1 SOL to an unlisted address: denied");
        Ok(())
    }

    async fn freeze(&mut self) -> Result<()> {
        self.report.heading("One person can freeze all signing; unfreezing takes two");
        let common = self.cluster.header("bob")?;
        let freeze = self.cluster.sign("bob", &Statement::Freeze(Freeze { common }))?;
        let state = self.client.freeze(&freeze).await?;
        self.report.check("freeze", state.frozen, "bob alone froze the cluster");
        self.expect_sol_denied("frozen", EXCHANGE, SOL / 10).await?;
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
}

fn describe_signing(end: &Released) -> String {
    format!("signed by nodes {:?}, {} verified locally", end.status().signers, signatures(end))
}

fn signatures(end: &Released) -> String {
    match end.signatures().len() {
        1 => "signature".to_owned(),
        count => format!("{count} signatures"),
    }
}
