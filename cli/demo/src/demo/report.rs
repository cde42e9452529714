//! Demo output: progress lines while it runs, and one JSON object at the end.
//!
//! Every check is recorded, and a failed check always prints its detail. The *short* output has
//! sections with one summary for each scenario. The *verbose* output has a title for each scenario,
//! and every check.

use std::{collections::BTreeMap, path::PathBuf, time::Instant};

use quorate_client::{Error, Fix, Prepared, Released, admin::Wallet};
use quorate_node_cli::{
    fail::Exit,
    help::wrap,
    output::{Output, Reply, shell_word},
};
use quorate_policy::cluster::ClusterFile;
use serde::Serialize;
use serde_json::{Value, json};

use crate::Result;

/// Chain of the demo's first wallet.
pub(crate) const CHAIN: &str = "solana:localnet";
/// Width of the short output, in columns.
const WIDTH: usize = 100;

/// The checks, requests and wallets of one demo run.
#[derive(Debug)]
pub(crate) struct Report {
    output: Output,
    is_verbose: bool,
    /// Whether a check has failed since the last summary.
    scenario_failed: bool,
    /// Replaces the default advice at the end.
    next_steps: Option<String>,
    started: Instant,
    last_check: Instant,
    wallets: Vec<Value>,
    requests: Vec<Request>,
    checks: Vec<Check>,
    lifecycle_steps: Vec<Value>,
}

#[derive(Debug, Serialize)]
struct Request {
    name: String,
    chain: String,
    /// Name of the earlier request that this one replaces on chain.
    replaces: Option<&'static str>,
    unsigned_tx: String,
    digest: String,
    outcome: &'static str,
    reason: String,
    signature: String,
    signatures: Vec<String>,
    signed_tx: String,
    timings_ms: BTreeMap<String, f64>,
}

#[derive(Debug, Serialize)]
struct Check {
    name: String,
    ok: bool,
    detail: String,
}

impl Report {
    /// Creates an empty report and starts its timer.
    pub(crate) fn new(output: Output, is_verbose: bool) -> Self {
        let now = Instant::now();
        Self {
            output,
            is_verbose,
            scenario_failed: false,
            next_steps: None,
            started: now,
            last_check: now,
            wallets: Vec::new(),
            requests: Vec::new(),
            checks: Vec::new(),
            lifecycle_steps: Vec::new(),
        }
    }

    /// Prints a heading in both outputs.
    pub(super) fn heading(&self, text: &str) {
        self.output.say(&format!("\n{text}"));
    }

    /// Prints a heading in the short output.
    pub(super) fn section(&self, text: &str) {
        if !self.is_verbose {
            self.heading(text);
        }
    }

    /// Prints a heading in the verbose output.
    pub(crate) fn title(&self, text: &str) {
        if self.is_verbose {
            self.heading(text);
        }
    }

    /// Prints an indented line in the verbose output.
    pub(crate) fn say(&self, text: &str) {
        if self.is_verbose {
            self.output.say(&format!("            {text}"));
        }
    }

    /// Records a check. The verbose output shows it with the time since the previous one.
    pub(crate) fn check(&mut self, name: impl Into<String>, ok: bool, detail: impl Into<String>) {
        let name = name.into();
        let detail = detail.into();

        if self.is_verbose {
            let word = if ok { "ok    " } else { "FAILED" };
            let took = self.last_check.elapsed().as_secs_f64();
            self.output.say(&format!("{took:>7.2} s  {word}  {detail}"));
        } else if !ok {
            self.print_wrapped("  FAILED  ", &format!("check `{name}`: {detail}"));
        }

        self.last_check = Instant::now();
        self.scenario_failed |= !ok;
        self.checks.push(Check { name, ok, detail });
    }

    /// Ends a scenario with its line of the short output. The line is printed only if every check
    /// since the last summary passed, because it would otherwise be false.
    pub(super) fn summary(&mut self, text: &str) {
        if !self.is_verbose && !self.scenario_failed {
            self.print_wrapped("  ok  ", text);
        }
        self.scenario_failed = false;
    }

    /// Records a check whose detail is also its scenario's summary.
    pub(super) fn check_and_show(
        &mut self,
        name: impl Into<String>,
        ok: bool,
        detail: impl Into<String>,
    ) {
        let detail = detail.into();
        self.check(name, ok, &detail);
        self.summary(&detail);
    }

    fn print_wrapped(&self, label: &str, text: &str) {
        let line = format!("{label}{text}");
        self.output.say(&wrap(line.split_inclusive(' '), WIDTH, label.len()).join("\n"));
    }

    /// Sets the text with which the demo ends, even after a failed check.
    pub(super) fn set_next_steps(&mut self, text: String) {
        self.next_steps = Some(text);
    }

