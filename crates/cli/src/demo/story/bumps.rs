//! Payments that hang: the same again with a higher fee, signed while the first one can still be confirmed.

use super::{
    Story,
    chains::{BITCOIN, CHAIN_ID, ETHER, ETHEREUM, EXCHANGE, small_withdrawal},
};
use crate::{
    fail::Fail,
    transactions::{TRANSFER_GAS, ethereum_at},
};

/// What the withdrawals pay, in satoshi: the second more than the first by far more than it takes to relay it.
const FEES: [u64; 2] = [2_000, 4_000];
/// Sets their coins apart from those of other withdrawals.
const COINS: u8 = 3;

impl Story<'_> {
    pub(super) async fn raise_fees(&mut self) -> Result<(), Fail> {
        self.report
            .title("The ether hangs: the same nonce at twice the fee, signed while the first can still be mined");
        let (gas, value) = (TRANSFER_GAS, ETHER / 5);
        let raw = ethereum_at(40, CHAIN_ID, 0, gas, EXCHANGE, value, Vec::new());
        self.pay("ethereum-fee-bump", ETHEREUM, raw).await?;
        self.report.replaces("ethereum-transfer");

        self.report
            .title("0.0125 BTC, and the same coins to the same payee with twice the fee (BIP 125)");
        let [first, second] = FEES.map(|fee| small_withdrawal(&self.taproot, COINS, fee));
        self.pay("bitcoin-payment", BITCOIN, first?).await?;
        self.pay("bitcoin-fee-bump", BITCOIN, second?).await?;
        self.report.replaces("bitcoin-payment");
        Ok(())
    }
}
