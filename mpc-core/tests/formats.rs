//! Text, SEC1 and serde forms of public values.

use std::fmt::Debug;

use quorate_core::hd::DerivationPath;
use quorate_core::id::{Epoch, NodeId, PartyIndex, Purpose};
use quorate_core::identity::{ExchangeKey, IdentityKey, IdentityPublic};
use quorate_core::party::channel::{Item, Scheme, Signed, example_key};
use quorate_core::roster::{Member, Roster};
use quorate_core::{Error, ecdsa, frost, os_rng};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, from_value, json};
use static_assertions::assert_not_impl_any;

fn member(index: u16) -> Member {
    Member {
        index: PartyIndex::new(index).unwrap(),
        identity: IdentityKey::generate(&mut os_rng()).public(),
        exchange: ExchangeKey::generate(&mut os_rng()).public(),
    }
}

#[test]
fn ids_parse_from_exactly_64_hexadecimal_digits() {
    for text in ["a7".repeat(32), "A7".repeat(32)] {
        assert_eq!(text.parse(), Ok(NodeId::from_bytes([0xA7; 32])));
    }
    for end in ["", "a", "a7a", "a7a7", "+7", "ag", " 7", "é"] {
        assert!(("a7".repeat(31) + end).parse::<NodeId>().is_err(), "{end}");
    }
}

#[test]
fn a_timeout_names_the_missing_peers() {
    let [one, two] = [[1; 32], [2; 32]].map(NodeId::from_bytes);
    let error = Error::TimedOut { missing: [one, two].into() };
    assert_eq!(error.to_string(), format!("timed out waiting for peer {one}, peer {two}"));
    assert_eq!(Error::TimedOut { missing: [].into() }.to_string(), "timed out waiting for a peer");
}

#[test]
fn uncompressed_keys_match_libsecp256k1() {
    let expected =
        |key: &[u8]| Some(secp256k1::PublicKey::from_slice(key).unwrap().serialize_uncompressed());
    let key = example_key(Purpose::Ecdsa).unwrap();
    assert_eq!(key.uncompressed_public_key(), expected(&key.public_key()));
    for index in 0..16 {
        let child = key.derive(&DerivationPath::new([index]).unwrap()).unwrap();
        assert_eq!(child.uncompressed_public_key(), expected(&child.public_key));
    }
    assert_eq!(example_key(Purpose::Ed25519).unwrap().uncompressed_public_key(), None);
}

#[test]
fn a_member_with_an_invalid_field_or_length_is_refused() {
    let valid = member(1).encode();
    for (field, range) in [("index", 0..2), ("identity", 2..34), ("exchange", 34..66)] {
        let mut bytes = valid;
        bytes[range].fill(0xFF);
        assert_eq!(Member::decode(&bytes).unwrap_err().field, field);
    }
    assert!((0..valid.len()).all(|length| Member::decode(&valid[..length]).is_err()));
    assert!(Member::decode(&[&valid[..], &[0]].concat()).is_err());
}

#[test]
fn serde_uses_the_canonical_encodings() {
    fn check<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T, expected: Value) {
        assert_eq!(json!(value), expected);
        assert_eq!(&from_value::<T>(expected).unwrap(), value);
        assert!(from_value::<T>(json!("00")).is_err());
    }

    let first = member(1);
    let roster = Roster::new([first, member(2)]).unwrap();
    let key = example_key(Purpose::Ecdsa).unwrap();
    let item = Item::new(Scheme::EcdsaKeccak256, "m/7".parse().unwrap(), [0xAB]);
    check(&first, json!(hex::encode(&roster.encode()[2..68])));
    check(&first.identity, json!(hex::encode(first.identity.as_bytes())));
    check(&first.index, json!(1));
    check(&roster, json!(hex::encode(roster.encode())));
    check(&key, json!(hex::encode(key.encode())));
    check(&key.key_id(), json!(hex::encode(key.key_id())));
    check(&item, json!("030100000007ab"));
    check(&item.path, json!("m/7"));
    check(&Purpose::EcdsaRaw, json!("ecdsa-raw"));
    check(&Epoch(3), json!(3));
}

#[test]
fn serde_cannot_bypass_validation() {
    assert!(from_value::<PartyIndex>(json!(33)).is_err());
    assert!(from_value::<IdentityPublic>(json!("00".repeat(32))).is_err());
    assert_not_impl_any!(ecdsa::EcdsaSignature: DeserializeOwned);
    assert_not_impl_any!(frost::Signature: DeserializeOwned);
    assert_not_impl_any!(Signed: DeserializeOwned);
}
