//! The addresses of the wallet that is recovered.

use std::iter;

use quorate_core::hd::DerivationPath;
use quorate_policy::{
    address,
    chain::{Chain, Family},
    transaction::Scheme,
};

use crate::{
    Error, ErrorKind, Reporter, WalletLocation,
    key::{KeySource, RecoveredKey},
};

/// The most deposit addresses of one run.
pub(crate) const MAX_DEPOSITS: u32 = 100_000;

/// One address of a wallet.
#[derive(Debug)]
pub struct WalletAccount {
    /// `main`, or the index of a deposit address.
    pub(crate) name: String,
    pub(crate) path: DerivationPath,
    /// The address as its chain writes it.
    pub address: String,
}

impl WalletAccount {
    fn is_child(&self) -> bool {
        !self.path.indices().is_empty()
    }
}

/// A wallet's main address, and the selected deposit addresses.
#[derive(Debug)]
pub struct RecoveredWallet {
    pub(crate) chain: Chain,
    /// The address at the wallet's own path.
    pub main: WalletAccount,
    /// The deposit addresses of this run.
    pub deposits: Vec<WalletAccount>,
}

impl RecoveredWallet {
    /// Derives the wallet's addresses, and checks that they can be trusted.
    ///
    /// # Errors
    /// The key does not fit the location or lacks the expected address, or child keys are needed
    /// and nothing confirms the chain code.
    pub fn new(
        reporter: &dyn Reporter,
        key: &RecoveredKey,
        location: &WalletLocation,
        expected_address: Option<&str>,
    ) -> Result<Self, Error> {
        location.check_attesters(&key.package)?;
        let wallet = Self::derive(reporter, key, location)?;
        let expected =
            expected_address.map(|address| wallet.find_expected(key, address)).transpose()?;

        // The public key does not cover the chain code, but a child's address does.
        if key.confirmed_chain_code().is_none() && !expected.is_some_and(WalletAccount::is_child) {
            wallet.check_without_chain_code(reporter, key)?;
        }
        Ok(wallet)
    }

    fn derive(
        reporter: &dyn Reporter,
        key: &RecoveredKey,
        location: &WalletLocation,
    ) -> Result<Self, Error> {
        let chain = location.chain;
        let scheme = key.package.purpose().as_str();
        let unusable = || {
            Error::invalid(format_args!("the key's scheme is {scheme}, which {chain} does not use"))
                .hint("pass the wallet's own chain as --chain, or choose another key")
        };
        let scheme = Scheme::parse(scheme).ok_or_else(unusable)?;

        let account = |name: String, path: DerivationPath| {
            let child = key.package.derive(&path).map_err(Error::invalid)?;
            let address = address::at(chain, scheme, &child.public_key).map_err(|_| unusable())?;
            Ok::<_, Error>(WalletAccount { name, path, address: address.to_string() })
        };

        let main = account("main".to_owned(), location.path.clone())?;
        let mut deposits = Vec::new();
        if let Some(range) = &location.children {
            let task =
                reporter.begin("deriving addresses", u64::try_from(range.indices().count()).ok());
            for (index, path) in range.indices().filter_map(|at| Some((at, range.path_of(at)?))) {
                let path = DerivationPath::new(path).map_err(Error::invalid)?;
                deposits.push(account(index.to_string(), path)?);
                task.step();
            }
        }
        Ok(Self { chain, main, deposits })
    }

    fn find_expected(&self, key: &RecoveredKey, address: &str) -> Result<&WalletAccount, Error> {
        self.find(address.trim()).ok_or_else(|| {
            let main = &self.main.address;
            let message = format!("--expect-address is not an address of this wallet, whose main address is {main}");
            Error::new(ErrorKind::Mismatch, message).hint(match key.source {
                KeySource::ExitKit => "compare --chain, --path and --children with the wallet's application; if they match, use another copy of the kit",
                KeySource::Backups | KeySource::Export => "compare the key, --chain, --path and --children with the wallet in the policy",
            })
        })
    }

    /// Refuses child keys, because a damaged chain code would give addresses of no real wallet.
    fn check_without_chain_code(
        &self,
        reporter: &dyn Reporter,
        key: &RecoveredKey,
    ) -> Result<(), Error> {
        let source =
            if matches!(key.source, KeySource::ExitKit) { "an exit kit" } else { "an export" };
        let cause = format!(
            "{source} does not authenticate the chain code, from which child keys are derived"
        );
        if self.accounts().any(WalletAccount::is_child) {
            return Err(Error::new(ErrorKind::Usage, cause).hint(
                "pass --expect-address with a known address of the wallet whose path is not m",
            ));
        }
        if self.chain.family() == Family::Bitcoin {
            reporter.warn(&format!(
                "note: {cause}; to check the receiving and change addresses, pass --children m/0/0-999 and one of them as --expect-address"
            ));
        }
        Ok(())
    }

    pub(crate) fn accounts(&self) -> impl Iterator<Item = &WalletAccount> {
        iter::once(&self.main).chain(&self.deposits)
    }

    /// Finds an account by its address. The letter case of an EVM address is only a checksum.
    pub(crate) fn find(&self, address: &str) -> Option<&WalletAccount> {
        let is_hex = address.starts_with("0x");
        self.accounts().find(|account| {
            account.address == address || (is_hex && account.address.eq_ignore_ascii_case(address))
        })
    }

    pub(crate) fn to_csv(&self) -> String {
        let rows = self
            .accounts()
            .map(|account| format!("{},{},{}\n", account.name, account.address, account.path));
        iter::once("index,address,path\n".to_owned()).chain(rows).collect()
    }
}
