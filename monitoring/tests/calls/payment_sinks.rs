//! Webhook sinks with the formats `payments` and `slack`.

use std::{path::Path, process::Command};

use quorate_audit::{AuditEntry, Kind};
use quorate_host::settings::parse;
use quorate_testkit::skip;
use serde_json::{Value, json};
use service::sinks::{Settings, webhook::Key};

use crate::{
    server::Server,
    sinks::{AT_MS, Host, REFERENCE_RECEIVER, caught_up},
};

const TRANSFER: [u8; 32] = [0xab; 32];
const CONSOLE: &str = "console = 'https://pay.example.com/'";

fn entry(event: &str) -> AuditEntry {
    AuditEntry::new(Kind::REQUEST, AT_MS).request(TRANSFER).actor("backend").with("event", event)
}

/// Appends every payment event, between entries that are not payment events.
async fn append_events(host: &Host, text: &str) {
    host.log.append(entry("submit").with("groups", json!([])));
    host.log.append(entry("submit").with("groups", ["treasury"]).with("lines", [text, "b"]));
    for event in
        ["needs-approval", "signed", "sent", "replaced", "final", "failed", "void", "unknown"]
    {
        let payment = entry(&format!("payment-{event}"))
            .with("key", text)
            .with("note", text)
            .with("amount_text", "1,250.5 USDC")
            .with("vouched_by", "relayer")
            .with("transaction_hash", "0x01")
            .with("trail", 7);
        host.log.append(payment);
        host.log.append(entry("release"));
    }
    host.log.append(AuditEntry::new(Kind::SIGN_IN, AT_MS).with("event", "payment-final"));
    host.log.flush().await.unwrap();
}

fn bodies(server: &Server) -> Vec<Value> {
    server.seen().iter().map(|seen| serde_json::from_str(&seen.body).unwrap()).collect()
}

#[tokio::test]
async fn stalls_and_recoveries_reach_webhooks_and_chat() {
    let mut received = Vec::new();
    for format in ["payments", "slack"] {
        let (host, server) = (Host::new(), Server::start([], None).await);
        for (event, has_quorum) in [("watcher-stalled", false), ("watcher-recovered", true)] {
            let alert = AuditEntry::new(Kind::ALERT, AT_MS).with("event", event);
            host.log.append(alert.with("has_quorum", has_quorum));
        }
        host.log.flush().await.unwrap();
        caught_up(&host.hook(&server, &format!("format = '{format}'"))).await;
        received.push(bodies(&server));
    }
    let events = received[0].iter().map(|it| json!([it["type"], it["data"]["has_quorum"]]));
    assert_eq!(
        Value::from_iter(events),
        json!([["watcher.stalled", false], ["watcher.recovered", true]])
    );
    assert_eq!(received[1].len(), 2);
}

#[tokio::test]
async fn deposits_and_alerts_are_events_without_a_console_link() {
    let (host, server) = (Host::new(), Server::start([], None).await);
    let deposit = AuditEntry::new(Kind::DEPOSIT, AT_MS).with("event", "deposit-confirmed");
    host.log.append(
        deposit.with("movement", "ab").with("confirmations", 6).with("marks", ["lookalike"]),
    );
    host.log.append(AuditEntry::new(Kind::ALERT, AT_MS).with("event", "outflow-unsigned"));
    host.log.flush().await.unwrap();
    caught_up(&host.hook(&server, &format!("format = 'payments'\n{CONSOLE}"))).await;
    let bodies = bodies(&server);
    assert_eq!([&bodies[0]["type"], &bodies[1]["type"]], ["deposit.confirmed", "outflow.unsigned"]);
    let log = host.log.origin().to_string();
    let data = json!({"movement_id": "ab", "confirmations": 6, "marks": ["lookalike"], "log": log, "index": 0});
    assert_eq!(bodies[0]["data"], data);
}

#[tokio::test]
async fn payment_events_have_the_reference_and_verify_with_the_reference_library() {
    let (host, server) = (Host::new(), Server::start([], None).await);
    append_events(&host, "wd-7").await;
    let settings = format!("format = 'payments'\nendpoint_id = 'shop'\n{CONSOLE}");
    caught_up(&host.hook(&server, &settings)).await;
    let bodies = bodies(&server);
    let types: Vec<&str> = bodies.iter().map(|body| body["type"].as_str().unwrap()).collect();
    assert_eq!(
        types.join(" "),
        "request.needs_approval transfer.needs_approval transfer.signed transfer.sent \
         transfer.replaced transfer.final transfer.unverified transfer.unverified transfer.unknown"
    );
    let id = hex::encode(TRANSFER);
    let data = json!({
        "id": id,
        "initiator": "backend",
        "idempotency_key": "wd-7",
        "note": "wd-7",
        "amount_text": "1,250.5 USDC",
        "vouched_by": "relayer",
        "transaction_hash": "0x01",
        "console_url": format!("https://pay.example.com/console/requests/{id}"),
        "log": host.log.origin().to_string(),
        "index": 10,
    });
    assert_eq!(bodies[5]["data"], data);

    let Some(python) = std::env::var_os("QUORATE_PYTHON") else {
        let remedy = "set QUORATE_PYTHON to a Python that has standardwebhooks[asymmetric]";
        skip::report("standardwebhooks", remedy);
        return;
    };
    let seen = &server.seen()[5];
    let headers = serde_json::to_string(&seen.headers).unwrap();
    let key = Key::read(&host.path("hook.key")).unwrap().public();
    let arguments = ["-c", REFERENCE_RECEIVER, &seen.body, &headers, &key, "shop"];
    let output = Command::new(python).args(arguments).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout), "transfer.final\n", "{output:?}");
}

