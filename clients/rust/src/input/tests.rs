//! Files written by each chain's own libraries, in all the encodings that people save them in.

use std::assert_matches;
use std::collections::BTreeMap;

use base64::{Engine as _, prelude::*};
use quorate_policy::chain::Family;
use quorate_proto::keys::DerivationPath;

use super::*;

/// `name hex` lines; the file says who wrote them.
const FILES: &str = include_str!("../../tests/data/inputs.txt");

fn files() -> BTreeMap<&'static str, Vec<u8>> {
    let lines = FILES.lines().filter(|line| !line.starts_with('#'));
    let pairs = lines.filter_map(|line| line.split_once(' '));
    pairs.map(|(name, hex)| (name, hex::decode(hex).expect(name))).collect()
}

fn wallet(chain: &str, public_key: &[u8]) -> Wallet {
    Wallet {
        id: "hot".to_owned(),
        chain: chain.to_owned(),
        key_id: [7; 32],
        scheme: if chain.starts_with("solana") { "ed25519" } else { "ecdsa" }.to_owned(),
        path: DerivationPath::default(),
        key: None,
        public_key: public_key.to_vec(),
        address: String::new(),
        ready: true,
    }
}

fn wallet_of(file: &str, files: &BTreeMap<&str, Vec<u8>>) -> Wallet {
    match file.split('-').next() {
        Some("btc") => wallet("bitcoin:regtest", &[]),
        Some("eth") => wallet("ethereum:31337", &[]),
        _ => wallet("solana:localnet", &files["sol-wallet"]),
    }
}

/// Each file gives the expected format and signing bytes.
const UNSIGNED: [(&str, &str, Kind); 17] = [
    ("btc-psbt", "btc-psbt", Kind::Psbt),
    ("eth-1559-payload", "eth-1559-payload", Kind::EthereumPayload),
    ("eth-1559-empty-signature", "eth-1559-payload", Kind::EthereumEmptySignature),
    ("eth-2930-payload", "eth-2930-payload", Kind::EthereumPayload),
    ("eth-2930-empty-signature", "eth-2930-payload", Kind::EthereumEmptySignature),
    ("eth-legacy-payload", "eth-legacy-payload", Kind::EthereumPayload),
    ("sol-message", "sol-message", Kind::SolanaMessage),
    ("sol-unsigned", "sol-message", Kind::SolanaEmptySignature),
    ("sol-sponsored-message", "sol-sponsored-message", Kind::SolanaMessage),
    ("sol-sponsored-unsigned", "sol-sponsored-message", Kind::SolanaEmptySignature),
    ("sol-sponsored", "sol-sponsored-message", Kind::SolanaCosigned),
    ("sol-v0-message", "sol-v0-message", Kind::SolanaMessage),
    ("sol-v0-unsigned", "sol-v0-message", Kind::SolanaEmptySignature),
    ("sol-v1-message", "sol-v1-message", Kind::SolanaMessage),
    ("sol-v1-unsigned", "sol-v1-message", Kind::SolanaEmptySignature),
    ("sol-v1-sponsored", "sol-v1-message", Kind::SolanaCosigned),
    ("sol-wide-message", "sol-wide-message", Kind::SolanaMessage),
];

#[test]
fn library_output_is_recognised() {
    let files = files();
    for (file, signed, kind) in UNSIGNED {
        let input = read(&files[file], &wallet_of(file, &files)).expect(file);
        assert_eq!(input.raw_tx, files[signed], "{file}");
        assert_eq!((input.kind, input.encoding), (kind, Encoding::Raw), "{file}");
        let again = read(&input.raw_tx, &wallet_of(file, &files)).expect(file);
        assert_eq!(again.raw_tx, input.raw_tx, "what is signed stays as it is");
    }
}

