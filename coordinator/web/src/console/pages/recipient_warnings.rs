//! Warnings about the recipients of the requests that an approver reviews.

use std::collections::BTreeSet;

use quorate_coordinator_engine::clock;
use quorate_coordinator_store::log;
use quorate_policy::{
    chain::Address,
    recipients::{KnownAddresses, Payee, RecipientWarning},
    text::appearance::MarkedAddress,
};

use super::review::Review;
use crate::console::{text::Text, visit::Visit};

/// A warning in the approver's language.
pub(super) struct RecipientNote {
    pub(super) title: &'static str,
    pub(super) advice: &'static str,
    /// The recipient, then the address that it resembles, each with its caption.
    pub(super) addresses: Vec<(String, MarkedAddress)>,
}

impl RecipientNote {
    fn new(t: Text, recipient: Address, warning: &RecipientWarning) -> Self {
        let recipient = recipient.to_string();
        let caption = t.say("warning.recipient").to_owned();
        let (title, advice) = match warning {
            RecipientWarning::Lookalike(_) => ("warning.lookalike", "warning.lookalike_lead"),
            RecipientWarning::ZeroAddress => ("warning.zero", "warning.zero_lead"),
            RecipientWarning::OffCurve => ("warning.off_curve", "warning.off_curve_lead"),
        };

        let addresses = if let RecipientWarning::Lookalike(known) = warning {
            let other = known.address.to_string();
            let mut other_caption = t.name("known", known.source.as_str()).to_owned();
            if !known.name.is_empty() {
                other_caption = format!("{other_caption} · {}", known.name);
            }
            vec![
                (caption, MarkedAddress::new(&recipient, &other)),
                (other_caption, MarkedAddress::new(&other, &recipient)),
            ]
        } else {
            vec![(caption, MarkedAddress::new(&recipient, &recipient))]
        };
        Self { title: t.say(title), advice: t.say(advice), addresses }
    }
}

/// Adds the warnings to reviews, with one lookup for all of them. If that fails, they can still be
/// approved, and say that their recipients were not checked.
pub(super) async fn add_to(visit: &Visit, reviews: &mut [Review]) {
    let payees = reviews.iter().flat_map(|review| &review.payees);
    let recipients = Vec::from_iter(BTreeSet::from_iter(payees.map(|payee| payee.address)));

    let found = visit.calls.known_addresses(recipients.clone()).await;
    let has_failed = found.is_err();
    let known = found.unwrap_or_else(|failure| {
        log::warn!(error = %failure.message, "failed to compare recipients with known addresses");
        let mut listed = KnownAddresses::new(&recipients);
        listed.add_policy(visit.document(), clock::now_ms());
        listed
    });

    let note = |payee: &Payee| {
        Some(RecipientNote::new(visit.guest.t, payee.address, &known.warning(*payee)?))
    };
    for review in reviews {
        review.warnings = review.payees.iter().filter_map(note).collect();
        review.is_unchecked = review.payment.is_none() || (has_failed && !review.payees.is_empty());
    }
}
