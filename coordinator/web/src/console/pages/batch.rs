//! The page on which several requests are reviewed and then approved with one passkey prompt.

use std::sync::Arc;

use askama::Template;
use futures_util::future::try_join_all;
use quorate_coordinator_store::state::State;
use quorate_proto::states::{Stateful as _, TransferState};

use super::{inbox::Item, recipient_warnings, request::Context, review::Review};
use crate::{
    console::{
        approvals,
        display::{self, Time},
        rejection::MAX_REASON,
        text::Text,
        transfer_status,
        visit::{Outcome, Visit},
    },
    http::Problem,
};

#[derive(Template)]
#[template(path = "batch.html")]
struct Page {
    t: Text,
    /// The requests that the button approves.
    reviews: Vec<(Review, Context)>,
    totals: Vec<String>,
    /// The selected requests that are left out, or that do not wait for this approval.
    items: Vec<Item>,
}

/// The address names the requests, so that one that arrives during the review is not approved. It
/// also names those that the reviewer has left out, so that a reload does not bring them back.
pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let t = visit.guest.t;
    let calls = &visit.calls;
    let query = form_urlencoded::parse(visit.guest.uri.query().unwrap_or_default().as_bytes());
    let ids_in = |field: &str| {
        let values = query.filter(|(name, _)| name == field).map(|(_, id)| id.into_owned());
        approvals::request_ids(field, &Vec::from_iter(values))
    };
    let ids = ids_in("id")?;
    let left_out = ids_in("except")?;

    let load = |id| {
        let visit = &*visit;
        async move {
            let record = visit.calls.record(id).await?;
            let review = Review::load(visit, &record).await?;
            Ok::<_, Problem>((record, review))
        }
    };
    let loaded = try_join_all(ids.iter().copied().map(load)).await?;
    let transfers = calls.transfers_by_id(ids).await?;

    let mut records = Vec::new();
    let mut reviews = Vec::new();
    let mut items = Vec::new();
    for (record, review) in loaded {
        let waits = record.state == State::Announced;
        // A retry can pay twice, so it needs its own page and prompt.
        let is_eligible = review.signed_summary.allows_approval && review.retry().is_none();
        if waits && is_eligible && visit.is_asked(&record.status) && !left_out.contains(&record.id)
        {
            records.push(record);
            reviews.push(review);
            continue;
        }

        let mut item = Item::of_request(t, &record, &review.summary, review.payment.as_ref());
        let transfer = transfers.get(&record.id);
        if !waits || transfer.is_some_and(|transfer| !transfer.is(TransferState::Waiting)) {
            item.state = transfer_status::mark(t, record.state, transfer);
            item.expires_ms = None;
        }
        items.push(item);
    }

    recipient_warnings::add_to(&visit, &mut reviews).await;
    let totals = display::totals(
        visit.document(),
        reviews.iter().filter_map(|review| review.payment.as_ref()),
    );

    let mut contexts = Vec::new();
    for (record, review) in records.iter().zip(&reviews) {
        contexts.push(Context::load(&visit, record, review).await?);
    }
    let mut reviews = Vec::from_iter(reviews.into_iter().zip(contexts));
    // The button is always in view, so a warning further down could be approved unseen.
    reviews.sort_by_key(|(review, _)| review.warnings.is_empty());

    visit.show("inbox", t.say("batch.title"), &Page { t, reviews, totals, items }).await
}
