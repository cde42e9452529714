//! Renders the fee and the envelope of a transaction. Every party renders them and compares the
//! result, so the wording of a released summary version must not change.
//!
//! The *summary* is the text that approvers read and sign. The *envelope* is the transaction's
//! type, chain and nonce. Version 1 (`is_v1`) mentions neither the network's name nor the L1 data
//! fee of rollups.

use alloy_primitives::U256;

use super::{DELEGATING_TYPE, amount};
use crate::base::amount::Amount;
use crate::chains::evm::calls::CallReader;
use crate::chains::evm::networks::{DataFee, data_fee, network};
use crate::chains::types::Address;

/// Returns the lines that follow those of the calls.
pub(super) fn trailer(
    reader: &CallReader<'_>,
    tx: &dyn alloy_consensus::Transaction,
    fee_max: Amount,
) -> Vec<String> {
    let chain_id = reader.chain_id;
    let network = network(reader.chain_id);
    let data_fee = match data_fee(chain_id) {
        _ if reader.is_v1() => None,
        DataFee::None => None,
        DataFee::Extra => Some("charges"),
        DataFee::Possible => Some("may charge"),
    };

    let price = |price: u128| reader.unit().gas_price(amount(U256::from(price)));
    let tip = tx.max_priority_fee_per_gas();
    let tip = tip.map(|tip| format!(", {} of it to the block's builder", price(tip)));
    let mut lines = vec![format!(
        "{} at most {} paid by {}: {} gas at {}{}",
        if data_fee.is_some() { "gas fee" } else { "fee" },
        reader.coins(fee_max),
        Address::Ethereum(reader.wallet),
        tx.gas_limit(),
        price(tx.max_fee_per_gas()),
        tip.unwrap_or_default(),
    )];
    lines.extend(data_fee.map(|charges| {
        format!(
            "this chain {charges} an L1 data fee on top, which the transaction does not cap and limits do not count"
        )
    }));

    let kind = match tx.ty() {
        0 => "legacy",
        1 => "EIP-2930",
        DELEGATING_TYPE => "EIP-7702",
        _ => "EIP-1559",
    };
    let chain = match network {
        Some(network) if !reader.is_v1() => format!("{} (chain id {chain_id})", network.name),
        _ => format!("chain id {chain_id}"),
    };
    let listed = tx.access_list().map_or(0, |list| list.len());
    let delegations = tx.authorization_list().map(|list| format!(", {} delegations", list.len()));
    lines.push(format!(
        "{kind} transaction on {chain}, nonce {}, {listed} entries in the access list{}",
        tx.nonce(),
        delegations.unwrap_or_default(),
    ));
    lines
}
