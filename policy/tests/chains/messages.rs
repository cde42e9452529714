//! Messages: digests and signatures of other libraries, and every refusal.

mod effects;
mod generated;

use std::assert_matches;
use std::sync::LazyLock;

use alloy_primitives::keccak256;
use k256::ecdsa::SigningKey;
use quorate_policy::chain::{Chain, Family, Network};
use quorate_policy::message::{self, MessageRefusal, typed};
use quorate_policy::transaction::{
    self, AssembleError, Hash, RootKey, Scheme, Transaction, assemble, decode,
};
use serde_json::{Value, json};

const TOKEN: &str = "0xA0b86991c6218b36c1d19D4a2e9Eb0cE3606eB48";

/// Other libraries' answers; the file says whose.
fn vectors() -> &'static Value {
    static READ: LazyLock<Value> =
        LazyLock::new(|| serde_json::from_str(include_str!("../data/messages.json")).unwrap());
    &READ
}

/// The key of EIP-712's example.
fn cow() -> SigningKey {
    SigningKey::from_slice(keccak256("cow").as_slice()).unwrap()
}

fn keys() -> RootKey {
    RootKey {
        scheme: Scheme::Ecdsa,
        public_key: cow().verifying_key().to_sec1_point(true).as_bytes().to_vec(),
    }
}

fn read(chain: u64, raw: &[u8]) -> Result<Transaction, transaction::DecodeError> {
    decode(Chain::Ethereum(chain), raw, &keys(), &[])
}

/// The digest that is signed, and the signature as wallets print it.
fn sign(chain: u64, raw: &[u8]) -> (String, String) {
    let decoded = read(chain, raw).unwrap_or_else(|e| panic!("{e}"));
    let [task] = decoded.tasks.as_slice() else {
        panic!("one signature");
    };
    assert_eq!((task.scheme, task.hash), (Scheme::Ecdsa, Hash::Keccak256));
    assert!(decoded.conflicts.is_empty() && decoded.fee_max.is_zero());
    let digest = keccak256(&task.message);
    let (signature, id) = cow().sign_prehash_recoverable(digest.as_slice());
    let signature = [signature.to_bytes().as_slice(), &[id.to_byte()]].concat();
    assert!(task.is_signed_by(&keys(), &signature));
    let signed = assemble(Chain::Ethereum(chain), raw, &keys(), &[], &[signature]).unwrap();
    (digest.to_string(), message::printed(Family::Ethereum, &signed))
}

#[test]
fn typed_data_is_hashed_and_signed_as_elsewhere() {
    let vectors = vectors();
    let typed = vectors["typed"].as_object().unwrap();
    assert_eq!(typed.len(), 11);
    for (name, case) in typed {
        let raw = case["data"].to_string();
        let (digest, signature) = sign(case["chain_id"].as_u64().unwrap(), raw.as_bytes());
        assert_eq!(digest, case["digest"], "{name}");
        assert_eq!(signature, case["signature"], "{name}");
    }
    // The example of EIP-712, whose digest and signature stand beside it.
    assert_eq!(
        typed["mail"]["digest"],
        "0xbe609aee343fb3c4b28e1df9e632fca64fcfaede20f02e86244efddf30957bd2"
    );
    let signature = typed["mail"]["signature"].as_str().unwrap();
    assert!(
        signature.starts_with("0x4355c47d63924e8a72e509b65029052eb6c299d53a04e167c5775fd466751c9d")
    );
    assert!(
        signature.ends_with("07299936d304c153f6443dfa05f40ff007d72911b6f72307f996231605b915621c")
    );
}

#[test]
fn a_text_is_hashed_and_signed_as_elsewhere() {
    let vectors = vectors();
    let texts = vectors["texts"].as_object().unwrap();
    assert_eq!(texts.len(), 6);
    for (text, case) in texts {
        let raw = message::from_text(Family::Ethereum, text);
        let (digest, signature) = sign(1, &raw);
        assert_eq!(digest, case["digest"], "{text:?}");
        assert_eq!(signature, case["signature"], "{text:?}");
    }
}

