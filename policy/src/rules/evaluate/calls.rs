//! Matches rules against the calls that lead to a transfer.
//!
//! Here a *transfer* is one decoded effect of a transaction: a movement of an asset, or a call.
//! Calls can nest, and each is one *frame*. A call is *built in* if the decoder knows its function,
//! *defined* if a rule describes the function, and otherwise *unknown*. `Decoding::Token` marks a
//! plain payment or an ERC-20 function, which no rule allows by selector. `calls.path` lists the
//! calls that lead to a transfer, innermost first.
//!
//! | transfer | allowed by |
//! |---|---|
//! | of an unknown call, a function that the policy defines, or a creation | a rule that names that call |
//! | any other | a rule without `contract`, or one that names a built-in call above it |
//!
//! The conditions of the other matching rules apply too, and a deny rule matches at every level.
//! Rules for a built-in function may date from before it was decoded. So their `kind`, `asset` and
//! `to` are compared with the call as a `contract_call`, as well as with the transfer.

use std::collections::BTreeMap;

use super::messages;
use super::reason::{Code, Reason};
use super::request::Request;
use crate::base::amount::Amount;
use crate::chains::calls::embedded::account_function;
use crate::chains::calls::{CallFrame, Decoding};
use crate::chains::transaction::Transfer;
use crate::chains::types::{Address, Asset, Kind, Selector};
use crate::rules::document::{Effect, Match, Rule};

/// The effect of a rule on a transfer, if its other keys match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Authority {
    /// Only its conditions apply.
    Conditions,
    /// It allows or denies the transfer.
    Decides,
    /// It allows the transfer as part of a payload of this kind. A wallet that has this kind does
    /// not need the kind of the transfer.
    DecidesAs(Kind),
}

/// The forms of one transfer with which a rule's other keys are compared.
#[derive(Debug, Default)]
pub(super) struct Views {
    /// The transfer itself.
    pub(super) decoded: Option<Authority>,
    /// The calls or the message that contain it, each as one undecoded transfer.
    pub(super) enclosing: Vec<(Transfer, Authority)>,
}

/// Matches one rule against the calls of one request.
pub(super) struct CallMatcher<'d, 'r> {
    rule: &'d Rule,
    request: &'r Request<'d>,
    /// Whether the rule names the request's typed data.
    names_message: bool,
    /// The transfer that stands for typed data whose effect is not fully known.
    message: Option<&'r Transfer>,
    /// For each call of the rule's function, by its index, the first argument that violates `fields`.
    pub(super) violations: BTreeMap<usize, Option<&'d str>>,
}

impl<'d, 'r> CallMatcher<'d, 'r> {
    pub(super) fn new(rule: &'d Rule, request: &'r Request<'d>) -> Self {
        let matches = &rule.matches;
        let domains = rule.target.domains.as_ref();
        let typed = if matches.types.is_some() { request.remarks.typed.as_ref() } else { None };
        let names_message = typed.is_some_and(|typed| match rule.effect {
            Effect::Allow => messages::is_named(matches, domains, typed),
            Effect::Deny => messages::is_denied(matches, domains, typed),
        });

        let mut transfers = request.transaction.transfers.iter();
        let message =
            typed.and_then(|_| transfers.find(|transfer| transfer.kind == Kind::TypedData));
        Self { rule, request, names_message, message, violations: BTreeMap::new() }
    }

    /// Returns the forms in which the rule sees the request's transfer at `index`.
    pub(super) fn views(&mut self, index: usize, transfer: &Transfer) -> Views {
        let Rule { matches, target, .. } = self.rule;
        if matches.types.is_some() {
            self.views_by_type(index, transfer)
        } else if !matches.contracts.is_specified() {
            self.views_without_contract(index, transfer)
        } else if target.signature.is_some() || target.code_hashes.is_some() {
            self.views_by_target(index)
        } else {
            self.views_by_selector(index, transfer)
        }
    }

