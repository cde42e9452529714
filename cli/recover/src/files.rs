//! Writes a recovered wallet in the formats that other wallets import.

mod descriptors;
mod directory;
mod keystore;

use std::path::Path;

use quorate_core::id::Purpose;
use quorate_policy::chain::{Chain, Family, implementation};
use zeroize::Zeroizing;

pub(crate) use self::directory::SecretDirectory;
pub use self::directory::check_absent;
use crate::{
    Error, RecoveredKey, RecoveredWallet, Reporter, WalletLocation,
    solana::{self, UnsignedTransaction},
};

/// Creates the directory `out` with the wallet's addresses and the files of its chain. Returns a
/// description of the latter.
///
/// # Errors
/// The chain has no wallet format, or the directory cannot be written or kept private. Nothing is
/// left behind.
pub fn write(
    reporter: &dyn Reporter,
    out: &Path,
    key: &RecoveredKey,
    location: &WalletLocation,
    wallet: &RecoveredWallet,
    transactions: &[UnsignedTransaction<'_>],
) -> Result<&'static str, Error> {
    let directory = SecretDirectory::create(out)?;
    directory.write("addresses.csv", wallet.to_csv().as_bytes())?;
    let description = match location.chain {
        Chain::Bitcoin(network) => descriptors::write(&directory, key, network, location)?,
        chain if chain.family() == Family::Solana => solana::write(&directory, key, transactions)?,
        chain if !implementation(chain.family()).decodes_effects() => {
            write_secret(&directory, key, wallet)?
        }
        _ if key.package.purpose() == Purpose::Ecdsa => {
            keystore::write(reporter, &directory, key, wallet)?
        }
        chain => return Err(Error::invalid(format_args!("{chain} has no wallet format"))),
    };
    directory.keep()?;
    Ok(description)
}

/// Writes the bare secret of an opaque wallet, for which no wallet software is known.
fn write_secret(
    directory: &SecretDirectory,
    key: &RecoveredKey,
    wallet: &RecoveredWallet,
) -> Result<&'static str, Error> {
    let mut digits = Zeroizing::new([0; 64]);
    hex::encode_to_slice(key.secret_at(&wallet.main.path)?.as_slice(), digits.as_mut_slice())
        .map_err(Error::internal)?;
    directory.write("secret.txt", digits.as_slice())?;
    Ok(
        "  secret.txt          the secret scalar in hexadecimal; for Ed25519 it is little-endian, and not a seed",
    )
}