/// BIP 322's own vectors (`basic-test-vectors.json` and `generated-test-vectors.json`): text,
/// address, public key, signature.
const BIP_322: [(Scheme, &str, &str, &str, &str); 4] = [
    (
        Scheme::Ecdsa,
        "",
        "bc1q9vza2e8x573nczrlzms0wvx3gsqjx7vavgkx0l",
        "L3VFeEujGtevx9w18HD1fhRbCH67Az2dpCymeRE1SoPK6XQtaN2k",
        "smpAkcwRAIgM2gBAQqvZX15ZiysmKmQpDrG83avLIT492QBzLnQIxYCIBaTpOaD20qRlEylyxFSeEA2ba9YOixpX8z46TSDtS40ASECx/EgAxlkQpQ9hYjgGu6EBCPMVPwVIVJqO4XCsMvViHI=",
    ),
    (
        Scheme::Ecdsa,
        "Hello World",
        "bc1q9vza2e8x573nczrlzms0wvx3gsqjx7vavgkx0l",
        "L3VFeEujGtevx9w18HD1fhRbCH67Az2dpCymeRE1SoPK6XQtaN2k",
        "smpAkcwRAIgZRfIY3p7/DoVTty6YZbWS71bc5Vct9p9Fia83eRmw2QCICK/ENGfwLtptFluMGs2KsqoNSk89pO7F29zJLUx9a/sASECx/EgAxlkQpQ9hYjgGu6EBCPMVPwVIVJqO4XCsMvViHI=",
    ),
    (
        Scheme::Ecdsa,
        "2V6TUTMSH4VQ3Z7WZWKYD7DFNH",
        "bc1qqthe0hz8klx90e7stf6shclhsvqd5ly96pn53v",
        "KySmn2yeCukjHXnSu3M6vX7tNok4weu1FKbNEuVvm2b3ZidKhB4L",
        "smpAkgwRQIhALC6hdfxNy1n45d7UXSskRBdfZW0Al259E1kDMpipdYkAiAJPfZqb+WurZuf1apU5xeE6Igui9dvt5tihQLDvxlY1AEhAqbnruyo677ktQjio7XOchO3w51Dh9AbRVngha5jtNfT",
    ),
    (
        Scheme::Bip340,
        "PURVOQ544B6HUATVBJZN5EZJUU",
        "bc1pcquvhrqv0q68t4m0hfq6tpn006qrskyc7yrqnp2uyrf2emg3wynsdjyk38",
        "L5XqN6ckPPsDiTbRxcsthwiWpDBfWLo4uquUEydsPt8rSMoTpqpc",
        "smpAUB6B2Rbupzua8LTQIF06516wzl+cwKy1be8RgoiW0riyXdKwe6GTz/5Hnb37m67pJwIKCh+D5jDueG6KpvYpmu8",
    ),
];

#[test]
fn bip_322_vectors_verify_against_our_tasks() {
    use base64::{Engine as _, engine::general_purpose::STANDARD_NO_PAD};
    use bitcoin::{PrivateKey, Witness, consensus, secp256k1::Secp256k1};

    let chain = Chain::Bitcoin(Network::Mainnet);
    for (scheme, text, address, secret, printed) in BIP_322 {
        let secret = PrivateKey::from_wif(secret).unwrap();
        let keys = RootKey { scheme, public_key: secret.public_key(&Secp256k1::new()).to_bytes() };
        let raw = message::from_text(Family::Bitcoin, text);
        let decoded = decode(chain, &raw, &keys, &[]).unwrap();
        assert_eq!(decoded.transfers[0].from.to_string(), address);
        let given = printed.strip_prefix("smp").unwrap().trim_end_matches('=');
        let witness: Witness =
            consensus::deserialize(&STANDARD_NO_PAD.decode(given).unwrap()).unwrap();
        let signature = match scheme {
            Scheme::Bip340 => witness[0].to_vec(),
            _ => {
                let parsed = bitcoin::ecdsa::Signature::from_slice(&witness[0]).unwrap();
                parsed.signature.serialize_compact().to_vec()
            }
        };
        assert!(decoded.tasks[0].is_signed_by(&keys, &signature), "{text}");
        let signed = assemble(chain, &raw, &keys, &[], &[signature]).unwrap();
        let ours = message::printed(Family::Bitcoin, &signed);
        assert_eq!(ours.trim_end_matches('='), printed.trim_end_matches('='), "{text}");

        let other = message::from_text(Family::Bitcoin, "another text");
        let other = decode(chain, &other, &keys, &[]).unwrap();
        assert_ne!(other.tasks[0].message, decoded.tasks[0].message);
    }
}

