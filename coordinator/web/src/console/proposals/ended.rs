//! Puts into words how proposals have ended.

use askama::Template;
use quorate_coordinator_engine::ending::{Cause, Ended, Topic};

use super::title;
use crate::{
    console::{
        display::{Mark, Time, Tone},
        text::Text,
        visit::Visit,
    },
    http::Problem,
};

/// Maximum ended proposals in a list. The others keep their pages.
const MAX_LISTED: usize = 32;

pub(in crate::console) struct EndedView {
    pub(in crate::console) id: String,
    pub(in crate::console) title: String,
    pub(in crate::console) author: String,
    pub(in crate::console) state: Mark,
    pub(in crate::console) cause: String,
    pub(in crate::console) time: Time,
}

impl EndedView {
    pub(in crate::console) fn new(visit: &Visit, ended: &Ended) -> Self {
        let t = visit.guest.t;
        let (tone, state, cause) = match &ended.cause {
            Cause::Discarded { by } => {
                (Tone::Calm, "ended.discarded", t.one("ended.discarded_by", by))
            }
            Cause::Expired => (Tone::Calm, "ended.expired", t.say("ended.expired_why").to_owned()),
            Cause::Removed => (Tone::Calm, "ended.lapsed", t.say("ended.removed").to_owned()),
            Cause::Signed => (Tone::Info, "quorum.signed", t.say("ended.signed").to_owned()),
            Cause::Superseded { version } => {
                (Tone::Calm, "ended.lapsed", t.one("ended.superseded", version))
            }
            Cause::TookEffect => {
                (Tone::Good, "quorum.signed", t.say("ended.took_effect").to_owned())
            }
            Cause::TooLate { version } => {
                (Tone::Bad, "ended.too_late", t.one("ended.too_late_why", version))
            }
            Cause::Withdrawing => {
                (Tone::Wait, "ended.withdrawing", t.say("ended.withdrawing_why").to_owned())
            }
            Cause::Withdrawn { by } => {
                (Tone::Calm, "ended.withdrawn", t.one("ended.withdrawn_by", t.list(by)))
            }
        };
        Self {
            id: hex::encode(ended.id),
            title: title(visit, &ended.topic),
            author: ended
                .author
                .as_ref()
                .map(|name| t.one("proposal.by", name))
                .unwrap_or_default(),
            state: tone.says(t.say(state)),
            cause,
            time: Time::at(ended.at_ms),
        }
    }
}

/// The proposals that have recently ended without taking effect.
#[derive(Template)]
#[template(path = "ended.html")]
pub(in crate::console) struct EndedList {
    t: Text,
    rows: Vec<EndedView>,
    /// The outcomes of withdrawals that concern the newest version. A withdrawal has the number of
    /// the version that it replaces, so the number alone does not say which of them is in force.
    pub(in crate::console) withdrawals: Vec<EndedView>,
}

impl EndedList {
    pub(in crate::console) async fn load(
        visit: &Visit,
        is_wanted: fn(&Topic) -> bool,
    ) -> Result<Self, Problem> {
        // A suspended passkey may read only the proposals in whose quorum it counts.
        let mut all =
            if visit.me.suspended { Vec::new() } else { visit.calls.ended_proposals().await? };
        all.retain(|ended| is_wanted(&ended.topic));
        all.truncate(MAX_LISTED);

        let in_force = visit.document().version();
        let is_current = |ended: &&Ended| matches!(ended.topic, Topic::Version(number) | Topic::Withdrawal(number) if number >= in_force);
        let view = |ended: &Ended| EndedView::new(visit, ended);
        Ok(Self {
            t: visit.guest.t,
            rows: all.iter().map(view).collect(),
            withdrawals: all.iter().filter(is_current).map(view).collect(),
        })
    }
}
