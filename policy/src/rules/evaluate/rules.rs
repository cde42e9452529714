//! Matches rules against transfers.
//!
//! Here a *transfer* is one decoded effect of a transaction: a movement of an asset, or a call. A
//! request passes only if an allow rule matches each of its transfers and no deny rule matches any.
//!
//! A rule's *conditions* are its limits, approvals, delay and expiry. They can apply to a transfer
//! that the rule does not allow, so that paying the same party in another form cannot avoid them.
//! The *cool-off* is the wait before a newly listed address may be paid.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use super::calls::{self, Authority, CallMatcher};
use super::explicit::ExplicitOperation;
use super::reason::{Code, Reason};
use super::recipients::{field_addresses, recipients};
use super::request::Request;
use super::{lists, messages, remedies, wrapped};
use crate::base::id::RuleId;
use crate::base::moment::Moment;
use crate::base::time::{Period, format_utc};
use crate::chains::calls::Decoding;
use crate::chains::transaction::Transfer;
use crate::chains::types::{Address, Chain, Kind};
use crate::rules::document::hours::Hours;
use crate::rules::document::legacy::Semantics;
use crate::rules::document::{AddressEntry, Destinations, Document, Effect, Rule};
use crate::rules::reach::{Reach, Recipient, has_token_accounts, is_null};

/// The most unmatched transfers that are reported individually.
const MAX_TRANSFERS_NAMED: usize = 16;

/// The result of matching one transfer against one rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fit {
    /// It matches.
    Yes,
    /// It reaches a destination of an allow rule through a token account. The rule does not allow
    /// it, but its conditions apply.
    Indirect,
    /// It would match once the cool-off of its destination ends at that instant.
    Cooling(u64),
    /// It would match if its destination were one of the rule's.
    OtherDestination,
    /// It does not match.
    No,
}

/// A rule and the transfers it matches, by their index.
#[derive(Debug)]
pub(super) struct RuleMatch<'d> {
    pub(super) rule: &'d Rule,
    pub(super) transfers: BTreeSet<usize>,
    /// The transfers that its conditions or its denial apply to, whether or not it matches them.
    governed: BTreeSet<usize>,
    /// Whether it is the `above` of a budget.
    is_above: bool,
}

/// An allow rule that fits a transfer in all but its destination. A denial names it as a remedy.
#[derive(Debug)]
struct NearMiss<'d> {
    /// The index of the transfer.
    index: usize,
    rule: &'d Rule,
    fit: Fit,
}

/// The rules that match a request's transfers, and the near misses.
#[derive(Debug, Default)]
pub(super) struct Matched<'d> {
    allow: Vec<RuleMatch<'d>>,
    deny: Vec<RuleMatch<'d>>,
    near_misses: Vec<NearMiss<'d>>,
    /// The transfers that a rule allows as part of a call or message: the index of each, and the
    /// kind of the enclosing call or message.
    enclosed: BTreeSet<(usize, Kind)>,
    /// For calls by their index, a rule that names the function and the argument that it rejects.
    violations: BTreeMap<usize, (&'d Rule, &'d str)>,
    /// Whether the request is exempt from the rules' hours.
    skips_hours: bool,
}

impl<'d> Matched<'d> {
    /// Matches every rule and deny restriction against a request. `now_ms` is compared with the
    /// cool-offs of the allow-list, and `now` with those of address lists.
    pub(super) fn find(
        document: &'d Document,
        request: &Request<'d>,
        now_ms: u64,
        now: &Moment,
        semantics: Semantics,
    ) -> Self {
        let mut fields: BTreeSet<Address> = field_addresses(request).into_keys().collect();
        // In a field the zero address means "none": every Safe transaction has it twice.
        fields.retain(|address| !is_null(address));

        let context = MatchContext {
            document,
            request,
            semantics,
            field_addresses: fields,
            reach: Reach::default(),
            reached: request.transaction.transfers.iter().map(|_| OnceCell::new()).collect(),
            listed: OnceCell::new(),
            now_ms,
            now,
        };

        let mut matched = Self::default();
        for rule in document.rules().iter().chain(document.restrictions().denies()) {
            if in_set(rule.matches.wallets.as_ref(), &request.wallet.id)
                && in_set(rule.matches.initiators.as_ref(), &request.initiator)
            {
                matched.match_rule(rule, request, &context);
            }
        }
        matched
    }

