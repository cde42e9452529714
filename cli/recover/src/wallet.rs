//! The addresses of the wallet that is recovered.

use std::iter;

use quorate_core::hd::DerivationPath;
use quorate_policy::{address, chain::Chain, transaction::Scheme};

use super::{key::RecoveredKey, location::WalletLocation};
use crate::{
    fail::Fail,
    output::{Output, Progress},
};

/// The most deposit addresses of one run.
pub(super) const MAX_DEPOSITS: u32 = 100_000;

/// One address of a wallet.
pub(super) struct WalletAccount {
    /// `main`, or the index of a deposit address.
    pub(super) name: String,
    pub(super) path: DerivationPath,
    /// The address as its chain writes it.
    pub(super) address: String,
}

/// A wallet's main address, and the selected deposit addresses.
pub(super) struct RecoveredWallet {
    pub(super) chain: Chain,
    pub(super) main: WalletAccount,
    pub(super) deposits: Vec<WalletAccount>,
}

impl RecoveredWallet {
    pub(super) fn derive(
        output: Output,
        key: &RecoveredKey,
        location: &WalletLocation,
    ) -> Result<Self, Fail> {
        let (chain, scheme) = (location.chain, key.package.purpose().as_str());
        let unusable = || {
            Fail::invalid(format_args!("the key's scheme is {scheme}, which {chain} does not use"))
                .hint("pass the wallet's own chain as --chain, or choose another key")
        };
        let scheme = Scheme::parse(scheme).ok_or_else(unusable)?;

        let account = |name: String, path: DerivationPath| {
            let child = key.package.derive(&path).map_err(Fail::invalid)?;
            let address = address::at(chain, scheme, &child.public_key).map_err(|_| unusable())?;
            Ok::<_, Fail>(WalletAccount { name, path, address: address.to_string() })
        };

        let main = account("main".to_owned(), location.path.clone())?;
        let mut deposits = Vec::new();
        if let Some(range) = &location.children {
            let progress =
                Progress::bar(output, range.indices().map(|_| 1).sum(), "deriving addresses");
            for (index, path) in range.indices().filter_map(|at| Some((at, range.path_of(at)?))) {
                let path = DerivationPath::new(path).map_err(Fail::invalid)?;
                deposits.push(account(index.to_string(), path)?);
                progress.step();
            }
        }
        Ok(Self { chain, main, deposits })
    }

    pub(super) fn accounts(&self) -> impl Iterator<Item = &WalletAccount> {
        iter::once(&self.main).chain(&self.deposits)
    }

    /// Finds an account by its address. The letter case of an EVM address is only a checksum.
    pub(super) fn find(&self, address: &str) -> Option<&WalletAccount> {
        let is_hex = address.starts_with("0x");
        self.accounts().find(|it| {
            it.address == address || (is_hex && it.address.eq_ignore_ascii_case(address))
        })
    }

    pub(super) fn to_csv(&self) -> String {
        let rows = self.accounts().map(|it| format!("{},{},{}\n", it.name, it.address, it.path));
        iter::once("index,address,path\n".to_owned()).chain(rows).collect()
    }
}
