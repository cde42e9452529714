//! A protobuf reader that accepts only the canonical encoding.
//!
//! A Tron node hashes its own serialisation of what it parsed. Bytes in any other encoding could
//! mean one thing here and another there, so each value has exactly one accepted form.

use core::cmp::Ordering;

const VARINT: u64 = 0;
const LENGTH_DELIMITED: u64 = 2;

/// The type of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FieldType {
    Bool,
    /// Bytes, a string or a nested message.
    Bytes,
    /// A signed integer or an enum. Negative values are refused.
    Integer,
    /// A list of nested messages.
    Repeated,
    /// A field of the protocol that must be absent, with the reason.
    Unsupported(&'static str),
}

/// A field's number, name and type.
pub(super) type Field = (u64, &'static str, FieldType);

/// The name and the fields of a message.
#[derive(Clone, Copy, Debug)]
pub(super) struct Schema {
    pub(super) name: &'static str,
    pub(super) fields: &'static [Field],
}

/// A field that is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field} of {message} {problem}")]
pub(super) struct FieldError {
    message: &'static str,
    field: String,
    problem: FieldProblem,
}

/// The reason for refusing a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum FieldProblem {
    #[error("is encoded with its default value; omit it")]
    ExplicitDefault,
    #[error("must be {0}")]
    Invalid(&'static str),
    #[error("is missing")]
    Missing,
    #[error("is negative")]
    Negative,
    #[error("is out of order; encode fields in ascending order")]
    OutOfOrder,
    #[error("has an overlong varint; use the shortest encoding")]
    OverlongVarint,
    #[error("is repeated; encode it once")]
    Repeated,
    #[error("is truncated")]
    Truncated,
    #[error("is unknown")]
    Unknown,
    #[error("is not supported: {0}")]
    Unsupported(&'static str),
    #[error("has the wrong wire type")]
    WireType,
}

#[derive(Clone, Copy, Debug)]
enum Value<'a> {
    Bytes(&'a [u8]),
    Integer(u64),
}

/// A parsed message. Absent fields have their default values.
#[derive(Debug)]
pub(super) struct Message<'a> {
    name: &'static str,
    values: Vec<(&'static str, Value<'a>)>,
}

impl<'a> Message<'a> {
    pub(super) fn parse(schema: Schema, mut bytes: &'a [u8]) -> Result<Self, FieldError> {
        let mut message = Self { name: schema.name, values: Vec::new() };
        let mut previous = 0;
        while !bytes.is_empty() {
            let error = |field, problem| FieldError { message: schema.name, field, problem };
            let tag = read_varint(&mut bytes)
                .map_err(|problem| error("a field tag".to_owned(), problem))?;
            // A tag is the field number, followed by three bits of wire type.
            let number = tag >> 3;
            let Some(&(_, name, field_type)) =
                schema.fields.iter().find(|(known, ..)| *known == number)
            else {
                return Err(error(format!("field {number}"), FieldProblem::Unknown));
            };

            let is_present = || message.values.iter().any(|(seen, _)| *seen == name);
            let value = match number.cmp(&previous) {
                Ordering::Greater => read_value(&mut bytes, field_type, tag & 7),
                Ordering::Equal if field_type == FieldType::Repeated => {
                    read_value(&mut bytes, field_type, tag & 7)
                }
                _ if is_present() => Err(FieldProblem::Repeated),
                _ => Err(FieldProblem::OutOfOrder),
            };
            let value = value.map_err(|problem| message.error(name, problem))?;
            message.values.push((name, value));
            previous = number;
        }
        Ok(message)
    }

    pub(super) fn integer(&self, field: &str) -> u64 {
        let found = self.values.iter().find_map(|(name, value)| match value {
            Value::Integer(integer) if *name == field => Some(*integer),
            _ => None,
        });
        found.unwrap_or(0)
    }

    pub(super) fn positive(&self, field: &str) -> Result<u64, FieldError> {
        match self.integer(field) {
            0 => Err(self.error(field, FieldProblem::Invalid("above zero"))),
            value => Ok(value),
        }
    }

    pub(super) fn bytes(&self, field: &str) -> &'a [u8] {
        self.repeated(field).first().copied().unwrap_or_default()
    }

    /// Converts a field that must be present. `expected` describes what `convert` accepts.
    pub(super) fn required<T>(
        &self,
        field: &str,
        expected: &'static str,
        convert: impl FnOnce(&'a [u8]) -> Option<T>,
    ) -> Result<T, FieldError> {
        match self.bytes(field) {
            [] => Err(self.error(field, FieldProblem::Missing)),
            bytes => convert(bytes).ok_or_else(|| self.invalid(field, expected)),
        }
    }

    pub(super) fn repeated(&self, field: &str) -> Vec<&'a [u8]> {
        let found = self.values.iter().filter_map(|(name, value)| match value {
            Value::Bytes(bytes) if *name == field => Some(*bytes),
            _ => None,
        });
        found.collect()
    }

    pub(super) fn invalid(&self, field: &str, expected: &'static str) -> FieldError {
        self.error(field, FieldProblem::Invalid(expected))
    }

    fn error(&self, field: &str, problem: FieldProblem) -> FieldError {
        FieldError { message: self.name, field: format!("field {field}"), problem }
    }
}

fn read_value<'a>(
    bytes: &mut &'a [u8],
    field_type: FieldType,
    wire_type: u64,
) -> Result<Value<'a>, FieldProblem> {
    match (field_type, wire_type) {
        (FieldType::Unsupported(reason), _) => Err(FieldProblem::Unsupported(reason)),
        (FieldType::Bool | FieldType::Integer, VARINT) => match read_varint(bytes)? {
            0 => Err(FieldProblem::ExplicitDefault),
            2.. if field_type == FieldType::Bool => Err(FieldProblem::Invalid("true or false")),
            value if i64::try_from(value).is_err() => Err(FieldProblem::Negative),
            value => Ok(Value::Integer(value)),
        },
        (FieldType::Bytes | FieldType::Repeated, LENGTH_DELIMITED) => {
            let length = usize::try_from(read_varint(bytes)?).unwrap_or(usize::MAX);
            match bytes.split_off(..length).ok_or(FieldProblem::Truncated)? {
                [] => Err(FieldProblem::ExplicitDefault),
                value => Ok(Value::Bytes(value)),
            }
        }
        _ => Err(FieldProblem::WireType),
    }
}

fn read_varint(bytes: &mut &[u8]) -> Result<u64, FieldProblem> {
    let mut value = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = *bytes.split_off_first().ok_or(FieldProblem::Truncated)?;
        // The tenth byte holds only the 64th bit.
        if (byte == 0 && shift > 0) || (byte > 1 && shift == 63) {
            break;
        }
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(FieldProblem::OverlongVarint)
}

/// Appends a length-delimited field whose number is below 16.
pub(super) fn write_bytes(out: &mut Vec<u8>, number: u8, value: &[u8]) {
    out.push((number << 3) | 2);
    let mut length = value.len();
    loop {
        let [low, ..] = length.to_le_bytes();
        length >>= 7;
        if length == 0 {
            out.push(low);
            break;
        }
        out.push(low | 0x80);
    }
    out.extend_from_slice(value);
}