    /// Returns the views of a rule that names a type of typed data.
    fn views_by_type(&self, index: usize, transfer: &Transfer) -> Views {
        if !self.names_message {
            return Views::default();
        }

        // A call can have the same effect as signing typed data. A rule for the type cannot allow
        // it.
        let is_call = self.request.remarks.typed.as_ref().is_some_and(|typed| typed.is_call);
        let authority = if is_call {
            Authority::Conditions
        } else if self.message.is_some() {
            Authority::DecidesAs(Kind::TypedData)
        } else {
            Authority::Decides
        };

        let decoded = self.authority_without_call(index, transfer, authority);
        Views { decoded, enclosing: Vec::from_iter(self.message.cloned().zip(decoded)) }
    }

    /// Returns the views of a rule that names no contract. Only a deny rule sees the enclosing calls.
    fn views_without_contract(&self, index: usize, transfer: &Transfer) -> Views {
        let mut views = Views::default();
        if messages::covers_kind(self.rule, transfer.kind) {
            views.decoded = self.authority_without_call(index, transfer, Authority::Decides);
        }

        let denies = self.rule.effect == Effect::Deny;
        for (_, frame) in self.request.remarks.calls.path(index) {
            if denies && frame.decoding != Decoding::Token {
                views.enclosing.push((as_contract_call(frame), Authority::Decides));
            }
        }
        views
    }

    /// Returns the views of a rule that defines a function or names creation code. It sees only the
    /// transfers that this call makes itself.
    fn views_by_target(&mut self, index: usize) -> Views {
        let own_call = self.request.remarks.calls.path(index).next();
        let is_named = own_call.is_some_and(|(call, frame)| self.names_target(call, frame));
        Views { decoded: is_named.then_some(Authority::Decides), ..Views::default() }
    }

    /// Returns the views of a rule that names calls by contract and selector.
    fn views_by_selector(&self, index: usize, transfer: &Transfer) -> Views {
        let matches = &self.rule.matches;
        let trace = &self.request.remarks.calls;
        let denies = self.rule.effect == Effect::Deny;

        // The rule's authority if it names a call that encloses the transfer.
        let outer = if denies || transfer.kind != Kind::TypedData {
            let as_call = Authority::DecidesAs(Kind::ContractCall);
            self.authority_without_call(index, transfer, as_call).unwrap_or(Authority::Conditions)
        } else {
            Authority::Conditions
        };

        let mut views = Views::default();
        for (_, frame) in trace.path(index) {
            if (denies || frame.decoding != Decoding::Token)
                && names(matches, frame.contract, frame.selector)
            {
                views.enclosing.push((as_contract_call(frame), outer));
                views.decoded = Some(outer);
            }
        }

        let is_call = transfer.kind == Kind::ContractCall;
        let names_own_call = match trace.path(index).next() {
            Some((_, frame)) => {
                (is_call || is_defined(frame)) && names(matches, frame.contract, frame.selector)
            }
            None => is_call && names(matches, transfer.to, transfer.selector),
        };
        if names_own_call {
            views.decoded = Some(Authority::Decides);
        }
        views
    }

    /// Returns the authority of a rule that does not name a transfer's own call. Such a rule cannot
    /// allow an unknown or a defined call. For any other transfer it has the `usual` authority.
    fn authority_without_call(
        &self,
        index: usize,
        transfer: &Transfer,
        usual: Authority,
    ) -> Option<Authority> {
        let own_call = self.request.remarks.calls.path(index).next();
        if self.rule.effect == Effect::Deny {
            Some(Authority::Decides)
        } else if transfer.kind == Kind::ContractCall {
            None
        } else if own_call.is_some_and(|(_, frame)| is_defined(frame)) {
            Some(Authority::Conditions)
        } else {
            Some(usual)
        }
    }

    /// Returns whether a call is the rule's function with allowed arguments, or its creation.
    fn names_target(&mut self, index: usize, frame: &CallFrame) -> bool {
        let matches = &self.rule.matches;
        match &frame.decoding {
            Decoding::Creation(hash) => {
                let hashes = self.rule.target.code_hashes.as_ref();
                hashes.is_some_and(|hashes| hashes.contains(&code_hash(hash)))
            }
            Decoding::Defined(arguments) if names(matches, frame.contract, frame.selector) => {
                let violation = || messages::violated_field(&matches.fields, arguments);
                self.violations.entry(index).or_insert_with(violation).is_none()
            }
            _ => false,
        }
    }
}

