//! The wire format of version 1 messages (SIMD-0385).
//!
//! After the prefix come the header, the configuration mask, the blockhash, two counts, the
//! accounts and the configuration values. The fixed-size headers of all instructions follow, and
//! then each instruction's accounts and data.

use super::{Compiled, Format, Message};
use crate::base::codec::Reader;
use crate::chains::solana::SolanaRefusal;
use crate::chains::types::Address;

/// The first byte of a version 1 message or transaction.
pub(in crate::chains::solana) const PREFIX: u8 = 0x81;
/// The largest transaction in bytes, signatures included.
pub(in crate::chains::solana) const MAX_TRANSACTION: usize = 4096;
pub(in crate::chains::solana) const MAX_SIGNATURES: usize = 12;
pub(in crate::chains::solana) const MAX_ACCOUNTS: usize = 64;
pub(in crate::chains::solana) const MAX_INSTRUCTIONS: usize = 64;

/// The fee and resource requests, which replace ComputeBudget instructions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::chains::solana) struct Config {
    pub(in crate::chains::solana) mask: u32,
    /// One word for each set bit of the mask, lowest bit first.
    words: Vec<[u8; 4]>,
}

impl Config {
    /// Returns the word of one bit of the mask, if that bit is set.
    pub(in crate::chains::solana) fn value(&self, bit: u32) -> Option<u32> {
        let set_bits = (0..u32::BITS).filter(|bit| (self.mask >> bit) & 1 == 1);
        let (_, word) = set_bits.zip(&self.words).find(|(set, _)| *set == bit)?;
        Some(u32::from_le_bytes(*word))
    }
}

/// Reads the message that follows [`PREFIX`].
pub(super) fn read(reader: &mut Reader<'_>) -> Result<Message, SolanaRefusal> {
    let [required_signatures, readonly_signed, readonly_unsigned] = reader.array("header")?;
    let mask = u32::from_le_bytes(reader.array("configuration mask")?);
    let blockhash = reader.array("blockhash")?;
    let [instruction_count, account_count] = reader.array("counts")?;
    let accounts = arrays(reader, "account", account_count.into())?;
    let words = arrays(reader, "configuration value", mask.count_ones())?;
    let headers = arrays(reader, "instruction header", instruction_count.into())?;

    let instructions = headers.into_iter().map(|[program, accounts, low, high]| {
        let data_len = u16::from_le_bytes([low, high]);
        Ok(Compiled {
            program,
            accounts: reader.take("instruction accounts", accounts.into())?.to_vec(),
            data: reader.take("instruction data", data_len.into())?.to_vec(),
        })
    });

    Ok(Message {
        format: Format::V1(Config { mask, words }),
        required_signatures,
        readonly_signed,
        readonly_unsigned,
        accounts: accounts.into_iter().map(Address::from_bytes).collect(),
        blockhash,
        instructions: instructions.collect::<Result<_, SolanaRefusal>>()?,
    })
}

fn arrays<const N: usize>(
    reader: &mut Reader<'_>,
    field: &'static str,
    count: u32,
) -> Result<Vec<[u8; N]>, SolanaRefusal> {
    (0..count).map(|_| Ok(reader.array(field)?)).collect()
}

/// Encodes a message that [`read`] returned, so every count fits its field.
pub(super) fn encode(message: &Message, config: &Config) -> Vec<u8> {
    let count = |len: usize| u8::try_from(len).unwrap_or(u8::MAX);
    let mut out = vec![PREFIX];
    out.extend(message.header());
    out.extend(config.mask.to_le_bytes());
    out.extend(message.blockhash);
    out.extend([count(message.instructions.len()), count(message.accounts.len())]);
    out.extend(message.accounts.iter().filter_map(Address::solana).flatten());
    out.extend(config.words.as_flattened());

    for instruction in &message.instructions {
        out.extend([instruction.program, count(instruction.accounts.len())]);
        out.extend(u16::try_from(instruction.data.len()).unwrap_or(u16::MAX).to_le_bytes());
    }
    for instruction in &message.instructions {
        out.extend(&instruction.accounts);
        out.extend(&instruction.data);
    }
    out
}