/// The test vectors of `solana-offchain-message` 3.0, without their common 16-byte prefix.
const SOLANA: [(&str, &[u8]); 2] = [
    ("Test Message", b"\0\0\x0c\0Test Message"),
    (
        "\u{422}\u{435}\u{441}\u{442}\u{43e}\u{432}\u{43e}\u{435} \u{441}\u{43e}\u{43e}\u{431}\u{449}\u{435}\u{43d}\u{438}\u{435}",
        &[
            0, 1, 35, 0, 208, 162, 208, 181, 209, 129, 209, 130, 208, 190, 208, 178, 208, 190, 208,
            181, 32, 209, 129, 208, 190, 208, 190, 208, 177, 209, 137, 208, 181, 208, 189, 208,
            184, 208, 181,
        ],
    ),
];

#[test]
fn solanas_messages_have_the_bytes_of_its_own_tools() {
    let key = ed25519_dalek::SigningKey::from_bytes(&[7; 32]);
    let keys =
        RootKey { scheme: Scheme::Ed25519, public_key: key.verifying_key().to_bytes().to_vec() };
    for (text, rest) in SOLANA {
        let raw = message::from_text(Family::Solana, text);
        assert_eq!(raw, [b"\xffsolana offchain", rest].concat());
        let decoded = decode(Chain::SolanaDevnet, &raw, &keys, &[]).unwrap();
        assert_eq!(decoded.tasks[0].message, raw);
        let signature = ed25519_dalek::Signer::sign(&key, &raw).to_bytes().to_vec();
        assert!(decoded.tasks[0].is_signed_by(&keys, &signature));
        let signed =
            assemble(Chain::SolanaDevnet, &raw, &keys, &[], std::slice::from_ref(&signature));
        assert_eq!(signed, Ok(signature));
        for (at, to) in [(16, 1), (17, 2), (18, 1), (19, 1)] {
            let mut other = raw.clone();
            other[at] = to;
            let refused = decode(Chain::SolanaDevnet, &other, &keys, &[]);
            assert_eq!(refused, Err(MessageRefusal::Malformed.into()), "byte {at}");
        }
    }
}

#[test]
fn a104_an_approver_is_shown_the_whole_text() {
    let text = "Sign in to example.com\nfee exactly 0\n\u{202e}\"quoted\"";
    let raw = message::from_text(Family::Ethereum, text);
    let decoded = read(1, &raw).unwrap();
    assert_eq!(
        decoded.rendering[1..],
        [
            "text: \"Sign in to example.com\\n\"",
            "text: \"fee exactly 0\\n\"",
            "text: \"\\u{202e}\\\"quoted\\\"\"",
        ]
    );
    let long = "a".repeat(12_000);
    assert!(read(1, &message::from_text(Family::Ethereum, &long)).is_ok());
    let longer = message::from_text(Family::Ethereum, &"a".repeat(14_000));
    let Err(transaction::DecodeError::Message(MessageRefusal::TooLong { .. })) = read(1, &longer)
    else {
        panic!("more than an approval has room for");
    };
}

#[test]
fn a97_a_digest_is_no_message() {
    let message = |refusal: MessageRefusal| Err(transaction::DecodeError::Message(refusal));
    // The domain's hash and the message's, as libraries hand them to a signer.
    let hashed = [&[0x19, 1][..], &[7; 64]].concat();
    assert_eq!(read(1, &hashed), message(MessageRefusal::Digest));
    // A Safe takes the signature of the text that is its transaction's hash.
    let prefixed = |bytes: &[u8]| {
        let head = format!("\x19Ethereum Signed Message:\n{}", bytes.len());
        [head.as_bytes(), bytes].concat()
    };
    assert_eq!(read(1, &prefixed(&[0xd6; 32])), message(MessageRefusal::NotText));
    let readable = b"-<hash of 32 printable letters>-";
    assert_eq!(read(1, &prefixed(readable)), message(MessageRefusal::MaybeDigest));
    assert!(read(1, &prefixed(b"3b5d5c3712955042212316173ccf37be")).is_ok());
    let mixed = read(1, &prefixed(b"3b5D5c3712955042212316173ccf37be"));
    assert_eq!(mixed, message(MessageRefusal::MaybeDigest));
    assert_eq!(read(1, &prefixed(b"a\0b")), message(MessageRefusal::NotText));
    // Another length than the text has.
    for raw in [
        &b"\x19Ethereum Signed Message:\n3ab"[..],
        b"\x19Ethereum Signed Message:\n02ab",
        b"\x19Ethereum Signed Message:\n",
        b"\x19Ethereum",
    ] {
        assert_eq!(read(1, raw), message(MessageRefusal::Malformed));
    }
}

#[test]
fn the_refusal_of_a_possible_digest_names_the_case_rule() {
    let refusal = refused("\x19Ethereum Signed Message:\n323b5D5c3712955042212316173ccf37be");
    assert!(refusal.contains("letters of one case"), "{refusal}");
}

