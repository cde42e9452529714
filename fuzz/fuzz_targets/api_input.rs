//! Input from other programs: bodies, queries and cursors of the coordinator's HTTP API, questions
//! to the risk gate, and arguments of the device bindings. The first byte selects the reader.
//!
//! An intent has exactly the submitted fields, no parameter is ignored, and a refusal is a short,
//! escaped 4xx that names a field. Cursors round-trip, a question is of this cluster, and guardians
//! keep their DIDs.
#![no_main]

use std::time::Duration;

use axum::{body, http::Request, response::IntoResponse as _};
use libfuzzer_sys::fuzz_target;
use quorate_coordinator_store::store::books::{RowPosition, StatementCursor};
use quorate_coordinator_web::fuzzing::{self as web, ListPosition, Problem, Query};
use quorate_device::fuzzing::{self as device, Guardian, Guardians, Item, Scheme};
use quorate_formats::statement::PeriodInput;
use quorate_policy::records::addresses::{EntryId, EntryState};
use quorate_policy::{
    id::ClusterId,
    intent::SignedIntent,
    time::{format_utc, instant::parse_instant},
};
use quorate_risk::parse_gate_question;
use serde_json::{Value, json};

const MAX_BODY: usize = 2048;
const BODY_TIMEOUT: Duration = Duration::from_secs(600);

fuzz_target!(|bytes: &[u8]| {
    let Some((reader, bytes)) = bytes.split_first() else { return };
    let text = &String::from_utf8_lossy(bytes);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    runtime.expect("a runtime").block_on(async {
        let result = match reader % 6 {
            0 => check_submission(bytes).await,
            1 => check_query(text),
            2 => return check_guardians(text),
            3 => return check_argument(text),
            4 => return check_cursor(text),
            _ => return check_question(bytes),
        };
        if let Err(problem) = result {
            check_problem(problem).await;
        }
    });
});

/// The first line is the content type, the second the content encoding, and the rest the body.
async fn check_submission(bytes: &[u8]) -> Result<(), Problem> {
    let mut lines = bytes.splitn(3, |byte| *byte == b'\n');
    let [media_type, encoding, sent] = [(); 3].map(|()| lines.next().unwrap_or_default());
    let request =
        Request::post("/").header("content-type", media_type).header("content-encoding", encoding);
    let Ok(request) = request.body(sent.to_vec().into()) else { return Ok(()) };
    let received = web::json_body(request, MAX_BODY, BODY_TIMEOUT).await?;
    assert!(received == sent && sent.len() <= MAX_BODY && encoding == b"identity");

    let encoded = web::encode_submission(sent)?;
    let signed = SignedIntent::decode(&encoded).expect("an intent that gRPC accepts");
    let (intent, sent) = (signed.intent(), sent.strip_prefix(b"\xef\xbb\xbf").unwrap_or(sent));
    let mut given = serde_json::from_slice::<Value>(sent).expect("JSON")["intent"].take();
    given["note"] = given["note"].as_str().unwrap_or_default().into();
    for name in ["key_id", "raw_tx"] {
        given[name] = given[name].as_str().map(str::to_ascii_lowercase).into();
    }
    let decoded = json!({
        "cluster_id": intent.cluster_id, "key_id": hex::encode(intent.key_id),
        "wallet": intent.wallet, "chain": intent.chain, "initiator": intent.initiator,
        "raw_tx": hex::encode(&intent.raw_tx), "note": intent.note,
        "idempotency_key": intent.idempotency_key,
        "created_ms": intent.created_ms, "expires_ms": intent.expires_ms,
    });
    assert_eq!(given, decoded);
    Ok(())
}

fn check_query(text: &str) -> Result<(), Problem> {
    let mut query = Query::parse(text)?;
    let values = ["limit", "time", "entry", "state"].map(|name| query.text(name));
    assert!(values.iter().flatten().all(|it| !it.contains(char::is_control)));
    values.iter().flatten().for_each(|it| check_parameter(it));
    if let Some(limit) = &values[0] {
        let number = web::number("limit", limit, 1..=500)?;
        assert!(number <= 500 && limit.trim_start_matches('0') == number.to_string());
    }
    query.finish()?;
    let given = text.split('&').filter(|it| !it.is_empty()).count();
    assert_eq!(values.iter().flatten().count(), given, "a parameter was ignored");
    Ok(())
}

