//! The input files of `quorate backup recover`, for [`crate::fuzzing`].
#![doc(hidden)]

use std::path::Path;

use quorate_policy::chain::Address;
use zeroize::Zeroizing;

use super::{key, location::WalletLocation, solana::balances, source, wallet::RecoveredWallet};
use crate::{args::recover::BackupRecoverArgs, fail::Fail, fuzzing::parse_args, output::Output};

const QUIET: Output = Output::new(true, true);

/// The arguments of one recovery.
#[derive(Debug)]
pub struct RecoveryArgs(BackupRecoverArgs);

impl RecoveryArgs {
    pub fn parse(words: &[&str]) -> Result<Self, clap::Error> {
        parse_args(words).map(Self)
    }
}

/// A key that was rebuilt from the files of its arguments.
#[expect(missing_debug_implementations, reason = "it holds a secret")]
pub struct RecoveredKey {
    key: key::RecoveredKey,
    location: WalletLocation,
}

/// The Solana balances that a recovery would sweep.
#[derive(Debug)]
pub struct SweptBalances {
    /// The address of the wallet's main account.
    pub main_address: String,
    /// The owner of each balance, and its mint if it is a token's.
    pub balances: Vec<(Address, Option<Address>)>,
}

impl RecoveredKey {
    pub fn read(RecoveryArgs(args): RecoveryArgs) -> Result<Self, Fail> {
        let location = WalletLocation::resolve(QUIET, &args)?;
        Ok(Self { key: source::read(QUIET, &args, location.key.as_deref())?, location })
    }

    /// Returns the secret key at `--path`.
    pub fn secret(&self) -> Result<Zeroizing<[u8; 32]>, Fail> {
        self.key.secret_at(&self.location.path)
    }

    #[must_use]
    pub fn confirmed_chain_code(&self) -> Option<&[u8; 32]> {
        self.key.has_confirmed_chain_code.then(|| self.key.package.chain_code())
    }

    /// Reads the file of `--balances`.
    pub fn read_balances(&self, path: &Path) -> Result<SweptBalances, Fail> {
        let wallet = RecoveredWallet::derive(QUIET, &self.key, &self.location)?;
        let balances = balances::read(path, &wallet)?.into_iter();
        let balances = balances.map(|it| (it.owner, it.token.map(|token| token.mint))).collect();
        Ok(SweptBalances { main_address: wallet.main.address, balances })
    }
}
