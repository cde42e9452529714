//! The calls that sign a text or typed data.

use alloy_primitives::Address;
use quorate_client::{Error, Fix, admin::Wallet, input};
use serde_json::value::RawValue;

use super::protocol::{Call, CallError};

/// A call that asks an account to sign a message.
pub(super) struct MessageCall {
    pub(super) from: Address,
    message: Message,
}

enum Message {
    /// Plain, or in hexadecimal after `0x`.
    Text(String),
    TypedData(Box<RawValue>),
}

impl MessageCall {
    /// Reads the parameters. Returns `None` if the method signs no message.
    pub(super) fn new(call: &Call) -> Result<Option<Self>, CallError> {
        let address = |index| call.param(index, "address");
        let (from, message) = match call.method.as_str() {
            "personal_sign" => (address(1)?, Message::Text(call.param(0, "data")?)),
            "eth_sign" => (address(0)?, Message::Text(call.param(1, "data")?)),
            "eth_signTypedData_v4" => {
                (address(0)?, Message::TypedData(call.param(1, "typed data")?))
            }
            _ => return Ok(None),
        };
        Ok(Some(Self { from, message }))
    }

    /// Returns the bytes that the wallet is to sign. They are never a transaction.
    pub(super) fn unsigned(self, wallet: &Wallet) -> Result<Vec<u8>, CallError> {
        match self.message {
            Message::Text(data) => Ok(wallet.message(&read_text(data)?)?),
            Message::TypedData(data) => read_typed_data(&data, wallet),
        }
    }
}

fn read_text(data: String) -> Result<String, CallError> {
    let Some(digits) = data.strip_prefix("0x") else { return Ok(data) };
    let bytes = hex::decode(digits).map_err(CallError::invalid_params)?;
    let blind = Error::from(Fix::Blind { what: "bytes that are not UTF-8 text" });
    String::from_utf8(bytes).map_err(|_| blind.into())
}

fn read_typed_data(data: &RawValue, wallet: &Wallet) -> Result<Vec<u8>, CallError> {
    // Most callers send the JSON inside a string.
    let json = serde_json::from_str(data.get()).unwrap_or_else(|_| data.get().to_owned());
    let data = input::read(json.as_bytes(), wallet).map_err(CallError::invalid_params)?;
    if data.kind != input::Kind::TypedData {
        return Err(CallError::invalid_params("the data is not EIP-712 typed data"));
    }
    Ok(data.raw_tx)
}
