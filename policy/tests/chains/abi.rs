//! The strict ABI decoder and the signature parser, against alloy's encoder and parser.

use std::assert_matches;

use alloy_dyn_abi::{DynSolType, DynSolValue};
use alloy_primitives::{B256, I256, U256};
use proptest::prelude::*;
use quorate_policy::calls::signature::{Signature, SignatureError};
use quorate_policy::ethereum::abi::{AbiError, decode as decode_abi};

fn word(number: usize) -> [u8; 32] {
    U256::from(number).to_be_bytes()
}

fn words(numbers: &[usize]) -> Vec<u8> {
    numbers.iter().copied().flat_map(word).collect()
}

fn parse_types(types: &str) -> Vec<DynSolType> {
    let DynSolType::Tuple(types) = format!("({types},)").parse().unwrap() else { panic!() };
    types
}

fn decode(types: &str, data: &[u8]) -> Result<Vec<DynSolValue>, AbiError> {
    decode_abi(&parse_types(types), data)
}

#[test]
fn each_malformed_encoding_names_its_cause() {
    let left = |bytes: &[u8]| B256::right_padding_from(bytes).to_vec();
    let text = |len, bytes: &[u8]| [words(&[32, len]), left(bytes)].concat();
    let ones = vec![0xff; 32];
    for (types, data, error) in [
        ("address", left(&[1]), AbiError::DirtyAddress { at: 0 }),
        ("address[]", [words(&[32, 1]), ones.clone()].concat(), AbiError::DirtyAddress { at: 64 }),
        ("bool", words(&[2]), AbiError::DirtyPadding { at: 0 }),
        ("uint8", words(&[256]), AbiError::DirtyPadding { at: 0 }),
        ("int8", words(&[128]), AbiError::DirtyPadding { at: 0 }),
        ("int8", [&ones[1..], &[0x7f]].concat(), AbiError::DirtyPadding { at: 0 }),
        ("bytes1", left(&[1, 1]), AbiError::DirtyPadding { at: 0 }),
        ("bytes", text(1, &[1, 1]), AbiError::DirtyPadding { at: 65 }),
        ("string", text(1, &[0xff]), AbiError::NotUtf8 { at: 32 }),
        ("bytes", words(&[64, 0]), AbiError::OffsetOutside { at: 0 }),
        ("bytes", [ones.clone(), words(&[0])].concat(), AbiError::OffsetOutside { at: 0 }),
        ("bytes", words(&[0, 0]), AbiError::OffsetOverlaps { at: 0 }),
        ("bytes,bytes", words(&[64, 64, 0]), AbiError::OffsetOverlaps { at: 32 }),
        ("bytes,bytes", words(&[96, 64, 0, 0]), AbiError::OffsetGap { at: 0 }),
        ("bytes", text(33, &[]), AbiError::LengthOutside { at: 32 }),
        ("uint8[]", [words(&[32]), ones].concat(), AbiError::LengthOutside { at: 32 }),
        ("bytes", text(1, &[1])[..65].to_vec(), AbiError::Truncated { at: 32 }),
        ("uint8,uint8", words(&[1]), AbiError::Truncated { at: 32 }),
        ("uint8", [words(&[1]), vec![0]].concat(), AbiError::TrailingBytes { len: 1 }),
        ("uint8[257][]", words(&[32, 0]), AbiError::UnsupportedType),
        ("uint8[][][][][][][][][]", words(&[32, 0]), AbiError::UnsupportedType),
        ("()[]", words(&[32, 1 << 30]), AbiError::UnsupportedType),
    ] {
        assert_eq!(decode(types, &data), Err(error), "{types}");
    }
    assert_eq!(decode_abi(&[], &[]), Ok(Vec::new()));
    assert_eq!(decode_abi(&[], &[0]), Err(AbiError::TrailingBytes { len: 1 }));
}

#[test]
fn shared_offsets_are_refused_before_they_expand() {
    // Each level has 2,000 offsets of the next one: 1.6 * 10^13 values in 256 kB.
    let level = words(&[[2000].as_slice(), &[2000 * 32; 2000]].concat());
    let data = [words(&[32]), level.repeat(4)].concat();
    assert_matches!(decode("uint256[][][][]", &data), Err(AbiError::OffsetOverlaps { .. }));
}

fn any_type() -> impl Strategy<Value = DynSolType> {
    let leaves = ["address", "bool", "bytes", "bytes3", "int24", "string", "uint8", "uint256"];
    let leaf = prop::sample::select(leaves.to_vec()).prop_map(|name| name.parse().unwrap());
    leaf.prop_recursive(3, 12, 3, |inner: BoxedStrategy<DynSolType>| {
        prop_oneof![
            inner.clone().prop_map(|it| DynSolType::Array(Box::new(it))),
            (inner.clone(), 1..3_usize).prop_map(|(it, n)| DynSolType::FixedArray(Box::new(it), n)),
            prop::collection::vec(inner, 1..4).prop_map(DynSolType::Tuple),
        ]
    })
}

