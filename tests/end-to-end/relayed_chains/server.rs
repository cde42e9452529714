//! A test chain in a child process.
//!
//! A function that returns `None` has reported that the test is skipped.

use std::{
    env,
    ffi::{OsStr, OsString},
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::TcpStream,
    path::Path,
    process::{Child, Command, Stdio},
};

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use quorate_demo::local::free_address;
use quorate_testkit::{files::write_private, skip, wait::eventually};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::chain_services::chain_tables;

/// Debian's wrapper in `/usr/bin` writes to the home directory.
const LITECOIND: &str = "/usr/lib/litecoin/litecoind";
const CREDENTIALS: &str = "tester:regtest-password";
const PASSWORD_FILE: &str = "rpc-password";

/// Dropping it kills the process.
pub(crate) struct Server {
    process: Child,
    address: String,
    chain: &'static str,
    /// A Bitcoin node's data, and the file with its credentials.
    dir: Option<TempDir>,
}

/// Returns the Python that has the chains' libraries.
pub(super) fn python() -> Option<OsString> {
    let found = env::var_os("QUORATE_PYTHON");
    if found.is_none() {
        let remedy = "set QUORATE_PYTHON to a Python with solders, tronpy, embit and eth-account";
        skip::report("python", remedy);
    }
    found
}

impl Server {
    /// Starts a node without peers, wallet or transaction index: the program in
    /// `QUORATE_BITCOIND`, or else litecoind.
    pub(crate) async fn bitcoin() -> Option<Self> {
        if !Path::new(LITECOIND).exists() {
            skip::report("litecoind", "install Debian's package litecoind");
            return None;
        }
        let dir = tempfile::tempdir().expect("a directory");
        write_private(&dir.path().join(PASSWORD_FILE), CREDENTIALS);

        let free = free_address().expect("a port");
        let (user, password) = CREDENTIALS.split_once(':').expect("credentials");
        let (program, options) = match env::var_os("QUORATE_BITCOIND") {
            Some(program) => (program, ["-natpmp=0", "-fixedseeds=0"]),
            None => (LITECOIND.into(), ["-vbparams=mweb:-2:0", "-mempoolreplacement=1"]),
        };
        let process = Command::new(program)
            .args(["-regtest", "-listen=0", "-connect=0", "-dnsseed=0", "-dns=0", "-discover=0"])
            .args(["-listenonion=0", "-networkactive=0", "-disablewallet", "-acceptnonstdtxn=0"])
            .args(options)
            .args(["-rpcbind=127.0.0.1", "-rpcallowip=127.0.0.1"])
            .args([format!("-rpcuser={user}"), format!("-rpcpassword={password}")])
            .arg(format!("-rpcport={}", free.port()))
            .arg(format!("-datadir={}", dir.path().display()))
            .stdout(Stdio::null())
            .spawn();
        let server = Self {
            process: process.expect("a node"),
            address: free.to_string(),
            chain: super::bitcoin::CHAIN,
            dir: Some(dir),
        };
        let request = json!({"id": 1, "method": "getblockcount"});
        let is_ready = || server.try_post("", &request).is_some_and(|it| it["result"] == 0);
        eventually("the node starts", is_ready).await;
        Some(server)
    }

    pub(crate) fn solana() -> Option<Self> {
        Some(Self::script(&python()?, super::solana::CHAIN, "solana_rpc.py"))
    }

    pub(crate) fn tron() -> Option<Self> {
        Some(Self::script(&python()?, super::tron::CHAIN, "tron_api.py"))
    }

    /// Starts a script of `tests/chains`, which prints its URL.
    fn script(python: &OsStr, chain: &'static str, script: &str) -> Self {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/chains").join(script);
        let mut command = Command::new(python);
        command.arg("-B").arg(script).stdin(Stdio::piped()).stdout(Stdio::piped());
        let process = command.spawn().expect("Python");
        let mut server = Self { process, address: String::new(), chain, dir: None };
        let mut url = String::new();
        BufReader::new(server.process.stdout.take().expect("a pipe"))
            .read_line(&mut url)
            .expect("text");
        url.trim().strip_prefix("http://").expect("a URL").clone_into(&mut server.address);
        server
    }

    /// Returns the tables with which a service reaches it, given further keys of the chain.
    pub(crate) fn tables(&self, settings: &str) -> String {
        let tables = chain_tables(self.chain, &self.url(), settings);
        let Some(dir) = &self.dir else { return tables };
        format!("{tables}basic_auth_file = \"{}\"\n", dir.path().join(PASSWORD_FILE).display())
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    fn try_post(&self, path: &str, body: &Value) -> Option<Value> {
        let (body, credentials) = (body.to_string(), BASE64.encode(CREDENTIALS));
        let request = format!(
            "POST /{path} HTTP/1.1\r\nHost: {}\r\nAuthorization: Basic {credentials}\r\n\
             Connection: close\r\nContent-Length: {}\r\n\r\n{body}",
            self.address,
            body.len()
        );
        let (mut stream, mut response) = (TcpStream::connect(&self.address).ok()?, String::new());
        stream.write_all(request.as_bytes()).ok()?;
        stream.read_to_string(&mut response).ok()?;
        serde_json::from_str(response.split_once("\r\n\r\n")?.1).ok()
    }

    pub(crate) fn post(&self, path: &str, body: &Value) -> Value {
        self.try_post(path, body).expect("a JSON response")
    }

    /// Makes a JSON-RPC call that must succeed.
    pub(crate) fn call(&self, method: &str, params: &Value) -> Value {
        let mut response = self.post("", &json!({"id": 1, "method": method, "params": params}));
        assert!(response["error"].is_null(), "{method}: {response}");
        response["result"].take()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _gone = self.process.kill().and_then(|()| self.process.wait());
    }
}
