//! Recognises transactions whose only effect is to end an allowance.

use super::Unsigned;
use crate::chains::{evm::calls::token::TokenCall, types::Asset};

/// Returns whether an unsigned transaction directly sets one allowance to zero.
///
/// `approve` counts only for a token that `is_divisible`, because on a collection its last argument
/// is an id, and zero grants item 0.
pub fn is_revocation(raw: &[u8], is_divisible: impl Fn(Asset) -> bool) -> bool {
    let Ok(unsigned) = Unsigned::parse(raw) else {
        return false;
    };
    let tx = unsigned.fields();
    let is_plain = tx.value().is_zero() && !matches!(unsigned, Unsigned::Eip7702(_));
    let Some(contract) = tx.to().filter(|_| is_plain).map(|to| to.into_array()) else {
        return false;
    };

    match TokenCall::read(contract, tx.input()) {
        Ok(TokenCall::Approve { function, token, amount, .. }) if amount.is_zero() => {
            let is_permit2 = token.is_some();
            is_permit2
                || function == "setApprovalForAll"
                || function == "approve" && is_divisible(Asset::Erc20(contract))
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use alloy_consensus::{SignableTransaction as _, TxEip1559, TxEip7702};
    use alloy_primitives::{Address, Bytes, U256};

    use super::*;
    use crate::chains::evm::calls::token::PERMIT2;

    const TOKEN: [u8; 20] = [1; 20];
    const COLLECTION: [u8; 20] = [2; 20];

    fn calldata(selector: u32, words: &[u8]) -> Bytes {
        let words = words.iter().flat_map(|word| U256::from(*word).to_be_bytes::<32>());
        selector.to_be_bytes().into_iter().chain(words).collect()
    }

    #[test]
    fn only_a_direct_call_that_ends_an_allowance_is_a_revocation() {
        let (approve, for_all, increase) = (0x095e_a7b3, 0xa22c_b465, 0x3950_9351);
        let is_divisible = |asset| asset == Asset::Erc20(TOKEN);
        for (to, input, wei, expected) in [
            (TOKEN, calldata(approve, &[9, 0]), 0, true),
            (COLLECTION, calldata(for_all, &[9, 0]), 0, true),
            (PERMIT2, calldata(0x8751_7c45, &[8, 9, 0, 0]), 0, true),
            (TOKEN, calldata(approve, &[9, 1]), 0, false),
            (TOKEN, calldata(approve, &[9, 0]), 1, false),
            (TOKEN, calldata(increase, &[9, 0]), 0, false),
            (COLLECTION, calldata(approve, &[9, 0]), 0, false),
            (COLLECTION, calldata(for_all, &[9, 1]), 0, false),
        ] {
            let (to, value) = (Address::from(to).into(), U256::from::<u8>(wei));
            let tx = TxEip1559 { chain_id: 1, to, value, input, ..TxEip1559::default() };
            assert_eq!(is_revocation(&tx.encoded_for_signing(), is_divisible), expected, "{tx:?}");
        }

        let input = calldata(approve, &[9, 0]);
        let tx = TxEip7702 { chain_id: 1, to: TOKEN.into(), input, ..TxEip7702::default() };
        assert!(!is_revocation(&tx.encoded_for_signing(), is_divisible));
    }
}
