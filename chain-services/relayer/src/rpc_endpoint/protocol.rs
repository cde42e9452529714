//! JSON-RPC 2.0: calls, batches and errors.

use std::fmt::Display;

use futures_util::future::join_all;
use quorate_chain_access::rpc::{RpcError, present};
use quorate_client::{Ask, Error, Fix};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, json, value::RawValue};

use super::{body::ResponseBody, calls::CallHandle};

/// The maximum number of calls in a batch, which is also the most that ethers sends.
const MAX_BATCH: usize = 100;

// JSON-RPC 2.0
const PARSE_ERROR: i64 = -32700;
pub(super) const INVALID_REQUEST: i64 = -32600;
pub(super) const METHOD_NOT_FOUND: i64 = -32601;
const INVALID_PARAMS: i64 = -32602;
const INTERNAL_ERROR: i64 = -32603;
// EIP-1474
/// "Invalid input". Callers repeat a call after the other two codes, which here would pay again.
pub(super) const ALREADY_SENT: i64 = -32000;
pub(super) const RESOURCE_UNAVAILABLE: i64 = -32002;
pub(super) const TRANSACTION_REJECTED: i64 = -32003;
// EIP-1193
const REJECTED: i64 = 4001;
pub(super) const UNAUTHORIZED: i64 = 4100;
pub(super) const UNSUPPORTED: i64 = 4200;

/// A JSON-RPC error object.
#[derive(Debug, Serialize)]
pub(super) struct CallError {
    pub(super) code: i64,
    pub(super) message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) data: Option<Value>,
}

impl CallError {
    pub(super) fn new(code: i64, message: impl Display) -> Self {
        Self { code, message: message.to_string(), data: None }
    }

    pub(super) fn invalid_params(message: impl Display) -> Self {
        Self::new(INVALID_PARAMS, message)
    }

    pub(super) fn internal(message: impl Display) -> Self {
        Self::new(INTERNAL_ERROR, message)
    }

    /// Names the request that the error is about.
    pub(super) fn of_request(self, id: impl Display) -> Self {
        let data = Some(json!({"request_id": id.to_string()}));
        Self { message: format!("request {id}: {}", self.message), data, ..self }
    }
}

impl From<Error> for CallError {
    fn from(error: Error) -> Self {
        let code = match &error {
            Error::Ask(Ask::Frozen { .. }) | Error::Fix(Fix::Denied { .. } | Fix::Ended { .. }) => {
                REJECTED
            }
            Error::Ask(_) | Error::Retry(_) => RESOURCE_UNAVAILABLE,
            Error::Fix(Fix::NotAuthorised { .. }) => UNAUTHORIZED,
            Error::Fix(Fix::Blind { .. }) => UNSUPPORTED,
            Error::Fix(Fix::Malformed { .. }) => INVALID_PARAMS,
            _ => INTERNAL_ERROR,
        };
        Self::new(code, error)
    }
}

impl From<RpcError> for CallError {
    fn from(error: RpcError) -> Self {
        match error {
            RpcError::Rejected { code, message, data, .. } => Self { code, message, data },
            other => Self::internal(format_args!("upstream node unavailable: {other}")),
        }
    }
}

/// One call.
#[derive(Debug, Deserialize)]
pub(super) struct Call {
    jsonrpc: String,
    /// `None` in a notification; `null` is an id.
    #[serde(default, deserialize_with = "present")]
    id: Option<Value>,
    pub(super) method: String,
    /// Unparsed, so that large numbers in typed data keep their digits.
    #[serde(default)]
    params: Option<Box<RawValue>>,
}

impl Call {
    /// Parses all parameters.
    pub(super) fn params<T: DeserializeOwned>(&self) -> Result<T, CallError> {
        serde_json::from_str(self.params.as_ref().map_or("[]", |params| params.get()))
            .map_err(|error| CallError::invalid_params(format_args!("invalid params: {error}")))
    }

    /// Parses the parameter at `index`.
    pub(super) fn param<T: DeserializeOwned>(
        &self,
        index: usize,
        name: &str,
    ) -> Result<T, CallError> {
        let params: Vec<Box<RawValue>> = self.params()?;
        let invalid = |why: &dyn Display| {
            CallError::invalid_params(format_args!("invalid parameter {index} ({name}): {why}"))
        };
        let param = params.get(index).ok_or_else(|| invalid(&"it is missing"))?;
        serde_json::from_str(param.get()).map_err(|error| invalid(&error))
    }
}

