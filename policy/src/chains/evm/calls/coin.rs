//! Contracts that hold the chain's own coin: its ERC-20 interface, and its wrapped form.
//!
//! On some chains, such as Celo, a token contract moves the native balance itself. Its transfers
//! must count as the coin, or they would bypass the coin's limits. A wrapped coin, such as WETH, is
//! a separate asset.
//!
//! The `CallReader` collects the effects of calls: the transfers that rules match, and the summary
//! that approvers read. A `Violation` makes evaluation deny the request.

use ruint::aliases::U256;

use super::call::{UINT, arguments, number};
use super::contracts::{CoinContract, coin_contract, wrapped_coin};
use super::{Call, CallReader};
use crate::base::amount::Amount;
use crate::chains::calls::Decoding;
use crate::chains::refusal::DecodeError;
use crate::chains::transaction::wording::Wording;
use crate::chains::transaction::{Transfer, Violation};
use crate::chains::types::{Address, Asset, Kind};

/// `deposit()` and `withdraw(uint256)`.
const WRAP: [u8; 4] = [0xd0, 0xe3, 0x0d, 0xb0];
const UNWRAP: [u8; 4] = [0x2e, 0x1a, 0x7d, 0x4d];

/// Returns the name of a function of the chain's wrapped coin.
pub(super) fn function(
    chain_id: u64,
    contract: [u8; 20],
    selector: [u8; 4],
) -> Option<&'static str> {
    match selector {
        _ if wrapped_coin(chain_id) != Some(contract) => None,
        WRAP => Some("deposit"),
        UNWRAP => Some("withdraw"),
        _ => None,
    }
}

impl CallReader<'_> {
    /// Reads a call for which [`function`] has a name.
    ///
    /// Both directions count as payments to the contract. Otherwise wrapping would move value from
    /// under the coin's limit to under the token's for free, and unwrapping the reverse.
    pub(super) fn read_wrapping(&mut self, call: &Call<'_>) -> Result<(), DecodeError> {
        let from = Address::Ethereum(call.from);
        let contract = Address::Ethereum(call.to);
        if call.selector() == Some(WRAP) {
            let [] = arguments("deposit", &[], call)?;
            let line = format!(
                "wrap {} of {from} into token {contract}; counted as spent",
                self.coins(call.value)
            );
            let transfer = call.transfer(Kind::Transfer, Asset::Native, call.to, call.value);
            let wording = Wording::new("{amount} wrapped by {to}").counted_as("wrapped");
            return self.push_worded(transfer, vec![line], wording);
        }

        call.without_value("withdraw")?;
        let [amount] = arguments("withdraw", &[UINT], call)?;
        let amount = number(&amount);
        let line = format!(
            "unwrap token {contract} of {from} into {}; the tokens are counted as spent",
            self.coins(amount)
        );
        let transfer = call.transfer(Kind::Erc20Transfer, Asset::Erc20(call.to), call.to, amount);
        let wording = Wording::new("{amount} unwrapped by {to}").counted_as("unwrapped");
        self.push_worded(transfer, vec![line], wording)
    }

    /// Returns the ERC-20 interface to the chain's coin, if it is this contract. Version 1 of the
    /// summary treats it as any other token.
    pub(super) fn coin_contract(&self, contract: [u8; 20]) -> Option<CoinContract> {
        coin_contract(self.chain_id).filter(|coin| coin.address == contract && !self.is_v1())
    }

    /// Turns a transfer of the coin's ERC-20 interface into a transfer of the coin, so that it meets
    /// the coin's rules and limits. Returns the line that explains this.
    pub(super) fn count_as_coin(&mut self, transfer: &mut Transfer) -> Option<String> {
        let token @ Asset::Erc20(contract) = transfer.asset else {
            return None;
        };
        let scale = U256::from(self.coin_contract(contract)?.scale);
        transfer.asset = Asset::Native;
        transfer.amount = Amount::from_u256(transfer.amount.to_u256().saturating_mul(scale));
        if transfer.kind == Kind::Erc20Transfer {
            transfer.kind = Kind::Transfer;
        }

        // The caller could make this transfer as a plain payment, so the coin's rules suffice if
        // there are any. They do not for an allowance, a third party's coins or a defined function.
        let is_payment = transfer.kind == Kind::Transfer
            && self.pending.as_ref().is_some_and(|frame| {
                frame.decoding == Decoding::Token && frame.caller == transfer.from
            });
        // No transfer has the token as its asset, so a rule that names only the token never
        // applies. Deny the request instead of bypassing such a rule, unless the coin's rules
        // suffice.
        if let Some(policy) = self.context.policy
            && !(is_payment && policy.queries.names_coin(policy.id))
            && let Some(rule) = policy.queries.restricts_token_only(policy.id, token)
        {
            self.remarks.violation = Some(Violation {
                message: format!(
                    "rule {rule} restricts {token}, but that token is the chain's coin and counts as native"
                ),
                remedy: "name the asset \"native\" in that rule".to_owned(),
            });
        }

        let amount = match transfer.amount {
            Amount::MAX => "an unlimited amount".to_owned(),
            amount => self.coins(amount),
        };
        Some(format!("that token is the chain's coin; counted as {amount}"))
    }
}