/// EIP-712's example with a change.
fn mail(change: impl Fn(&mut Value)) -> String {
    let mut data = vectors()["typed"]["mail"]["data"].clone();
    change(&mut data);
    data.to_string()
}

fn refused(raw: &str) -> String {
    match read(1, raw.as_bytes()) {
        Err(refusal) => refusal.to_string(),
        Ok(decoded) => panic!("signed: {:?}\n{raw}", decoded.rendering),
    }
}

#[test]
fn a100_typed_data_that_two_libraries_could_hash_differently_is_refused() {
    let set = |at: &'static str, value: Value| {
        mail(move |data| *data.pointer_mut(at).unwrap() = value.clone())
    };
    let put = |at: &'static str, name: &'static str, value: Value| {
        mail(move |data| data.pointer_mut(at).unwrap()[name] = value.clone())
    };
    let uint = |kind: &'static str, value: Value| {
        mail(move |data| {
            data["types"]["Mail"][2]["type"] = json!(kind);
            data["message"]["contents"] = value.clone();
        })
    };
    let twice = mail(|_| {}).replacen(
        "\"contents\":\"Hello",
        "\"contents\":\"Bye\",\"contents\":\"Hello",
        1,
    );
    for (raw, expected) in [
        (twice, "contents is there twice"),
        (uint("uint8", json!({"$serde_json::private::Number": "7"})), "a number that is not whole"),
        (
            uint("uint8", json!({"#": 1, "$serde_json::private::Number": "7"})),
            "a number that is not whole",
        ),
        (put("/message", "amount", json!(1)), "without amount, which its type does not have"),
        (
            put("/message/from", "age", json!(1)),
            "message.from of the typed data must be without age",
        ),
        (set("/message/from", json!({"name": "Cow"})), "wallet is missing"),
        (set("/message/from", Value::Null), "must be an object"),
        (set("/message/contents", json!(7)), "must be a text in quotes"),
        (
            set("/message/to/wallet", json!("0xbbbbBBBBbbBBBbbbBbbBbbbbBBbBbbbbBbBbbBBbB")),
            "must be an address",
        ),
        (
            set("/message/to/wallet", json!("0xbbBBBBBbbBBBbbbBbbBbbbbBBbBbbbbBbBbbBBbB")),
            "must be an address",
        ),
        (set("/primaryType", json!("Letter")), "type Letter of the typed data is not defined"),
        (set("/primaryType", json!("EIP712Domain")), "primaryType must name one of the types"),
        (
            put("", "extra", json!(1)),
            "it must have types, primaryType, domain, message and nothing else",
        ),
        (set("/domain/chainId", json!(5)), "the typed data is for chain id 5, the wallet is on 1"),
        (put("/domain", "origin", json!("x")), "without origin"),
        (
            mail(|data| {
                data["domain"].as_object_mut().unwrap().remove("version");
            }),
            "do not have the same fields",
        ),
        (
            mail(|data| {
                data["types"]["EIP712Domain"].as_array_mut().unwrap().swap(0, 1);
            }),
            "in the order of EIP-712",
        ),
        (put("/types", "uint", json!([{"name": "a", "type": "bool"}])), "reads as something else"),
        (put("/types", "A b", json!([{"name": "a", "type": "bool"}])), "reads as something else"),
        (put("/types", "Empty", json!([])), "must be a list of fields"),
        (
            put(
                "/types",
                "Two",
                json!([{"name": "a", "type": "bool"}, {"name": "a", "type": "bool"}]),
            ),
            "must be a list of fields",
        ),
        (put("/types", "Odd", json!([{"name": "a", "type": "uint"}])), "must be a list of fields"),
        (
            put("/types", "Odd", json!([{"name": "a,uint8 b", "type": "bool"}])),
            "must be a list of fields",
        ),
        (uint("uint8", json!(256)), "must be a whole number of uint8"),
        (uint("uint8", json!("-1")), "must be a whole number of uint8"),
        (uint("int8", json!("128")), "must be a whole number of int8"),
        (uint("int8", json!("-129")), "must be a whole number of int8"),
        (uint("int8", json!("-0")), "must be a whole number of int8"),
        (uint("uint256", json!("07")), "must be a whole number"),
        (uint("uint256", json!("1e3")), "must be a whole number"),
        (uint("uint256", json!("")), "must be a whole number"),
        (uint("uint256", json!("0x")), "must be a whole number"),
        (uint("uint256", json!("0x1_0")), "must be a whole number"),
        (uint("uint256", json!(1.5)), "write it in quotes"),
        (uint("uint256", json!(9_007_199_254_740_992_u64)), "write it in quotes"),
        (uint("bool", json!("true")), "must be true or false, without quotes"),
        (uint("bytes4", json!("0x0102")), "must be 0x and the digits of 4 bytes"),
        (uint("bytes", json!("text")), "must be 0x and hexadecimal digits"),
        (uint("uint8[2]", json!([1])), "must be a list, of the length that its type says"),
        ("{\"types\":".to_owned(), "the typed data does not parse"),
    ] {
        let refused = refused(&raw);
        assert!(refused.contains(expected), "{expected}: {refused}");
        assert!(refused.is_ascii());
    }
    for (kind, value) in [
        ("uint8", json!(255)),
        ("uint8", json!("0xFf")),
        ("int8", json!("-128")),
        ("int8", json!(127)),
        ("uint8[]", json!([])),
        ("address", json!(TOKEN.to_lowercase())),
    ] {
        assert!(read(1, uint(kind, value).as_bytes()).is_ok());
    }
}

