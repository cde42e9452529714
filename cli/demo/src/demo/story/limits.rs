//! Rolling limits: one payment that uses most of a daily limit, and how much of the rest is
//! available while a node is down.

use quorate_client::State;
use quorate_founding::sample::SampleWallet;

use super::{EXCHANGE, LARGE, SOL, Story};
use crate::{DemoError, Result, demo::report::CHAIN, local::Key, transactions::solana::transfer};

/// Wallet for a few large payments; a child of the demo's first key.
const VAULT: &str = "vault";
const PATH: &str = "m/1";
/// The limit per 24 hours, including fees.
const DAILY: u64 = 15 * SOL;
/// Amount of the single large payment.
const MOST: u64 = DAILY / 10 * 9;
const LEFT: u64 = DAILY - MOST;
/// Two nodes cannot tell that the third is down, so each assumes that the other may be dishonest.
const WITHOUT_ONE: u64 = LEFT / 2;
/// The fee of a transfer.
const FEE: u64 = 5_000;

pub(super) fn vault(key: &Key) -> SampleWallet {
    let limits = (DAILY, LARGE);
    let mut wallet = SampleWallet::solana(VAULT, key.id, ("exchange", EXCHANGE), limits, "0s");
    PATH.clone_into(&mut wallet.path);
    // The first wallet has already added the address to the allow-list.
    wallet.addresses.clear();
    wallet
}

impl Story<'_> {
    pub(super) async fn most_of_limit(&mut self) -> Result<()> {
        self.report.title("13.5 SOL in one payment, against a limit of 15 SOL in 24 hours, needs 2 of 3 approvals");
        let raw = self.vault_payment(MOST).await?;
        let payment = self.prepare("nearly-all", VAULT, raw).await?;
        self.pay_with_approvals(payment).await?;
        self.report.summary(
            "13.5 SOL from the vault wallet, 90% of its own limit: signed after two approvals",
        );
        Ok(())
    }

    /// With one of three nodes down, half of the remaining limit is available. The denial of a larger
    /// payment says so.
    pub(super) async fn rest_of_limit_without_node(&mut self) -> Result<()> {
        self.report
            .title("1.5 SOL of the vault's limit remains; without node 3, half of it is available");
        let raw = self.vault_payment(LEFT).await?;
        let payment = self.prepare("rest-too-large", VAULT, raw).await?;
        let status = self.client.submit(&payment.prepared).await?;
        let reasons = status.reasons.iter().map(|reason| format!("{reason}: {}", reason.remedy));
        let why = Vec::from_iter(reasons).join("; ");
        self.record_refused(&payment, CHAIN, &why);
        let has_figures = why.contains("1.5 SOL left") && why.contains("at most 0.75 SOL");
        let refused = status.state == State::Denied && has_figures;
        self.report.check("rest-too-large", refused, why);
        self.report.summary(
            "the last 1.5 SOL of the vault wallet's limit, which needs node 3 too: denied",
        );

        let raw = self.vault_payment(WITHOUT_ONE).await?;
        self.pay("rest-without-node-3", VAULT, raw).await?;
        self.report.summary("0.75 SOL from the vault, the half that two nodes may sign: signed");
        Ok(())
    }

    /// Builds a payment from the vault that costs `lamports` including its fee.
    async fn vault_payment(&mut self, lamports: u64) -> Result<Vec<u8>> {
        let from = self.client.wallet(VAULT).await?.ed25519();
        let from = from.ok_or_else(|| DemoError::failed("the vault has no ed25519 key"))?;
        transfer(from, EXCHANGE, lamports.saturating_sub(FEE), self.next_blockhash())
    }
}