#[test]
fn typed_data_is_read_however_it_is_written() {
    let data = r#"{"types":{"Note":[{"name":"text","type":"string"}]},"primaryType":"Note","domain":{"chainId":31337,"verifyingContract":"0x41675c099f32341bf84bfc5382af534df5c7461a"},"message":{"text":"02f2827a6907843b9aca008506fc23ac00825208945aaeb6053f3e94c9"}}"#;
    let (bitcoin, wallet) = (wallet("bitcoin:regtest", &[]), wallet("ethereum:31337", &[]));
    let plain = read(data.as_bytes(), &wallet).expect("typed data");
    assert_eq!(plain.to_string(), "typed data (EIP-712), in JSON");
    assert_eq!(read(&plain.raw_tx, &wallet).as_ref(), Ok(&plain));
    let spaced = data.replace(',', " ,\r\n  ").replace(':', " : ");
    let string = format!("\"{}\"", data.replace('"', "\\\""));
    let utf16 = |text: &str| -> Vec<u8> {
        let units = [0xfeff].into_iter().chain(text.encode_utf16());
        units.flat_map(u16::to_le_bytes).collect()
    };
    for file in [
        spaced.clone().into_bytes(),
        format!("\u{feff}{spaced}\n").into_bytes(),
        utf16(&spaced),
        format!("'{data}'\n").into_bytes(),
        string.into_bytes(),
        format!("{{\"method\":\"eth_signTypedData_v4\",\"params\":[\"0x41\",{data}]}}")
            .into_bytes(),
    ] {
        let shown = String::from_utf8_lossy(&file);
        assert_eq!(read(&file, &wallet).as_ref(), Ok(&plain), "{shown}");
    }
    let other = read(data.as_bytes(), &bitcoin);
    assert_matches!(other, Err(Refusal::OtherChain { got: Family::Ethereum, .. }));
    // Its hash is left to the decoder, which says what it is.
    let hashed = format!("1901{}", "5a".repeat(64));
    let input = read(hashed.as_bytes(), &wallet).expect("bytes");
    assert_eq!((input.kind, input.encoding), (Kind::Other, Encoding::Hex));
}

#[test]
fn a_text_in_the_form_of_its_chain_stays_as_it_is() {
    for chain in ["bitcoin:regtest", "ethereum:31337", "solana:localnet"] {
        let wallet = wallet(chain, &[]);
        let raw = wallet.message("This address is ours.").expect("a chain");
        let input = read(&raw, &wallet).expect(chain);
        assert_eq!((input.raw_tx, input.kind), (raw, Kind::Message), "{chain}");
    }
}

/// A text in lines of so many characters.
fn folded(text: &str, width: usize, end: &str) -> String {
    let chars: Vec<char> = text.chars().collect();
    let lines = chars.chunks(width).map(|line| line.iter().collect::<String>());
    lines.map(|line| line + end).collect()
}

/// The ways in which people save one text.
fn saved(text: &str) -> Vec<Vec<u8>> {
    let units = || text.encode_utf16();
    let mut files: Vec<Vec<u8>> = [
        text.to_owned(),
        format!("{text}\n"),
        format!("  {text} \r\n\r\n"),
        format!("\"{text}\""),
        format!("'{text}'\n"),
        format!("\u{201c}{text}\u{201d}"),
        format!("\"{text}\\n\""),
        format!("\u{feff}{text}\r\n"),
        folded(text, 64, "\n"),
        folded(text, 76, "\r\n"),
        folded(text, 1, " "),
        format!("{{\"fee\":0.00001,\"tx\": \"{text}\"}}"),
        format!("\nBlockhash: 11111111111111111111111111111111\nMessage: {text}\nAbsent Signers (Pubkey):\n 4uQeVj5tqViQh7yWWGStvkEG1Zmhx6uasJtWCJziofM\n"),
    ]
    .map(String::into_bytes)
    .into();
    files.push([0xfeff].into_iter().chain(units()).flat_map(u16::to_le_bytes).collect());
    files.push([0xfeff].into_iter().chain(units()).flat_map(u16::to_be_bytes).collect());
    files
}

#[test]
fn the_same_transaction_is_read_however_it_is_written() {
    let files = files();
    for (file, signed, kind) in UNSIGNED {
        let bytes = &files[file];
        let hex = hex::encode(bytes);
        let texts = [
            (Encoding::Hex, hex.clone()),
            (Encoding::Hex, hex.to_uppercase()),
            (Encoding::Hex, format!("0x{hex}")),
            (Encoding::Hex, format!("0X{}", hex.to_uppercase())),
            (Encoding::Base64, BASE64_STANDARD.encode(bytes)),
            (Encoding::Base64, BASE64_STANDARD_NO_PAD.encode(bytes)),
            (Encoding::Base64, BASE64_URL_SAFE.encode(bytes)),
            (Encoding::Base64, BASE64_URL_SAFE_NO_PAD.encode(bytes)),
        ];
        for (encoding, text) in texts {
            for saved in saved(&text) {
                let shown = String::from_utf8_lossy(&saved);
                let input = read(&saved, &wallet_of(file, &files));
                let expected = Input { raw_tx: files[signed].clone(), kind, encoding };
                assert_eq!(input, Ok(expected), "{file}: {shown}");
            }
        }
    }
}

