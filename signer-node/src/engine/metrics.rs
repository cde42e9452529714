//! The figures of a node. All but the calls are read from its state when somebody asks, under locks that are held as briefly as for a call.

pub(super) mod backups;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use quorate_policy::amount::Amount;
use quorate_policy::document::PolicyHash;
use quorate_policy::ledger::window_start;
use quorate_policy::meter::{Counted, Meter, standing};
use quorate_policy::part::Part;
use quorate_proto::v1::{FailureCode, coordinator_frame};
use quorate_service::metrics::{
    Exporter, Figure, Milliseconds, Number as _, Scrape, Tally, Timings, host, record,
};

use self::backups::Backups;
use super::Engine;
use super::sharings::place_of;
use super::sign::UNAPPROVED;
use crate::config::Config;
use crate::failure::Refusal;

const SIGN_CALLS: Figure = Figure::counter(
    "sign_calls",
    "Calls for a part of a signature or for a voucher, by this node's answer",
);
const CALL_TIME: Figure = Figure::histogram(
    "call_duration_seconds",
    "Time that this node takes for a call on the way to a signature",
);
const COORDINATORS: Figure =
    Figure::gauge("coordinators_connected", "Coordinators that this node has a link to");
const CATCHING_UP: Figure = Figure::gauge(
    "catching_up",
    "1 while this node has come out of a backup and waits for its peers",
);
const DISAGREEMENTS: Figure = Figure::gauge(
    "governance_disagreements",
    "Governance records that another node has applied and this node has not accepted",
);
const KEYS: Figure = Figure::gauge("key_shares", "Keys that this node knows, by their state here");
const RETAINED: Figure = Figure::gauge(
    "shares_retained",
    "Shares that this node keeps because the active sharing does not descend from them",
);
const REFUSED_CERTIFICATES: Figure = Figure::counter(
    "reshare_certificates_refused",
    "Reshare certificates that this node refused as a fork or for lack of proofs of possession",
);
const POOL: Figure = Figure::gauge(
    "pool_entries",
    "ECDSA signatures that are prepared, over all sets of signers with this node",
);
const RESERVE: Figure =
    Figure::gauge("disk_reserve_bytes", "With less room on its disk this node takes no new work");
const LIMIT: Figure = Figure::gauge(
    "limit_used_ratio",
    "How much of its part of a windowed limit this node has booked",
);
const BACKED_UP: Figure = Figure::gauge(
    "backup_last_success_timestamp_seconds",
    "When a backup was last written on this host",
);
const UNSAVED: Figure = Figure::gauge(
    "shares_without_backup",
    "Active shares of which no backup was written on this host",
);
const UNSAVED_SINCE: Figure = Figure::gauge(
    "shares_without_backup_since_timestamp_seconds",
    "Since when the oldest share without a backup is active",
);

const SEAL_UP: Figure =
    Figure::gauge("seal_up", "1 if the seal opened the store when it was last tried");
const SEAL_FAILURES: Figure = Figure::counter("seal_failures", "Tries of a seal that failed");

/// So many limits are reported, the fullest first: a policy may have thousands of wallets.
const LIMITS: usize = 256;

/// What `Held::word` can say.
const KEY_STATES: [&str; 6] = ["active", "lost", "left", "retired", "exported", "conflict"];

/// A call on the way to a signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Call {
    Announce,
    Vouch,
    Prepare,
    Sign,
    EcdsaOpen,
    EcdsaFinish,
}

impl Call {
    const WORDS: [(Self, &str); 6] = [
        (Self::Announce, "announce"),
        (Self::Vouch, "vouch"),
        (Self::Prepare, "prepare"),
        (Self::Sign, "sign"),
        (Self::EcdsaOpen, "ecdsa_open"),
        (Self::EcdsaFinish, "ecdsa_finish"),
    ];

    /// The call of a frame, and that it begins now.
    pub(super) fn begin(body: Option<&coordinator_frame::Body>) -> Option<(Self, Instant)> {
        use coordinator_frame::Body;
        let call = match body? {
            Body::Announce(call) if call.parts.is_empty() => Self::Announce,
            Body::Announce(_) => Self::Vouch,
            Body::Prepare(_) => Self::Prepare,
            Body::Sign(_) => Self::Sign,
            Body::EcdsaOpen(_) => Self::EcdsaOpen,
            Body::EcdsaFinish(_) => Self::EcdsaFinish,
            _ => return None,
        };
        Some((call, Instant::now()))
    }