    /// Matches each transfer against a rule that covers the request's wallet and initiator.
    ///
    /// The result has two sets of indices. `transfers` are those that the rule allows or denies, and
    /// `governed` are those to which its conditions apply. A view's `Fit` says whether the rule's
    /// criteria match it, and its `Authority` whether a match may decide or only adds conditions.
    fn match_rule(&mut self, rule: &'d Rule, request: &Request<'d>, context: &MatchContext<'_>) {
        // A contract may pay any address among its fields, so a deny rule also matches those.
        let denies_field = rule.effect == Effect::Deny
            && matches!(&rule.matches.to, Destinations::Addresses(to) if !to.is_disjoint(&context.field_addresses));
        let mut matcher = CallMatcher::new(rule, request);
        let mut transfers = BTreeSet::new();
        let mut governed = BTreeSet::new();

        let with_caches = request.transaction.transfers.iter().zip(&context.reached);
        for (index, (transfer, reached)) in with_caches.enumerate() {
            if context.semantics == Semantics::Current
                && wrapped::matches_as_coin(rule, request, transfer, &context.reach)
            {
                governed.insert(index);
            }
            let adds_only_conditions = context.adds_only_conditions(rule, transfer);

            // The rule is compared with the decoded transfer, and with each call or message that
            // encloses it. Only the decoded transfer has a cache of the parties that it reaches.
            let views = matcher.views(index, transfer);
            let decoded = views.decoded.map(|authority| (transfer, authority, Some(reached)));
            let enclosing =
                views.enclosing.iter().map(|(view, authority)| (view, *authority, None));
            for (view, authority, reached) in decoded.into_iter().chain(enclosing) {
                let is_decoded = reached.is_some();
                let is_internal = is_decoded
                    && (request.stays_in_wallet(view) || request.remarks.calls.is_exempt(index));
                let (fit, was_listed) = context.fit(rule, view, is_internal, reached);
                let fit = if denies_field && fit != Fit::No { Fit::Yes } else { fit };

                if was_listed || matches!(fit, Fit::Yes | Fit::Indirect) {
                    governed.insert(index);
                }
                if adds_only_conditions || authority == Authority::Conditions || fit == Fit::No {
                    continue;
                }

                if fit == Fit::Yes {
                    transfers.insert(index);
                    if let Authority::DecidesAs(kind) = authority {
                        self.enclosed.insert((index, kind));
                    }
                } else if is_decoded && rule.effect == Effect::Allow {
                    self.near_misses.push(NearMiss { index, rule, fit });
                }
            }
        }

        for (call, argument) in matcher.violations {
            if let Some(argument) = argument {
                self.violations.insert(call, (rule, argument));
            }
        }

        if transfers.is_empty() && governed.is_empty() {
            return;
        }
        let found = RuleMatch { rule, transfers, governed, is_above: false };
        match rule.effect {
            Effect::Allow => self.allow.push(found),
            Effect::Deny => self.deny.push(found),
        }
    }

    /// Applies a rule's conditions to the whole request if it covers the wallet. Call this after
    /// [`Self::check`], or the rule would allow the request.
    pub(super) fn add(&mut self, rule: &'d Rule, request: &Request<'_>) {
        self.push(rule, request, false);
    }

    /// Like [`Self::add`], for the `above` of a budget.
    pub(super) fn add_above(&mut self, above: &'d Rule, request: &Request<'_>) {
        self.push(above, request, true);
    }

    fn push(&mut self, rule: &'d Rule, request: &Request<'_>, is_above: bool) {
        if in_set(rule.matches.wallets.as_ref(), &request.wallet.id) {
            let transfers = (0..request.transaction.transfers.len()).collect();
            self.allow.push(RuleMatch { rule, transfers, governed: BTreeSet::new(), is_above });
        }
    }

    /// The allow rules that apply with the transfers they match.
    pub(super) fn allow(&self) -> &[RuleMatch<'d>] {
        &self.allow
    }

