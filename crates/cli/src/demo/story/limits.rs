//! Nearly all of a daily limit in one payment, and what passes of the rest while a node is away.

use std::time::Instant;

use quorate_client::State;

use super::{EXCHANGE, LARGE, PATIENCE, SOL, Story};
use crate::{
    demo::report::CHAIN, fail::Fail, local::Key, sample::SampleWallet,
    transactions::solana::transfer,
};

/// For few, large payments; a child of the demonstration's first key.
pub(super) const VAULT: &str = "vault";
const PATH: &str = "m/1";
/// What may leave it in 24 hours, fees included.
const DAILY: u64 = 15 * SOL;
/// What leaves at once.
const MOST: u64 = DAILY / 10 * 9;
const LEFT: u64 = DAILY - MOST;
/// Each of three nodes lets a third of a limit through.
const WITHOUT_ONE: u64 = LEFT / 3 * 2;
/// The fee of a transfer.
const FEE: u64 = 5_000;

pub(super) fn vault(key: &Key) -> SampleWallet {
    let limits = (DAILY, LARGE);
    let mut wallet = SampleWallet::solana(VAULT, key.id, ("exchange", EXCHANGE), limits, "0s");
    PATH.clone_into(&mut wallet.path);
    // The first wallet has put it on the list.
    wallet.addresses.clear();
    wallet
}

impl Story<'_> {
    /// One payment for which every node has to book a part, not only those that sign.
    pub(super) async fn nearly_all(&mut self) -> Result<(), Fail> {
        self.report.title("13.5 SOL at once, of a limit of 15 SOL in 24 hours, need 2 of 3 people");
        let raw = self.vault_payment(MOST).await?;
        let waiting = self.wait_for_people("nearly-all", VAULT, raw).await?;
        let end = self.client.wait(waiting.prepared.id(), PATIENCE).await?;
        self.report.released("nearly-all", CHAIN, &waiting.raw, &end, waiting.started);
        self.report.check(
            "nearly-all",
            true,
            format!(
                "two people approved; released by nodes {:?}, signature verified here",
                end.status().signers
            ),
        );
        Ok(())
    }

    /// With one of three nodes away two thirds of what is left pass, and whoever asks for more is told so.
    pub(super) async fn rest_without_a_node(&mut self) -> Result<(), Fail> {
        self.report.title("Of that limit 1.5 SOL are left; without node 3 two thirds of them pass");
        let started = Instant::now();
        let raw = self.vault_payment(LEFT).await?;
        let prepared = self.prepared("rest-too-large", VAULT, &raw).await?;
        let status = self.client.submit(&prepared).await?;
        let reasons = status.reasons.iter();
        let reasons = reasons.map(|reason| format!("{reason}: {}", reason.remedy));
        let why = reasons.collect::<Vec<_>>().join("; ");
        self.report.refused("rest-too-large", CHAIN, &raw, &prepared, &why, started);
        let told = [LEFT, WITHOUT_ONE].map(|figure| why.contains(&figure.to_string()));
        let refused = status.state == State::Denied && told == [true; 2];
        self.report.check("rest-too-large", refused, why);
        let raw = self.vault_payment(WITHOUT_ONE).await?;
        self.pay("rest-without-node-3", VAULT, raw).await
    }

    /// The raw transaction of a payment from the vault that costs so much with its fee.
    async fn vault_payment(&mut self, lamports: u64) -> Result<Vec<u8>, Fail> {
        self.payments = self.payments.saturating_add(1);
        let from = self.client.wallet(VAULT).await?.ed25519();
        let from = from.ok_or_else(|| Fail::failed("the vault has no ed25519 key"))?;
        let lamports = lamports.saturating_sub(FEE);
        transfer(from, EXCHANGE, lamports, [self.payments; 32])
    }
}