async fn check_problem(problem: Problem) {
    let response = problem.into_response();
    assert!(response.status().is_client_error(), "{response:?}");
    let body = body::to_bytes(response.into_body(), usize::MAX).await;
    let document: Value = serde_json::from_slice(&body.expect("a body")).expect("JSON");
    for name in ["detail", "field", "hint"] {
        let text = document[name].as_str().expect(name);
        assert!(text.len() < quorate_proto::convert::MAX_TEXT + 16, "{text}");
        assert!(!text.contains(|c: char| c.is_control() && c != '\n'), "{text:?}");
    }
}

fn check_parameter(text: &str) {
    if let Ok(ms) = parse_instant(text) {
        let whole_seconds = ms - ms % 1_000;
        assert_eq!(parse_instant(&format_utc(whole_seconds)), Ok(whole_seconds));
    }
    if let Some(id) = EntryId::parse(text) {
        assert_eq!(EntryId::parse(&id.to_string()), Some(id));
    }
    assert!(EntryState::parse(text).is_none_or(|state| state.as_str() == text));
}

fn check_cursor(text: &str) {
    if let Some(position) = ListPosition::parse(text) {
        assert!(position.to_string().eq_ignore_ascii_case(text));
        assert!(ListPosition::from(position.among_requests()).time_ms() == position.time_ms());
        assert!(position.among_rows().time_ms >= position.time_ms());
    }
    if let Some(position) = RowPosition::parse(text) {
        assert_eq!(RowPosition::parse(&position.to_string()), Some(position));
    }
    if let Some(cursor) = StatementCursor::parse(text) {
        assert_eq!(StatementCursor::parse(&cursor.to_string()), Some(cursor));
    }
    check_period(text);
}

/// Each line is one part of a statement's period.
fn check_period(text: &str) {
    let mut lines = text.lines();
    let [month, from, to, time_zone] = [(); 4].map(|()| lines.next().filter(|it| !it.is_empty()));
    if let Ok((period, zone)) = (PeriodInput { month, from, to, time_zone }).read() {
        assert!(period.from_ms < period.until_ms && !zone.day(period.from_ms).is_empty());
    }
}

fn check_question(body: &[u8]) {
    let cluster = ClusterId::parse("c-01").expect("an id");
    let Ok(id) = parse_gate_question(body, &cluster) else { return };
    // A `Value` refuses some unknown fields that the reader skips, such as huge numbers.
    let Ok(Value::Object(given)) = serde_json::from_slice(body) else { return };
    assert_eq!(given["cluster"], "c-01");
    let request = given["request"].as_str().expect("a text");
    assert!(request.to_ascii_lowercase().contains(&id.to_string()));
}

/// The first line is the threshold. Each other line is a DID, a comma and a contact.
fn check_guardians(text: &str) {
    let mut lines = text.lines();
    let threshold = lines.next().and_then(|it| it.parse().ok()).unwrap_or_default();
    let members = lines.filter_map(|line| line.split_once(','));
    let members = members.map(|(did, it)| Guardian { did: did.into(), contact: it.into() });
    let given = Guardians { threshold, members: members.collect() };
    let Ok(parsed) = device::parse_guardians(&given).map(Guardians::from) else { return };
    assert_eq!((parsed.threshold, parsed.members.len()), (threshold, given.members.len()));
    assert!((1..=parsed.members.len()).contains(&threshold.into()));
    for member in &parsed.members {
        assert_eq!(given.members.iter().filter(|it| it.did.trim() == member.did).count(), 1);
    }
}

fn check_argument(text: &str) {
    let answers = device::answers(&[text.to_owned()], |it| Ok::<_, ()>(it.to_vec()));
    for bytes in answers.expect("an invalid answer is skipped") {
        assert_eq!(device::to_text(&bytes), text.replace(char::is_whitespace, ""));
    }
    if let Ok(key) = device::hex_key("key", text) {
        assert!(hex::encode(key).eq_ignore_ascii_case(text.trim()));
    }
    let (path, root) = text.split_once(',').map_or((text, None), |(path, it)| (path, Some(it)));
    for (scheme, root_length) in [(Scheme::Ed25519, None), (Scheme::TaprootKeyPath, Some(32))] {
        let merkle_root = root.map(Vec::from);
        let item = Item { scheme, preimage: Vec::new(), path: path.into(), merkle_root };
        let root_fits = root.is_none() || root.map(str::len) == root_length;
        assert_eq!(device::parse_item(item).is_ok(), root_fits && device::path(path).is_ok());
    }
}
