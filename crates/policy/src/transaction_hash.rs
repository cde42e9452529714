//! The hash by which a chain and its explorers identify a signed transaction.

use sha3::{Digest as _, Keccak256};

use crate::chain::{Chain, Family};

/// Returns the hash of a signed transaction in the notation of its chain.
///
/// On Solana the hash is the fee payer's signature, so it is as sensitive as the signed transaction.
/// Returns `None` if that signature is still missing, or if the bytes do not decode. Do not pass a
/// signed [message](crate::message): it has no transaction hash.
#[must_use]
pub fn transaction_hash(chain: Chain, signed_tx: &[u8]) -> Option<String> {
    match chain.family() {
        Family::Bitcoin => bitcoin_txid(signed_tx),
        Family::Ethereum => (!signed_tx.is_empty())
            .then(|| format!("0x{}", hex::encode(Keccak256::digest(signed_tx)))),
        Family::Solana => {
            // A packet holds fewer than 128 signatures, so their count takes one byte.
            let first = signed_tx.get(1..)?.first_chunk::<64>()?;
            (*first != [0; 64]).then(|| bs58::encode(first).into_string())
        }
    }
}

#[cfg(feature = "bitcoin")]
fn bitcoin_txid(signed_tx: &[u8]) -> Option<String> {
    let transaction: bitcoin::Transaction = bitcoin::consensus::deserialize(signed_tx).ok()?;
    Some(transaction.compute_txid().to_string())
}

#[cfg(not(feature = "bitcoin"))]
const fn bitcoin_txid(_: &[u8]) -> Option<String> {
    None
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
