//! Strict, size-limited parsing of bodies and queries. Errors name the field.

use std::{collections::BTreeMap, fmt, marker::PhantomData, ops::RangeInclusive, sync::Arc};

use axum::{
    extract::Request,
    http::{HeaderMap, StatusCode, header},
};
use http_body::Body as _;
use http_body_util::BodyExt as _;
use quorate_proto::v1::{Failure, FailureCode};
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeOwned, MapAccess, Visitor, value::MapAccessDeserializer},
};
use tokio::time::timeout;

use super::{Problem, budget::BodyPermit};

pub(super) const JSON: &str = "application/json";

/// Reads a body of at most `most` bytes that the headers declare as JSON.
pub(crate) async fn json_body(request: Request, most: usize) -> Result<Vec<u8>, Problem> {
    check_json(request.headers())?;
    body(request, most).await
}

/// Checks that the headers declare uncompressed JSON in UTF-8.
fn check_json(headers: &HeaderMap) -> Result<(), Problem> {
    let refuse = |field, detail, hint| {
        let problem =
            Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, FailureCode::Malformed, detail);
        Err(problem.field(field).hint(hint))
    };

    if headers.get_all(header::CONTENT_ENCODING).iter().any(|coding| coding != "identity") {
        return refuse(
            "Content-Encoding",
            "compressed bodies are not supported",
            "send the body uncompressed",
        );
    }

    let content_type = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let content_type = content_type.unwrap_or_default().to_ascii_lowercase();
    let mut parts = content_type.split(';').map(str::trim);
    let is_json = parts.next() == Some(JSON);
    let mut charsets = parts.filter_map(|part| part.strip_prefix("charset="));
    if !is_json || charsets.any(|charset| charset.trim_matches('"') != "utf-8") {
        return refuse(
            "Content-Type",
            "the body must be JSON in UTF-8",
            "send `Content-Type: application/json`",
        );
    }
    Ok(())
}

/// Reads a body of at most `most` bytes.
pub(super) async fn body(request: Request, most: usize) -> Result<Vec<u8>, Problem> {
    let permit = request.extensions().get::<Arc<BodyPermit>>().cloned();
    let permit = permit
        .ok_or_else(|| Failure::new(FailureCode::Internal, "the call bypassed the HTTP guard"))?;
    let patience = permit.timeout;

    let mut body = request.into_body();
    let mut bytes = Vec::new();
    let read = async {
        loop {
            let announced = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
            let size = bytes.len().saturating_add(announced);
            if size > most {
                return Err(too_large(most));
            }

            permit.reserve(size)?;
            let Some(frame) = body.frame().await else {
                return Ok(bytes);
            };
            let frame = frame.map_err(|_| {
                Problem::malformed("body", "the body is truncated, or its chunks are malformed")
            })?;
            if let Some(data) = frame.data_ref() {
                bytes.extend_from_slice(data);
            }
        }
    };

    timeout(patience, read).await.map_err(|_| {
        let detail = format!("the body did not arrive within {} ms", patience.as_millis());
        Problem::new(StatusCode::REQUEST_TIMEOUT, FailureCode::TimedOut, detail)
            .field("body")
            .hint("send it again")
    })?
}

fn too_large(most: usize) -> Problem {
    Problem::new(StatusCode::PAYLOAD_TOO_LARGE, FailureCode::Malformed, "the body is too large")
        .field("body")
        .hint(format!("this call takes at most {most} bytes"))
}

/// Reads one JSON object.
pub(crate) fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Problem> {
    let text =
        str::from_utf8(bytes).map_err(|_| Problem::malformed("body", "the body is not UTF-8"))?;
    let mut json =
        serde_json::Deserializer::from_str(text.strip_prefix('\u{feff}').unwrap_or(text));
    let mut track = serde_path_to_error::Track::new();
    let read = object(serde_path_to_error::Deserializer::new(&mut json, &mut track));
    read.and_then(|value| json.end().map(|()| value))
        .map_err(|error| refused(&track.path().to_string(), &error))
}

fn refused(path: &str, error: &serde_json::Error) -> Problem {
    let detail = error.to_string();
    // For these two errors the path ends at the enclosing object.
    let member = ["missing field `", "duplicate field `"]
        .iter()
        .find_map(|start| detail.strip_prefix(start)?.split('`').next());
    let field = match (path.trim_end_matches(['?', '.']), member) {
        ("", member) => member.unwrap_or("body").to_owned(),
        (path, None) => path.to_owned(),
        (path, Some(member)) => format!("{path}.{member}"),
    };
    Problem::malformed(&field, detail)
}

/// Deserialises a struct from an object only. By default serde also accepts an array of its fields.
pub(crate) fn object<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    json: D,
) -> Result<T, D::Error> {
    struct Members<T>(PhantomData<T>);

    impl<'de, T: Deserialize<'de>> Visitor<'de> for Members<T> {
        type Value = T;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an object")
        }

        fn visit_map<A: MapAccess<'de>>(self, members: A) -> Result<T, A::Error> {
            T::deserialize(MapAccessDeserializer::new(members))
        }
    }

    json.deserialize_map(Members(PhantomData))
}

/// The query parameters that have not been consumed yet.
#[derive(Debug)]
pub(crate) struct Query(BTreeMap<String, String>);

impl Query {
    pub(crate) fn parse(query: Option<&str>) -> Result<Self, Problem> {
        let mut all = BTreeMap::new();
        for (key, value) in form_urlencoded::parse(query.unwrap_or_default().as_bytes()) {
            if value.contains(|c: char| c.is_control() || c == char::REPLACEMENT_CHARACTER) {
                return Err(Problem::malformed(
                    &key,
                    "a parameter must be UTF-8 without control characters",
                ));
            }
            if all.insert(key.to_string(), value.into_owned()).is_some() {
                return Err(Problem::malformed(&key, "the parameter is given twice"));
            }
        }
        Ok(Self(all))
    }

    pub(crate) fn text(&mut self, key: &str) -> Option<String> {
        self.0.remove(key)
    }

    /// Fails if a parameter was not consumed.
    pub(crate) fn finish(self) -> Result<(), Problem> {
        match self.0.keys().next() {
            Some(key) => Err(Problem::malformed(key, "this call has no such parameter")),
            None => Ok(()),
        }
    }
}

/// Parses a decimal integer within `range`.
pub(super) fn number(field: &str, text: &str, range: RangeInclusive<u64>) -> Result<u64, Problem> {
    if let Ok(number) = text.parse()
        && range.contains(&number)
        && !text.starts_with('+')
    {
        return Ok(number);
    }
    let (least, most) = range.into_inner();
    Err(Problem::malformed(field, format!("{field} must be a whole number from {least} to {most}")))
}
