//! Converts alloy's typed data to the JSON that a request carries.
//!
//! Every value is taken from what alloy hashes, so that the client and the nodes compute the same
//! digest.

use alloy_dyn_abi::{DynSolValue, TypedData, eip712::Resolver};
use alloy_primitives::hex::encode_prefixed;
use alloy_sol_types::{Eip712Domain, SolStruct, SolType};
use serde_json::{Map, Value};

/// Builds typed data from a `sol!` struct and a domain.
pub(super) fn of_struct<T: SolStruct>(
    payload: &T,
    domain: &Eip712Domain,
) -> alloy_signer::Result<TypedData> {
    let resolver = Resolver::from_struct::<T>();
    let value = resolver
        .resolve(T::NAME)
        .and_then(|kind| kind.abi_decode(&abi::<T>(payload)))
        .map_err(alloy_signer::Error::other)?;
    Ok(TypedData {
        domain: domain.clone(),
        resolver,
        primary_type: T::NAME.to_owned(),
        message: plain(&value),
    })
}

/// ABI-encodes a value. The encoding bound exists only on `T::RustType`, which for structs is `T`
/// itself.
fn abi<T: SolType>(value: &T::RustType) -> Vec<u8> {
    T::abi_encode(value)
}

/// Serialises typed data as JSON.
pub(super) fn json(data: &TypedData) -> alloy_signer::Result<Vec<u8>> {
    let value = data.coerce().map_err(alloy_signer::Error::other)?;
    let data = TypedData { message: plain(&value), ..data.clone() };
    serde_json::to_vec(&data).map_err(alloy_signer::Error::other)
}

/// Converts a value to portable JSON, with numbers and bytes as strings.
fn plain(value: &DynSolValue) -> Value {
    match value {
        DynSolValue::Bool(value) => Value::Bool(*value),
        DynSolValue::Int(value, _) => Value::String(value.to_string()),
        DynSolValue::Uint(value, _) => Value::String(value.to_string()),
        DynSolValue::FixedBytes(word, len) => {
            Value::String(encode_prefixed(word.get(..*len).unwrap_or_default()))
        }
        DynSolValue::Address(address) => Value::String(address.to_checksum(None)),
        DynSolValue::Function(function) => Value::String(encode_prefixed(function)),
        DynSolValue::Bytes(bytes) => Value::String(encode_prefixed(bytes)),
        DynSolValue::String(text) => Value::String(text.clone()),
        DynSolValue::Array(items) | DynSolValue::FixedArray(items) | DynSolValue::Tuple(items) => {
            Value::Array(items.iter().map(plain).collect())
        }
        DynSolValue::CustomStruct { prop_names, tuple, .. } => {
            let fields = prop_names.iter().cloned().zip(tuple.iter().map(plain));
            Value::Object(fields.collect::<Map<_, _>>())
        }
    }
}

#[cfg(test)]
mod tests {
    use alloy_primitives::{Address, U256, keccak256};
    use alloy_sol_types::{eip712_domain, sol};
    use quorate_policy::{
        chain::Chain,
        transaction::{RootKey, Scheme, decode},
    };

    use super::*;

    sol! {
        struct Part {
            string name;
            bytes4[] marks;
        }
        struct Whole {
            Part part;
            Part[] parts;
            int64 low;
            uint256 big;
            bool yes;
            address who;
            bytes data;
            uint8[2] pair;
        }
    }

    #[test]
    fn every_node_hashes_what_alloy_hashes() {
        let part = |name: &str| Part {
            name: name.to_owned(),
            marks: vec![[1, 2, 3, 4].into(), [0; 4].into()],
        };
        let payload = Whole {
            part: part("one"),
            parts: vec![part("two"), part("\u{e9}")],
            low: i64::MIN,
            big: U256::MAX,
            yes: true,
            who: Address::repeat_byte(0xab),
            data: vec![7; 70].into(),
            pair: [1, 255],
        };
        let domain = eip712_domain! {
            name: "Whole",
            version: "1",
            chain_id: 1,
            verifying_contract: Address::repeat_byte(0xcc),
        };
        let data = of_struct(&payload, &domain).expect("a struct");
        let raw = json(&data).expect("typed data");
        let keys = RootKey {
            scheme: Scheme::Ecdsa,
            public_key: hex::decode(
                "0279be667ef9dcbbac55a06295ce870b07029bfcdb2dce28d959f2815b16f81798",
            )
            .expect("a point"),
        };
        let decoded = decode(Chain::Ethereum(1), &raw, &keys, &[]).expect("valid typed data");
        let digest = keccak256(&decoded.tasks[0].message);
        assert_eq!(digest, payload.eip712_signing_hash(&domain));
    }
}
