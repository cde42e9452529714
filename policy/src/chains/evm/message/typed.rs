//! Parses EIP-712 typed data from JSON, and derives the bytes to sign, the lines for approvers and
//! the fields that rules match from that one result.
//!
//! Anything that two libraries could hash differently is refused, such as a duplicate key or a
//! surplus value.

mod domain;
#[cfg(not(quorate_node_only))]
mod find;
mod json;
mod types;
mod value;

pub(super) use self::domain::ChainBinding;
use self::domain::Domain;
#[cfg(not(quorate_node_only))]
pub use self::find::find;
use self::json::Json;
use self::types::{DOMAIN, Type, Types};
pub(in crate::chains::evm) use self::value::{Struct, Value};
use crate::chains::intent::MAX_RAW_TX;
use crate::chains::message::text::quoted;
use crate::chains::message::typed::{MAX_JSON, MAX_VALUES};
use crate::chains::message::{Field, MessageRefusal, Typed};
use crate::chains::types::Address;

/// The bytes of a value in one line.
const BYTES_PER_LINE: usize = 64;
/// The fields that hold the calls of a Safe transaction and of a user operation. A batch is
/// summarised, so they do not count towards [`MAX_JSON`].
const CALLDATA: [&str; 2] = ["data", "callData"];
/// The top-level keys of typed data.
const PARTS: [&str; 4] = ["types", "primaryType", "domain", "message"];

/// Typed data that a wallet on one chain may sign.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TypedData {
    pub(super) domain: Domain,
    /// The name of the primary type.
    pub(super) name: String,
    /// The `encodeType` string of the primary type.
    pub(super) type_text: String,
    pub(super) message: Struct,
}

impl TypedData {
    /// Parses the JSON of typed data for a chain. Does not panic on any input.
    pub(super) fn read(raw: &[u8], chain_id: u64) -> Result<Self, MessageRefusal> {
        // Calldata is hexadecimal, so this bounds the parsed JSON before memory is allocated for it.
        let structure = || raw.iter().filter(|byte| !byte.is_ascii_hexdigit()).count();
        if raw.len() > MAX_RAW_TX || structure() > MAX_JSON {
            return Err(MessageRefusal::TooMuch);
        }

        let json = Json::read(raw)?;
        let parts = json.object().filter(|parts| parts.len() == PARTS.len());
        let part = |name| parts.and_then(|parts| parts.get(name));
        let [Some(types), Some(name), Some(domain), Some(message)] = PARTS.map(part) else {
            let why = format!("it must have {} and nothing else", PARTS.join(", "));
            return Err(MessageRefusal::Json(why));
        };
        let calldata = CALLDATA.iter().find_map(|name| message.object()?.get(*name)?.text());
        if raw.len().saturating_sub(calldata.map_or(0, str::len)) > MAX_JSON {
            return Err(MessageRefusal::TooMuch);
        }

        let name = name.text().filter(|name| *name != DOMAIN).ok_or_else(|| {
            MessageRefusal::Json("primaryType must name one of the types".to_owned())
        })?;
        let types = Types::read(types, domain, name)?;

        let read =
            |json, name: &str, at| Value::read(json, &Type::Struct(name.to_owned()), &types, at, 0);
        let Value::Struct(domain) = read(domain, DOMAIN, "domain")? else {
            return Err(MessageRefusal::Domain("is not an object"));
        };
        let Value::Struct(message) = read(message, name, "message")? else {
            return Err(MessageRefusal::Json("message must be an object".to_owned()));
        };
        if message.count() > MAX_VALUES {
            return Err(MessageRefusal::TooMuch);
        }

        Ok(Self {
            domain: Domain::read(domain, chain_id)?,
            name: name.to_owned(),
            type_text: types.text(name)?,
            message,
        })
    }

    /// Returns the bytes that are hashed and signed: EIP-712's prefix, the domain separator and the
    /// hash of the message.
    pub(super) fn preimage(&self) -> Vec<u8> {
        [&[0x19, 1][..], &self.domain.fields.hash(), &self.message.hash()].concat()
    }

    /// Renders the type, the contract and the domain.
    pub(super) fn heading(&self) -> Vec<String> {
        let verifier = match self.domain.contract {
            Some(contract) => format!("contract {}", Address::Ethereum(contract)),
            None => "no contract".to_owned(),
        };
        let mut lines =
            vec![format!("signs typed data {} for {verifier}, and no transaction", self.name)];
        lines.extend(self.domain.warnings());
        lines.extend(shown("domain", &self.domain.fields));
        lines
    }

    /// Renders every value of the message.
    pub(super) fn fields(&self) -> Vec<String> {
        shown("field", &self.message)
    }

    /// Returns the parts that rules match. With `needs_domain`, only a rule that names the domain
    /// can allow the data.
    pub(super) fn for_rules(&self, needs_domain: bool) -> Typed {
        let leaves = self.message.leaves().into_iter();
        Typed {
            contract: self.domain.contract.map(Address::Ethereum),
            domain: self.domain.name.clone(),
            needs_domain,
            is_call: false,
            authorization_end_ms: None,
            name: self.name.clone(),
            fields: leaves.map(|(at, value)| field(&at, value)).collect(),
        }
    }
}

/// Returns a leaf value as rules match it.
pub(in crate::chains::evm) fn field(at: &str, value: &Value) -> Field {
    Field {
        path: without_indices(at),
        text: value.to_string(),
        amount: value.amount(),
        is_bytes: value.is_bytes(),
    }
}

fn shown(label: &str, all: &Struct) -> Vec<String> {
    let mut lines = Vec::new();
    for (at, value) in all.leaves() {
        match value {
            Value::Text(text) => lines.extend(quoted(&format!("{label} {at}:"), text)),
            Value::Bytes(bytes) if bytes.len() > BYTES_PER_LINE => {
                for (line, part) in bytes.chunks(BYTES_PER_LINE).enumerate() {
                    let from = line.saturating_mul(BYTES_PER_LINE);
                    lines.push(format!("{label} {at} from byte {from}: {}", hex::encode(part)));
                }
            }
            _ => lines.push(format!("{label} {at}: {value}")),
        }
    }
    lines
}

/// Removes list indices, as rules do: `orders[3].amount` becomes `orders.amount`.
fn without_indices(at: &str) -> String {
    let mut inside = false;
    let keep = |c: &char| {
        let outside = !inside && *c != '[';
        inside = *c == '[' || (inside && *c != ']');
        outside
    };
    at.chars().filter(keep).collect()
}
