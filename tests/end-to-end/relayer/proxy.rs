//! An RPC endpoint in front of a test chain. It imitates a provider or misbehaves on demand, and
//! counts its calls.

mod calls;
mod evm;
mod limits;
mod withdrawals;

use parking_lot::{Mutex, MutexGuard};
use std::{
    process::Command,
    sync::{Arc, LazyLock},
    time::Duration,
};

use quorate_http::{
    Caller, Target,
    large::{caller_with_limit, post_below},
};
use quorate_testkit::http::{HttpStub, response};
use serde_json::{Value, json};

use self::limits::RateLimiter;
pub(crate) use self::{calls::CallCounts, withdrawals::CONSENSUS_LAYER};

/// The secret in the path of every proxy's URL.
pub(super) const API_KEY: &str = "k3y0f7he0perat0r5ecret";
/// The size of a [`Profile::OversizedGzip`] response after decompression.
pub(crate) const BOMB_BYTES: u64 = 1 << 30;

static BOMB: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let script = format!("head -c {BOMB_BYTES} /dev/zero | tr '\\0' ' ' | gzip");
    let output = Command::new("sh").args(["-c", &script]).output().expect("a shell");
    assert!(output.status.success(), "gzip failed; install it");
    output.stdout
});

/// The behaviour of a proxy. The sources of limits and error texts are cited where they are used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Profile {
    #[default]
    Honest,
    Down,
    Slow,
    /// It also quotes the API key.
    RateLimited,
    /// It limits the credits per second, as Infura does.
    CreditQuota,
    /// The day's credits are spent.
    QuotaSpent,
    /// It suspends a caller that exceeds its rate, as TronGrid does.
    Ban,
    /// That suspension, until the test ends it.
    Suspended,
    OversizedGzip,
    Behind,
    /// A quarter of the calls reach a node that is two blocks behind.
    LaggingBalancer,
    WrongChain,
    /// It says that every transaction has reverted, and inflates nonces, heights and fees.
    Lying,
    /// It inflates every balance, and every amount in a trace.
    ForgingBalances,
    /// Its balances at the newest block are too high, as on a node that is applying the next one.
    UnsettledHead,
    /// It answers for orphaned blocks, as EIP-1898 specifies. Their state is that at this height.
    OrphanedStates(u64),
    /// It answers every balance query from its newest state, whichever block is asked for.
    NewestState {
        has_traces: bool,
        /// Whether it runs calls without a recipient, which read balances in batches.
        has_batches: bool,
    },
    /// Its receipts state three quarters of the gas price.
    UnderstatedFees,
    /// It has no method that returns traces.
    NoTraces,
    /// Its blocks lack the sender of each transaction with coins.
    OmittingSenders,
    /// It removes all logs, also from receipts and bloom filters.
    HidingLogs,
    /// It has no block receipts, and its first answer to each log query is empty.
    EmptyLogs,
    /// It has no block receipts, and refuses all log queries.
    RefusingLogs,
    /// A log query may cover this number of blocks.
    LogRangeCap(u64),
    /// It has no nonces of numbered blocks.
    Pruned,
    /// It has the state of the newest 128 blocks, and can trace only those.
    RecentStates,
    /// It has no blocks, receipts or logs below this height.
    PrunedHistory(u64),
    /// The final block stays at this height.
    FinalizedAt(u64),
    /// It suggests a tip of 1 gwei, and rejects any below 25.
    MinimumTip,
    /// Every transaction needs more gas from the 1st, 10th, 100th and 1,000th broadcast on.
    RisingGas,
    /// Coins for an account that does not exist are estimated as under EIP-8037.
    NewAccountGas,
    /// It does not support EIP-1559.
    LegacyGas,
    /// It accepts transactions, and passes none on.
    DroppingBroadcasts,
}

impl Profile {
    pub(crate) const fn has_traces(self) -> bool {
        !matches!(self, Self::NoTraces | Self::NewestState { has_traces: false, .. })
    }
}

