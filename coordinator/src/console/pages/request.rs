//! The page of one request: its content, its status, and the buttons to approve or reject it.

use std::{collections::BTreeMap, sync::Arc};

use askama::Template;
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain},
    document::{Document, Scope},
    evaluate::Code,
    internal::{SummaryVersion, summary::version_of},
    ledger::ScopeKey,
    meter::{Counted, Metered},
    reading::{Labels, amount_in_words},
};
use quorate_proto::v1;

use super::{
    reading::Reading,
    versions::{self, VersionRow},
};
use crate::{
    clock,
    console::{
        display::{self, Fact, Mark, Summary, Time, Tone},
        text::Text,
        visit::{Outcome, Visit},
    },
    state::State,
    store::{Record, RequestId, search::Payment},
};

#[derive(Template)]
#[template(path = "request.html")]
struct Page<'a> {
    t: Text,
    id: RequestId,
    status: &'a v1::RequestStatus,
    summary: Summary,
    reading: Reading,
    facts: Vec<Fact>,
    state: Mark,
    why: Vec<Fact>,
    votes: Vec<Vote<'a>>,
    inherited_approvers: Option<String>,
    transaction_hash: Option<&'a str>,
    versions: Vec<VersionRow>,
    conflicts: &'a [RequestId],
    times: Vec<(&'static str, Time)>,
    limits: Vec<Limit>,
    may_approve: bool,
    may_reject: bool,
}

struct Vote<'a> {
    person: &'a str,
    decision: Mark,
    time: Time,
}

struct Limit {
    name: String,
    percent_before: usize,
    percent_after: usize,
    facts: [Fact; 3],
}

fn groups(record: &Record) -> impl Iterator<Item = &v1::GroupNeed> {
    let needs = record.status.needs.iter().filter(|_| record.state == State::Announced);
    needs.flat_map(|needs| &needs.groups)
}

/// Explains why a request is waiting, or how it ended.
fn why(t: Text, record: &Record) -> Vec<Fact> {
    let status = &record.status;
    if record.state == State::Released {
        return vec![Fact::new(
            t.one("request.signed_by", t.list(&status.signers)),
            t.say("request.broadcast"),
        )];
    }
    let missing = groups(record).map(|need| {
        Fact::new(
            t.fill("request.progress", &[&need.have, &need.min, &need.group]),
            display::candidates(t, &need.candidates),
        )
    });
    let reasons = status.reasons.iter().filter_map(|reason| {
        let is = |code: Code| reason.code == code.as_str();
        // For these codes the page already shows the details in the reader's language.
        let detail = if is(Code::Delay) || is(Code::Rejected) || is(Code::Frozen) {
            ""
        } else {
            &reason.message
        };
        // Missing approvals without named approvers are a demand of the risk gate.
        if is(Code::ApprovalsMissing) && reason.remedy.is_empty() {
            return Some(Fact::new(t.say("request.gate"), detail));
        }
        let outdated = is(Code::ApprovalIgnored)
            && !status.approvals.iter().any(|vote| is_missing(record, &vote.person));
        (!is(Code::ApprovalsMissing) && !outdated)
            .then(|| Fact::new(t.name("reason", &reason.code), detail))
    });
    let failure =
        status.failure.iter().map(|failure| Fact::new(t.say("request.failure"), &failure.message));
    missing.chain(reasons).chain(failure).collect()
}

/// Returns whether a group still lacks this person's approval.
fn is_missing(record: &Record, person: &String) -> bool {
    groups(record).any(|need| need.candidates.contains(person))
}

/// Returns each person's latest vote.
fn votes(t: Text, record: &Record) -> Vec<Vote<'_>> {
    let votes = record.status.approvals.iter().filter_map(|vote| {
        let (tone, key) = match vote.decision.as_str() {
            "approve" if is_missing(record, &vote.person) => (Tone::Calm, "request.void"),
            "approve" => (Tone::Good, "request.approved"),
            "reject" => (Tone::Bad, "request.rejected"),
            _ => return None,
        };
        Some((
            &vote.person,
            Vote {
                person: &vote.person,
                decision: tone.says(t.say(key)),
                time: Time::at(vote.issued_ms),
            },
        ))
    });
    BTreeMap::from_iter(votes).into_values().collect()
}

fn times(t: Text, record: &Record) -> Vec<(&'static str, Time)> {
    let (status, now_ms) = (&record.status, clock::now_ms());
    let mut times = Vec::new();
    if record.state.is_final() {
        times.push((t.say("request.ended"), Time::at(status.updated_ms)));
    } else {
        let (from_ms, until_ms) =
            status.needs.as_ref().map_or((0, 0), |needs| (needs.not_before_ms, needs.expires_ms));
        times.extend(
            (from_ms > now_ms).then(|| (t.say("request.not_before"), Time::until(from_ms))),
        );
        times.push((
            t.say("inbox.expires"),
            Time::until(if until_ms > 0 { until_ms } else { record.expires_ms }),
        ));
    }
    times.extend(
        (status.booked_until_ms > now_ms)
            .then(|| (t.say("request.booked"), Time::at(status.booked_until_ms))),
    );
    times
}

