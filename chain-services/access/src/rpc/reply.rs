//! Decodes an endpoint's HTTP response in bounded memory.

use std::{io::Write as _, time::Duration};

use flate2::write::GzDecoder;
use quorate_http::CallError;
use serde::Deserialize;
use serde_json::{Value, value::RawValue};

use super::present;

/// The largest body in bytes, before and after decompression.
pub(super) const MAX_BODY: usize = 32 << 20;
/// The most memory that a body's objects and arrays may take once parsed. Blocks reach
/// [`MAX_BODY`] first, but a body of tiny objects would grow a hundredfold.
const MAX_PARSED: usize = 256 << 20;
/// The largest `data` of an error that is kept.
const MAX_ERROR_DATA: usize = 256 << 10;
/// RFC 1952. No JSON text starts with these bytes.
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
/// The compressed bytes that are inflated at once, to about 4 MiB at most.
const GZIP_CHUNK: usize = 4 << 10;

/// An HTTP response.
pub struct Reply {
    pub(crate) status: u16,
    pub(crate) retry_after: Option<Duration>,
    pub(crate) body: Vec<u8>,
}

/// The meaning of a response's body.
pub(super) enum Content<'a> {
    Result(&'a RawValue),
    Error(NodeError),
    Malformed,
}

/// An error as the endpoint sent it. The message may quote credentials.
pub(super) struct NodeError {
    pub(super) code: i64,
    pub(super) message: String,
    pub(super) data: Option<Value>,
}

impl Reply {
    /// Decompresses the body, and refuses one that is too large to parse.
    pub(super) async fn unpack(mut self) -> Result<Self, CallError> {
        if self.body.starts_with(&GZIP_MAGIC) {
            self.body = inflate(&self.body).await?;
        }
        if self.body.len() > MAX_BODY || parsed_size(&self.body) > MAX_PARSED {
            return Err(CallError::TooLarge);
        }
        Ok(self)
    }

    pub(super) fn json_rpc_content(&self) -> Content<'_> {
        #[derive(Deserialize)]
        struct Response<'a> {
            /// `None` if it is missing. `null` means that something does not exist.
            #[serde(borrow, default, deserialize_with = "present")]
            result: Option<&'a RawValue>,
            #[serde(borrow)]
            error: Option<ErrorObject<'a>>,
        }

        #[derive(Deserialize)]
        struct ErrorObject<'a> {
            code: i64,
            #[serde(default)]
            message: String,
            #[serde(borrow)]
            data: Option<&'a RawValue>,
        }

        match serde_json::from_slice(&self.body) {
            Ok(Response { error: Some(ErrorObject { code, message, data }), .. }) => {
                let data = data.map(RawValue::get).filter(|text| text.len() <= MAX_ERROR_DATA);
                let data = data.and_then(|text| serde_json::from_str(text).ok());
                Content::Error(NodeError { code, message, data })
            }
            Ok(Response { result: Some(result), .. }) => Content::Result(result),
            _ => Content::Malformed,
        }
    }

    /// Reads a response of java-tron's HTTP API, where an error is a field or plain text.
    pub(super) fn http_api_content(&self) -> Content<'_> {
        #[derive(Deserialize)]
        struct Failure<'a> {
            #[serde(borrow, rename = "Error")]
            error: &'a RawValue,
        }
        let error = |text: &str| {
            let message = text.trim_matches('"').to_owned();
            Content::Error(NodeError { code: 0, message, data: None })
        };
        let Ok(text) = str::from_utf8(self.body.trim_ascii()) else { return Content::Malformed };
        // Serde would also read an array of one element as this struct.
        if text.starts_with('{')
            && let Ok(failure) = serde_json::from_str::<Failure<'_>>(text)
        {
            return error(failure.error.get());
        }
        match serde_json::from_str(text) {
            Ok(result) => Content::Result(result),
            Err(_) if text.starts_with(char::is_alphabetic) => error(text),
            Err(_) => Content::Malformed,
        }
    }
}

async fn inflate(compressed: &[u8]) -> Result<Vec<u8>, CallError> {
    let broken = |error| CallError::Broken(format!("invalid gzip data ({error})"));
    let mut decoder = GzDecoder::new(Vec::new());
    for chunk in compressed.chunks(GZIP_CHUNK) {
        decoder.write_all(chunk).map_err(broken)?;
        if decoder.get_ref().len() > MAX_BODY {
            return Err(CallError::TooLarge);
        }
        // Empty blocks cost time but give no output, so the call's timeout must be able to end this.
        tokio::task::yield_now().await;
    }
    decoder.finish().map_err(broken)
}

/// Estimates the bytes that JSON takes as a [`Value`], without the text of its strings.
fn parsed_size(json: &[u8]) -> usize {
    let mut size = 0_usize;
    let mut is_in_string = false;
    let mut is_escaped = false;
    for byte in json {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_in_string = !is_in_string,
            _ if is_in_string => {}
            // A B-tree node, a vector's first allocation, and a further element.
            b'{' => size = size.saturating_add(640),
            b'[' => size = size.saturating_add(128),
            b',' => size = size.saturating_add(64),
            _ => {}
        }
    }
    size
}
