//! Endpoints for the tests of the readers: a scripted one, and anvil.

use std::{
    env,
    io::{BufRead as _, BufReader},
    process::{Child, Command, Stdio},
};

use alloy_primitives::Address;
use quorate_policy::chain::Chain;
use quorate_testkit::skip;
use serde_json::{Value, json};

use crate::{
    rpc::{Endpoint, Endpoints, scripted},
    settings::{ChainSettings, RpcSettings},
};

/// Returns an endpoint whose script gives results, or errors with a `code` and an HTTP `status`.
pub(super) fn scripted_endpoint(
    script: impl Fn(&str, &Value) -> Value + Send + Sync + 'static,
) -> (Endpoint, ChainSettings) {
    let (settings, endpoints) =
        scripted::chain("ethereum:1", &[1_000], move |_, method, params| {
            let answer = script(method, params);
            let status = answer["status"].as_u64().map_or(200, |it| it.try_into().unwrap());
            let field = if answer.get("code").is_some() { "error" } else { "result" };
            scripted::reply(status, json!({field: answer}).to_string())
        });
    (endpoints.iter().next().unwrap().clone(), settings)
}

pub(super) struct Anvil {
    process: Child,
    pub(super) endpoint: Endpoint,
    pub(super) settings: ChainSettings,
}

impl Anvil {
    /// Returns `None` if the test has to be skipped.
    pub(super) fn start(arguments: &[&str]) -> Option<Self> {
        let program = env::var_os("QUORATE_ANVIL").filter(|it| !it.is_empty());
        let mut command = Command::new(program.unwrap_or_else(|| "anvil".into()));
        command.args(["--port", "0", "--auto-impersonate"]).args(arguments).stdout(Stdio::piped());
        let Ok(process) = command.spawn() else {
            skip::report("anvil", "install Foundry, or set QUORATE_ANVIL");
            return None;
        };
        Some(Self::connect(process))
    }

    fn connect(mut process: Child) -> Self {
        let mut lines =
            BufReader::new(process.stdout.take().unwrap()).lines().map_while(Result::ok);
        let url =
            lines.find_map(|it| Some(format!("http://{}", it.strip_prefix("Listening on ")?)));
        // It logs every call, and would block on a full pipe.
        std::thread::spawn(move || lines.count());
        let (chain, rpc) =
            (Chain::Ethereum(31_337), RpcSettings::from_urls(&[url.unwrap()]).unwrap());
        let endpoints = Endpoints::new(chain, &rpc, super::identify).unwrap();
        let endpoint = endpoints.iter().next().unwrap().clone();
        Self { process, endpoint, settings: ChainSettings::with_defaults(chain, rpc) }
    }

    pub(super) async fn call(&self, method: &str, params: Value) -> Value {
        self.endpoint.call(method, params).await.unwrap()
    }

    /// Returns the address of this repeated byte, with this code.
    pub(super) async fn install(&self, byte: u8, code: &str) -> Address {
        let address = Address::repeat_byte(byte);
        self.call("anvil_setCode", json!([address, format!("0x{code}")])).await;
        address
    }

    /// Mines a block, and returns its height and hash.
    pub(super) async fn mine(&self) -> (u64, String) {
        self.call("evm_mine", json!([])).await;
        let header = super::chain::header(&self.endpoint, Default::default()).await.unwrap();
        (header.number.to(), header.hash.to_string())
    }
}

impl Drop for Anvil {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
