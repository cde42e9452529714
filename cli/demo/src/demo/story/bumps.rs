//! Fee bumps: a stuck payment is signed again with a higher fee while the original can still
//! confirm.

use super::{
    Story,
    chains::{BITCOIN, CHAIN_ID, ETHER, ETHEREUM, EXCHANGE, small_withdrawal},
};
use crate::{
    Result,
    transactions::{TRANSFER_GAS, ethereum_at},
};

/// Fees of the two withdrawals, in satoshi. The increase is well above the minimum relay fee.
const FEES: [u64; 2] = [2_000, 4_000];
/// Distinguishes their UTXOs from those of other withdrawals.
const COINS: u8 = 3;

impl Story<'_> {
    pub(super) async fn raise_fees(&mut self) -> Result<()> {
        self.report
            .title("Fee bump for a stuck ETH transfer: same nonce, twice the fee, signed while the original is pending");
        let raw = ethereum_at(40, CHAIN_ID, 0, TRANSFER_GAS, EXCHANGE, ETHER / 5, Vec::new());
        self.pay("ethereum-fee-bump", ETHEREUM, raw).await?;
        self.report.replaces("ethereum-transfer");
        self.report.summary("0.2 ETH, then a fee bump with the same nonce: both signed");

        self.report.title(
            "0.0125 BTC, then a fee bump: same inputs and recipient, twice the fee (BIP 125)",
        );
        let [first, second] = FEES.map(|fee| small_withdrawal(&self.taproot, COINS, fee));
        self.pay("bitcoin-payment", BITCOIN, first?).await?;
        self.pay("bitcoin-fee-bump", BITCOIN, second?).await?;
        self.report.replaces("bitcoin-payment");
        self.report.summary("0.0125 BTC, then a fee bump with the same inputs: both signed");
        Ok(())
    }
}
