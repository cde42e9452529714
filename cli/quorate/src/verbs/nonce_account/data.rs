//! Parses the account data that Solana's tools print.

use std::path::Path;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use quorate_client::input;
use quorate_policy::{chain::Address, solana::NonceAccount};
use serde_json::Value;

use crate::{
    bounded,
    fail::{Exit, Fail},
};

/// The maximum size of the input, in bytes.
const MAX_BYTES: u64 = 64 * 1024;
/// The System Program, which owns nonce accounts.
const SYSTEM: &str = "11111111111111111111111111111111";

/// A nonce account, with any metadata that came with its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Account {
    pub(super) nonce: NonceAccount,
    pub(super) lamports: Option<u64>,
    pub(super) address: Option<Address>,
}

/// Reads a file, or standard input for `-`.
pub(super) fn read(path: &Path) -> Result<Account, Fail> {
    let bytes = bounded::read_or_stdin(path, MAX_BYTES)?;
    parse(&bytes)
        .map_err(|fail| Fail { message: format!("{}: {}", path.display(), fail.message), ..fail })
}

fn unknown() -> Fail {
    Fail::invalid("no account data found")
        .hint("pass the output of getAccountInfo or of `solana account ADDRESS --output json`")
}

fn parse(bytes: &[u8]) -> Result<Account, Fail> {
    // `solana account --output-file` writes the raw data.
    if let Ok(nonce) = NonceAccount::parse(bytes) {
        return Ok(Account { nonce, lamports: None, address: None });
    }
    let text = input::text(bytes).filter(|text| !text.trim().is_empty());
    let text = text.ok_or_else(unknown)?;
    if let Ok(json @ Value::Object(_)) = serde_json::from_str(&text) {
        return from_json(&json);
    }
    let nonce = decode(text.trim().trim_matches('"'), "base64")?;
    Ok(Account { nonce, lamports: None, address: None })
}

fn from_json(json: &Value) -> Result<Account, Fail> {
    // The output of `solana account`, a full getAccountInfo response, its result, or a bare
    // account.
    let places = ["/account", "/result/value", "/value", ""];
    let account = places.into_iter().find_map(|place| json.pointer(place));
    let account = account.ok_or_else(unknown)?;
    if account.is_null() {
        let message = "there is no such account on the chain yet";
        return Err(Fail::new(Exit::CheckFailed, message)
            .hint("create it with `quorate wallet nonce-account create`"));
    }

    let owner = account.get("owner").and_then(Value::as_str);
    if let Some(owner) = owner.filter(|owner| *owner != SYSTEM) {
        let message =
            format!("the account belongs to program {owner}, so it is not a nonce account");
        return Err(Fail::new(Exit::CheckFailed, message));
    }

    let data = account.get("data").ok_or_else(unknown)?;
    let nonce = match (data, data.get(0), data.get(1)) {
        (Value::String(text), ..) => decode(text, "base58")?,
        (_, Some(Value::String(text)), Some(Value::String(encoding))) => decode(text, encoding)?,
        _ => {
            return Err(unknown().hint("request the data in base64"));
        }
    };

    let address = json.get("pubkey").and_then(Value::as_str);
    Ok(Account {
        nonce,
        lamports: account.get("lamports").and_then(Value::as_u64),
        address: address.and_then(|text| Address::parse(text).ok()),
    })
}

fn decode(text: &str, encoding: &str) -> Result<NonceAccount, Fail> {
    let bytes = match encoding {
        "base64" => BASE64_STANDARD.decode(text).ok(),
        "base58" => bs58::decode(text).into_vec().ok(),
        _ => None,
    };
    let bytes = bytes.ok_or_else(|| unknown().hint("request the data in base64"))?;
    NonceAccount::parse(&bytes).map_err(|why| Fail::new(Exit::CheckFailed, why))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// A nonce account created by Solana's runtime (LiteSVM in solders 0.29.0).
    const DATA: &str = "AQAAAAEAAACD/gvDjD8AuPQ18bRGzddduhBUxYYhIQWHlHbOszJtCVoNS7tk7EeS/0mdWvHsKnwAiBaQgxPDVvX9hK4BRmEViBMAAAAAAAA=";
    const VALUE: &str = "74XTCWNoPgurSVaYmDDq5Bmw1TfbyvzJDWrbufQCnExt";
    const PLACE: &str = "7dHbWXmci3dT8UFYWYZweBLXgycu7Y3iL6trKn1Y7ARj";

    fn account(data: &Value) -> Value {
        json!({
            "data": data, "executable": false, "lamports": 1_447_680, "owner": SYSTEM,
            "rentEpoch": 18_446_744_073_709_551_615_u64, "space": 80,
        })
    }

    #[test]
    fn every_form_of_an_answer_gives_the_same_value() {
        let bytes = BASE64_STANDARD.decode(DATA).expect("base64");
        let base58 = bs58::encode(&bytes).into_string();
        let full = account(&json!([DATA, "base64"]));
        let (lamports, place) = (Some(1_447_680), Address::parse(PLACE).ok());
        let rpc =
            json!({"jsonrpc": "2.0", "id": 1, "result": {"context": {"slot": 1}, "value": full}});
        for (file, lamports, address) in [
            (bytes, None, None),
            (DATA.as_bytes().to_vec(), None, None),
            (format!("\"{DATA}\"\n").into_bytes(), None, None),
            (full.to_string().into_bytes(), lamports, None),
            (rpc.to_string().into_bytes(), lamports, None),
            (rpc["result"].to_string().into_bytes(), lamports, None),
            (json!({"pubkey": PLACE, "account": full}).to_string().into(), lamports, place),
            (account(&json!([base58, "base58"])).to_string().into(), lamports, None),
            (account(&json!(base58)).to_string().into(), lamports, None),
        ] {
            let shown = String::from_utf8_lossy(&file).into_owned();
            let read = parse(&file).expect(&shown);
            let value = Address::from_bytes(read.nonce.value).to_string();
            assert_eq!(value, VALUE, "{shown}");
            assert_eq!((read.lamports, read.address), (lamports, address), "{shown}");
        }
    }

    #[test]
    fn other_input_is_rejected_with_its_cause() {
        let mut token = account(&json!([DATA, "base64"]));
        token["owner"] = "TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA".into();
        let parsed = json!({"program": "nonce", "parsed": {"type": "initialized"}, "space": 80});
        for (file, exit, why) in [
            ("".to_owned(), Exit::Invalid, "no account data"),
            ("hello".to_owned(), Exit::Invalid, "no account data"),
            ("[1]".to_owned(), Exit::Invalid, "no account data"),
            (json!({"error": {"code": -32602}}).to_string(), Exit::Invalid, "no account data"),
            (account(&parsed).to_string(), Exit::Invalid, "no account data"),
            (json!({"result": {"value": null}}).to_string(), Exit::CheckFailed, "no such account"),
            (token.to_string(), Exit::CheckFailed, "belongs to program"),
            (account(&json!(["", "base64"])).to_string(), Exit::CheckFailed, "not a nonce account"),
            (BASE64_STANDARD.encode([0; 80]), Exit::CheckFailed, "not initialised"),
        ] {
            let fail = parse(file.as_bytes()).expect_err(&file);
            assert_eq!(fail.exit, exit, "{file}: {fail}");
            assert!(fail.message.contains(why), "{file}: {fail}");
        }
    }
}
