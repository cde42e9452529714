//! Unsigned EVM transactions, and the call that pays a transfer.

use alloy_consensus::{
    SignableTransaction as _, TxEip1559, TxLegacy, transaction::RlpEcdsaDecodableTx as _,
};
use alloy_primitives::{Address, Bytes, TxKind, U256};
use alloy_sol_types::{SolCall as _, sol};
use quorate_policy::{
    amount::Amount,
    chain::{Address as ChainAddress, Asset, Chain},
    conflict::ConflictKey,
    payload::TransferIntent,
};

use super::fees::Fees;
use crate::driver::{Digest, Job};

/// The type byte of an EIP-1559 transaction.
const DYNAMIC_FEE_TYPE: u8 = 2;

sol! {
    function transfer(address to, uint256 amount) returns (bool);
    function balanceOf(address owner) returns (uint256);
    function decimals() returns (uint8);
    event Transfer(address indexed from, address indexed to, uint256 amount);
}

pub(super) fn to_amount(value: U256) -> Amount {
    Amount::from_be_bytes(value.to_be_bytes())
}

pub(super) fn to_u256(amount: Amount) -> U256 {
    U256::from_be_bytes(amount.to_be_bytes())
}

/// The sending account.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sender {
    pub(super) chain_id: u64,
    pub(super) address: Address,
}

impl Sender {
    pub(super) fn conflict_key(self, nonce: u64) -> Digest {
        let account = ChainAddress::Ethereum(self.address.into_array());
        ConflictKey::Nonce { chain: Chain::Ethereum(self.chain_id), account, nonce }.digest()
    }

    /// Returns the nonce of a job's round, if it has one and it belongs to this account.
    pub(super) fn nonce_of(self, job: &Job) -> Option<u64> {
        let nonce = UnsignedTransaction::decode(&job.attempts.first()?.transaction)?.nonce;
        (job.conflict_key == Some(self.conflict_key(nonce))).then_some(nonce)
    }
}

/// The effect of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Call {
    pub(super) to: Address,
    pub(super) value: U256,
    pub(super) input: Bytes,
}

impl Call {
    /// Returns the call that makes a payment, or `None` if it is not one of an EVM chain.
    pub(super) fn paying(payment: &TransferIntent) -> Option<Self> {
        let ChainAddress::Ethereum(recipient) = payment.recipient else { return None };
        Self::sending(payment.asset, payment.amount, recipient.into())
    }

    pub(super) fn sending(asset: Asset, amount: Amount, to: Address) -> Option<Self> {
        let amount = to_u256(amount);
        match asset {
            Asset::Native => Some(Self { to, value: amount, input: Bytes::new() }),
            Asset::Erc20(token) => {
                let input = transferCall { to, amount }.abi_encode().into();
                Some(Self { to: token.into(), value: U256::ZERO, input })
            }
            _ => None,
        }
    }

    /// Returns the account that gets the tokens, if this is a token transfer.
    pub(super) fn token_recipient(&self) -> Option<Address> {
        transferCall::abi_decode(&self.input).ok().map(|call| call.to)
    }

    /// Returns the call that only uses up a nonce.
    pub(super) const fn cancelling(account: Address) -> Self {
        Self { to: account, value: U256::ZERO, input: Bytes::new() }
    }
}

/// A transaction before signing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct UnsignedTransaction {
    pub(super) nonce: u64,
    pub(super) gas: u64,
    pub(super) fees: Fees,
    pub(super) call: Call,
}

impl UnsignedTransaction {
    /// Returns the signing payload.
    pub(super) fn encode(&self, chain_id: u64) -> Vec<u8> {
        let Self { nonce, gas: gas_limit, fees, call: Call { to, value, input } } = self.clone();
        let to = TxKind::Call(to);
        match fees.tip {
            Some(tip) => TxEip1559 {
                chain_id,
                nonce,
                gas_limit,
                max_fee_per_gas: fees.max,
                max_priority_fee_per_gas: tip,
                to,
                value,
                access_list: Default::default(),
                input,
            }
            .encoded_for_signing(),
            None => TxLegacy {
                chain_id: Some(chain_id),
                nonce,
                gas_price: fees.max,
                gas_limit,
                to,
                value,
                input,
            }
            .encoded_for_signing(),
        }
    }

    pub(super) fn decode(payload: &[u8]) -> Option<Self> {
        if let Some(mut fields) = payload.strip_prefix(&[DYNAMIC_FEE_TYPE]) {
            let tx = TxEip1559::rlp_decode(&mut fields).ok()?;
            let fees = Fees { max: tx.max_fee_per_gas, tip: Some(tx.max_priority_fee_per_gas) };
            let call = Call { to: *tx.to.to()?, value: tx.value, input: tx.input };
            return Some(Self { nonce: tx.nonce, gas: tx.gas_limit, fees, call });
        }

        // The six fields come first in the list, before the three that EIP-155 adds.
        let tx = TxLegacy::rlp_decode_fields(&mut list_items(payload)?).ok()?;
        let call = Call { to: *tx.to.to()?, value: tx.value, input: tx.input };
        let fees = Fees { max: tx.gas_price, tip: None };
        Some(Self { nonce: tx.nonce, gas: tx.gas_limit, fees, call })
    }

    /// Returns the most that it can pay for gas.
    pub(super) fn max_fee(&self) -> U256 {
        U256::from(self.fees.max).saturating_mul(U256::from(self.gas))
    }
}

/// Skips the header of an RLP list.
fn list_items(list: &[u8]) -> Option<&[u8]> {
    const SHORT_LIST: u8 = 0xc0;
    const LONGEST_SHORT_LIST: u8 = 0xf7;
    let (first, rest) = list.split_first().filter(|(first, _)| **first >= SHORT_LIST)?;
    rest.get(usize::from(first.saturating_sub(LONGEST_SHORT_LIST))..)
}
