//! Stopping everything or one credential, and going on.

use std::sync::Arc;

use askama::Template;
use policy::{document::Document, statement::MACHINE_CREDENTIAL};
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
    suspended: bool,
    groups: String,
    clause: String,
    credentials: Vec<String>,
}

/// Those that count, as `holder/credential`.
fn credentials(document: &Document) -> Vec<String> {
    let people = document.people().values().flat_map(|person| {
        person
            .credentials
            .keys()
            .map(|id| (person.id.as_str(), id.as_str()))
    });
    let machines = document
        .machines()
        .keys()
        .map(|id| (id.as_str(), MACHINE_CREDENTIAL));
    let counting = people
        .chain(machines)
        .filter(|(holder, id)| document.credential(holder, id).is_some());
    let defenders = document.active_defenders();
    counting
        .chain(defenders.map(|id| (id, MACHINE_CREDENTIAL)))
        .map(|(holder, id)| format!("{holder}/{id}"))
        .collect()
}

pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let (t, authority) = (visit.guest.t, visit.document().authority());
    let page = Page {
        t,
        state: visit.engine().freeze_state(),
        lifting: quorum::lifting(&visit).await?,
        suspended: visit.me.suspended,
        may_freeze: !visit.me.suspended && authority.freeze.iter().any(|group| visit.is_in(group)),
        credentials: credentials(visit.document()),
        groups: t.list(&authority.freeze),
        clause: words::clause(t, &authority.unfreeze),
    };
    visit.show("", t.say("frame.freeze"), &page).await
}
