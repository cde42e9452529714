//! A local EVM chain: Foundry's `anvil` as a child process, with a test token.

mod token;

use std::{
    env,
    fs::File,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use alloy_primitives::{Address, U256, hex};
use quorate_http::{Caller, Target};
use quorate_node_cli::fail::{Exit, Fail};
use serde_json::{Value, json};

use super::{POLL_INTERVAL, Process, TIMEOUT, free_address};
use crate::{DemoError, Result};

const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the path of `anvil`: `$QUORATE_ANVIL`, or else the one on the `PATH`.
#[must_use]
pub fn find_anvil() -> Option<PathBuf> {
    if let Some(path) = env::var_os("QUORATE_ANVIL")
        && !path.is_empty()
    {
        return Some(path.into());
    }
    env::split_paths(&env::var_os("PATH")?).map(|dir| dir.join("anvil")).find(|file| file.is_file())
}

/// Like [`find_anvil`], with an error that says how to get it.
pub(crate) fn require_anvil() -> Result<PathBuf> {
    find_anvil().ok_or_else(|| {
        Fail::new(Exit::Unavailable, "anvil was not found")
            .hint("install Foundry, or set QUORATE_ANVIL to the path of anvil")
            .into()
    })
}

/// A running chain. It mines each transaction at once and a block every second; a block is final
/// two blocks later. Dropping it kills it.
#[derive(Debug)]
pub struct Anvil {
    process: Process,
    url: String,
    caller: Caller,
}

impl Anvil {
    /// Starts it on a loopback port, and waits until it answers.
    pub async fn start(executable: &Path, log: &Path) -> Result<Self> {
        let address = free_address()?;
        let mut command = Command::new(executable);
        command.args(["--host", "127.0.0.1", "--port", &address.port().to_string(), "--quiet"]);
        command.args(["--slots-in-an-epoch", "1", "--block-time", "1", "--mixed-mining"]);
        let file = File::create(log).map_err(|error| DemoError::write(log, &error))?;
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(file);
        let process = Process::of_command(&mut command, "anvil".to_owned(), log)?;

        let url = format!("http://{address}");
        let caller = Target::new(&url, None).and_then(|target| Caller::new(target, CALL_TIMEOUT));
        let mut anvil = Self { process, url, caller: caller.map_err(DemoError::failed)? };

        let started = Instant::now();
        while let Err(fail) = anvil.call("eth_chainId", json!([])).await {
            anvil.process.check()?;
            if started.elapsed() > TIMEOUT {
                return Err(fail);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(anvil)
    }

    /// Returns its JSON-RPC URL.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Makes a JSON-RPC call.
    pub async fn call(&self, method: &str, params: Value) -> Result<Value> {
        let failed = |cause: &dyn std::fmt::Display| {
            DemoError::failed(format_args!("anvil: {method}: {cause}"))
        };
        let request = json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params});
        let answer = self.caller.post(&[], request.to_string().into_bytes()).await;
        let body = answer.map_err(|error| failed(&error))?.body;
        let mut response: Value = serde_json::from_slice(&body).map_err(|error| failed(&error))?;
        let result = response.get_mut("result").map(Value::take);
        result.ok_or_else(|| failed(&response))
    }

    /// Like [`Self::call`], for a result that is a number.
    pub async fn number(&self, method: &str, params: Value) -> Result<U256> {
        let result = self.call(method, params).await?;
        let number = result.as_str().and_then(|text| text.parse().ok());
        number.ok_or_else(|| DemoError::failed(format_args!("anvil: {method} returned {result}")))
    }

    /// Mines a block every second, or stops mining.
    pub async fn set_mining(&self, is_on: bool) -> Result<()> {
        self.call("evm_setIntervalMining", json!([u8::from(is_on)])).await.map(drop)
    }

    /// Sets an account's balance in wei.
    pub async fn set_coins(&self, account: &str, wei: u128) -> Result<()> {
        self.call("anvil_setBalance", json!([account, format!("{wei:#x}")])).await.map(drop)
    }

    /// Puts the test token's code at an address.
    pub async fn install_token(&self, token: &str) -> Result<()> {
        let code = hex::encode_prefixed(token::code());
        self.call("anvil_setCode", json!([token, code])).await.map(drop)
    }

    /// Sets an account's balance of the test token.
    pub async fn set_tokens(&self, token: &str, account: &str, units: u64) -> Result<()> {
        let params = json!([token, storage_slot(account)?, format!("0x{units:064x}")]);
        self.call("anvil_setStorageAt", params).await.map(drop)
    }

    /// Returns an account's balance of the test token.
    pub async fn tokens(&self, token: &str, account: &str) -> Result<u64> {
        let units =
            self.number("eth_getStorageAt", json!([token, storage_slot(account)?, "latest"]));
        Ok(units.await?.saturating_to())
    }

    pub(crate) fn process_id(&self) -> u32 {
        self.process.id()
    }

    /// Detaches it, so that it keeps running after this process exits.
    pub(crate) fn release(self) {
        self.process.release();
    }
}

fn storage_slot(account: &str) -> Result<String> {
    let address = account.parse::<Address>().map_err(DemoError::invalid)?;
    Ok(address.into_word().to_string())
}
