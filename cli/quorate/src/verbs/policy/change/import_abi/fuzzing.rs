//! `quorate policy import-abi` without a cluster, for [`crate::fuzzing`].
#![doc(hidden)]

use std::path::PathBuf;

use quorate_policy::{
    chain::{Address, Chain},
    document::Document,
    id::WalletId,
};
use quorate_policy_editors::{Draft, EditError, import_abi};
use serde_json::Value;

use super::{read_with_includes, toml_reply};
use crate::fail::Fail;

/// The arguments of one import.
#[derive(Debug)]
pub struct AbiImport {
    file: PathBuf,
    chain: Chain,
    import: import_abi::AbiImport,
}

impl AbiImport {
    #[must_use]
    pub const fn new(file: PathBuf, wallet: WalletId, chain: Chain, contract: Address) -> Self {
        let import = import_abi::AbiImport {
            wallet,
            contract: Some(contract),
            functions: Vec::new(),
            token: None,
            list: None,
            initiators: Vec::new(),
            widen_existing_rules: false,
        };
        Self { file, chain, import }
    }

    /// Returns the JSON reply with the rules of all functions.
    pub fn print(&self) -> Result<Value, Fail> {
        let imported = self.import.rules(read_with_includes(&self.file)?, Some(self.chain))?;
        Ok(toml_reply(&imported).into_json())
    }

    /// Returns `policy` with the rule of one function.
    pub fn add_to(mut self, policy: &str, function: &str) -> Result<Document, Fail> {
        self.import.functions = vec![function.to_owned()];
        let draft = Draft::parse(policy.to_owned()).map_err(EditError::from)?;

        let (edited, _) = self.import.apply(&draft, read_with_includes(&self.file)?)?;
        Ok(edited.document().clone())
    }
}
