//! An outage of another service delays signing and recoveries, but never a veto.

use std::time::Duration;

use jiff::Timestamp;
use quorate_core::id::Purpose;
use quorate_core::party::remote::ServerRefusal;
use serde_json::Value;
use tokio::time::timeout;

use crate::device::{Device, refusal};
use crate::http::get;
use crate::program::Installation;
use crate::services::DISCOVERY;

fn pending_recovery(installation: &Installation, device: &Device) -> Value {
    installation.succeeds(&format!("show {}", device.name))["wallets"][0]["recovery"].take()
}

#[tokio::test]
async fn a_veto_with_a_token_passes_a_new_server_whose_services_all_hang() {
    let installation = Installation::new().await;
    let (services, server) = (&installation.services, installation.run());
    let (device, wallet) = Device::with_wallet(&installation, &server, Purpose::Ed25519).await;
    device.start_recovery_elsewhere(&server, &wallet).await.unwrap();
    server.stop().await;
    assert_eq!(pending_recovery(&installation, &device)["replaces_device"], true);

    services.state().hanging = vec![DISCOVERY, "/keys", "/events", "/hook"];
    installation.configure(&format!(
        "[hook]\nurl = \"{}/hook\"\nexit_keys = true\n[metrics]\nlisten = \"127.0.0.1:0\"",
        services.url
    ));
    let server = installation.run();
    let mut party = device.party(&server).await;
    Box::pin(party.veto_recovery(&device.name)).await.unwrap();

    // A veto that had waited for any of these calls would have seen it fail.
    let metrics = get(&format!("{}/metrics", server.metrics_url), "").await.text;
    for target in ["issuer", "events", "hook"] {
        let line = format!("quorate_wallet_server_call_failures_total{{target=\"{target}\"}} 0");
        assert!(metrics.contains(&line), "{metrics}");
    }
    assert!(metrics.contains("quorate_wallet_server_issuer_keys 0"), "{metrics}");
    assert_eq!(get(&format!("{}/health", server.metrics_url), "").await.status, 200);
    assert_eq!(pending_recovery(&installation, &device), Value::Null);

    drop(party);
    assert!(timeout(Duration::from_millis(300), device.pay(&server, "1", 1)).await.is_err());
}

#[tokio::test]
#[ignore = "slow: waits for two fetches of the provider's keys"]
async fn a_failed_provider_gives_503_until_it_returns() {
    let installation = Installation::new().await;
    let services = &installation.services;
    services.state().failing = vec!["/keys"];
    let server = installation.run();
    let (account, token) = (format!("{}/v1/account", server.url), services.token("alice"));

    assert_eq!(get(&account, &token).await.status, 503);
    services.state().failing.clear();
    assert_eq!(get(&account, &token).await.status, 200);

    // Cached keys outlast a later outage, and an unknown key is not mistaken for a bad login.
    services.state().failing = vec!["/keys"];
    let unknown = crate::services::signed_token(2, &services.claims("alice"));
    assert_eq!(get(&account, &unknown).await.status, 503);
    assert_eq!(get(&account, &token).await.status, 200);
}

#[tokio::test]
async fn a_recovery_starts_only_after_its_notification_is_delivered() {
    let installation = Installation::new().await;
    let (services, server) = (&installation.services, installation.run());
    let (device, wallet) = Device::with_wallet(&installation, &server, Purpose::Ed25519).await;

    services.state().failing = vec!["/events"];
    assert!(device.start_recovery_elsewhere(&server, &wallet).await.is_err());
    services.received("recovery.requested", 1).await;
    assert_eq!(pending_recovery(&installation, &device), Value::Null);

    services.state().failing.clear();
    device.start_recovery_elsewhere(&server, &wallet).await.unwrap();
    let notified = services.received("recovery.requested", 2).await[1].json()["data"].take();
    let stored = pending_recovery(&installation, &device);
    assert_eq!([&notified["name"], &notified["subject"]], [device.name.as_str(), "alice"]);
    assert_eq!(notified["recovery"]["device"], stored["device"]);

    // The delay starts after the notification, so the owner is never promised too much time.
    let ready_at = |it: &Value| it["ready_at"].as_str().unwrap().parse::<Timestamp>().unwrap();
    assert!(ready_at(&notified["recovery"]) <= ready_at(&stored));
    assert!(ready_at(&stored).duration_since(Timestamp::now()).as_hours() >= 47);
}

#[tokio::test]
#[ignore = "slow: uses up a rate"]
async fn used_up_rates_stop_everything_but_a_veto() {
    let installation = Installation::new().await;
    installation.configure("[rate]\nconnections_per_minute = 1\nunknown_devices_per_hour = 8");
    let server = installation.run();
    let (device, wallet) = Device::with_wallet(&installation, &server, Purpose::Ed25519).await;
    device.pay(&server, "1", 1).await.unwrap();
    assert_eq!(refusal(device.pay(&server, "2", 1).await), ServerRefusal::RateLimited);
    device.start_recovery_elsewhere(&server, &wallet).await.unwrap();

    let intruder = Device::new(&device.name, &device.token);
    for _ in 0..8 {
        assert!(intruder.create(&server, Purpose::Ed25519).await.is_err());
    }
    let limited = intruder.create(&server, Purpose::Ed25519).await;
    assert_eq!(refusal(limited), ServerRefusal::RateLimited);

    Box::pin(device.party(&server).await.veto_recovery(&device.name)).await.unwrap();
    assert_eq!(pending_recovery(&installation, &device), Value::Null);
}
