//! Renders `OP_RETURN` outputs for approvers. Such an output pays nobody and only publishes data.

use bitcoin::Script;
use bitcoin::blockdata::opcodes::all::OP_RETURN;
use bitcoin::blockdata::opcodes::{Class, ClassifyContext};
use bitcoin::blockdata::script::Instruction;

use crate::chains::message::text::escaped;

/// Renders the data of an `OP_RETURN` script in hexadecimal, and also as text if it is text.
/// Returns `None` for any other script.
pub(super) fn render(script: &Script) -> Option<String> {
    let mut parts = script.instructions();
    if parts.next()?.ok()?.opcode() != Some(OP_RETURN) {
        return None;
    }

    let parts: Option<Vec<String>> = parts
        .map(|part| match part.ok()? {
            Instruction::PushBytes(bytes) => Some(render_push(bytes.as_bytes())),
            Instruction::Op(op) => match op.classify(ClassifyContext::Legacy) {
                Class::PushNum(number) => Some(format!("number {number}")),
                _ => None,
            },
        })
        .collect();

    let parts = parts?;
    let what = if parts.is_empty() { "nothing".to_owned() } else { parts.join(", then ") };
    Some(format!(
        "writes data on the chain (OP_RETURN), which may tell a recipient what to do with the coins: {what}"
    ))
}

fn render_push(bytes: &[u8]) -> String {
    let digits = hex::encode(bytes);
    let text = core::str::from_utf8(bytes)
        .ok()
        .filter(|text| !text.is_empty() && !text.contains(char::is_control));
    match text {
        Some(text) => format!("text \"{}\", hex {digits}", escaped(text)),
        None => format!("hex {digits}"),
    }
}

#[cfg(test)]
mod tests {
    use bitcoin::ScriptBuf;

    use super::render;

    fn of(hex: &str) -> Option<String> {
        let line = render(&ScriptBuf::from_hex(hex).ok()?)?;
        line.split_once("coins: ").map(|(_, what)| what.to_owned())
    }

    #[test]
    fn data_is_shown_as_text_and_in_hexadecimal() {
        for (script, expected) in [
            ("6a026869", "text \"hi\", hex 6869"),
            // OP_PUSHDATA1, a quote, a non-ASCII letter.
            ("6a4c022241", "text \"\\\"A\", hex 2241"),
            ("6a02c3a9", "text \"\\u{e9}\", hex c3a9"),
            ("6a0300ff01", "hex 00ff01"),
            ("6a020a41", "hex 0a41"),
            ("6a", "nothing"),
            ("6a5d0101", "number 13, then hex 01"),
        ] {
            assert_eq!(of(script).as_deref(), Some(expected), "{script}");
        }
        // No OP_RETURN, a truncated push, an opcode that is not a push.
        for script in ["", "51", "026869", "6a0268", "6aac", "6a026869ac"] {
            assert_eq!(of(script), None, "{script}");
        }
    }
}
