//! The input of the fuzz targets: one reply in each line, as `CALL STATUS BODY`.
//!
//! `CALL` is a method or path. `METHOD?TEXT` applies only if the parameters contain that text. The
//! last line that applies answers, but lines after an empty one apply only once a transaction has
//! been sent. In `BODY`, `$NOW` stands for the time in seconds, and `$ID` for the first parameter.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use serde_json::Value;

use crate::time::now_ms;

/// The most calls that are answered, since an endpoint can claim any number of blocks.
const MAX_CALLS: usize = 300;

/// The replies of one endpoint.
pub(super) struct ReplyScript {
    lines: Vec<Vec<u8>>,
    is_sent: AtomicBool,
    calls: AtomicUsize,
}

impl ReplyScript {
    pub(super) fn new(input: &[u8]) -> Self {
        let lines = input.split(|byte| *byte == b'\n').map(<[u8]>::to_vec).collect();
        Self { lines, is_sent: AtomicBool::new(false), calls: AtomicUsize::new(0) }
    }

    pub(super) fn set_sent(&self, is_sent: bool) {
        self.is_sent.store(is_sent, Relaxed);
    }

    /// Returns the status and the body of the reply to a call.
    pub(super) fn answer(&self, method: &str, params: &Value) -> (u16, Vec<u8>) {
        if self.calls.fetch_add(1, Relaxed) >= MAX_CALLS {
            return (503, Vec::new());
        }
        let (is_sent, text) = (self.is_sent.load(Relaxed), params.to_string());
        let lines = self.lines.iter().take_while(|line| is_sent || !line.is_empty());
        let Some((status, body)) = lines.filter_map(|line| reply_in(line, method, &text)).last()
        else {
            return (200, br#"{"error": {"code": -32601}, "Error": ""}"#.to_vec());
        };
        let id = params.get(0).unwrap_or_else(|| &params["value"]).to_string();
        let now = (now_ms() / 1_000).to_string();
        match str::from_utf8(body) {
            Ok(text) => (status, text.replace("$NOW", &now).replace("$ID", &id).into()),
            Err(_) => (status, body.to_vec()),
        }
    }
}

fn reply_in<'a>(line: &'a [u8], method: &str, params: &str) -> Option<(u16, &'a [u8])> {
    let mut fields = line.splitn(3, |byte| *byte == b' ');
    let call = str::from_utf8(fields.next()?).ok()?;
    let (name, text) = call.split_once('?').unwrap_or((call, ""));
    let status = str::from_utf8(fields.next()?).ok()?.parse().ok()?;
    (name == method && params.contains(text)).then_some((status, fields.next()?))
}
