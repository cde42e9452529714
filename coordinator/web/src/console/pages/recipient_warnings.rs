//! Warnings about the recipients of a payment, for its sender and its approvers.

use std::collections::BTreeSet;

use quorate_coordinator_engine::clock;
use quorate_policy::{
    chain::Address,
    recipients::{KnownAddresses, Payee, RecipientWarning},
    text::appearance::MarkedAddress,
};

use super::review::Review;
use crate::console::{text::Text, visit::Visit};

/// A warning in the reader's language.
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

/// The known addresses that equal or resemble some payees.
pub(super) struct RecipientCheck {
    known: KnownAddresses,
    /// Whether the lookup has failed, so that only the policy's addresses are compared.
    pub(super) is_partial: bool,
}

impl RecipientCheck {
    /// Makes one lookup for all payees.
    pub(super) async fn load(visit: &Visit, payees: impl IntoIterator<Item = Payee>) -> Self {
        let addresses = BTreeSet::from_iter(payees.into_iter().map(|payee| payee.address));
        let recipients = Vec::from_iter(addresses);

        let found = visit.calls.known_addresses(recipients.clone()).await;
        let is_partial = found.is_err();
        let known = found.unwrap_or_else(|failure| {
            tracing::warn!(error = %failure.message, "failed to compare recipients with known addresses");
            let mut listed = KnownAddresses::new(&recipients);
            listed.add_policy(visit.document(), clock::now_ms());
            listed
        });
        Self { known, is_partial }
    }

    /// Returns the warnings about some of the loaded payees.
    pub(super) fn notes(&self, t: Text, payees: &BTreeSet<Payee>) -> Vec<RecipientNote> {
        let note = |payee: &Payee| {
            Some(RecipientNote::new(t, payee.address, &self.known.warning(*payee)?))
        };
        payees.iter().filter_map(note).collect()
    }
}

/// Adds the warnings to reviews. If the lookup fails, they can still be approved, and say that
/// their recipients were not checked.
pub(super) async fn add_to(visit: &Visit, reviews: &mut [Review]) {
    let payees = Vec::from_iter(reviews.iter().flat_map(|review| &review.payees).copied());
    let check = RecipientCheck::load(visit, payees).await;
    for review in reviews {
        review.warnings = check.notes(visit.guest.t, &review.payees);
        review.is_unchecked =
            review.payment.is_none() || (check.is_partial && !review.payees.is_empty());
    }
}