    /// The allow rules that apply.
    pub(super) fn allows(&self) -> impl Iterator<Item = &'d Rule> {
        self.allow.iter().map(|found| found.rule)
    }

    /// The allow rules that apply, except the `above` of budgets.
    pub(super) fn without_budgets(&self) -> impl Iterator<Item = &'d Rule> {
        self.allow.iter().filter(|found| !found.is_above).map(|found| found.rule)
    }

    /// The `above` of each budget that the request meets or waits for.
    pub(super) fn aboves(&self) -> impl Iterator<Item = &'d Rule> {
        self.allow.iter().filter(|found| found.is_above).map(|found| found.rule)
    }

    /// Returns the rule for whose delay the approvals of a budget's `above` are held. From schema 4
    /// on, that is another rule if its delay is longer.
    pub(super) fn delaying_rule(&self, document: &Document, above: &'d Rule) -> &'d Rule {
        match self.without_budgets().max_by_key(|rule| rule.delay) {
            Some(rule) if document.has_safe_meanings() && rule.delay > above.delay => rule,
            _ => above,
        }
    }

    /// Denies each kind of transfer that the wallet does not have.
    fn check_kinds(&self, request: &Request<'_>, denials: &mut Vec<Reason>) {
        let wallet = request.wallet;
        let is_enclosed = |index: &usize| {
            wallet.kinds.iter().any(|kind| self.enclosed.contains(&(*index, *kind)))
        };
        let transfers = request.transaction.transfers.iter().enumerate();
        let kinds =
            transfers.filter(|(index, _)| !is_enclosed(index)).map(|(_, transfer)| transfer.kind);

        // A function that a rule defines also needs the kind `contract_call`. Its definition
        // describes a contract that only the policy's author vouches for.
        let mut frames = request.remarks.calls.frames().iter();
        let has_defined = frames.any(|frame| matches!(frame.decoding, Decoding::Defined(_)));
        let kinds: BTreeSet<Kind> =
            kinds.chain(has_defined.then_some(Kind::ContractCall)).collect();

        denials.extend(kinds.difference(&wallet.kinds).map(|kind| {
            let message = format!("wallet {} does not have the kind \"{kind}\"", wallet.id);
            Reason::new(Code::KindNotAllowed, message)
                .remedy(format!("\"{kind}\" must be added to the wallet's kinds to allow it"))
        }));
    }

    /// Adds a denial for each matching deny rule.
    pub(super) fn check_denies(&self, request: &Request<'_>, denials: &mut Vec<Reason>) {
        for found in &self.deny {
            let calls = found.transfers.first().map(|index| calls::describe(request, *index));
            let calls = calls.filter(|calls| !calls.is_empty());
            let message = match calls {
                Some(calls) => {
                    format!("a deny rule matches{calls}, and no other rule can overrule it")
                }
                None if found.transfers.is_empty() => {
                    "a deny rule on the native coin also matches its wrapped form, and no other rule can overrule it".to_owned()
                }
                None => "a deny rule matches and no other rule can overrule it".to_owned(),
            };
            denials.push(Reason::new(Code::DeniedByRule, message).rule(&found.rule.id));
        }
    }

    /// Adds a denial for each kind that the wallet lacks, for each matching deny rule, and for each
    /// transfer that no allow rule matches.
    pub(super) fn check(&self, request: &Request<'_>, denials: &mut Vec<Reason>) {
        self.check_kinds(request, denials);
        self.check_denies(request, denials);

        let transfers = request.transaction.transfers.iter().enumerate();
        let unmatched = |(index, _): &(usize, &Transfer)| {
            let mut allow = self.allow.iter();
            !allow.any(|found| found.transfers.contains(index))
        };
        let mut unmatched = transfers.filter(unmatched).peekable();
        if unmatched.peek().is_none() {
            let allowing = self.allow.iter().filter(|found| !found.transfers.is_empty());
            denials.extend(messages::missing_domain(request, allowing.map(|found| found.rule)));
        }

        let first = unmatched.by_ref().take(MAX_TRANSFERS_NAMED);
        denials.extend(first.map(|(index, transfer)| self.no_rule(index, transfer, request)));
        let more = unmatched.count();
        if more > 0 {
            let message = format!("no rule allows {more} more transfers of the transaction");
            denials.push(Reason::new(Code::NoRule, message));
        }

        // Attached data needs a rule for any recipient. The allow-list restricts who receives the
        // value, but attached data may make a recipient forward it to anyone.
        let anywhere = |found: &RuleMatch<'_>| found.rule.matches.to == Destinations::Any;
        if request.remarks.has_data && !self.allow.iter().any(anywhere) {
            let message = "the transaction writes data on the chain, which may instruct a recipient to forward the funds, and no rule allows that";
            let remedy = "a rule without `to`, or with to = \"any\", allows data";
            denials.push(Reason::new(Code::NoRule, message).remedy(remedy));
        }
    }

    /// Explains why no rule allows a transfer, with every remedy that applies.
    fn no_rule(&self, index: usize, transfer: &Transfer, request: &Request<'_>) -> Reason {
        let near = || self.near_misses.iter().filter(|miss| miss.index == index);
        let cooling = near().filter_map(|miss| match miss.fit {
            Fit::Cooling(until_ms) => Some((until_ms, miss.rule)),
            _ => None,
        });
        if let Some((until_ms, rule)) = cooling.min_by_key(|(until_ms, _)| *until_ms) {
            let list = if rule.matches.to.is_list() { "an address list" } else { "the allow-list" };
            let message = format!("{} is on {list} but in its cool-off", transfer.to);
            let remedy = format!("usable from {}", format_utc(until_ms));
            return Reason::new(Code::AddressCoolingOff, message).rule(&rule.id).remedy(remedy);
        }

        let special = messages::no_rule(transfer, request)
            .or_else(|| remedies::no_validator_rule(request, index, transfer));
        if let Some(reason) = special.or_else(|| calls::no_creation_rule(request, index)) {
            return reason;
        }

        let message = format!(
            "no rule allows the {} of {} from wallet {} to {} by {}{}",
            transfer.kind,
            request.format(transfer.asset, transfer.amount),
            request.wallet.id,
            transfer.to,
            request.initiator,
            calls::describe(request, index)
        );
        let reason = Reason::new(Code::NoRule, message);

        let owner = if has_token_accounts(transfer.asset) { " or its owner" } else { "" };
        let listed = near().find(|miss| miss.rule.matches.to == Destinations::Allowlist);
        let listed = listed.map(|NearMiss { rule, .. }| {
            format!(
                "rule {} would match if {}{owner} were on the allow-list for it",
                rule.id, transfer.to
            )
        });
        let in_list =
            near().find(|miss| miss.rule.matches.to.is_list()).map(|NearMiss { rule, .. }| {
                let has_memo = request.transaction.caveats.memo.is_some();
                let memo = if has_memo { " and this memo" } else { "" };
                format!(
                    "rule {} would match if its address list had {}{owner} with this asset{memo}",
                    rule.id, transfer.to
                )
            });

        let change = request.remarks.maybe_change.contains(&index).then(|| {
            "this may be your change: the psbt has no derivation path for it; make your wallet include the paths of outputs".to_owned()
        });
        let call = request.remarks.calls.path(index).next();
        let argument = call.and_then(|(at, _)| self.violations.get(&at)).map(|(rule, path)| {
            format!("rule {} names this function, but does not allow this value of {path}", rule.id)
        });
        let is_unknown = call.is_none_or(|(_, frame)| frame.decoding == Decoding::Unknown);
        let unknown = if is_unknown && near().next().is_none() {
            calls::unknown_call_remedy(transfer)
        } else {
            None
        };
        let built_in = remedies::built_in_remedy(request, index, transfer);
        let explicit = ExplicitOperation::of(request, transfer).map(ExplicitOperation::remedy);

        let remedies = [explicit, change, listed, in_list, argument, unknown, built_in];
        let remedies: Vec<String> = remedies.into_iter().flatten().collect();
        if remedies.is_empty() { reason } else { reason.remedy(remedies.join("; or ")) }
    }

    /// The longest delay of the allow rules that apply.
    pub(super) fn delay(&self) -> Period {
        self.allows().map(|rule| rule.delay).max().unwrap_or_default()
    }

    /// The hours that apply, each with the id of its rule.
    pub(super) fn hours(&self) -> impl Iterator<Item = (&'d RuleId, &'d Hours)> {
        let rules = self.allows().filter(|_| !self.skips_hours);
        rules.filter_map(|rule| Some((&rule.id, rule.hours.as_ref()?)))
    }

    /// Exempts the request from the hours if `is_exempt` says so. It is asked only if there are any.
    pub(super) fn skip_hours_if(&mut self, is_exempt: impl FnOnce() -> bool) {
        if self.hours().next().is_some() && is_exempt() {
            self.skips_hours = true;
        }
    }

    /// The earliest closing of the hours that are open at `now_ms`.
    pub(super) fn closes_ms(&self, now_ms: u64) -> Option<u64> {
        self.hours().filter_map(|(_, hours)| hours.closing(now_ms)).min()
    }

    /// The shortest expiry of the allow rules that apply.
    pub(super) fn expires(&self) -> Option<Period> {
        self.allows().filter_map(|rule| rule.expires).min()
    }

    /// Returns the reason that says when the longest delay ends.
    pub(super) fn delay_reason(&self, not_before_ms: u64) -> Reason {
        let longest = self.delay();
        let reason = Reason::new(Code::Delay, format!("a delay of {longest} applies"))
            .remedy(format!("unlocks at {}", format_utc(not_before_ms)));
        match self.allows().find(|rule| rule.delay == longest) {
            Some(rule) => reason.rule(&rule.id),
            None => reason,
        }
    }

    /// The distinct destinations of the transfers that one rule matches.
    pub(super) fn destinations(found: &RuleMatch<'_>, request: &Request<'_>) -> BTreeSet<Address> {
        let transfers = request.transaction.transfers.iter().enumerate();
        transfers
            .filter(|(index, _)| found.transfers.contains(index) || found.governed.contains(index))
            .map(|(_, transfer)| transfer.to)
            .collect()
    }
}

