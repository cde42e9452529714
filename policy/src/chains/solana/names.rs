//! The names of programs and instructions in refusals. They have no effect on what is signed.

mod tables;

use core::fmt;

use sha2::{Digest as _, Sha256};

use super::known::{Program, known};
use crate::chains::types::Address;

const LOOKUP_TABLE: Address = known("AddressLookupTab1e1111111111111111111111111");
const SQUADS_V4: Address = known("SQDS4ep65T869zMMBKyuUq6aD6EgTu8psMjkvj52pCf");

/// Well-known programs that the decoder does not support.
const UNSUPPORTED: [(Address, &str); 13] = [
    (LOOKUP_TABLE, "Address Lookup Table"),
    (known("BPFLoaderUpgradeab1e11111111111111111111111"), "Upgradeable Loader"),
    (known("Ed25519SigVerify111111111111111111111111111"), "Ed25519 Signature Verification"),
    (known("KeccakSecp256k11111111111111111111111111111"), "Secp256k1 Signature Recovery"),
    (known("Secp256r1SigVerify1111111111111111111111111"), "Secp256r1 Signature Verification"),
    (known("Vote111111111111111111111111111111111111111"), "Vote"),
    (known("GovER5Lthms3bLBqWub97yVrMmEogzX7xNjdXpPPCVZw"), "SPL Governance"),
    (known("JUP6LkbZbjS1jKKwapdHNy74zcZ3tLUZoi5QNyVTaV4"), "Jupiter v6"),
    (known("MarBmsSgKXdrN1egZf5sqe1TMai9K1rChYNDJgjq7aD"), "Marinade"),
    (known("whirLbMiicVdio4qvUfM5KAg6Ct8VwpYzGff3uctyCc"), "Orca Whirlpool"),
    (known("675kPX9MHTjS2zt1qfr1NYHuzeLXfQM9H24wFSUt1Mp8"), "Raydium AMM"),
    (known("SMPLecH534NA9acpos4G6x7uf3LWbCAwZQE9e8ZekMu"), "Squads v3"),
    (SQUADS_V4, "Squads v4"),
];

/// The names of an instruction and its program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InstructionName {
    pub(super) program: &'static str,
    pub(super) instruction: Option<&'static str>,
}

impl InstructionName {
    /// Names an instruction of a supported program.
    pub(super) fn of(program: Program, data: &[u8]) -> Self {
        let instruction = match program {
            Program::AssociatedToken => {
                entry(tables::ASSOCIATED_TOKEN, data.first().copied().unwrap_or(0).into())
            }
            Program::ComputeBudget => by_byte(tables::COMPUTE_BUDGET, data),
            Program::MemoV1 | Program::MemoV2 | Program::MemoV4 => None,
            Program::Stake => by_word(tables::STAKE, data),
            Program::System => by_word(tables::SYSTEM, data),
            Program::Token | Program::Token2022 => token(data),
        };
        Self { program: program.name(), instruction }
    }

    /// Names an instruction of an unsupported program, if that program is well known.
    pub(super) fn of_unsupported(address: Address, data: &[u8]) -> Option<Self> {
        let (_, program) = UNSUPPORTED.into_iter().find(|(known, _)| *known == address)?;
        let instruction = match address {
            LOOKUP_TABLE => by_word(tables::LOOKUP_TABLE, data),
            SQUADS_V4 => by_anchor_hash(tables::SQUADS, data),
            _ => None,
        };
        Some(Self { program, instruction })
    }

    /// Names the instruction with this discriminator, given the name of a supported program.
    pub(super) fn of_code(program: &'static str, code: u32) -> Self {
        let found = Program::ALL.into_iter().find(|known| known.name() == program);
        found.map_or(Self { program, instruction: None }, |known| {
            Self::of(known, &code.to_le_bytes())
        })
    }
}

impl fmt::Display for InstructionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.instruction {
            Some(instruction) => write!(f, "{instruction} of the {} program", self.program),
            None => write!(f, "an unrecognised instruction of the {} program", self.program),
        }
    }
}

fn token(data: &[u8]) -> Option<&'static str> {
    const TRANSFER_FEE: u8 = 26;
    const BATCH: u8 = 255;
    let mut interfaces = tables::TOKEN_INTERFACES.into_iter();
    match (interfaces.find(|(prefix, _)| data.starts_with(prefix)), data) {
        (Some((_, name)), _) => Some(name),
        (None, [TRANSFER_FEE, rest @ ..]) => by_byte(tables::TRANSFER_FEE, rest),
        (None, [BATCH, ..]) => Some("Batch"),
        (None, _) => by_byte(tables::TOKEN, data),
    }
}

fn entry(table: &[&'static str], code: u32) -> Option<&'static str> {
    table.get(usize::try_from(code).ok()?).copied()
}

fn by_byte(table: &[&'static str], data: &[u8]) -> Option<&'static str> {
    entry(table, u32::from(*data.first()?))
}

fn by_word(table: &[&'static str], data: &[u8]) -> Option<&'static str> {
    entry(table, u32::from_le_bytes(*data.first_chunk()?))
}

/// Anchor programs start an instruction with the first eight bytes of the hash of its name.
fn by_anchor_hash(table: &[&'static str], data: &[u8]) -> Option<&'static str> {
    let prefix = data.first_chunk::<8>()?;
    let matches = |name: &&str| Sha256::digest(format!("global:{name}")).starts_with(prefix);
    table.iter().copied().find(matches)
}
