//! Typed data of random shapes, compared with another library.

use alloy_primitives::keccak256;
use proptest::prelude::*;
use quorate_policy::message::{MessageRefusal, typed};
use quorate_policy::transaction;
use serde_json::{Value, json};

use super::{TOKEN, read, vectors};

/// Draws from a fixed list of bytes, so that a failure can be shrunk.
struct Dice<'a>(core::slice::Iter<'a, u8>);

impl Dice<'_> {
    fn below(&mut self, end: usize) -> usize {
        usize::from(*self.0.next().unwrap_or(&0)) % end
    }

    /// A type that structs from `from` on may have, and a value of it.
    fn field(
        &mut self,
        structs: &[Vec<(String, String)>],
        from: usize,
        values: &mut Vec<Value>,
    ) -> String {
        let n = self.below(200);
        let (kind, value) = match self.below(9) {
            0 => ("address".to_owned(), json!(format!("0x{}", format!("{n:02x}").repeat(20)))),
            1 => ("bool".to_owned(), json!(n < 100)),
            2 => ("bytes".to_owned(), json!(format!("0x{}", "a7".repeat(n)))),
            3 => {
                let len = n % 32 + 1;
                (format!("bytes{len}"), json!(format!("0x{}", "5c".repeat(len))))
            }
            4 => ("string".to_owned(), json!("\u{e9}".repeat(n))),
            5 => (format!("int{}", (n % 32 + 1) * 8), json!((n % 128).to_string())),
            6 => (format!("int{}", (n % 32 + 1) * 8), json!(format!("-{}", n % 127 + 1))),
            7 if from < structs.len() => {
                let which = from + n % (structs.len() - from);
                (format!("S{which}"), json!({"struct": which}))
            }
            _ => (format!("uint{}", (n % 32 + 1) * 8), json!(n)),
        };
        let (kind, value) = match self.below(6) {
            0 => (format!("{kind}[]"), json!(vec![value; n % 3])),
            1 => (format!("{kind}[2]"), json!([value, value])),
            2 => (format!("{kind}[1][]"), json!(vec![[value]; n % 3])),
            _ => (kind, value),
        };
        values.push(value);
        kind
    }
}

/// Puts the values of structs in the places that name them.
fn filled(value: &Value, values: &[Value]) -> Value {
    match value {
        Value::Object(fields) if fields.contains_key("struct") => {
            let which = usize::try_from(fields["struct"].as_u64().unwrap()).unwrap();
            values[which].clone()
        }
        Value::Array(items) => items.iter().map(|item| filled(item, values)).collect(),
        other => other.clone(),
    }
}

/// Typed data of any shape.
fn drawn(bytes: &[u8]) -> Value {
    let mut dice = Dice(bytes.iter());
    // From the last struct to the first, so that each can only contain those that are complete.
    let count = dice.below(4) + 1;
    let mut structs: Vec<Vec<(String, String)>> = vec![Vec::new(); count];
    let mut complete = vec![Value::Null; count];
    for number in (0..count).rev() {
        let mut values = Vec::new();
        let fields = dice.below(5) + 1;
        let members: Vec<(String, String)> = (0..fields)
            .map(|field| (format!("f{field}"), dice.field(&structs, number + 1, &mut values)))
            .collect();
        let named = members.iter().zip(&values);
        complete[number] = named
            .map(|((name, _), value)| (name.clone(), filled(value, &complete)))
            .collect::<serde_json::Map<_, _>>()
            .into();
        structs[number] = members;
    }
    let types: serde_json::Map<String, Value> = structs
        .iter()
        .enumerate()
        .map(|(number, members)| {
            let members = members.iter().map(|(name, kind)| json!({"name": name, "type": kind}));
            (format!("S{number}"), members.collect())
        })
        .collect();
    json!({
        "types": types, "primaryType": "S0", "message": complete[0],
        "domain": {"name": "n", "chainId": 1, "verifyingContract": TOKEN},
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    /// Another library hashes typed data of any shape alike.
    #[test]
    fn a100_typed_data_of_any_shape_is_hashed_as_elsewhere(bytes in prop::collection::vec(any::<u8>(), 0..120)) {
        let data = drawn(&bytes);
        match read(1, data.to_string().as_bytes()) {
            Ok(decoded) => {
                let theirs: alloy_dyn_abi::TypedData = serde_json::from_value(data).unwrap();
                prop_assert_eq!(keccak256(&decoded.tasks[0].message), theirs.eip712_signing_hash().unwrap());
            }
            Err(transaction::DecodeError::Message(MessageRefusal::TooLong { .. })) => {}
            Err(other) => panic!("{other}\n{data}"),
        }
    }

    /// After any change of a byte, the typed data is refused, hashes differently, or means the
    /// same.
    #[test]
    fn the_decoder_of_typed_data_is_total(at in any::<prop::sample::Index>(), to in any::<u8>()) {
        let mut raw = vectors()["typed"]["everything"]["data"].to_string().into_bytes();
        let at = at.index(raw.len());
        raw[at] = to;
        let _total = read(1, &raw);
        let _total = typed::find(&String::from_utf8_lossy(&raw));
    }

    #[test]
    fn the_decoder_of_texts_is_total(bytes in prop::collection::vec(any::<u8>(), 0..80)) {
        for head in [&b"\x19Ethereum Signed Message:\n"[..], b"\x19", b"{"] {
            let _total = read(1, &[head, &bytes].concat());
        }
    }
}