/// Absent keys match everything.
fn in_set<T: Ord>(set: Option<&BTreeSet<T>>, value: &T) -> bool {
    set.is_none_or(|set| set.contains(value))
}

/// The inputs for matching one request.
struct MatchContext<'a> {
    document: &'a Document,
    request: &'a Request<'a>,
    semantics: Semantics,
    /// The addresses in typed data and in the arguments of functions that the policy defines.
    field_addresses: BTreeSet<Address>,
    /// A cache of the Solana token accounts that were derived from owners' addresses.
    reach: Reach,
    /// The parties that each transfer reaches, computed when first needed.
    reached: Vec<OnceCell<Vec<Recipient>>>,
    /// The allow-list entries of each contract and recipient of the request.
    listed: OnceCell<BTreeMap<Address, Vec<AddressEntry>>>,
    now_ms: u64,
    now: &'a Moment,
}

impl MatchContext<'_> {
    /// Returns whether an allow rule can only add its conditions to a transfer. Some operations are
    /// allowed only by a rule that names them, so a wildcard rule adds just its conditions to those.
    fn adds_only_conditions(&self, rule: &Rule, transfer: &Transfer) -> bool {
        rule.effect == Effect::Allow
            && ExplicitOperation::of(self.request, transfer).is_some_and(|operation| {
                operation.exists_in(self.semantics) && !operation.is_explicit_in(rule)
            })
    }

    /// Returns the allow-list entries that may cover a transfer. The list is searched once for the
    /// whole request, and not for each rule and transfer.
    fn entries_for(&self, transfer: &Transfer) -> &[AddressEntry] {
        let all = self.document.addresses();
        if has_token_accounts(transfer.asset) {
            return all;
        }

        let listed = self.listed.get_or_init(|| {
            let recipients = self.request.transaction.transfers.iter().map(|transfer| transfer.to);
            let contracts = self.request.remarks.calls.frames().iter().map(|frame| frame.contract);
            let mut listed: BTreeMap<Address, Vec<AddressEntry>> =
                recipients.chain(contracts).map(|to| (to, Vec::new())).collect();
            for entry in all {
                if let Some(entries) = listed.get_mut(&entry.to) {
                    entries.push(entry.clone());
                }
            }
            listed
        });
        listed.get(&transfer.to).map_or(all, Vec::as_slice)
    }

    /// Matches a transfer against a rule's kinds, assets, amount and destinations. Also returns
    /// whether the rule's address list ever had a party that the transfer reaches. `reached` caches
    /// those parties.
    fn fit(
        &self,
        rule: &Rule,
        transfer: &Transfer,
        is_internal: bool,
        reached: Option<&OnceCell<Vec<Recipient>>>,
    ) -> (Fit, bool) {
        let Self { document, request, ref reach, now_ms, now, .. } = *self;
        let matches = &rule.matches;
        let chain = request.wallet.chain;
        let other_keys_match = in_set(matches.kinds.as_ref(), &transfer.kind)
            && in_set(matches.assets.as_ref(), &transfer.asset)
            && matches.amount_over.is_none_or(|over| request.total(transfer.asset) > over);

        if !other_keys_match {
            return (Fit::No, false);
        }

        let direct = match &matches.to {
            Destinations::Any => Fit::Yes,
            // The wallet's own address need not be on its own list.
            Destinations::List(_) | Destinations::Allowlist if is_internal => Fit::Yes,
            Destinations::Addresses(addresses) if reach.is_to_one(addresses, transfer) => Fit::Yes,
            Destinations::Addresses(_) | Destinations::List(_) => Fit::OtherDestination,
            Destinations::Allowlist => {
                match reach.usable_after_ms(self.entries_for(transfer), chain, transfer, now_ms) {
                    None => Fit::OtherDestination,
                    Some(from_ms) if now_ms < from_ms => Fit::Cooling(from_ms),
                    Some(_) => Fit::Yes,
                }
            }
        };
        if direct != Fit::OtherDestination {
            return (direct, false);
        }

        let uncached = OnceCell::new();
        let reached = || reached.unwrap_or(&uncached).get_or_init(|| recipients(request, transfer));
        let Some(list) = document.list_of(rule) else {
            let fit = fit_indirectly(rule, document, chain, transfer, reached(), reach, now_ms);
            return (fit, false);
        };

        let fit = lists::fit(document, list, request, transfer, now);
        let was_listed =
            fit != Fit::Yes && lists::ever_had(document, list, request, transfer, reached(), now);
        (fit, was_listed)
    }
}

