//! A response body that confirms its calls once it is written.

use hyper::body::{Buf, Bytes};

use super::calls::CallHandle;

/// The JSON of a response, and the calls whose hashes it holds. The server advances it by the bytes
/// that the socket has taken.
pub(super) struct ResponseBody {
    json: Bytes,
    calls: Vec<CallHandle>,
}

impl ResponseBody {
    pub(super) fn new(json: String, mut calls: Vec<CallHandle>) -> Self {
        calls.iter_mut().for_each(CallHandle::start_response);
        Self { json: json.into(), calls }
    }
}

impl Buf for ResponseBody {
    fn remaining(&self) -> usize {
        self.json.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.json
    }

    fn advance(&mut self, count: usize) {
        self.json.advance(count);
        if self.json.is_empty() {
            CallHandle::confirm(std::mem::take(&mut self.calls));
        }
    }
}
