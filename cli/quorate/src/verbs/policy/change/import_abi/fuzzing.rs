//! `quorate policy import-abi` without a cluster, for [`crate::fuzzing`].
#![doc(hidden)]

use std::path::PathBuf;

use quorate_policy::{
    chain::{Address, Chain},
    document::Document,
    id::WalletId,
};
use serde_json::Value;

use super::{Draft, import_into, print_rules, read_json};
use crate::{args::import_abi::ImportAbiArgs, fail::Fail, output::Reply};

/// The arguments of one import.
#[derive(Debug)]
pub struct AbiImport(ImportAbiArgs);

impl AbiImport {
    #[must_use]
    pub const fn new(file: PathBuf, wallet: WalletId, chain: Chain, contract: Address) -> Self {
        Self(ImportAbiArgs {
            file,
            wallet,
            contract: Some(contract),
            functions: Vec::new(),
            token: None,
            list: None,
            initiators: Vec::new(),
            chain: Some(chain),
            draft: None,
            previous: None,
            widen_existing_rules: false,
        })
    }

    /// Returns the JSON reply with the rules of all functions.
    pub fn print(&self) -> Result<Value, Fail> {
        print_rules(read_json(&self.0.file)?, &self.0).map(Reply::into_json)
    }

    /// Returns `policy` with the rule of one function.
    pub fn add_to(self, policy: &str, function: &str) -> Result<Document, Fail> {
        let args = ImportAbiArgs { functions: vec![function.to_owned()], ..self.0 };
        let draft = Draft::parse(policy.to_owned())?;

        let (_, edited) = import_into(&draft, read_json(&args.file)?, &args)?;
        Ok(edited.document)
    }
}
