//! Replies of services: the coordinator's status of a request or transfer, an OTLP receiver's
//! response, a transit engine's and a risk gate's. The first byte selects the reader.
//!
//! A transfer has its intent's id and is not void with a signed attempt, a key comes only from a
//! successful response, and errors and reasons are short.
#![no_main]

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener};
use std::sync::{LazyLock, Mutex};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use libfuzzer_sys::fuzz_target;
use prost::Message as _;
use quorate_client::{State, Status, TransferState, fuzzing::transfer_status};
use quorate_coordinator_engine::fuzzing::read_gate_answer;
use quorate_fuzz::files;
use quorate_host::settings::parse;
use quorate_keystore::{Device, Places};
use quorate_policy::{gate::MAX_REASON, intent::SignedIntent};
use quorate_proto::v1;
use quorate_service::fuzzing::check_otlp_response;
use serde_json::Value;

/// The next HTTP response of the transit engine.
static RESPONSE: Mutex<Vec<u8>> = Mutex::new(Vec::new());

/// The URL of the target's own transit engine, on the loopback interface.
static ENGINE: LazyLock<String> = LazyLock::new(|| {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    std::thread::spawn(move || {
        loop {
            // The client may close the connection before the response ends.
            let _ = respond(&listener);
        }
    });
    url
});

fn respond(listener: &TcpListener) -> io::Result<()> {
    let (mut stream, _) = listener.accept()?;
    // The client refuses a response that arrives before its request.
    stream.read_exact(&mut [0])?;
    stream.write_all(&RESPONSE.lock().expect("a lock"))?;
    stream.shutdown(Shutdown::Write)?;
    io::copy(&mut stream, &mut io::sink()).map(drop)
}

fuzz_target!(|bytes: &[u8]| {
    let Some((reader, bytes)) = bytes.split_first() else { return };
    let checks = [check_request, check_transfer, check_otlp, check_transit, check_gate];
    checks[usize::from(reader.wrapping_sub(b'0')) % checks.len()](bytes);
});

fn check_request(bytes: &[u8]) -> Option<()> {
    let wire = v1::RequestStatus::decode(bytes).ok()?;
    let status = Status::try_from(wire.clone()).ok()?;
    assert_eq!(status.id.as_bytes()[..], wire.request_id);
    assert_eq!(status.id.to_string().parse(), Ok(status.id));
    let obstacle = status.obstacle().map(|it| it.to_string());
    assert_eq!(obstacle.is_none(), wire.state() == v1::RequestState::Released);
    assert!(wire.reasons.first().is_none_or(|it| status.why().contains(&it.message)));
    Some(())
}

fn check_transfer(bytes: &[u8]) -> Option<()> {
    let mut wire = v1::TransferStatus::decode(bytes).ok()?;
    // An empty id stands for the right one, which mutations cannot find.
    if wire.transfer_id.is_empty() {
        wire.transfer_id = SignedIntent::decode(&wire.signed_intent).ok()?.digest().to_vec().into();
    }
    let status = transfer_status(wire.clone(), "c-01").ok()?;
    let signed = SignedIntent::decode(&status.signed_intent).expect("an intent");
    assert_eq!(signed.digest()[..], wire.transfer_id);
    assert_eq!((&*signed.intent().cluster_id, &signed.intent().wallet), ("c-01", &status.wallet));
    assert!(!status.is_closing_verified && !status.is_transaction_verified);
    match status.state {
        TransferState::Failed => assert!(["observers", "approvers"].contains(&&*wire.vouched_by)),
        TransferState::Void => {
            assert!(status.attempts.iter().all(|it| it.state != State::Released))
        }
        TransferState::Unknown => {}
        state => assert_eq!(state.as_str(), wire.state),
    }
    Some(())
}

/// Splits a reply into three digits of HTTP status and the body.
fn status_and_body(bytes: &[u8]) -> Option<(u16, &[u8])> {
    let (status, body) = bytes.split_at_checked(3)?;
    Some((str::from_utf8(status).ok()?.parse().ok().filter(|it| *it >= 200)?, body))
}

fn check_otlp(bytes: &[u8]) -> Option<()> {
    let (status, body) = status_and_body(bytes)?;
    match check_otlp_response(status, body) {
        Ok(()) => assert!(status < 300),
        Err(message) => assert!(message.chars().count() < 1_000, "{message}"),
    }
    Some(())
}

fn check_transit(bytes: &[u8]) -> Option<()> {
    let (status, body) = status_and_body(bytes)?;
    let head = format!("HTTP/1.1 {status} \r\ncontent-length: {}\r\n\r\n", body.len());
    *RESPONSE.lock().expect("a lock") = [head.as_bytes(), body].concat();
    let token = files::temporary(b"token");
    let settings =
        format!("[seal]\nurl = {:?}\nkey = \"k\"\ntoken_file = {:?}", *ENGINE, token.path());
    let (device, _) = parse(&settings, "".as_ref(), |tables| {
        Device::read(tables, "seal", "transit", Places::default())
    });
    match device.expect("valid settings").issue() {
        Ok(issued) => {
            let json: Value = serde_json::from_slice(body).expect("JSON");
            assert_eq!(status, 200);
            assert_eq!(json["data"]["plaintext"], BASE64_STANDARD.encode(*issued.key));
        }
        Err(error) => {
            let message = error.message;
            assert!(
                message.chars().count() < 1_000 && !message.contains(char::is_control),
                "{message:?}"
            );
        }
    }
    Some(())
}

fn check_gate(body: &[u8]) -> Option<()> {
    let said = read_gate_answer(body).ok()?;
    assert!(said.reason.len() <= MAX_REASON);
    assert!(said.reason.bytes().all(|byte| (b' '..=b'~').contains(&byte)), "{:?}", said.reason);
    // A `Value` refuses some unknown fields that the reader skips, such as huge numbers.
    let json = serde_json::from_slice::<Value>(body).ok().filter(Value::is_object)?;
    assert_eq!(json["answer"], said.answer.as_str());
    let signature = json["signature"].as_str().expect("a text");
    assert!(signature.eq_ignore_ascii_case(&hex::encode(said.signature)));
    Some(())
}