    /// Whether a coordinator makes it only for a request that it has allowed.
    const fn follows_a_verdict(self) -> bool {
        !matches!(self, Self::Announce | Self::Prepare)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Answer {
    Given,
    /// On the wire it is `NotYet`, which is otherwise harmless.
    Unapproved,
    Refused(FailureCode),
}

/// The reason for which a reshare certificate raised an alert.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum CertificateRefusal {
    Fork,
    Unproven,
}

impl CertificateRefusal {
    /// The value of `reason` in metrics and audit entries.
    pub(super) const fn label(self) -> &'static str {
        match self {
            Self::Fork => "fork",
            Self::Unproven => "unproven",
        }
    }
}

/// What limits let through, by the policy and the summary of all records: a restriction adds limits to a policy that stays.
type Limits = ((PolicyHash, [u8; 32]), Arc<BTreeMap<Meter, Amount>>);

/// What is kept for the figures alone.
#[derive(Debug)]
pub(super) struct Figures {
    limits: Mutex<Option<Limits>>,
    timings: BTreeMap<Call, Timings>,
    answers: Tally<Answer>,
    refused_certificates: Tally<CertificateRefusal>,
}

impl Default for Figures {
    fn default() -> Self {
        Self {
            timings: Call::WORDS.map(|(call, _)| (call, Timings::default())).into(),
            answers: Tally::default(),
            refused_certificates: Tally::default(),
            limits: Mutex::default(),
        }
    }
}

impl Figures {
    pub(super) fn end_call(&self, begun: Option<(Call, Instant)>, refusal: Option<&Refusal>) {
        let Some((call, begun)) = begun else { return };
        if let Some(timings) = self.timings.get(&call) {
            timings.note(begun.elapsed());
        }
        if call.follows_a_verdict() {
            self.answers.count(match refusal {
                None => Answer::Given,
                Some(refusal) if refusal.0.message == UNAPPROVED => Answer::Unapproved,
                Some(refusal) => Answer::Refused(refusal.code()),
            });
        }
    }

    pub(super) fn count_refused_certificate(&self, reason: CertificateRefusal) {
        self.refused_certificates.count(reason);
    }

    fn report(&self, scrape: &mut Scrape) {
        for reason in [CertificateRefusal::Fork, CertificateRefusal::Unproven] {
            let count = self.refused_certificates.of(&reason);
            scrape.put(&REFUSED_CERTIFICATES, &[("reason", reason.label())], count);
        }
        for (call, word) in Call::WORDS {
            if let Some(timings) = self.timings.get(&call) {
                timings.report(scrape, &CALL_TIME, &[("call", word)]);
            }
        }
        for (answer, word) in [(Answer::Given, "ok"), (Answer::Unapproved, "unapproved")] {
            scrape.put(&SIGN_CALLS, &[("result", word)], self.answers.of(&answer));
        }
        for code in (1..).map_while(|number| FailureCode::try_from(number).ok()) {
            let word = code.as_str_name().trim_start_matches("FAILURE_CODE_");
            let count = self.answers.of(&Answer::Refused(code));
            scrape.put(&SIGN_CALLS, &[("result", &word.to_lowercase())], count);
        }
    }
}

impl Engine {
    /// Gives the figures out until it is dropped.
    pub(crate) async fn export_metrics(&self, exporter: Exporter, config: &Config) -> Infallible {
        let (engine, config) = (self.clone(), config.clone());
        let cluster = self.0.who.cluster.cluster_id.to_string();
        let party = format!("node-{}", config.index);
        let fill = move |scrape: &mut Scrape| engine.report(&config, scrape);
        exporter.run(cluster, party, Box::new(fill)).await
    }

    fn report(&self, config: &Config, scrape: &mut Scrape) {
        host::resources(scrape, &config.store);
        host::certificate(scrape, "cert", &config.tls.cert);
        host::certificate(scrape, "ca", &config.tls.ca);
        host::revocation_list(scrape, &config.tls.crl);
        scrape.put(&RESERVE, &[], self.0.limits.free_bytes);
        scrape.put(&COORDINATORS, &[], self.links_up().len());
        self.0.figures.report(scrape);
        self.0.store.writes().report(scrape);
        self.report_decisions(scrape);
        self.report_peers(scrape);
        self.report_shares(scrape, &Backups::read(&config.store));
        self.report_limits(scrape);
        self.report_seals(scrape);
    }

    fn report_seals(&self, scrape: &mut Scrape) {
        for seal in self.seals().health() {
            let Some(is_up) = seal.is_up else { continue };
            scrape.put(&SEAL_UP, &[("seal", &seal.name), ("kind", seal.kind)], is_up);
            for cause in quorate_keystore::Cause::ALL.iter().map(|cause| cause.word()) {
                let count = seal.failures.get(cause).copied().unwrap_or_default();
                scrape.put(&SEAL_FAILURES, &[("seal", &seal.name), ("cause", cause)], count);
            }
        }
    }