    /// Records a wallet.
    pub(crate) fn wallet(&mut self, wallet: &Wallet) {
        let root = wallet.key.as_ref();
        self.wallets.push(json!({
            "name": wallet.id, "scheme": wallet.scheme, "public_key": hex::encode(&wallet.public_key),
            "address": wallet.address, "chain": wallet.chain, "path": wallet.path.to_string(),
            "root_public_key": root.map(|key| hex::encode(key.bytes())),
            "root_chain_code": root.map(|key| hex::encode(key.chain_code())),
        }));
    }

    /// Records the state of the keys after a lifecycle step.
    pub(crate) fn step(&mut self, name: &str, keys: &[Value]) {
        self.lifecycle_steps.push(json!({"step": name, "keys": keys}));
    }

    /// Records a signed request.
    pub(crate) fn released(
        &mut self,
        name: &str,
        chain: &str,
        unsigned_tx: &[u8],
        end: &Released,
        started: Instant,
    ) {
        let phases = end.status().timings_us.iter();
        let mut timings_ms =
            BTreeMap::from_iter(phases.map(|(phase, us)| (phase.clone(), milliseconds(*us))));
        timings_ms.insert("client".to_owned(), started.elapsed().as_secs_f64() * 1000.0);

        self.requests.push(Request {
            name: name.to_owned(),
            chain: chain.to_owned(),
            replaces: None,
            unsigned_tx: hex::encode(unsigned_tx),
            digest: end.status().id.to_string(),
            outcome: "released",
            reason: String::new(),
            signature: hex::encode(end.signatures().concat()),
            signatures: end.signatures().iter().map(hex::encode).collect(),
            signed_tx: hex::encode(end.signed_tx()),
            timings_ms,
        });
    }

    /// Marks the last request as a fee bump of the request named `earlier`.
    pub(crate) fn replaces(&mut self, earlier: &'static str) {
        if let Some(request) = self.requests.last_mut() {
            request.replaces = Some(earlier);
        }
    }

    /// Records a refused request and the reason.
    pub(crate) fn refused(
        &mut self,
        name: &str,
        chain: &str,
        unsigned_tx: &[u8],
        prepared: &Prepared,
        why: &str,
        started: Instant,
    ) {
        let timings_ms =
            BTreeMap::from([("client".to_owned(), started.elapsed().as_secs_f64() * 1000.0)]);
        self.requests.push(Request {
            name: name.to_owned(),
            chain: chain.to_owned(),
            replaces: None,
            unsigned_tx: hex::encode(unsigned_tx),
            digest: prepared.id().to_string(),
            outcome: "denied",
            reason: why.to_owned(),
            signature: String::new(),
            signatures: Vec::new(),
            signed_tx: String::new(),
            timings_ms,
        });
    }

    /// Returns the result and exit code. A demo that stopped early counts as one more failed check.
    pub(crate) fn finish(mut self, cluster: &ClusterFile, end: &Result<()>) -> Reply {
        let detail = match end {
            Ok(()) => "all steps completed".to_owned(),
            Err(error) => error.to_string(),
        };
        self.check("completed", end.is_ok(), detail);

        let failed = self.checks.iter().filter(|check| !check.ok).count();
        let json = json!({
            "cluster": {"nodes": cluster.nodes.len(), "threshold": cluster.threshold},
            "lifecycle": self.lifecycle_steps,
            "wallets": self.wallets, "requests": self.requests, "checks": self.checks,
        });

        let next_steps = match self.next_steps {
            Some(text) => text,
            None if failed == 0 => suggestions(),
            None => {
                "Run the demo again with `--verbose --dir DIR`, and read the services' logs in DIR."
                    .to_owned()
            }
        };
        let human = format!(
            "\n{} of {} checks passed in {:.1} s\n\n{next_steps}",
            self.checks.len().saturating_sub(failed),
            self.checks.len(),
            self.started.elapsed().as_secs_f64(),
        );
        let exit = if failed == 0 { Exit::Done } else { Exit::CheckFailed };
        Reply::new(human, json).exit(exit)
    }
}

/// Returns this program as the user started it. After `cargo run`, it is not on the path.
pub(super) fn program() -> String {
    let path = std::env::args_os().next().unwrap_or_else(|| "quorate".into());
    shell_word(&PathBuf::from(path))
}

fn suggestions() -> String {
    let program = program();
    format!(
        "Next:
  Approve a payment in your browser   {program} demo --console
  See every check and transaction     {program} demo --verbose
  Set up a cluster of your own        docs/getting-started.md"
    )
}

/// Converts microseconds to milliseconds for display; exact up to 2^53.
#[expect(
    clippy::cast_precision_loss,
    reason = "precision is lost only for durations over 285 years"
)]
fn milliseconds(us: u64) -> f64 {
    us as f64 / 1000.0
}

/// Returns the reasons if the error is a denial.
pub(crate) fn denial(error: &Error) -> Option<String> {
    match error {
        Error::Fix(Fix::Denied { .. }) | Error::Ask(_) => Some(error.to_string()),
        _ => None,
    }
}