#[test]
fn unusable_files_are_refused_with_their_cause() {
    let files = files();
    let text = |file: &str| format!("0x{}\n", hex::encode(&files[file])).into_bytes();
    for file in [
        "btc-signed",
        "eth-legacy-signed",
        "eth-1559-signed",
        "sol-signed",
        "sol-v0-signed",
        "sol-v1-signed",
    ] {
        let wallet = wallet_of(file, &files);
        assert_eq!(read(&files[file], &wallet), Err(Refusal::Signed), "{file}");
        assert_eq!(read(&text(file), &wallet), Err(Refusal::Signed), "{file}");
    }
    for empty in [&b""[..], b"\n", b" \r\n\t", b"\xef\xbb\xbf", b"\xff\xfe\r\0\n\0", b"\"\"\n"] {
        let refused = read(empty, &wallet_of("btc", &files));
        assert_eq!(refused, Err(Refusal::Empty), "{empty:?}");
    }
    let wallet = wallet_of("btc", &files);
    assert_eq!(read(&text("btc-bare"), &wallet), Err(Refusal::Bare));
    let cut = text("eth-1559-payload")[..51].to_vec();
    let refused = read(&cut, &wallet_of("eth", &files));
    assert_eq!(refused, Err(Refusal::OddHex { digits: 49 }));
    let batch = br#"{"version": "1.0", "chainId": "1", "meta": {}, "transactions": []}"#;
    let refused = read(batch, &wallet_of("eth", &files)).unwrap_err().to_string();
    assert!(refused.contains("Transaction Builder"), "{refused}");
    let refused = read(b"to be filled in", &wallet_of("eth", &files));
    assert_eq!(
        refused.expect_err("no transaction").to_string(),
        "the file is text, and holds an Ethereum transaction neither in hexadecimal nor in base64"
    );
    let two = [text("sol-message"), text("sol-v0-message")].concat();
    let refused = read(&two, &wallet_of("sol", &files));
    assert_eq!(refused, Err(Refusal::Several { count: 2 }));
}

#[test]
fn a_transaction_of_another_chain_is_named() {
    let files = files();
    for (file, got) in [
        ("btc-psbt", Family::Bitcoin),
        ("btc-signed", Family::Bitcoin),
        ("eth-1559-payload", Family::Ethereum),
        ("eth-legacy-signed", Family::Ethereum),
        ("sol-message", Family::Solana),
        ("sol-unsigned", Family::Solana),
    ] {
        for other in ["btc", "eth", "sol"] {
            let wallet = wallet_of(other, &files);
            let wanted = Chain::parse(&wallet.chain).expect("a chain").family();
            if wanted == got {
                continue;
            }
            for bytes in [files[file].clone(), hex::encode(&files[file]).into_bytes()] {
                let expected = Refusal::OtherChain { got, wallet: "hot".to_owned(), wanted };
                assert_eq!(read(&bytes, &wallet), Err(expected), "{file} for {other}");
            }
        }
    }
    let refused = read(&files["eth-1559-payload"], &wallet_of("btc", &files));
    assert_eq!(
        refused.expect_err("another chain").to_string(),
        "this is an Ethereum transaction, and wallet hot is one of Bitcoin"
    );
}

#[test]
fn unrecognised_bytes_reach_the_decoder_unchanged() {
    let files = files();
    for file in files.values() {
        for wallet in ["btc", "eth", "sol"].map(|chain| wallet_of(chain, &files)) {
            for end in 1..file.len() {
                let cut = &file[..end];
                if let Ok(input) = read(cut, &wallet) {
                    assert_eq!((input.raw_tx.as_slice(), input.encoding), (cut, Encoding::Raw));
                }
                let mut changed = file.clone();
                changed[end] ^= 0x81;
                let _total = read(&changed, &wallet);
            }
        }
    }
}

#[test]
fn tron_transactions_are_read_from_json_and_protobuf() {
    let vectors = include_str!("../../../../tests/vectors/tron/transactions.json");
    let vectors: serde_json::Value = serde_json::from_str(vectors).unwrap();
    let (json, vector) = (&vectors["json"], &vectors["accepted"]["trc20"]);
    let [raw, signed] = ["raw", "signed"].map(|name| vector[name].as_str().unwrap());
    let of = |text: &str| read(text.as_bytes(), &wallet("tron:nile", &[])).map(|it| it.raw_tx);
    let without_signature = signed.get(..signed.len() - 2 * 67).unwrap();
    for text in [&json.to_string(), &format!("{{\"transaction\":{json}}}"), raw, without_signature]
    {
        assert_eq!(of(text), Ok(hex::decode(raw).unwrap()), "{text}");
    }
    let with = |field: &str, value: serde_json::Value| {
        let mut json = json.clone();
        json[field] = value;
        of(&json.to_string())
    };
    assert_eq!(with("signature", ["00"].into()), Err(Refusal::Signed));
    assert_eq!(of(signed), Err(Refusal::Signed));
    assert_matches!(with("txID", "00".into()), Err(Refusal::Json { .. }));
    assert_matches!(with("raw_data_hex", ().into()), Err(Refusal::Json { .. }));
    let on_ethereum = read(json.to_string().as_bytes(), &wallet("ethereum:1", &[]));
    assert_matches!(on_ethereum, Err(Refusal::OtherChain { .. }));
}
