//! Runs the model's driver, which answers each line of JSON with one line.

use std::collections::BTreeSet;
use std::env;
use std::ffi::OsStr;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};

use quorate_policy::chain::Address;
use quorate_testkit::skip;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::fixture::Fixture;
use super::outcome::{ChangeClass, Outcome};
use super::payload::{bitcoin, evm, solana};
use super::policy::PolicySpec;
use super::request::Scenario;
use super::time_locks::{ZONES, ZoneSpec};
use crate::decisions::support::wallet_key;

pub(super) struct ModelDriver {
    child: Child,
    answers: BufReader<ChildStdout>,
    chains: Value,
}

#[derive(Serialize)]
struct ModelInput<'a> {
    chains: &'a Value,
    zones: &'a [ZoneSpec],
    old: &'a PolicySpec,
    new: &'a PolicySpec,
    requests: &'a [Scenario],
}

#[derive(Deserialize)]
pub(super) struct ModelAnswer {
    #[serde(flatten)]
    pub(super) class: ChangeClass,
    pub(super) verdicts: Vec<ModelVerdicts>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ModelVerdicts {
    pub(super) new: Outcome,
    /// Whether the inputs satisfy the hypotheses of the tightening theorem.
    pub(super) assumptions_hold: bool,
    /// The ways in which the new policy's vaults bear on the request.
    pub(super) vault_effects: Vec<String>,
    /// The ways in which the new policy's hours and waits bear on the request.
    pub(super) time_lock_effects: Vec<String>,
    /// Whether the verdict would differ if rolling limits counted a transfer request's fee cap.
    pub(super) depends_on_reserved_fee: bool,
}

impl ModelDriver {
    /// Reports a skip if no driver is configured.
    pub(super) fn start() -> Option<Self> {
        let path = env::var_os("QUORATE_MODEL");
        if path.is_none() {
            skip::report("lean", "build evidence/model and set QUORATE_MODEL to its driver");
        }
        path.as_deref().map(Self::spawn)
    }

    fn spawn(path: &OsStr) -> Self {
        let child = Command::new(path).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = child.unwrap_or_else(|error| {
            panic!("the model's driver failed to start: {error}; check QUORATE_MODEL")
        });
        let answers = BufReader::new(child.stdout.take().unwrap());
        Self { child, answers, chains: chains() }
    }

    pub(super) fn ask(
        &mut self,
        old: &PolicySpec,
        new: &PolicySpec,
        requests: &[Scenario],
    ) -> ModelAnswer {
        let input = ModelInput { chains: &self.chains, zones: &ZONES, old, new, requests };
        let input = serde_json::to_string(&input).unwrap();
        writeln!(self.child.stdin.as_ref().unwrap(), "{input}").unwrap();
        let mut line = String::new();
        self.answers.read_line(&mut line).unwrap();
        let answer: ModelAnswer = serde_json::from_str(&line).unwrap_or_else(|error| {
            panic!("the model's answer is invalid: {error}; rebuild the driver\n{line}{input}")
        });
        assert_eq!(answer.verdicts.len(), requests.len());
        answer
    }
}

impl Drop for ModelDriver {
    fn drop(&mut self) {
        // Waiting closes the driver's input, which ends it.
        drop(self.child.wait());
    }
}

/// Returns the facts about chains that the model takes as parameters.
fn chains() -> Value {
    let names = |all: &[Address]| Vec::from_iter(all.iter().map(Address::to_string));
    let derived = solana::token_accounts();
    let addresses =
        [derived.as_slice(), &solana::owners(), &[Address::from_bytes(wallet_key())]].concat();
    let Fixture { chain, other_chain, functions, .. } = evm::fixture();
    let mut built_ins = Vec::new();
    for contract in BTreeSet::from_iter(functions.iter().map(|it| &it.contract)) {
        for selector in evm::built_in_selectors(contract) {
            // A request that names the other chain is still decoded for its wallet's chain.
            let entry =
                |chain| json!({ "chain": chain, "contract": contract, "selector": selector });
            built_ins.extend([chain, other_chain].map(entry));
        }
    }
    let Fixture { chain, other_chain, .. } = solana::fixture();
    let bitcoin = bitcoin::fixture();
    json!({
        "bitcoinChains": [bitcoin.chain, bitcoin.other_chain],
        "solanaChains": [chain, other_chain],
        "solanaAddresses": names(&addresses),
        "derivedAddresses": names(&derived),
        "wrappedAssets": solana::WRAPPED_MINTS.map(|mint| format!("spl:{mint}")),
        "paymentKinds": ["transfer", "spl_transfer", "erc20_transfer", "trc20_transfer"],
        "builtIns": built_ins,
    })
}