#[derive(Default)]
struct ProxyState {
    profile: Profile,
    calls: CallCounts,
    /// The number of calls that were not answered as the chain would have.
    altered: u64,
    limiter: RateLimiter,
    history: evm::CallHistory,
}

#[derive(Clone)]
pub(crate) struct Proxy {
    pub(crate) url: String,
    upstream: Caller,
    state: Arc<Mutex<ProxyState>>,
}

impl Proxy {
    pub(crate) async fn start(upstream: &str) -> Self {
        let stub = HttpStub::bind().await;
        let url = format!("http://{}/v2/{API_KEY}", stub.address);
        let target = Target::new(upstream, None).expect("a URL");
        let upstream = caller_with_limit(target, Duration::from_secs(120), usize::MAX);
        let proxy = Self { url, upstream: upstream.expect("a client"), state: Arc::default() };
        let shared = proxy.clone();
        stub.serve(move |request| {
            let proxy = shared.clone();
            async move {
                let (_, path) = request.path().split_once(API_KEY).unwrap_or_default();
                proxy.respond(path.trim_start_matches('/'), request.body.clone().into_bytes()).await
            }
        });
        proxy
    }

    pub(crate) fn set(&self, profile: Profile) {
        if profile == Profile::OversizedGzip {
            // Otherwise the first calls would time out instead.
            LazyLock::force(&BOMB);
        }
        self.state().profile = profile;
    }

    /// Returns the calls since the last use of this method, including refused ones.
    pub(crate) fn take_calls(&self) -> CallCounts {
        std::mem::take(&mut self.state().calls).finish()
    }

    /// Returns the number of calls that it has refused or given another answer than the chain's.
    pub(crate) fn altered(&self) -> u64 {
        self.state().altered
    }

    fn state(&self) -> MutexGuard<'_, ProxyState> {
        self.state.lock()
    }

    /// Answers a call of Tron's API, or a JSON-RPC call if the path is empty.
    async fn respond(&self, path: &str, body: Vec<u8>) -> Option<Vec<u8>> {
        let request: Value = serde_json::from_slice(&body).ok()?;
        let (method, params) = (request["method"].as_str().unwrap_or(path), &request["params"]);
        let profile = {
            let mut state = self.state();
            let profile = state.profile;
            state.calls.add(method, params);
            if let Some((status, refusal)) = state.limiter.refusal(profile, method, &request["id"])
            {
                state.altered += 1;
                return Some(response(status, "", refusal.to_string().as_bytes()));
            }
            profile
        };
        match profile {
            Profile::Down => return None,
            Profile::Slow => tokio::time::sleep(Duration::from_secs(30)).await,
            Profile::OversizedGzip => {
                self.state().altered += 1;
                return Some(response(200, "content-encoding: gzip\r\n", &BOMB));
            }
            _ => {}
        }
        if !path.is_empty() {
            let answer = post_below(&self.upstream, path, &[], body).await.ok()?;
            return Some(response(answer.status, "", &answer.body));
        }
        let Some(mut answer) = evm::altered_answer(self, profile, method, params).await else {
            return Some(response(200, "", &self.forward(body).await?));
        };
        self.state().altered += 1;
        (answer["jsonrpc"], answer["id"]) = (json!("2.0"), request["id"].clone());
        Some(response(200, "", answer.to_string().as_bytes()))
    }

    /// Returns the chain's result of a JSON-RPC call, unless it is null or an error.
    async fn call(&self, method: &str, params: &Value) -> Option<Value> {
        let request = json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params});
        let answer = self.forward(request.to_string().into_bytes()).await?;
        let result = serde_json::from_slice::<Value>(&answer).ok()?["result"].take();
        Some(result).filter(|it| !it.is_null())
    }

    /// Returns the chain's response to a JSON-RPC request.
    async fn forward(&self, request: Vec<u8>) -> Option<Vec<u8>> {
        Some(withdrawals::rewrite(&self.upstream.post(&[], request).await.ok()?.body))
    }
}
