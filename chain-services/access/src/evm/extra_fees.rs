//! The fees that some rollups charge besides gas: the L1 data fee and the operator fee.

use std::sync::atomic::{AtomicUsize, Ordering};

use alloy_primitives::{Address, U256, address};
use alloy_sol_types::{SolCall as _, sol};
use quorate_policy::chain::Chain;

use super::chain::read_number;
use crate::rpc::{Endpoints, RpcError};

/// The gas for which an operator fee's rate is stated.
pub(super) const RATE_GAS: u64 = 1_000_000;
/// The size of a token transfer with the largest fields, in bytes.
const SAMPLE_SIZE: u8 = 160;

const OP_STACK_ORACLE: Address = address!("0x420000000000000000000000000000000000000F");
const SCROLL_ORACLE: Address = address!("0x5300000000000000000000000000000000000002");
const MORPH_ORACLE: Address = address!("0x530000000000000000000000000000000000000F");

sol! {
    function getL1Fee(bytes transaction) returns (uint256);
    function getOperatorFee(uint256 gas) returns (uint256);
    function tokenRatio() returns (uint256);
}

/// The extra fees of one transaction, in wei.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ExtraFees {
    pub(super) data: U256,
    pub(super) operator_constant: U256,
    /// The operator fee for [`RATE_GAS`], without the constant.
    pub(super) operator_rate: U256,
}

impl ExtraFees {
    /// Returns their sum for a transaction with this much gas.
    pub(super) fn total(self, gas: U256) -> U256 {
        let by_gas = self.operator_rate.saturating_mul(gas).wrapping_div(U256::from(RATE_GAS));
        self.data.saturating_add(self.operator_constant).saturating_add(by_gas)
    }

    /// Returns the fees to allow for a transfer, or `None` if a quorum says that the chain has none.
    pub(super) async fn read(
        endpoints: &Endpoints,
        chain: Chain,
        height: u64,
    ) -> Result<Option<Self>, RpcError> {
        let address = match chain {
            Chain::Ethereum(534_351 | 534_352) => SCROLL_ORACLE,
            Chain::Ethereum(2_818) => MORPH_ORACLE,
            _ => OP_STACK_ORACLE,
        };
        let oracle = Oracle { endpoints, address, height };

        // The oracle compresses the bytes, so the sample has no repetition.
        let transaction = Vec::from_iter(1..=SAMPLE_SIZE).into();
        let Some(mut data) = oracle.call(getL1FeeCall { transaction }.abi_encode()).await? else {
            return Ok(None);
        };
        // Mantle's oracle answers in ETH, but the fee is paid in MNT.
        if matches!(chain, Chain::Ethereum(5_000 | 5_003)) {
            let ratio = oracle.call(tokenRatioCall {}.abi_encode()).await?;
            data = data.saturating_mul(ratio.unwrap_or(U256::ONE));
        }

        // The data fee is set only when the transaction is mined, hence the margin.
        let mut fees = Self { data: data.saturating_add(data), ..Self::default() };
        if address == OP_STACK_ORACLE {
            let sample = oracle.operator_fee(RATE_GAS).await?;
            // Most chains charge none, which one call shows.
            if !sample.is_zero() {
                fees.operator_constant = oracle.operator_fee(0).await?;
                fees.operator_rate = sample.saturating_sub(fees.operator_constant);
            }
        }
        Ok(Some(fees))
    }
}

/// The contract that prices a chain's extra fees, at one block.
struct Oracle<'a> {
    endpoints: &'a Endpoints,
    address: Address,
    height: u64,
}

impl Oracle<'_> {
    /// Returns a function's result, or `None` if a quorum says that there is no such function. If
    /// fewer say so, and too few give a number, the result is zero.
    async fn call(&self, input: Vec<u8>) -> Result<Option<U256>, RpcError> {
        let input = &input;
        let denials = &AtomicUsize::new(0);
        let ask = |endpoint| async move {
            let number = read_number(&endpoint, self.address, input.clone(), self.height).await?;
            denials.fetch_add(number.is_none().into(), Ordering::Relaxed);
            Ok(number)
        };

        let number = self.endpoints.ranked(ask).await?;
        if number.is_none() && denials.load(Ordering::Relaxed) < self.endpoints.quorum() {
            return Ok(Some(U256::ZERO));
        }
        Ok(number)
    }

    async fn operator_fee(&self, gas: u64) -> Result<U256, RpcError> {
        let input = getOperatorFeeCall { gas: U256::from(gas) }.abi_encode();
        Ok(self.call(input).await?.unwrap_or_default())
    }
}
