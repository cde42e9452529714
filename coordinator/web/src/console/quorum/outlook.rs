//! Tells an author and the signers what a change needs, and what it does to other changes.

use std::collections::BTreeSet;

use askama::Template;
use quorate_coordinator_engine::{clock, collection::Collection};
use quorate_policy::{
    document::Document,
    governance::{Change, classify},
    records::Moment,
};

use super::Quorum;
use crate::console::{
    display::{self, Fact, Time},
    text::Text,
    visit::Visit,
};

/// Maximum proposals that are named as cancelled.
const MAX_CANCELLED: usize = 32;

/// Says who must sign a change, who needs a terminal for that, and when it takes effect.
#[derive(Template)]
#[template(path = "outlook.html")]
pub(in crate::console) struct Outlook {
    t: Text,
    needs: String,
    not_before: Option<Time>,
    groups: Vec<Fact>,
    /// Says who can give the signature that is not a passkey's, while it is missing.
    missing_key: Option<String>,
    terminal_signers: Vec<String>,
    /// The people who may have to sign in a terminal, each with their command.
    commands: Vec<Fact>,
    /// Says whose signatures spare an unfreeze the longer wait.
    longer_wait: Option<String>,
}

impl Outlook {
    pub(super) fn new(t: Text, collection: &Collection, not_before_ms: u64) -> Self {
        let quorum = collection.signers.clause().into_iter().flat_map(|clause| &clause.quorum);
        let signatures = t.list(quorum.map(|asked| display::requirement(t, asked)));
        let delay = collection.delay();
        let is_dated = not_before_ms > clock::now_ms().saturating_add(delay.as_ms());
        let needs = match delay.as_ms() {
            _ if is_dated => t.one("quorum.needs_dated", signatures),
            0 => t.one("quorum.needs", signatures),
            _ => t.fill("quorum.needs_delay", &[&signatures, &display::period(t, delay)]),
        };

        let groups = collection.progress().into_iter().map(|need| {
            let progress = t.fill("quorum.progress", &[&need.have, &need.min, &need.group]);
            Fact::new(progress, display::candidates(t, &need.candidates))
        });

        let key_holders = collection.missing_key_signers();
        let terminal_signers = collection.terminal_signers();
        let with_command: BTreeSet<_> =
            key_holders.iter().flatten().chain(&terminal_signers).collect();
        // A name has no character that a shell interprets, but it may begin with a hyphen.
        let id = hex::encode(collection.id);
        let command = |name| Fact::new(name, format!("quorate proposal sign {id} --person={name}"));
        let commands = with_command.into_iter().map(command).collect();

        let freezers = collection.overruled_freezers();
        Self {
            t,
            needs,
            not_before: is_dated.then(|| Time::at(not_before_ms)),
            groups: groups.collect(),
            missing_key: key_holders.map(|holders| {
                format!("{} {}", t.say("quorum.needs_key"), display::candidates(t, &holders))
            }),
            terminal_signers,
            commands,
            longer_wait: (!freezers.is_empty())
                .then(|| t.one("quorum.longer_wait", t.list(&freezers))),
        }
    }

    /// Describes a version that is not proposed yet, and so has no commands. Compares policies,
    /// which is slow.
    pub(in crate::console) fn of_draft(visit: &Visit, new: &Document) -> Self {
        let loosens = classify(visit.document(), new).change == Change::Loosen;
        let draft = Collection::of_draft(&visit.policy, loosens);
        Self { commands: Vec::new(), ..Self::new(visit.guest.t, &draft, new.not_before_ms()) }
    }
}

/// Lists what a policy version cancels, apart from a pending version.
#[derive(Template)]
#[template(path = "cancels.html")]
pub(in crate::console) struct Cancels {
    t: Text,
    lines: Vec<String>,
    /// The title and the id of each other proposal.
    proposals: Vec<Fact>,
}

impl Cancels {
    /// `open` are the other changes that collect signatures.
    pub(in crate::console) fn new(visit: &Visit, new: &Document, open: &[Quorum]) -> Self {
        let t = visit.guest.t;
        let others = open.iter().filter_map(|quorum| {
            let title =
                t.fill("proposal.of", &[&quorum.title, &quorum.collection.proposal()?.author]);
            Some(Fact::new(title, &quorum.subject))
        });
        let mut proposals: Vec<Fact> = others.collect();

        let now = Moment::of_wall(clock::now_ms());
        let additions = visit.calls.governance_records().additions_vetoed_by(new, &now).len();
        let counts = [
            ("proposal.cancels_additions", additions),
            ("proposal.cancels_approvals", visit.calls.approved_requests()),
            ("proposal.cancels_proposals", proposals.len()),
        ];
        let cancelled = counts.into_iter().filter(|(_, count)| *count > 0);
        let lines = cancelled.map(|(key, count)| t.count(key, count)).collect();

        proposals.truncate(MAX_CANCELLED);
        Self { t, lines, proposals }
    }
}
