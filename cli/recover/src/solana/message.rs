//! The layout of Solana messages with several signers. The policy's builder allows only one.

use std::collections::BTreeMap;

use quorate_policy::{
    chain::Address,
    solana::{MAX_MESSAGE, build::Instruction},
};

/// The first byte of a version 0 message.
const VERSION_0: u8 = 0x80;

/// Encodes a length that takes one byte as a compact-u16, as all lengths of a sweep do.
fn short(length: usize) -> Option<u8> {
    u8::try_from(length).ok().filter(|length| *length < 0x80)
}

/// Compiles a legacy message. The signers are distinct and writable, and the first pays the fee.
pub(super) fn compile(
    signers: &[Address],
    instructions: &[Instruction],
    blockhash: &[u8; 32],
) -> Option<Vec<u8>> {
    let mut is_writable: BTreeMap<Address, bool> = BTreeMap::new();
    for instruction in instructions {
        is_writable.entry(instruction.program).or_default();
        for account in &instruction.accounts {
            *is_writable.entry(account.address).or_default() |= account.writable;
        }
    }
    is_writable.retain(|address, _| !signers.contains(address));

    let (writable, readonly): (Vec<_>, Vec<_>) = is_writable.into_iter().partition(|(_, is)| *is);
    let others = writable.iter().chain(&readonly).map(|(address, _)| address);
    let accounts: Vec<&Address> = signers.iter().chain(others).collect();
    let index = |address: &Address| short(accounts.iter().position(|account| *account == address)?);

    let mut bytes = vec![short(signers.len())?, 0, short(readonly.len())?, short(accounts.len())?];
    for account in &accounts {
        bytes.extend(account.solana()?);
    }
    bytes.extend(blockhash);
    bytes.push(short(instructions.len())?);
    for instruction in instructions {
        bytes.extend([index(&instruction.program)?, short(instruction.accounts.len())?]);
        for account in &instruction.accounts {
            bytes.push(index(&account.address)?);
        }
        bytes.push(short(instruction.data.len())?);
        bytes.extend(&instruction.data);
    }
    Some(bytes)
}

/// Returns the required signers of a legacy or version 0 message that fits a packet.
pub(super) fn signers(message: &[u8]) -> Option<&[[u8; 32]]> {
    if message.len() > MAX_MESSAGE {
        return None;
    }
    let body = message.strip_prefix(&[VERSION_0]).unwrap_or(message);
    let [required @ 1..0x80, _, _, count @ 1..0x80, rest @ ..] = body else { return None };
    let accounts = rest.as_chunks().0.get(..usize::from(*count))?;
    accounts.get(..usize::from(*required))
}