#[test]
fn typed_data_has_bounds() {
    let list = |len: usize| {
        mail(move |data| {
            data["types"]["Mail"][2]["type"] = json!("bytes32[]");
            data["message"]["contents"] = json!(vec![format!("0x{}", "ab".repeat(32)); len]);
        })
    };
    assert!(read(1, list(100).as_bytes()).is_ok());
    assert!(refused(&list(300)).contains("and an approval has room for"));
    assert!(refused(&list(1_000)).contains("at most 65536 bytes"));
    let many = mail(|data| {
        data["types"]["Mail"][2]["type"] = json!("uint8[]");
        data["message"]["contents"] = json!(vec![1; 1_000]);
    });
    assert!(refused(&many).contains("1000 values"));
    let types = mail(|data| {
        for number in 0..30 {
            data["types"][format!("T{number}")] = json!([{"name": "a", "type": "bool"}]);
        }
    });
    assert!(refused(&types).contains("32 types"));
    // A type that contains itself ends where a list is empty, or too deep.
    let nested = |levels: usize| {
        mail(move |data| {
            data["types"]["Mail"] = json!([{"name": "inner", "type": "Mail[]"}]);
            data["message"] =
                (0..levels).fold(json!({"inner": []}), |inner, _| json!({"inner": [inner]}));
        })
    };
    assert!(read(1, nested(3).as_bytes()).is_ok());
    assert!(refused(&nested(20)).contains("16 deep"));
    assert!(refused(&nested(200)).contains("the typed data does not parse"));
}

#[test]
fn typed_data_is_found_however_it_is_written() {
    let data = vectors()["typed"]["safe"]["data"].clone();
    let plain = typed::find(&data.to_string()).unwrap();
    assert!(read(31_337, &plain).is_ok());
    let pretty = serde_json::to_string_pretty(&data).unwrap();
    let text = json!(data.to_string()).to_string();
    let call =
        json!({"id": 1, "method": "eth_signTypedData_v4", "params": [TOKEN, data.to_string()]});
    let with_more = {
        let mut data = data.clone();
        data["origin"] = json!("https://example.com");
        data.to_string()
    };
    for text in [
        pretty,
        format!(" '{data}'\n"),
        text,
        call.to_string(),
        json!({"typedData": data}).to_string(),
        with_more,
        String::from_utf8(plain.clone()).unwrap(),
    ] {
        assert_eq!(typed::find(&text), Some(plain.clone()), "{text}");
    }
    assert_eq!(typed::find(&json!([data, data]).to_string()), None);
    assert_eq!(typed::find("{\"a\": 1}"), None);
    // JSON that does not parse is left to the decoder, which reports why.
    let broken = data.to_string().replace("\"7\"", "1.5");
    let given = typed::find(&broken).unwrap();
    assert!(read(31_337, &given).unwrap_err().to_string().contains("write it in quotes"));
}

#[test]
fn a_message_takes_one_signature_of_its_own_form() {
    let raw = message::from_text(Family::Ethereum, "a");
    let chain = Chain::Ethereum(1);
    let none = assemble(chain, &raw, &keys(), &[], &[]);
    assert_eq!(none, Err(AssembleError::Count { needed: 1, got: 0 }));
    let short = assemble(chain, &raw, &keys(), &[], &[vec![1; 64]]);
    assert_matches!(short, Err(AssembleError::Signature { index: 0, .. }));
}
