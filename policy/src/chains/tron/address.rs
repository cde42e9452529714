//! Tron addresses: Base58Check of `0x41` and the 20 bytes of an EVM account.

use bitcoin::base58;

use super::ID;
use crate::base::digest::keccak256;
use crate::chains::address::AddressError;
use crate::chains::secp256k1;
use crate::chains::transaction::Scheme;
use crate::chains::types::Address;

/// The first byte of an address, on every network.
pub(super) const PREFIX: u8 = 0x41;
const TEXT_LENGTH: usize = 34;

pub(super) fn from_account(account: [u8; 20]) -> Address {
    ID.fixed_address(account)
}

/// Returns the 20 bytes of a Tron address.
pub(super) fn account_of(address: &Address) -> Option<[u8; 20]> {
    match address {
        Address::Extension(address) if address.family == ID => address.bytes().try_into().ok(),
        _ => None,
    }
}

/// Reads the 21 bytes that transactions hold.
pub(super) fn from_wire(bytes: &[u8]) -> Option<Address> {
    bytes.strip_prefix(&[PREFIX])?.try_into().ok().map(from_account)
}

pub(super) fn parse(text: &str) -> Option<Address> {
    if text.len() != TEXT_LENGTH || !text.starts_with('T') {
        return None;
    }
    from_wire(&base58::decode_check(text).ok()?)
}

pub(super) fn format(account: &[u8]) -> String {
    base58::encode_check(&[&[PREFIX], account].concat())
}

pub(super) fn of_key(scheme: Scheme, public_key: &[u8]) -> Result<Address, AddressError> {
    if scheme != Scheme::Ecdsa {
        return Err(AddressError::Scheme);
    }
    let [_, coordinates @ ..] = secp256k1::point(public_key)?.serialize_uncompressed();
    keccak256(&coordinates).last_chunk().copied().map(from_account).ok_or(AddressError::Key)
}
