//! The authorisations of an EIP-7702 transaction. Each makes its signer's account run the code of a
//! contract, so none may be signed by the wallet's own key.
//!
//! Nodes never sign an authorisation, but an imported or exported key may have signed one.

use std::collections::BTreeSet;

use alloy_consensus::TxEip7702;
use alloy_primitives::{Signature, U256};
use bitcoin::secp256k1::ecdsa::{RecoverableSignature, RecoveryId};
use bitcoin::secp256k1::{Message, Secp256k1, VerifyOnly};

use super::EvmRefusal;
use crate::chains::evm::calls::CallReader;
use crate::chains::family::WalletRef;
use crate::chains::refusal::DecodeError;
use crate::chains::types::Address;

/// The most authorisations in one transaction. Each costs a key recovery.
const MAX_AUTHORIZATIONS: usize = 1024;

/// Checks every authorisation and adds its line.
pub(super) fn read(
    reader: &mut CallReader<'_>,
    wallet: &WalletRef<'_>,
    tx: &TxEip7702,
) -> Result<(), DecodeError> {
    let count = tx.authorization_list.len();
    let max = MAX_AUTHORIZATIONS;
    if !(1..=max).contains(&count) {
        return Err(EvmRefusal::AuthorizationCount { count, max }.into());
    }

    let own = own_accounts(wallet)?;
    let secp = Secp256k1::verification_only();
    for (index, authorization) in tx.authorization_list.iter().enumerate() {
        let is_for_all_chains = authorization.chain_id.is_zero();
        if !is_for_all_chains && authorization.chain_id != U256::from(tx.chain_id) {
            return Err(EvmRefusal::AuthorizationChain { index }.into());
        }

        let signature = authorization.signature().ok();
        let signer = signature
            .and_then(|signature| recover(&secp, authorization.signature_hash().0, &signature));
        let signer = signer.ok_or(EvmRefusal::AuthorizationSignature { index })?;
        let account = Address::Ethereum(signer);
        if own.contains(&account) {
            return Err(EvmRefusal::OwnDelegation { index, account }.into());
        }

        let code = authorization.address.into_array();
        let change = if code == [0; 20] {
            "stops running a contract's code".to_owned()
        } else {
            format!("takes the code of {}", Address::Ethereum(code))
        };
        let chains = if is_for_all_chains { ", valid on every chain" } else { "" };
        let nonce = authorization.nonce;
        reader.line(format!("delegation: {account} {change} (its nonce {nonce}{chains})"));

        // Both addresses are checked against the block lists, in the form of ABI words.
        let words = [[0; 12].as_slice(), &signer, &[0; 12], &code].concat();
        reader.mention(format!("delegation {index}"), &words);
    }
    Ok(())
}

/// Returns the sender's address and those of the policy's other wallets on the same key.
fn own_accounts(wallet: &WalletRef<'_>) -> Result<BTreeSet<Address>, DecodeError> {
    let mut paths = BTreeSet::from([wallet.path]);
    if let Some(policy) = wallet.context.policy {
        // Refuse if the wallet has deposit addresses (`children`), because the signer could be one.
        // An address does not reveal its path, and a range can have billions of them.
        if policy.children.is_some() {
            return Err(EvmRefusal::PossibleOwnDelegation.into());
        }
        paths.extend(policy.queries.paths_of_key(policy.key_id));
    }
    Ok(paths.into_iter().filter_map(|path| WalletRef { path, ..*wallet }.address().ok()).collect())
}

/// Recovers the signer of an authorisation. EIP-7702 requires a low `s`.
fn recover(
    secp: &Secp256k1<VerifyOnly>,
    hash: [u8; 32],
    signature: &Signature,
) -> Option<[u8; 20]> {
    if signature.normalize_s().is_some() {
        return None;
    }
    let id = RecoveryId::from_i32(i32::from(signature.v())).ok()?;
    let signature = RecoverableSignature::from_compact(signature.as_bytes().get(..64)?, id).ok()?;
    let key = secp.recover_ecdsa(&Message::from_digest(hash), &signature).ok()?;
    let point = key.serialize_uncompressed();
    Some(alloy_primitives::Address::from_raw_public_key(point.get(1..)?).into_array())
}
