//! Reads a rule's `transfers`: the arguments that are recipient, token and amount.
//!
//! A rule can describe a contract function that the decoder does not know. Each entry of its
//! `transfers` is a *template*, from which the decoder derives the payments of a call. A value
//! names an argument, a constant, or one of `@caller`, `@contract` and `@value`. With
//! `exempt_self`, limits do not count a payment to the wallet itself. With `data`, the entry is an
//! embedded call.
//!
//! The readers take a TOML value (`v`) and the list of problems (`p`). They return `None` after
//! recording a problem, and read every key first, so that one pass reports all problems.

use crate::base::amount::Amount;
use crate::base::problem::Problems;
use crate::base::text::shown;
use crate::base::toml_reader::Value;
use crate::chains::calls::definition::{
    AmountSource, AssetSource, RecipientSource, TransferTemplate,
};
use crate::chains::calls::signature::{AbiType, Signature};
use crate::chains::hooks::ContractCalls;
use crate::chains::types::{Address, Asset, SpellingError};
use crate::chains::{family_of_address, token_address};
use crate::rules::document::{Allowed, Match};

/// The maximum number of entries in `transfers`.
const MAX_TEMPLATES: usize = 16;

pub(super) fn read_transfers(
    value: &Value<'_, '_>,
    signature: &Signature,
    matches: &Match,
    problems: &mut Problems<'_>,
) -> Option<Vec<TransferTemplate>> {
    let templates = value.list(problems, |item, p| {
        let template = read_template(item, signature, p)?;
        check_template(&template, signature, matches)
            .map_or_else(|why| item.fault(why, p), |()| Some(template))
    })?;
    if templates.len() > MAX_TEMPLATES {
        return value.fault(format!("at most {MAX_TEMPLATES} transfers are allowed"), problems);
    }
    Some(templates)
}

fn read_template(
    value: &Value<'_, '_>,
    signature: &Signature,
    problems: &mut Problems<'_>,
) -> Option<TransferTemplate> {
    let mut table = value.table(problems)?;
    let to =
        table.required("to", problems, |v, p| v.parsed(p, |text| parse_recipient(text, signature)));
    let token =
        table.optional("token", problems, |v, p| v.parsed(p, |text| parse_token(text, signature)));
    let asset = table.optional("asset", problems, |v, p| v.parsed(p, Asset::read));
    let amount = table
        .required("amount", problems, |v, p| v.parsed(p, |text| parse_amount(text, signature)));
    let network = table.optional("network", problems, |v, p| {
        let fits = |kind: &_| matches!(kind, AbiType::FixedBytes(_) | AbiType::Uint(_));
        v.parsed(p, |path| argument(path, signature, fits, "a uintN or bytesN"))
    });
    let exempt_self = table.optional("exempt_self", problems, Value::boolean);
    let data = table.optional("data", problems, |v, p| {
        v.parsed(p, |path| argument(path, signature, |kind| *kind == AbiType::Bytes, "a bytes"))
    });
    let operation = table.optional("operation", problems, |v, p| {
        let fits = |kind: &_| matches!(kind, AbiType::Uint(_));
        v.parsed(p, |path| argument(path, signature, fits, "a uintN"))
    });
    table.finish(problems);

    let asset = match (token?, asset?) {
        (Some(token), None) => token,
        (None, Some(asset)) => AssetSource::Constant(asset),
        _ => return value.fault("set exactly one of token and asset", problems),
    };
    Some(TransferTemplate {
        to: to?,
        asset,
        amount: amount?,
        network: network?,
        exempt_self: exempt_self?.unwrap_or(false),
        data: data?,
        operation: operation?,
    })
}

/// Checks that a path names an argument of a suitable type.
fn argument(
    path: &str,
    signature: &Signature,
    fits: impl Fn(&AbiType) -> bool,
    wanted: &str,
) -> Result<String, String> {
    match signature.resolve(path) {
        Some((kind, _)) if fits(kind) => Ok(path.to_owned()),
        Some((kind, _)) => {
            Err(format!("{path} has the type {}; name {wanted} argument", kind.text(true)))
        }
        None => {
            Err(format!("the function has no argument {}; name {wanted} argument", shown(path)))
        }
    }
}