fn value_of(kind: &DynSolType, next: &mut dyn FnMut() -> u8) -> DynSolValue {
    let byte = next();
    let mut many = |kind, len| (0..len).map(|_| value_of(kind, next)).collect();
    match kind {
        DynSolType::Address => DynSolValue::Address([byte; 20].into()),
        DynSolType::Bool => DynSolValue::Bool(byte > 127),
        DynSolType::Bytes => DynSolValue::Bytes(vec![byte; usize::from(byte % 70)]),
        DynSolType::FixedBytes(3) => {
            DynSolValue::FixedBytes(B256::right_padding_from(&[byte; 3]), 3)
        }
        DynSolType::Int(bits) => {
            DynSolValue::Int(I256::try_from(i32::from(byte) - 128).unwrap(), *bits)
        }
        DynSolType::String => DynSolValue::String("\u{e9}".repeat(usize::from(byte % 40))),
        DynSolType::Uint(bits) => DynSolValue::Uint(U256::from(byte), *bits),
        DynSolType::Array(item) => DynSolValue::Array(many(item, usize::from(byte % 3))),
        DynSolType::FixedArray(item, len) => DynSolValue::FixedArray(many(item, *len)),
        DynSolType::Tuple(all) => {
            DynSolValue::Tuple(all.iter().map(|it| value_of(it, next)).collect())
        }
        other => panic!("{other}"),
    }
}

proptest! {
    #[test]
    fn exactly_the_canonical_encodings_decode(
        types in prop::collection::vec(any_type(), 1..4),
        seed: [u8; 32],
        at: prop::sample::Index,
        flip in 1..=255_u8,
    ) {
        let mut bytes = seed.into_iter().cycle();
        let values: Vec<_> = types.iter().map(|it| value_of(it, &mut || bytes.next().unwrap())).collect();
        let mut data = DynSolValue::Tuple(values.clone()).abi_encode_params();
        prop_assert_eq!(decode_abi(&types, &data), Ok(values));
        *at.get_mut(&mut data) ^= flip;
        // The layout check finds every fault itself, so that each has a name.
        prop_assert_ne!(decode_abi(&types, &data), Err(AbiError::NotCanonical));
    }
}

#[test]
fn selectors_and_types_are_those_of_alloy() {
    for (named, canonical) in [
        ("deposit()", "deposit()"),
        (" f ( int8 a , bytes32[2][] _b ) ", "f(int8,bytes32[2][])"),
        (
            "pay((address to,(bool on,string note)[2] parts)[] all,bytes memo)",
            "pay((address,(bool,string)[2])[],bytes)",
        ),
    ] {
        let ours = Signature::parse(named).unwrap();
        let theirs = alloy_json_abi::Function::parse(canonical).unwrap();
        assert_eq!(ours.selector().0, theirs.selector().0);
        let types = theirs.inputs.iter().map(|it| it.selector_type().parse().unwrap());
        assert_eq!(ours.types(), types.collect::<Vec<DynSolType>>());
        assert_eq!(Signature::parse(&ours.to_string()), Ok(ours));
    }
}

#[test]
fn a_signature_is_named_canonical_and_bounded() {
    let error = |text: &str| Signature::parse(text).unwrap_err();
    for text in ["", "f", "f(address)", "f(bool a,)", "f(() a)", "f(bool[0] a)", "f(bool a) view"] {
        assert_matches!(error(text), SignatureError::Syntax { .. }, "{text}");
    }
    for kind in ["uint", "uint7", "uint08", "int264", "bytes0", "bytes33", "function"] {
        assert_eq!(error(&format!("f({kind} a)")), SignatureError::UnknownType(kind.to_owned()));
    }
    assert_eq!(error("f(bool a,bool a)"), SignatureError::DuplicateName("a".to_owned()));
    for text in [
        format!("f({})", "(".repeat(4000)),
        format!("f(bool{} a)", "[]".repeat(9)),
        format!("f(bool {})", "a".repeat(65)),
        "f(bool[16][17] a)".to_owned(),
    ] {
        assert_eq!(error(&text), SignatureError::TooLarge, "{text}");
    }
    let deepest = Signature::parse(&format!("f(bool{} a)", "[]".repeat(8))).unwrap();
    assert!(decode_abi(&deepest.types(), &words(&[32, 0])).is_ok());
}
