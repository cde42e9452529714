//! A model of an exchange's backend, which credits deposits as the manual says.

use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use quorate_client::books::RowKind;
use quorate_testkit::http::{HttpStub, response};
use serde_json::Value;

use super::expected::{ExpectedBooks, VerifiedRows, amount};
use crate::{
    verbs::{ok, quorate},
    watched::Watched,
};

/// An address, an asset and an amount.
type Credit = (String, String, i128);

#[derive(Default)]
pub(super) struct Backend {
    /// By `movement_id` or row id.
    credits: BTreeMap<String, Credit>,
    /// The ids of all deposits from contracts that it has ever read.
    from_contracts: BTreeSet<String>,
    cursor: Option<String>,
}

impl Backend {
    fn credit(&mut self, id: &str, credit: &Credit) {
        let first = self.credits.entry(id.to_owned()).or_insert_with(|| credit.clone());
        assert_eq!(first, credit, "two deposits have the id {id}");
    }

    /// Credits the rows after its cursor. Returns whether the book has forked.
    pub(super) async fn take_rows(&mut self, watcher: &Watched) -> bool {
        let mut read = VerifiedRows::read(&watcher.into(), self.cursor.as_deref()).await;
        let has_forked = read.is_rewound || read.is_page_missing;
        if read.is_page_missing {
            // The operator's steps after a lost page.
            self.credits.retain(|id, _| !self.from_contracts.contains(id));
            read = VerifiedRows::read(&watcher.into(), None).await;
        }
        for row in read.rows.iter().filter(|row| row.is_creditable()) {
            self.credit(&row.id, &(row.address.clone(), row.asset.clone(), amount(row)));
            self.from_contracts.extend(row.block_hash.is_some().then(|| row.id.clone()));
        }
        self.cursor = read.cursor;
        has_forked
    }

    pub(super) fn take_webhooks(&mut self, webhooks: &WebhookReceiver) {
        for data in [webhooks.of("deposit.confirmed"), webhooks.of("deposit.found")].concat() {
            let text = |field: &str| data[field].as_str().expect("text").to_owned();
            let amount = text("amount").parse().expect("an amount");
            self.credit(&text("movement_id"), &(text("address"), text("asset"), amount));
        }
    }

    /// Returns the number of credits that it has reversed, and whose ids have not returned.
    pub(super) fn reversed_credits(&self) -> usize {
        self.from_contracts.iter().filter(|id| !self.credits.contains_key(*id)).count()
    }

    /// Returns its credits and the expected ones, in the same order.
    pub(super) fn compare(&self, expected: &ExpectedBooks) -> [Vec<Credit>; 2] {
        let deposits = expected.rows.iter().filter(|row| row.kind == RowKind::Deposit);
        let deposits = deposits.map(|row| (row.address.clone(), row.asset.clone(), row.amount));
        [Vec::from_iter(self.credits.values().cloned()), Vec::from_iter(deposits)].map(
            |mut list| {
                list.sort();
                list
            },
        )
    }
}

/// An HTTP server that keeps the webhooks that it receives.
#[derive(Clone)]
pub(super) struct WebhookReceiver {
    /// The watcher's table for it.
    pub(super) sink: String,
    events: Arc<Mutex<Vec<Value>>>,
}

impl WebhookReceiver {
    pub(super) async fn start(watcher: &Watched) -> Self {
        ok(&quorate(
            watcher.process.dir(),
            &["audit", "sink", "keygen", "--out", "backend.key", "--json"],
        ));
        let stub = HttpStub::bind().await;
        let sink = format!(
            "[sink.backend]\nkind = \"webhook\"\nformat = \"payments\"\nurl = \"http://{}\"\n\
             key = \"backend.key\"\nendpoint_id = \"shop\"\n",
            stub.address
        );
        let receiver = Self { sink, events: Arc::default() };
        let shared = receiver.clone();
        stub.serve(move |request| {
            let event = serde_json::from_str(&request.body).expect("JSON");
            shared.events.lock().push(event);
            async { Some(response(204, "", b"")) }
        });
        receiver
    }

    /// Returns the data of the events of one type.
    pub(super) fn of(&self, event_type: &str) -> Vec<Value> {
        let events = self.events.lock();
        events.iter().filter(|it| it["type"] == event_type).map(|it| it["data"].clone()).collect()
    }
}
