//! A budget: a trader pays without approval until it is used up, and then the CFO approves.

use std::time::Instant;

use quorate_client::{Order, State};
use quorate_founding::{people, sample::CREDENTIAL};
use quorate_policy::credential::CredentialKey;

use super::{EXCHANGE, Payment, SOL, Story, TIMEOUT};
use crate::{
    DemoError, Result,
    demo::report::CHAIN,
    local::{Key, LocalCluster},
    transactions::solana::transfer,
};

/// A child of the demo's first key. No other step uses it.
const WALLET: &str = "trading";
const TRADER: &str = "tara";
const CFO: &str = "fiona";

/// Creates the keys of the trader and the CFO, and returns this step's part of the policy.
pub(super) fn tables(cluster: &LocalCluster, key: &Key) -> Result<String> {
    let mut text = String::new();
    for (person, group) in [(TRADER, "traders"), (CFO, "cfo")] {
        let public = CredentialKey::Ed25519(people::new_key(&cluster.layout().person_key(person))?);
        text.push_str(&format!(
            "\n[[person]]\nid = \"{person}\"\ngroups = [\"{group}\"]\n\
             [[person.credential]]\nid = \"{CREDENTIAL}\"\n{}\n",
            public.toml_pairs().join("\n")
        ));
    }

    let key_id = hex::encode(key.id);
    text.push_str(&format!(
        r#"
[[wallet]]
id = "{WALLET}"
key_id = "{key_id}"
path = "m/3"
chain = "{CHAIN}"
kinds = ["transfer"]
max_fee = "0.001 SOL"

[[rule]]
id = "trading-payouts"
effect = "allow"
match = {{ wallet = "{WALLET}", kind = "transfer", to = "allowlist", initiator = {{ group = "traders" }} }}
limits = [{{ scope = "wallet", window = "24h", asset = "native", max = "50 SOL" }}]

[[budget]]
id = "traders"
match = {{ wallet = "{WALLET}", initiator = {{ group = "traders" }} }}
per = "initiator"
max = "3 SOL"
window = "24h"
above = {{ require = [{{ group = "cfo", min = 1 }}] }}
"#
    ));
    Ok(text)
}

impl Story<'_> {
    pub(super) async fn budget(&mut self) -> Result<()> {
        self.report.heading("Each trader may pay 3 SOL in 24 hours; beyond that, the CFO approves");
        let wallet = self.client.wallet(WALLET).await?;
        self.report.wallet(&wallet);
        let from = wallet.ed25519();
        let from =
            from.ok_or_else(|| DemoError::failed("the trading wallet has no ed25519 key"))?;

        // The backend's certificate does not receive the signatures of the trader's payments.
        let operator = self.cluster.client("operator").await?;

        let within = self.prepare_trade("within-budget", from).await?;
        self.client.submit(&within.prepared).await?;
        let end = operator.wait(within.prepared.id(), TIMEOUT).await?;
        self.record_released(&within, CHAIN, &end);
        self.report.check_and_show(
            "within-budget",
            true,
            "tara pays 2 SOL without approval: signed",
        );

        let over = self.prepare_trade("over-budget", from).await?;
        let id = over.prepared.id();
        let status = self.client.submit(&over.prepared).await?;
        let budgets = self.client.request_budgets(id).await?.budgets;
        let is_short =
            budgets.iter().any(|budget| budget.is_exceeded && budget.left.as_deref() == Some("1"));
        let waits = status.state == State::Announced && is_short;
        self.report.check("over-budget", waits, format!("{}: {}", status.state, status.why()));
        self.report.summary("another 2 SOL exceeds the 1 SOL left of her budget: waiting");

        let review = self.review(&over.prepared).await?;
        self.client.decide(id, &self.approval(CFO, &review)?).await?;
        let end = operator.wait(id, TIMEOUT).await?;
        self.record_released(&over, CHAIN, &end);

        let budgets = self.client.budgets().await?.budgets;
        let left = budgets.first().and_then(|budget| budget.left.as_deref()).unwrap_or("no");
        self.report.check_and_show(
            "over-budget-approved",
            left == "1",
            format!("  fiona, the CFO, approved: signed, and the budget still has {left} SOL"),
        );
        Ok(())
    }

    /// Prepares the trader's next payment of 2 SOL.
    async fn prepare_trade(&mut self, name: &'static str, from: [u8; 32]) -> Result<Payment> {
        let started = Instant::now();
        let raw = transfer(from, EXCHANGE, 2 * SOL, self.next_blockhash())?;
        let key = people::read_key(&self.cluster.layout().person_key(TRADER))?;
        let order = Order::new(WALLET, raw.clone(), name, TRADER);
        let prepared = self.client.prepare(&order, &key).await?;
        Ok(Payment { name, raw, prepared, started })
    }
}
