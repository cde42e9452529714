//! The wire format of messages, and the checks that the chain applies before it runs instructions.
//!
//! A Solana *message* is a transaction without its signatures. Its accounts are listed in this
//! order: writable signers, read-only signers, other writable accounts, other read-only accounts.
//! The three counts of the header give the boundaries.

pub(super) mod v1;

use std::collections::BTreeSet;

use super::{SolanaRefusal, Version};
use crate::base::codec::Reader;
use crate::chains::types::Address;

/// The bit of the first byte that marks the other seven as a version number.
pub(super) const VERSION_BIT: u8 = 0x80;

/// The encoding of a message. It extends [`Version`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Format {
    Legacy,
    V0,
    V1(v1::Config),
}

impl Format {
    pub(super) const fn of(version: Version) -> Self {
        match version {
            Version::Legacy => Self::Legacy,
            Version::V0 => Self::V0,
        }
    }
}

/// An instruction as the message holds it: indices into the account list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Compiled {
    pub(super) program: u8,
    pub(super) accounts: Vec<u8>,
    pub(super) data: Vec<u8>,
}

/// A message without lookup tables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Message {
    pub(super) format: Format,
    pub(super) required_signatures: u8,
    pub(super) readonly_signed: u8,
    pub(super) readonly_unsigned: u8,
    pub(super) accounts: Vec<Address>,
    pub(super) blockhash: [u8; 32],
    pub(super) instructions: Vec<Compiled>,
}

impl Message {
    /// Reads all of `raw`.
    pub(super) fn parse(raw: &[u8]) -> Result<Self, SolanaRefusal> {
        let mut reader = Reader::new(raw);
        let first = reader.byte("version or header")?;
        let (format, required_signatures) = match first {
            ..VERSION_BIT => (Format::Legacy, first),
            VERSION_BIT => (Format::V0, reader.byte("header")?),
            v1::PREFIX => {
                let message = v1::read(&mut reader)?;
                reader.finish()?;
                return Ok(message);
            }
            _ => {
                return Err(SolanaRefusal::UnknownVersion { version: first & !VERSION_BIT });
            }
        };

        let readonly_signed = reader.byte("header")?;
        let readonly_unsigned = reader.byte("header")?;
        let accounts = list(&mut reader, "account list", |reader| {
            Ok(Address::from_bytes(reader.array("account")?))
        })?;
        let blockhash = reader.array("blockhash")?;
        let instructions = list(&mut reader, "instruction list", |reader| {
            Ok(Compiled {
                program: reader.byte("program index")?,
                accounts: sequence(reader, "instruction accounts")?,
                data: sequence(reader, "instruction data")?,
            })
        })?;

        if format == Format::V0 {
            let count = length(&mut reader, "lookup table list")?;
            if count != 0 {
                return Err(SolanaRefusal::LookupTables { count });
            }
        }
        reader.finish()?;

        Ok(Self {
            format,
            required_signatures,
            readonly_signed,
            readonly_unsigned,
            accounts,
            blockhash,
            instructions,
        })
    }

    /// Encodes the message; the inverse of [`Message::parse`].
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = match &self.format {
            Format::Legacy => Vec::new(),
            Format::V0 => vec![VERSION_BIT],
            Format::V1(config) => return v1::encode(self, config),
        };

        out.extend(self.header());
        put_length(&mut out, self.accounts.len());
        for account in &self.accounts {
            out.extend_from_slice(account.solana().map_or(&[], |bytes| bytes.as_slice()));
        }
        out.extend_from_slice(&self.blockhash);

        put_length(&mut out, self.instructions.len());
        for instruction in &self.instructions {
            out.push(instruction.program);
            put_length(&mut out, instruction.accounts.len());
            out.extend_from_slice(&instruction.accounts);
            put_length(&mut out, instruction.data.len());
            out.extend_from_slice(&instruction.data);
        }

