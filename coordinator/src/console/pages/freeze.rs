//! Stopping everything, and going on.

use std::sync::Arc;

use askama::Template;
use proto::v1;

use crate::console::{
    quorum::{self, Quorum},
    text::Text,
    visit::{Outcome, Visit},
    words::{self, Time},
};

#[derive(Template)]
#[template(path = "freeze.html")]
struct Page {
    t: Text,
    state: v1::FreezeState,
    lifting: Option<Quorum>,
    may_freeze: bool,
    groups: String,
    clause: String,
}

pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let (t, authority) = (visit.guest.t, visit.document().authority());
    let page = Page {
        t,
        state: visit.engine().freeze_state(),
        lifting: quorum::lifting(&visit).await?,
        may_freeze: authority.freeze.iter().any(|group| visit.is_in(group)),
        groups: t.list(&authority.freeze),
        clause: words::clause(t, &authority.unfreeze),
    };
    visit.show("", t.say("frame.freeze"), &page).await
}