fn facts(t: Text, payment: &Payment) -> Vec<Fact> {
    let all = [
        ("payment.wallet", &payment.wallet),
        ("payment.initiator", &payment.initiator),
        ("payment.note", &payment.note),
        ("payment.reference", &payment.idempotency_key),
    ];
    all.into_iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(key, value)| Fact::new(t.say(key), value))
        .collect()
}

/// Maps the scope text of each limit counter that a payment can affect to its scope and asset.
fn scopes(payment: &Payment, chain: Chain) -> BTreeMap<String, (Scope, Option<Asset>)> {
    let mut all = BTreeMap::new();
    let fee = (Asset::Native, None);
    for (asset, to) in payment.transfers.iter().map(|one| (one.asset, Some(one.to))).chain([fee]) {
        all.insert(ScopeKey::Asset { chain, asset }.to_string(), (Scope::Asset, Some(asset)));
        for asset in [Some(asset), None] {
            all.extend(to.map(|to| {
                (
                    ScopeKey::Destination { chain, to, asset }.to_string(),
                    (Scope::Destination, asset),
                )
            }));
            all.extend(payment.wallet.parse().map(|wallet| {
                (ScopeKey::Wallet { wallet, asset }.to_string(), (Scope::Wallet, asset))
            }));
        }
    }
    all
}

fn limits(
    t: Text,
    document: &Document,
    payment: &Payment,
    used: &[(Metered, Amount)],
) -> Vec<Limit> {
    let Some(chain) = payment.chain else {
        return Vec::new();
    };
    let scopes = scopes(payment, chain);
    let limit = |(metered, left): &(Metered, Amount)| {
        let Metered { meter, asked, limit, .. } = metered;
        let (scope, asset) = scopes.get(meter.scope())?;
        let said = |amount| match (meter.counted(), asset) {
            (Counted::Amounts, Some(asset)) => amount_in_words(document, chain, *asset, amount),
            _ => t.count("value.payments", amount),
        };
        let percent =
            |left| (0..100).filter(|part| limit.scaled_floor(*part, 100) >= Some(left)).count();
        let after = left.saturating_sub(*asked);
        Some(Limit {
            name: t.fill(
                "value.limit_in",
                &[
                    &said(*limit),
                    &t.name("scope", scope.as_str()),
                    &display::period(t, meter.window()),
                ],
            ),
            percent_before: percent(*left),
            percent_after: percent(after),
            facts: [("request.left", *left), ("request.uses", *asked), ("request.remains", after)]
                .map(|(key, amount)| Fact::new(t.say(key), said(amount))),
        })
    };
    used.iter().filter_map(limit).collect()
}

pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let (t, calls, document) = (visit.guest.t, &visit.calls, visit.document());
    let id = RequestId::from_bytes(visit.id()?);
    let record = calls.record(id).await?;
    let (status, waits) = (&record.status, record.state == State::Announced);
    let reading = match calls.readings(id, SummaryVersion::V2).await {
        Ok(readings) if version_of(readings.lines()) == SummaryVersion::V1 => {
            let lines_v2 = calls.lines_v2(id).await?.all().to_vec();
            Reading { lines_v2, ..Reading::new(t, &readings) }
        }
        Ok(readings) => Reading::new(t, &readings),
        // It does not decode, or its wallet or initiator is no longer in the policy.
        Err(_) => Reading { details: status.intent_lines.clone(), ..Reading::default() },
    };
    let used = if waits { calls.limits_used(&record).await? } else { Vec::new() };
    let payment = visit.payment(id, status).await?;
    let payment = payment.as_ref();
    let mut why = why(t, &record);
    let is_asked = waits && visit.is_asked(status);
    if !is_asked && is_missing(&record, &visit.me.person) {
        why.push(Fact::new(t.say("request.no_passkey"), "quorate approve"));
    }
    let version = payment.and_then(Payment::own_version);
    let page = Page {
        t,
        id,
        status,
        summary: payment.map_or_else(
            || Summary::unknown(t),
            |it| {
                Summary::of(
                    t,
                    document,
                    &Labels::new(document).with_address_book(clock::now_ms()),
                    it,
                )
            },
        ),
        facts: payment.map(|it| facts(t, it)).unwrap_or_default(),
        state: display::state(t, record.state),
        why,
        votes: votes(t, &record),
        inherited_approvers: version
            .filter(|it| it.approvals_from.is_some())
            .and_then(|it| versions::approvers(t, it)),
        transaction_hash: version.and_then(|it| it.transaction_hash.as_deref()),
        versions: payment.map(|it| versions::rows(t, document, it)).unwrap_or_default(),
        conflicts: payment.map(|it| it.conflicts_with.as_slice()).unwrap_or_default(),
        times: times(t, &record),
        limits: payment.map(|it| limits(t, document, it, &used)).unwrap_or_default(),
        may_approve: reading.allows_approval && is_asked,
        may_reject: waits,
        reading,
    };
    visit.show("payments", &page.summary.sentence(t), &page).await
}