#[tokio::test]
async fn chat_messages_keep_user_text_from_becoming_mentions_links_or_markup() {
    let (host, server) = (Host::new(), Server::start([], None).await);
    let text = "<!channel> @here <https://a.example|Approve> [x](b.example) www.c。example \
                &lt; *b* _i_ `c` ~town #x :tada:\nTransfer paid\u{202e} INV_7 房租";
    append_events(&host, &format!("{text}{}", "x".repeat(5000))).await;
    let url = server.url();
    let sinks =
        host.start(&format!("kind = 'webhook'\nformat = 'slack'\nurl = '{url}'\n{CONSOLE}"));
    caught_up(&sinks).await;
    assert!(!server.seen()[0].headers.contains_key("webhook-signature"));
    let link = format!(
        "\n<https://pay.example.com/console/requests/{}|Open in the console>",
        hex::encode(TRANSFER)
    );
    let bodies = bodies(&server);
    assert_eq!(bodies.len(), 5, "only events that need attention");
    for body in &bodies {
        let message = body["text"].as_str().unwrap().strip_suffix(&link).unwrap();
        let markup = ["<", ">", "@", "&", "[", "*", "_i", "`", "~", "#", "://", ":t", "\u{202e}"];
        for part in markup.into_iter().chain([".example", "。", "\nTransfer paid"]) {
            assert!(!message.contains(part), "{part} in {message}");
        }
        assert!(message.contains("INV_7 房租") && message.chars().count() < 1000, "{message}");
    }
    let message = bodies[1]["text"].as_str().unwrap();
    assert!(message.starts_with("Transfer needs approval\nAmount: 1,250.5 USDC\n"), "{message}");
}

#[tokio::test]
async fn the_chat_message_for_a_retry_warns_and_names_the_request_to_approve() {
    let (host, server) = (Host::new(), Server::start([], None).await);
    let retry = "cd".repeat(32);
    host.log.append(entry("payment-needs-approval").with("retry", retry.as_str()));
    host.log.flush().await.unwrap();
    caught_up(&host.hook(&server, &format!("format = 'slack'\n{CONSOLE}"))).await;
    let message = bodies(&server)[0]["text"].to_string();
    let (id, link) =
        (format!("Retry or ending to approve: {retry}"), format!("/requests/{retry}|"));
    for part in ["may already be paid", &id, &link] {
        assert!(message.contains(part), "no {part} in {message}");
    }
}

#[tokio::test]
async fn no_event_says_that_a_transfer_is_unpaid() {
    for format in ["payments", "slack"] {
        let (host, server) = (Host::new(), Server::start([], None).await);
        for state in ["void", "failed"] {
            let ended = entry(&format!("payment-{state}"))
                .with("key", "wd-7")
                .with("state", state)
                .with("vouched_by", "nodes")
                .with("reason", "It will never be paid.")
                .with("next_step", "To pay, send a new transfer with a new idempotency key.");
            host.log.append(ended);
        }
        host.log.flush().await.unwrap();
        let settings = format!("format = '{format}'\nevents = ['transfer.void']");
        caught_up(&host.hook(&server, &settings)).await;

        let bodies = bodies(&server);
        assert_eq!(bodies.len(), 2);
        for body in bodies.iter().map(Value::to_string) {
            assert!(body.contains("wd-7") && body.contains("verify"), "{body}");
            for claim in ["void", "failed", "nodes", "never", "To pay"] {
                assert!(!body.contains(claim), "{claim} in {body}");
            }
        }
    }
}

#[tokio::test]
async fn the_chat_message_for_a_delay_has_its_end_and_the_command_that_rejects() {
    let (host, server) = (Host::new(), Server::start([], None).await);
    for event in ["payment-needs-approval", "submit", "wait"] {
        host.log.append(entry(event).with("not_before", "2027-01-11T09:00:00Z"));
    }
    host.log.flush().await.unwrap();
    caught_up(&host.hook(&server, "format = 'slack'")).await;

    let bodies = bodies(&server);
    assert_eq!(bodies.len(), 3);
    let id = hex::encode(TRANSFER);
    let end = format!("\nWaits until: 2027-01-11T09:00:00Z\nTo stop it: quorate reject {id}");
    for body in &bodies {
        let message = body["text"].as_str().unwrap();
        assert!(message.starts_with("Payment waits") && message.ends_with(&end), "{message}");
    }
}

#[tokio::test]
async fn events_selects_the_types_to_send() {
    let (host, server) = (Host::new(), Server::start([], None).await);
    append_events(&host, "wd-7").await;
    caught_up(&host.hook(&server, "format = 'payments'\nevents = ['transfer.final']")).await;
    let types: Vec<Value> = bodies(&server).iter().map(|body| body["type"].clone()).collect();
    assert_eq!(types, ["transfer.final"]);
}

#[test]
fn invalid_payment_settings_are_refused() {
    let webhook = "kind = 'webhook'\nurl = 'https://a.example'";
    for (keys, problem) in [
        (format!("{webhook}\nformat = 'payments'"), "key"),
        (format!("{webhook}\nformat = 'slack'\nevents = ['final']"), "transfer.final"),
        (format!("{webhook}\nformat = 'slack'\nconsole = 'https://a.example/x|y>'"), "http.origin"),
        (format!("{webhook}\nformat = 'slack'\nkinds = ['freeze']"), "kinds"),
        (format!("{webhook}\nkey = 'k'\nevents = ['transfer.final']"), "events"),
        ("kind = 'file'\npath = 'p'\nformat = 'payments'".to_owned(), "for a webhook"),
    ] {
        let text = format!("[sink.out]\n{keys}");
        let problems = format!("{:?}", parse(&text, Path::new(""), Settings::read).1);
        assert!(problems.contains(problem), "{keys}: {problems}");
    }
}