fn parse_recipient(text: &str, signature: &Signature) -> Result<RecipientSource, String> {
    let fits = |kind: &_| matches!(kind, AbiType::Address | AbiType::FixedBytes(32));
    match (text, Address::read(text)) {
        ("@caller", _) => Ok(RecipientSource::Caller),
        ("@contract", _) => Ok(RecipientSource::Contract),
        (_, Ok(address)) => Ok(RecipientSource::Constant(address)),
        (_, Err(SpellingError::Unknown(_))) => {
            argument(text, signature, fits, "an address or bytes32").map(RecipientSource::Argument)
        }
        (_, Err(misspelt)) => Err(misspelt.to_string()),
    }
}

fn parse_token(text: &str, signature: &Signature) -> Result<AssetSource, String> {
    if text == "@contract" {
        return Ok(AssetSource::Contract);
    }
    let found = argument(text, signature, |kind| *kind == AbiType::Address, "an address");
    found.map(AssetSource::Argument).map_err(|why| format!("{why}, or set asset for a fixed token"))
}

fn parse_amount(text: &str, signature: &Signature) -> Result<AmountSource, String> {
    if text == "@value" {
        Ok(AmountSource::Value)
    } else if text.starts_with(|c: char| c.is_ascii_digit()) {
        Amount::parse(text).map(AmountSource::Constant).map_err(|error| error.to_string())
    } else {
        let fits = |kind: &_| matches!(kind, AbiType::Uint(_));
        argument(text, signature, fits, "a uintN").map(AmountSource::Argument)
    }
}

/// Checks the keys of one entry against each other and against the rule's match.
fn check_template(
    template: &TransferTemplate,
    signature: &Signature,
    matches: &Match,
) -> Result<(), &'static str> {
    let (constant, recipient) = match &template.to {
        RecipientSource::Argument(path) => (None, signature.resolve(path)),
        RecipientSource::Constant(address) => (Some(*address), None),
        RecipientSource::Caller | RecipientSource::Contract => (None, None),
    };

    let token = if let AssetSource::Constant(constant) = template.asset {
        token_address(constant)
    } else {
        None
    };
    let is_on_other_chain = |address: Address| {
        matches.contracts.iter().any(|contract| contract.family() != address.family())
    };
    if constant.into_iter().chain(token).any(is_on_other_chain) {
        return Err("to and asset must belong to the same chain family as the contract");
    }

    let is_plain = template.asset == AssetSource::Constant(Asset::Native)
        && recipient.is_none_or(|(_, arrays)| arrays == 0);
    if template.amount == AmountSource::Value && !is_plain {
        return Err("amount = \"@value\" needs asset = \"native\" and a single recipient");
    }

    if template.data.is_some() {
        return check_embedded_call(template, matches);
    }
    if template.operation.is_some() {
        return Err("operation describes an embedded call: also set data");
    }

    if !template.exempt_self {
        return Ok(());
    }
    // The wallet's address may belong to nobody, or to somebody else, on another network.
    match &template.network {
        Some(path) if !matches!(matches.fields.get(path), Some(Allowed::OneOf(_))) => Err(
            "exempt_self needs the network argument in match.fields: list the networks on which the wallet's key controls the same address",
        ),
        None if matches!(recipient, Some((AbiType::FixedBytes(_), _))) => Err(
            "a bytes32 recipient may be on another network: exempt_self needs network, the argument that selects it",
        ),
        _ => Ok(()),
    }
}

/// Checks an entry with `data`.
fn check_embedded_call(template: &TransferTemplate, matches: &Match) -> Result<(), &'static str> {
    let mut hooks = matches.contracts.iter().map(|address| family_of_address(address).contracts());
    if !hooks.all(|hook| hook.is_some_and(ContractCalls::decodes_embedded_calls)) {
        return Err("embedded calls are not decoded on this contract's chain; remove data");
    }

    let is_call = matches!(template.to, RecipientSource::Argument(_) | RecipientSource::Contract)
        && template.asset == AssetSource::Constant(Asset::Native)
        && template.network.is_none()
        && !template.exempt_self;
    if !is_call {
        return Err(
            "data needs asset = \"native\" and an argument or \"@contract\" in to, and excludes network and exempt_self",
        );
    }
    Ok(())
}
