//! The decoded arguments of a call, by name.
//!
//! A *path*, such as `payments.to`, names an argument without array indices. [`flatten`] lists all
//! values for the summary and for rules. A [`Column`] holds the values at one path, and
//! [`zip_columns`] combines columns, such as recipients and amounts, into one row for each payment.

use alloy_dyn_abi::DynSolValue;

use crate::base::amount::Amount;
use crate::chains::calls::signature::{AbiType, Parameter};
use crate::chains::message::{Field, text};
use crate::chains::types::Address;

/// The hexadecimal digits of a byte string in one line.
const DIGITS_PER_LINE: usize = 128;

/// One leaf value, or an empty array.
pub(super) struct Argument {
    /// The path with array indices, such as `payments[2].to`.
    label: String,
    is_text: bool,
    pub(super) field: Field,
}

impl Argument {
    pub(super) fn is_in_array(&self) -> bool {
        self.label != self.field.path
    }

    pub(super) fn lines(&self) -> Vec<String> {
        let label = &self.label;
        let value = &self.field.text;
        if self.is_text {
            return text::quoted(&format!("argument {label}:"), value);
        }
        let Some(digits) = value.strip_prefix("0x").filter(|digits| digits.len() > DIGITS_PER_LINE)
        else {
            return vec![format!("argument {label}: {value}")];
        };

        let chunks = digits.as_bytes().chunks(DIGITS_PER_LINE);
        let line = |(start, chunk)| {
            format!("argument {label} from byte {start}: {}", String::from_utf8_lossy(chunk))
        };
        (0_usize..).step_by(DIGITS_PER_LINE / 2).zip(chunks).map(line).collect()
    }
}

/// Lists the leaf values in order. `address` converts to the address type of the chain.
pub(super) fn flatten(
    parameters: &[Parameter],
    values: &[DynSolValue],
    address: fn([u8; 20]) -> Address,
) -> Vec<Argument> {
    let mut found = Vec::new();
    for (Parameter { name, kind }, value) in parameters.iter().zip(values) {
        collect(kind, value, name, name, address, &mut found);
    }
    found
}

fn collect(
    kind: &AbiType,
    value: &DynSolValue,
    path: &str,
    label: &str,
    address: fn([u8; 20]) -> Address,
    found: &mut Vec<Argument>,
) {
    match (kind, children(value)) {
        (AbiType::Array(element, _), items @ [_, ..]) => {
            for (index, item) in items.iter().enumerate() {
                collect(element, item, path, &format!("{label}[{index}]"), address, found);
            }
        }
        (AbiType::Tuple(members), items) => {
            for (Parameter { name, kind }, item) in members.iter().zip(items) {
                let path = format!("{path}.{name}");
                let label = format!("{label}.{name}");
                collect(kind, item, &path, &label, address, found);
            }
        }
        _ => {
            let text = text_of(value, address);
            let is_text = *kind == AbiType::String;
            let is_bytes = !is_text && text.starts_with("0x");
            let field = Field { path: path.to_owned(), text, amount: amount_of(value), is_bytes };
            found.push(Argument { label: label.to_owned(), is_text, field });
        }
    }
}

fn children(value: &DynSolValue) -> &[DynSolValue] {
    match value {
        DynSolValue::Array(items) | DynSolValue::FixedArray(items) | DynSolValue::Tuple(items) => {
            items
        }
        _ => &[],
    }
}

/// Writes a leaf value as EIP-712 typed data does, so that a rule's `fields` condition has one
/// syntax for both.
pub(super) fn text_of(value: &DynSolValue, address: fn([u8; 20]) -> Address) -> String {
    match value {
        DynSolValue::Address(account) => address(account.into_array()).to_string(),
        DynSolValue::Bool(value) => value.to_string(),
        DynSolValue::Bytes(bytes) => format!("0x{}", hex::encode(bytes)),
        DynSolValue::FixedBytes(word, len) => {
            format!("0x{}", hex::encode(word.0.get(..*len).unwrap_or_default()))
        }
        DynSolValue::Int(value, _) => value.to_string(),
        DynSolValue::String(text) => text.clone(),
        DynSolValue::Uint(value, _) => value.to_string(),
        list => format!("a list of {}", children(list).len()),
    }
}

/// Returns the value of a non-negative number.
pub(super) fn amount_of(value: &DynSolValue) -> Option<Amount> {
    match value {
        DynSolValue::Int(value, _) if !value.is_negative() => {
            Some(Amount::from_u256(value.into_raw()))
        }
        DynSolValue::Uint(value, _) => Some(Amount::from_u256(*value)),
        _ => None,
    }
}

/// The values at one path, nested like the arrays around them.
pub(super) enum Column<'v> {
    /// The rule takes this part of a transfer from somewhere else than an argument.
    Absent,
    Array(Vec<Self>),
    Value(&'v DynSolValue),
}

impl<'v> Column<'v> {
    pub(super) fn select(parameters: &[Parameter], values: &'v [DynSolValue], path: &str) -> Self {
        let (name, rest) = path.split_once('.').unwrap_or((path, ""));
        let found = parameters.iter().zip(values).find(|(parameter, _)| parameter.name == name);
        found.map_or(Self::Absent, |(parameter, value)| Self::within(&parameter.kind, value, rest))
    }

    fn within(kind: &AbiType, value: &'v DynSolValue, rest: &str) -> Self {
        let items = children(value);
        match kind {
            AbiType::Array(element, _) => {
                Self::Array(items.iter().map(|item| Self::within(element, item, rest)).collect())
            }
            AbiType::Tuple(members) => Self::select(members, items, rest),
            _ => Self::Value(value),
        }
    }
}

/// One value of each column.
pub(super) struct Row<'v, const N: usize> {
    /// The array indices, such as `[2][0]`; empty outside arrays.
    pub(super) indices: String,
    pub(super) values: [Option<&'v DynSolValue>; N],
}

/// Pairs the elements of parallel arrays, from the outermost level inwards. A value outside an array
/// goes with each of its elements.
///
/// # Errors
/// The lengths of two arrays that differ.
pub(super) fn zip_columns<'v, const N: usize>(
    columns: [&Column<'v>; N],
    indices: String,
    rows: &mut Vec<Row<'v, N>>,
) -> Result<(), (usize, usize)> {
    let mut lengths = columns.iter().filter_map(|column| match column {
        Column::Array(items) => Some(items.len()),
        Column::Absent | Column::Value(_) => None,
    });
    let Some(len) = lengths.next() else {
        let values = columns.map(|column| match column {
            Column::Value(value) => Some(*value),
            Column::Absent | Column::Array(_) => None,
        });
        rows.push(Row { indices, values });
        return Ok(());
    };

    if let Some(other) = lengths.find(|other| *other != len) {
        return Err((len, other));
    }
    (0..len).try_for_each(|index| {
        let elements = columns.map(|column| match column {
            Column::Array(items) => items.get(index).unwrap_or(&Column::Absent),
            single => single,
        });
        zip_columns(elements, format!("{indices}[{index}]"), rows)
    })
}