/// Matches a transfer that fits a rule in all but its destination, using the other parties that it
/// reaches.
fn fit_indirectly(
    rule: &Rule,
    document: &Document,
    chain: Chain,
    transfer: &Transfer,
    reached: &[Recipient],
    reach: &Reach,
    now_ms: u64,
) -> Fit {
    // An allow rule's conditions follow token accounts only. In all other cases `classify` treats
    // rules with different addresses as disjoint, so it would misclassify the removal of wider
    // conditions as a tightening.
    let owns = |owner: &Address| {
        reached.iter().any(|recipient| {
            matches!(*recipient, Recipient::Owner { mint } if reach.owns(owner, transfer.to, mint))
        })
    };
    let has_owner = reached.iter().any(|recipient| matches!(recipient, Recipient::Owner { .. }));
    let is_listed_owner = |entry: &AddressEntry| {
        entry.chain == chain
            && entry.usable_after_ms <= now_ms
            && entry.assets.contains(&transfer.asset)
            && owns(&entry.to)
    };

    match (&rule.matches.to, rule.effect) {
        (Destinations::Addresses(named), Effect::Deny)
            if reach.reaches(named, transfer.to, reached) =>
        {
            Fit::Yes
        }
        (Destinations::Addresses(named), Effect::Allow) if has_owner && named.iter().any(owns) => {
            Fit::Indirect
        }
        (Destinations::Allowlist, _)
            if has_owner && document.addresses().iter().any(is_listed_owner) =>
        {
            Fit::Indirect
        }
        _ => Fit::OtherDestination,
    }
}
