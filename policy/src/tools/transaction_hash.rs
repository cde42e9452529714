//! The hash by which a chain and its explorers identify a signed transaction.

use crate::chains::types::Chain;

/// Returns the hash of a signed transaction in the notation of its chain.
///
/// On Solana the hash is the fee payer's signature, so it is as sensitive as the signed
/// transaction. Returns `None` if that signature is still missing, or if the bytes do not decode.
/// Do not pass a signed [message](crate::message): it has no transaction hash.
#[must_use]
pub fn transaction_hash(chain: Chain, signed_tx: &[u8]) -> Option<String> {
    chain.implementation().transaction_hash(signed_tx)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_solana_hash_is_the_signature_of_the_fee_payer() {
        let hash = |first: u8| {
            let signed = [&[2][..], &[first; 64], &[7; 64], b"message"].concat();
            transaction_hash(Chain::SolanaDevnet, &signed)
        };
        assert_eq!(hash(5), Some(bs58::encode([5; 64]).into_string()));
        assert_eq!(hash(0), None);
    }

    #[test]
    fn an_unsigned_request_has_no_hash() {
        for chain in ["bitcoin:mainnet", "ethereum:1", "solana:mainnet"] {
            assert_eq!(transaction_hash(Chain::parse(chain).unwrap(), &[]), None);
        }
    }
}