        if self.format == Format::V0 {
            put_length(&mut out, 0);
        }
        out
    }

    const fn header(&self) -> [u8; 3] {
        [self.required_signatures, self.readonly_signed, self.readonly_unsigned]
    }

    /// Applies the chain's bounds on the counts of a version 1 message.
    pub(super) fn check_counts(&self) -> Result<(), SolanaRefusal> {
        let counts = [
            ("signers", self.signers().len(), v1::MAX_SIGNATURES),
            ("accounts", self.accounts.len(), v1::MAX_ACCOUNTS),
            ("instructions", self.instructions.len(), v1::MAX_INSTRUCTIONS),
        ];
        match (&self.format, counts.into_iter().find(|(_, count, max)| count > max)) {
            (Format::V1(_), Some((what, count, max))) => {
                Err(SolanaRefusal::TooMany { what, count, max })
            }
            _ => Ok(()),
        }
    }

    /// Applies the chain's own sanity checks, and requires the wallet to be a signer.
    pub(super) fn check(&self, wallet: &Address) -> Result<(), SolanaRefusal> {
        let claimed = usize::from(self.required_signatures)
            .saturating_add(usize::from(self.readonly_unsigned));
        if claimed > self.accounts.len() || self.readonly_signed >= self.required_signatures {
            return Err(SolanaRefusal::Header);
        }
        if !self.signers().contains(wallet) {
            return Err(match self.accounts.first() {
                Some(payer) => SolanaRefusal::WalletNotPayer { payer: *payer },
                None => SolanaRefusal::Header,
            });
        }

        let mut seen = BTreeSet::new();
        if let Some(address) = self.accounts.iter().find(|address| !seen.insert(**address)) {
            return Err(SolanaRefusal::DuplicateAccount { address: *address });
        }

        for (instruction, compiled) in self.instructions.iter().enumerate() {
            if compiled.program == 0 {
                return Err(SolanaRefusal::ProgramIsPayer { instruction });
            }
            let mut indices = compiled.accounts.iter().chain([&compiled.program]);
            if let Some(index) = indices.find(|index| usize::from(**index) >= self.accounts.len()) {
                return Err(SolanaRefusal::AccountIndex { instruction, index: *index });
            }
        }
        Ok(())
    }

    /// Returns the signers, the fee payer first.
    pub(super) fn signers(&self) -> &[Address] {
        self.accounts.get(..usize::from(self.required_signatures)).unwrap_or_default()
    }

    /// Returns whether the account with this index is read-only and does not sign.
    pub(super) fn is_unprivileged(&self, index: u8) -> bool {
        index >= self.required_signatures && !self.is_writable(index.into())
    }

    fn is_writable(&self, index: usize) -> bool {
        let signers = usize::from(self.required_signatures);
        let (end, readonly) = if index < signers {
            (signers, self.readonly_signed)
        } else {
            (self.accounts.len(), self.readonly_unsigned)
        };
        index < end.saturating_sub(usize::from(readonly))
    }

    /// Checks that exactly these accounts are writable, apart from the fee payer, which always is.
    pub(super) fn check_access(&self, changed: &BTreeSet<Address>) -> Result<(), SolanaRefusal> {
        let mut accounts = self.accounts.iter().enumerate().skip(1);
        match accounts
            .find(|(index, address)| self.is_writable(*index) != changed.contains(address))
        {
            None => Ok(()),
            Some((_, address)) => Err(SolanaRefusal::Access { address: *address }),
        }
    }

    /// Checks that each account is the fee payer or is used by an instruction.
    pub(super) fn check_every_account_is_used(&self) -> Result<(), SolanaRefusal> {
        let used: BTreeSet<usize> = self
            .instructions
            .iter()
            .flat_map(|compiled| compiled.accounts.iter().copied().chain([compiled.program]))
            .map(usize::from)
            .chain([0])
            .collect();
        match self.accounts.iter().enumerate().find(|(index, _)| !used.contains(index)) {
            None => Ok(()),
            Some((_, address)) => Err(SolanaRefusal::UnusedAccount { address: *address }),
        }
    }
}

/// Reads a length: seven bits a byte, least significant first, at most three bytes, at most 65535,
/// shortest form only.
fn length(reader: &mut Reader<'_>, field: &'static str) -> Result<usize, SolanaRefusal> {
    let mut value: u32 = 0;
    for shift in [0_u32, 7, 14] {
        let byte = reader.byte(field)?;
        value |= u32::from(byte & 0x7f).checked_shl(shift).unwrap_or(u32::MAX);
        if byte & 0x80 == 0 {
            let shortest = byte != 0 || shift == 0;
            return match u16::try_from(value) {
                Ok(value) if shortest => Ok(usize::from(value)),
                _ => Err(SolanaRefusal::Length { field }),
            };
        }
    }
    Err(SolanaRefusal::Length { field })
}

/// Reads a length and that many bytes.
fn sequence(reader: &mut Reader<'_>, field: &'static str) -> Result<Vec<u8>, SolanaRefusal> {
    let len = length(reader, field)?;
    Ok(reader.take(field, len)?.to_vec())
}

/// Reads a length and that many items. Nothing is allocated ahead of the bytes that fill it.
fn list<'a, T>(
    reader: &mut Reader<'a>,
    field: &'static str,
    item: impl Fn(&mut Reader<'a>) -> Result<T, SolanaRefusal>,
) -> Result<Vec<T>, SolanaRefusal> {
    let count = length(reader, field)?;
    (0..count).map(|_| item(reader)).collect()
}

/// Writes a length in its shortest form. Lengths of messages are far below 65535, see
/// [`super::MAX_MESSAGE`].
fn put_length(out: &mut Vec<u8>, len: usize) {
    let mut rest = u16::try_from(len).unwrap_or(u16::MAX);
    loop {
        let [low, _] = rest.to_le_bytes();
        rest >>= 7;
        if rest == 0 {
            out.push(low & 0x7f);
            return;
        }
        out.push(low | 0x80);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::codec::CodecError;

    #[test]
    fn every_length_round_trips() {
        for value in 0..=u16::MAX {
            let mut bytes = Vec::new();
            put_length(&mut bytes, usize::from(value));
            let mut reader = Reader::new(&bytes);
            assert_eq!(length(&mut reader, "x"), Ok(usize::from(value)));
            assert_eq!(reader.finish(), Ok(()));
        }
    }

    #[test]
    fn longer_forms_and_larger_values_are_refused() {
        for bytes in [
            [0x80, 0x00, 0x00],
            [0xff, 0x00, 0x00],
            [0x80, 0x80, 0x00],
            [0x81, 0x80, 0x00],
            [0xff, 0xff, 0x04],
            [0xff, 0xff, 0x80],
            [0x80, 0x80, 0x80],
        ] {
            assert_eq!(
                length(&mut Reader::new(&bytes), "x"),
                Err(SolanaRefusal::Length { field: "x" }),
                "{bytes:?}"
            );
        }
        let cut = length(&mut Reader::new(&[0x80]), "x");
        assert_eq!(cut, Err(SolanaRefusal::Malformed(CodecError::Truncated { field: "x" })));
    }
}
