//! The on-chain data of a durable nonce account.

use crate::base::codec::{CodecError, Reader};
use crate::chains::types::Address;

/// An initialised nonce account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NonceAccount {
    /// The account that must sign to advance the nonce.
    pub authority: Address,
    /// The current value, which a message uses as its blockhash.
    pub value: [u8; 32],
}

/// Error of parsing a nonce account.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NonceAccountError {
    /// The data is not that of a nonce account.
    #[error("the account is not a nonce account")]
    Other,
    /// The account has the legacy format, from before nonces were separated from blockhashes. No
    /// transaction can use it.
    #[error(
        "the nonce account has a legacy format that transactions cannot use; advance it once, or create another"
    )]
    Outdated,
    /// The account exists but is not initialised.
    #[error("the nonce account exists but is not initialised")]
    Uninitialized,
}

impl NonceAccount {
    /// Parses the 80 bytes of account data, with little-endian numbers. Does not panic on any
    /// input.
    ///
    /// # Errors
    /// [`NonceAccountError`].
    pub fn parse(data: &[u8]) -> Result<Self, NonceAccountError> {
        const OUTDATED: u32 = 0;
        const CURRENT: u32 = 1;
        const UNINITIALIZED: u32 = 0;
        const INITIALIZED: u32 = 1;
        let mut reader = Reader::new(data);
        let parts = read(&mut reader).map_err(|_| NonceAccountError::Other)?;
        let (version, state, account) = parts;
        match (version, state) {
            (OUTDATED | CURRENT, UNINITIALIZED) => Err(NonceAccountError::Uninitialized),
            (OUTDATED, INITIALIZED) => Err(NonceAccountError::Outdated),
            (CURRENT, INITIALIZED) => Ok(account),
            _ => Err(NonceAccountError::Other),
        }
    }
}

fn read(reader: &mut Reader<'_>) -> Result<(u32, u32, NonceAccount), CodecError> {
    let version = u32::from_le_bytes(reader.array("version")?);
    let state = u32::from_le_bytes(reader.array("state")?);
    let account = NonceAccount {
        authority: Address::from_bytes(reader.array("authority")?),
        value: reader.array("value")?,
    };
    // The fee per signature when the value was stored; obsolete.
    let _lamports: [u8; 8] = reader.array("fee")?;
    reader.finish()?;
    Ok((version, state, account))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The data that Solana's runtime (LiteSVM of solders 0.29.0) stores after
    /// `CreateAccountWithSeed` and `InitializeNonceAccount`.
    const DATA: &str = "010000000100000083fe0bc38c3f00b8f435f1b446cdd75dba1054c586212105879476ceb3326d095a0d4bbb64ec4792ff499d5af1ec2a7c008816908313c356f5fd84ae014661158813000000000000";

    #[test]
    fn account_data_from_the_runtime_parses() {
        let data = hex::decode(DATA).unwrap();
        let account = NonceAccount::parse(&data).unwrap();
        let value = Address::from_bytes(account.value).to_string();
        assert_eq!(value, "74XTCWNoPgurSVaYmDDq5Bmw1TfbyvzJDWrbufQCnExt");
        assert_eq!(account.authority.solana().unwrap(), &data[8..40]);

        let with = |place: usize, byte: u8| {
            let mut changed = data.clone();
            changed[place] = byte;
            NonceAccount::parse(&changed)
        };
        assert_eq!(with(0, 0), Err(NonceAccountError::Outdated));
        assert_eq!(with(4, 0), Err(NonceAccountError::Uninitialized));
        for place in 0..8 {
            assert_eq!(with(place, 2), Err(NonceAccountError::Other), "{place}");
        }
        for end in 0..data.len() {
            let cut = NonceAccount::parse(&data[..end]);
            assert_eq!(cut, Err(NonceAccountError::Other), "{end}");
        }
        let longer = [&data[..], &[0]].concat();
        assert_eq!(NonceAccount::parse(&longer), Err(NonceAccountError::Other));
    }
}