const fn is_defined(frame: &CallFrame) -> bool {
    matches!(frame.decoding, Decoding::Defined(_))
}

/// Returns whether a rule names this contract and, if it has selectors, this function.
fn names(matches: &Match, contract: Address, selector: Option<Selector>) -> bool {
    let selectors = &matches.selectors;
    matches.contracts.names(&contract)
        && (!selectors.is_specified()
            || selector.is_some_and(|selector| selectors.names(&selector)))
}

/// Returns a call as the transfer that it would be if it were unknown. Rules compare amounts with
/// the totals of the request, so it needs none.
const fn as_contract_call(frame: &CallFrame) -> Transfer {
    Transfer {
        kind: Kind::ContractCall,
        asset: Asset::Native,
        from: frame.caller,
        to: frame.contract,
        amount: Amount::ZERO,
        instruction: 0,
        selector: frame.selector,
    }
}

fn code_hash(hash: &[u8; 32]) -> String {
    format!("0x{}", hex::encode(hash))
}

/// Names the calls that lead to a transfer, innermost first, as the end of a sentence. Empty for
/// plain payments and token transfers.
pub(super) fn describe(request: &Request<'_>, index: usize) -> String {
    let frames =
        request.remarks.calls.path(index).filter(|(_, frame)| frame.decoding != Decoding::Token);
    let calls = frames.filter_map(|(_, frame)| {
        let selector = frame.selector?;
        let contract = frame.contract;
        Some(match &frame.function {
            Some(function) => {
                format!(", in a call of {function} (selector {selector}) of {contract}")
            }
            None => format!(", in a call of selector {selector} of {contract}"),
        })
    });
    calls.collect()
}

/// Denies a request with an embedded call that is not decoded, because no limit would count it.
pub(super) fn check_embedded(request: &Request<'_>) -> Option<Reason> {
    let trace = &request.remarks.calls;
    let mut unknown = trace.frames().iter().filter(|frame| frame.decoding == Decoding::Unknown);
    let known_function = unknown.find_map(|frame| {
        Some(format!("{} of {}", account_function(frame.selector?)?, frame.contract))
    });
    let place = known_function.or_else(|| trace.undecoded_argument.clone())?;

    let message = format!(
        "{place} can make another call or a delegate call, which the policy does not decode and no limit would count"
    );
    let remedy = "define the function with data and operation in the rule's transfers, as `quorate policy import-abi` drafts it; if an argument never holds a call, end its name with Opaque";
    Some(Reason::new(Code::Undecodable, message).remedy(remedy))
}

/// Explains that no rule allows a contract creation. `None` for any other transfer.
pub(super) fn no_creation_rule(request: &Request<'_>, index: usize) -> Option<Reason> {
    let (_, frame) = request.remarks.calls.path(index).next()?;
    let Decoding::Creation(hash) = &frame.decoding else {
        return None;
    };

    let wallet = &request.wallet.id;
    let initiator = &request.initiator;
    let hash = code_hash(hash);
    let message = format!(
        "the transaction creates a contract with code hash {hash}, and no rule lets {initiator} deploy it from wallet {wallet}"
    );
    let remedy = format!(
        "to allow it, add a rule with match = {{ wallet = \"{wallet}\", code_hash = \"{hash}\" }}"
    );
    Some(Reason::new(Code::NoRule, message).remedy(remedy))
}

/// Suggests a rule for an unknown call. `None` for any other transfer.
pub(super) fn unknown_call_remedy(transfer: &Transfer) -> Option<String> {
    let contract = transfer.to;
    let selector = transfer.selector?;
    Some(format!(
        "a rule allows this call with contract = \"{contract}\" and either the function's signature or selector = \"{selector}\""
    ))
}
