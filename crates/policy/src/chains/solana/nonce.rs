//! What the chain keeps in a nonce account.

use crate::chain::Address;
use crate::codec::{CodecError, Reader};

/// A nonce account that transactions can use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NonceAccount {
    /// Who signs what uses it.
    pub authority: Address,
    /// The present value: what stands in the place of the blockhash.
    pub value: [u8; 32],
}

/// Why the data of an account is not that of a nonce account that can be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NonceAccountError {
    /// It has another form.
    #[error("the account holds something else than a nonce")]
    Other,
    /// It was made before nonces were told apart from blockhashes, and no transaction may use it.
    #[error(
        "the account is of an old form that no transaction can use any more; advance it once, or make another one"
    )]
    Outdated,
    /// The account is there and was given to nobody.
    #[error("the account has no value yet: it was made and not initialised")]
    Uninitialized,
}

impl NonceAccount {
    /// Reads the data of an account: 80 bytes, numbers with the lowest byte first. Total on any bytes.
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
    // What a signature cost when the value was made; nothing depends on it any more.
    let _lamports: [u8; 8] = reader.array("fee")?;
    reader.finish()?;
    Ok((version, state, account))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What Solana's own runtime (LiteSVM of solders 0.29.0) keeps after `CreateAccountWithSeed` and `InitializeNonceAccount`.
    const DATA: &str = "010000000100000083fe0bc38c3f00b8f435f1b446cdd75dba1054c586212105879476ceb3326d095a0d4bbb64ec4792ff499d5af1ec2a7c008816908313c356f5fd84ae014661158813000000000000";

    #[test]
    fn what_the_runtime_keeps_is_read() {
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
