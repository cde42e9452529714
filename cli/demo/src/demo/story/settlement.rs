//! A Solana wallet that pays suppliers: after approvals that can take days, and in a token that the
//! recipient has never held.

use std::time::Instant;

use quorate_client::Order;
use quorate_founding::sample::{self, SampleAsset, SampleWallet};
use quorate_node_cli::clock::now_ms;
use quorate_policy::{
    chain::Address,
    solana::{
        TokenProgram, Version, associated_token_account,
        build::{self, Instruction, TokenTransfer},
    },
};

use super::{LARGE, Payment, SOL, Story};
use crate::{DemoError, Result, local::Key, transactions::solana::durable_transfer};

/// A child of the demo's first key.
pub(in crate::demo) const WALLET: &str = "settlement";
const PATH: &str = "m/2";
/// On the allow-list.
const SUPPLIER: Address = Address::from_bytes([0xcc; 32]);
/// Circle's mint on Solana.
pub(super) const USDC: &str = "EPjFWdd5AufqSSqeM2qN1xzybapC8G4wEGGkZwyTDt1v";
const USDC_DECIMALS: u8 = 6;
const USDC_UNIT: u64 = 1_000_000;
/// Age of the backdated request. Any blockhash from that time has expired.
pub(super) const AGO_MS: u64 = 120_000;
/// Current value of the nonce account.
const NONCE: [u8; 32] = [0x4e; 32];

pub(super) fn wallet(key: &Key) -> SampleWallet {
    let limits = (100 * SOL, LARGE);
    let payee = SUPPLIER.solana().copied().unwrap_or_default();
    let mut wallet = SampleWallet::solana(WALLET, key.id, ("supplier", payee), limits, "0s");
    PATH.clone_into(&mut wallet.path);
    wallet.kinds.extend(["spl_transfer", "own_account"]);
    wallet.assets.push(SampleAsset {
        name: format!("spl:{USDC}"),
        daily: 100_000 * USDC_UNIT,
        large: 10_000 * USDC_UNIT,
    });
    wallet
}

/// Returns this wallet's destination and token for the connection file.
pub(in crate::demo) fn destinations() -> [(&'static str, String); 2] {
    [("settlement_to", SUPPLIER.to_string()), ("usdc", USDC.to_owned())]
}

fn missing(what: &str) -> DemoError {
    DemoError::failed(format_args!("missing {what}"))
}

impl Story<'_> {
    /// Makes a payment that was requested two minutes before its first approval.
    pub(super) async fn late_approval(&mut self) -> Result<()> {
        const NAME: &str = "late-approval";
        self.report.title(
            "5 SOL requested two minutes ago: a durable nonce keeps the transaction valid until it is approved",
        );
        let wallet = self.client.wallet(WALLET).await?;
        let from = wallet.ed25519().map(Address::from_bytes);
        let from = from.ok_or_else(|| missing("ed25519 key"))?;
        let account =
            build::nonce_account(from, "quorate").ok_or_else(|| missing("nonce account"))?;
        let raw = durable_transfer(from, SUPPLIER, 5 * SOL, account, NONCE)?;
        let order = Order::new(WALLET, raw.clone(), NAME, sample::INITIATOR);
        let made_ms = now_ms()?.saturating_sub(AGO_MS);
        let prepared = order.sign(self.client.cluster_id(), &wallet, &self.initiator, made_ms)?;
        self.pay_with_approvals(Payment { name: NAME, raw, prepared, started: Instant::now() })
            .await?;
        self.report.summary("5 SOL from the settlement wallet, approved after two minutes: signed with a durable nonce");
        Ok(())
    }

    /// Pays a token to a recipient who has no token account yet.
    pub(super) async fn new_recipient(&mut self) -> Result<()> {
        self.report.title(
            "250 USDC to a supplier without a token account: the same transaction creates one",
        );

        let from = self.client.wallet(WALLET).await?.ed25519().map(Address::from_bytes);
        let from = from.ok_or_else(|| missing("ed25519 key"))?;
        let mint = Address::parse(USDC).map_err(DemoError::failed)?;
        let program = TokenProgram::Token;
        let account = |owner| {
            associated_token_account(owner, &mint, program).ok_or_else(|| missing("token account"))
        };

        let open = Instruction::open_token_account(from, SUPPLIER, mint, program);
        let token = TokenTransfer {
            from: account(&from)?,
            mint,
            to: account(&SUPPLIER)?,
            authority: from,
            decimals: USDC_DECIMALS,
        };
        let instructions = [
            open.ok_or_else(|| missing("token account"))?,
            Instruction::token_transfer(&token, 250 * USDC_UNIT),
        ];

        let raw = build::message(from, &instructions, self.next_blockhash(), Version::Legacy);
        let raw = raw.map_err(DemoError::failed)?;
        self.pay("usdc-to-new-recipient", WALLET, raw).await?;
        self.report.summary("250 USDC to a supplier, creating their token account: signed");
        Ok(())
    }
}
