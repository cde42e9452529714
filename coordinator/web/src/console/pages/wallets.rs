//! The page that lists the wallets and the allowed recipients.

use std::sync::Arc;

use askama::Template;
use quorate_coordinator_engine::clock;
use quorate_policy::document::AddressEntry;
use quorate_proto::v1;

use crate::console::{
    display::{self, Time},
    run_blocking,
    text::Text,
    visit::{Outcome, Visit},
};

#[derive(Template)]
#[template(path = "wallets.html")]
struct Page<'a> {
    t: Text,
    wallets: Vec<v1::WalletInfo>,
    /// Each allowed recipient, with the names of its assets.
    recipients: Vec<(&'a AddressEntry, String)>,
    now_ms: u64,
}

pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let t = visit.guest.t;
    let document = visit.document();
    let asking = Arc::clone(&visit);
    let wallets = run_blocking(move || asking.calls.wallets()).await??;
    let assets = |entry: &AddressEntry| {
        t.list(entry.assets.iter().map(|asset| display::asset(document, entry.chain, *asset)))
    };
    let recipients = document.addresses().iter().map(|entry| (entry, assets(entry))).collect();
    let page = Page { t, wallets, recipients, now_ms: clock::now_ms() };
    visit.show("wallets", t.say("wallets.title"), &page).await
}
