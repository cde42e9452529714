use std::assert_matches;
use std::time::Duration;

use quorate_http::{CallError, Caller, MAX_ANSWER, Target, large::caller_with_limit};

use crate::server::{Action, Server, certify, status};

const LONG_TIMEOUT: Duration = Duration::from_secs(60);

fn caller(server: &Server, timeout: Duration) -> Caller {
    Caller::new(Target::new(&server.url(), None).unwrap(), timeout).unwrap()
}

async fn error_of(act: Action, timeout: Duration) -> CallError {
    let server = Server::start([act], None).await;
    let caller = caller(&server, timeout);
    caller.post(&[], b"{}".to_vec()).await.unwrap_err()
}

#[tokio::test]
async fn a_redirect_is_an_answer_and_is_not_followed() {
    let elsewhere = Server::start([], None).await;
    let location = format!("location: {}\r\nretry-after: 7\r\n", elsewhere.url());
    let server = Server::start([status(307, &location)], None).await;
    let caller = caller(&server, LONG_TIMEOUT);
    let answer = caller.post(&[("x-a", "b")], b"{}".to_vec()).await.unwrap();
    assert_eq!((answer.status, answer.body.as_slice()), (307, &b"ok"[..]));
    assert_eq!(answer.retry_after, Some(Duration::from_secs(7)));
    assert!(elsewhere.seen().is_empty());
    let seen = &server.seen()[0];
    assert_eq!(seen.line, "POST /in HTTP/1.1\r\n");
    assert_eq!(seen.headers["host"], format!("127.0.0.1:{}", server.port));
    assert_eq!(seen.headers["x-a"], "b");
    let smuggled = caller.post(&[("x-a", "b\r\nx-c: d")], Vec::new()).await;
    assert_matches!(smuggled, Err(CallError::Header(_)));
}

#[tokio::test]
async fn exceeding_a_custom_limit_does_not_report_the_default_limit() {
    let server = Server::start([status(200, "")], None).await;
    let target = Target::new(&server.url(), None).unwrap();
    let caller = caller_with_limit(target, LONG_TIMEOUT, 1).unwrap();

    let error = caller.post(&[], b"{}".to_vec()).await.unwrap_err();
    assert_matches!(error, CallError::TooLarge);
    assert!(!error.to_string().contains(&MAX_ANSWER.to_string()), "{error}");
}

#[tokio::test]
async fn answers_are_bounded_in_time_and_size() {
    for act in [Action::Silence, Action::Drip] {
        let error = error_of(act, Duration::from_millis(200)).await;
        assert_matches!(error, CallError::TimedOut(_));
    }
    let long = "x".repeat(MAX_ANSWER + 1);
    let error = error_of(Action::Send(format!("HTTP/1.1 200 X\r\n\r\n{long}")), LONG_TIMEOUT).await;
    assert_matches!(error, CallError::TooLarge);
    for act in [
        Action::Send(format!("HTTP/1.1 200 X\r\nx: {long}{long}")),
        Action::Send("\0\u{1}garbage\r\n\r\n".to_owned()),
        Action::HangUp(String::new()),
        Action::HangUp("HTTP/1.1 200 X\r\ncontent-length: 9\r\n\r\nhalf".to_owned()),
    ] {
        let error = error_of(act, LONG_TIMEOUT).await;
        assert_matches!(error, CallError::Broken(_));
    }
}

#[tokio::test]
async fn dead_idle_connection_is_retried() {
    let server = Server::start([status(200, ""), Action::HangUp(String::new())], None).await;
    let caller = caller(&server, LONG_TIMEOUT);
    for _ in 0..2 {
        assert_eq!(caller.post(&[], b"{}".to_vec()).await.unwrap().status, 200);
    }
}

#[tokio::test]
async fn only_the_configured_ca_and_host_name_are_trusted() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start([], Some(certify(folder.path(), "right"))).await;
    certify(folder.path(), "other");
    let post = async |host: &str, ca: &str| {
        let url = format!("https://{host}:{}/", server.port);
        let target = Target::new(&url, Some(&folder.path().join(ca))).unwrap();
        let caller = Caller::new(target, LONG_TIMEOUT).unwrap();
        caller.post(&[], b"{}".to_vec()).await
    };
    for (host, ca) in [("localhost", "other.pem"), ("127.0.0.1", "right.pem")] {
        assert_matches!(post(host, ca).await, Err(CallError::Tls(_)));
    }
    assert!(server.seen().is_empty());
    assert_eq!(post("localhost", "right.pem").await.unwrap().status, 200);
}