    fn report_decisions(&self, scrape: &mut Scrape) {
        let mut state = self.state();
        let now = self.now(&mut state);
        host::clock(scrape, now.is_ok());
        if let Ok(now) = now {
            let policies = &state.policies;
            let (policy, suspended) = (policies.policy_state(now), policies.suspended(now));
            host::decisions(scrape, &policy, policies.frozen(now), suspended.len());
            let book = policies.shared();
            let count = state.heard.disagreements(&book, &now.into());
            scrape.put(&DISAGREEMENTS, &[], count);
        }
    }

    fn report_peers(&self, scrape: &mut Scrape) {
        let who = &self.0.who;
        let nodes: Vec<u16> = who.cluster.nodes.iter().map(|node| node.index).collect();
        for node in &nodes {
            host::conviction(scrape, *node, self.0.evidence.against(*node) > 0);
        }
        record::report(scrape, self.recorder(), &nodes);
        let pairs = self.pairs().states(who);
        host::disputes(scrape, who.index.get(), &nodes, &pairs);
        let pools = self.pool_states();
        let entries = pools.iter().map(|pool| u64::from(pool.entries));
        scrape.put(&POOL, &[], entries.sum::<u64>());
    }

    fn report_shares(&self, scrape: &mut Scrape, backups: &Backups) {
        let (states, mut unsaved) = (Tally::default(), Vec::new());
        {
            let state = self.state();
            scrape.put(&CATCHING_UP, &[], !Self::open_challenge(&state).is_empty());
            let retained = state.sharings.values().map(|held| held.lineage.retained().len());
            scrape.put(&RETAINED, &[], retained.sum::<usize>());
            for (key, held) in &state.sharings {
                let word = held.word(&self.0.who.node);
                states.count(word);
                if word == "active" && !backups.has(key, place_of(held.lineage.active())) {
                    unsaved.push(held.since_ms);
                }
            }
        }
        for word in KEY_STATES {
            scrape.put(&KEYS, &[("state", word)], states.of(&word));
        }
        scrape.put(&UNSAVED, &[], unsaved.len());
        if let Some(since_ms) = unsaved.into_iter().min() {
            scrape.put(&UNSAVED_SINCE, &[], Milliseconds(since_ms));
        }
        if let Some(last_ms) = backups.last_ms() {
            scrape.put(&BACKED_UP, &[], Milliseconds(last_ms));
        }
    }

    fn report_limits(&self, scrape: &mut Scrape) {
        let Some(limits) = self.standing_limits() else {
            return;
        };
        let mut used = Vec::new();
        for (meter, limit) in limits.iter() {
            if let Some(thousandths) = self.used(meter, *limit) {
                used.push((thousandths, meter));
            }
            // Calls that wait for the lock come first.
            std::thread::yield_now();
        }
        used.sort_by_key(|(thousandths, _)| Reverse(*thousandths));
        for (thousandths, meter) in used.iter().take(LIMITS) {
            let window = meter.window().to_string();
            let counted = match meter.counted() {
                Counted::Amounts => "amounts",
                Counted::Requests => "requests",
            };
            let labels =
                [("scope", meter.scope()), ("window", window.as_str()), ("counted", counted)];
            scrape.put(&LIMIT, &labels, thousandths.value() / 1000.0);
        }
    }

    /// Those of the policy in force. They are worked out once for each policy, and not under the lock of the state.
    fn standing_limits(&self) -> Option<Arc<BTreeMap<Meter, Amount>>> {
        let known = self.0.figures.limits.lock();
        let mut known = known.unwrap_or_else(PoisonError::into_inner);
        let (name, document) = {
            let mut state = self.state();
            let now = self.now(&mut state).ok()?;
            let active = state.policies.active(&now).ok()?;
            let name = (*active.hash(), state.policies.book().summary());
            if let Some((_, limits)) = known.as_ref().filter(|(of, _)| *of == name) {
                return Some(Arc::clone(limits));
            }
            (name, active.document().clone())
        };
        let limits = Arc::new(standing(&document));
        *known = Some((name, Arc::clone(&limits)));
        Some(limits)
    }

    /// Thousandths of this node's part of a limit. `None` where it has no part, or does not know all of the window.
    fn used(&self, meter: &Meter, limit: Amount) -> Option<u64> {
        let mut state = self.state();
        let now = self.now(&mut state).ok()?;
        let since_ms = now.witnessed(window_start(now.wall_ms, meter.window()));
        let keepers = &state.keepers;
        let kept_ms = keepers.since(self.0.who.index.get(), now.witnessed_ms)?;
        let part = Part::of(limit, keepers.most(since_ms, now.witnessed_ms));
        let is_known = since_ms >= kept_ms.max(state.ledger.blind_ms());
        (is_known && !part.is_zero())
            .then(|| state.ledger.used(meter, since_ms).thousandths_of(part))
    }
}