/// The result of a call.
pub(super) struct Answer {
    pub(super) result: Box<RawValue>,
    /// The call whose hash is the result.
    pub(super) call: Option<CallHandle>,
}

impl Answer {
    pub(super) fn of(result: &impl Serialize) -> Result<Self, CallError> {
        let result = serde_json::value::to_raw_value(result).map_err(CallError::internal)?;
        Ok(Self { result, call: None })
    }
}

/// Runs the call or batch in a request body. Returns `None` if it holds only notifications, which
/// are not run: nobody would learn their result.
pub(super) async fn respond<F>(body: &[u8], run: impl Fn(Call) -> F) -> Option<ResponseBody>
where
    F: Future<Output = Result<Answer, CallError>>,
{
    let ParsedBody { calls, is_batch } = match parse_body(body) {
        Ok(parsed) => parsed,
        Err(error) => return Some(error_without_id(error)),
    };

    let mut running = Vec::new();
    for call in calls {
        running.push(respond_to(call, &run));
    }

    let mut texts = Vec::new();
    let mut handles = Vec::new();
    for response in join_all(running).await.into_iter().flatten() {
        texts.push(response.json);
        if let Some(handle) = response.call {
            handles.push(handle);
        }
    }
    if texts.is_empty() {
        return None;
    }

    let joined = texts.join(",");
    let json = if is_batch { format!("[{joined}]") } else { joined };
    Some(ResponseBody::new(json, handles))
}

/// Runs one call, unless it is invalid or a notification.
async fn respond_to<F>(call: Result<Call, CallError>, run: impl Fn(Call) -> F) -> Option<Response>
where
    F: Future<Output = Result<Answer, CallError>>,
{
    match call {
        Ok(call) => {
            let id = call.id.clone()?;
            Some(Response::new(&id, run(call).await))
        }
        Err(error) => Some(Response::new(&Value::Null, Err(error))),
    }
}

/// The calls of a request body, each of which may be invalid.
struct ParsedBody {
    calls: Vec<Result<Call, CallError>>,
    is_batch: bool,
}

fn parse_body(body: &[u8]) -> Result<ParsedBody, CallError> {
    let whole: &RawValue = serde_json::from_slice(body)
        .map_err(|error| CallError::new(PARSE_ERROR, format_args!("invalid JSON: {error}")))?;
    let Ok(batch) = serde_json::from_str::<Vec<&RawValue>>(whole.get()) else {
        return Ok(ParsedBody { calls: vec![parse_call(whole)], is_batch: false });
    };
    if !(1..=MAX_BATCH).contains(&batch.len()) {
        let message = format!("a batch must have 1 to {MAX_BATCH} calls");
        return Err(CallError::new(INVALID_REQUEST, message));
    }
    Ok(ParsedBody { calls: batch.into_iter().map(parse_call).collect(), is_batch: true })
}

fn parse_call(json: &RawValue) -> Result<Call, CallError> {
    // `serde` would also read the fields from an array.
    if json.get().starts_with('{')
        && let Ok(call) = serde_json::from_str::<Call>(json.get())
        && call.jsonrpc == "2.0"
        && call.id.as_ref().is_none_or(|id| id.is_string() || id.is_number() || id.is_null())
    {
        return Ok(call);
    }
    Err(CallError::new(INVALID_REQUEST, "not a JSON-RPC 2.0 call; it needs jsonrpc, id and method"))
}

/// The response to one call.
struct Response {
    json: String,
    /// The call whose hash it holds.
    call: Option<CallHandle>,
}

impl Response {
    fn new(id: &Value, outcome: Result<Answer, CallError>) -> Self {
        match outcome {
            Ok(Answer { result, call }) => Self {
                json: format!(r#"{{"jsonrpc":"2.0","id":{id},"result":{}}}"#, result.get()),
                call,
            },
            Err(error) => Self {
                json: json!({"jsonrpc": "2.0", "id": id, "error": error}).to_string(),
                call: None,
            },
        }
    }
}

pub(super) fn error_without_id(error: CallError) -> ResponseBody {
    ResponseBody::new(Response::new(&Value::Null, Err(error)).json, Vec::new())
}
