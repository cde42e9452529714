//! The founders in a first policy. Every host has compared the founding file, so a founder has
//! exactly the name, role and key that it lists, and needs no check code.

use quorate_founding::enrollment::{FoundingFile, Party, ServiceRole};
use quorate_policy::{
    compare::{NewKey, cautions},
    credential::CredentialKey,
    document::{
        Document,
        relayer::{is_top_up_machine, relayers},
    },
};

use crate::{context::Context, fail::Fail};

const APPROVER: &str = "an approver";
const BACKEND: &str = "a backend";
const RELAYER: &str = "a relayer";
const TOP_UP: &str = "a top-up machine";
const OBSERVER_OR_GATE: &str = "an observer or a gate";
const GUARDIAN: &str = "a guardian";

/// A party of the founding file that has a signing key.
struct Founder<'a> {
    name: &'a str,
    role: &'static str,
    check_code: String,
}

/// Reads the accepted founding file, unless this party never checked its founders or other first
/// governors have superseded it.
pub(super) fn accepted(context: &Context) -> Result<Option<FoundingFile>, Fail> {
    let Ok(cluster) = context.cluster_file() else {
        return Ok(None);
    };
    if context.common.cluster.with_file_name(FoundingFile::UNCHECKED).exists() {
        return Ok(None);
    }

    let file = FoundingFile::accepted(&context.common.cluster)?;
    Ok(file.filter(|file| file.root.cluster.genesis == cluster.genesis))
}

/// Returns the name and key of each founder that is a backend.
pub(super) fn backends(file: &FoundingFile) -> Vec<(String, [u8; 32])> {
    let requests = file.founders().flat_map(|host| {
        host.requests.iter().filter(|request| host.fragment_of(request).is_none())
    });
    let backends = requests.filter_map(|request| match request.party {
        Party::Backend(CredentialKey::Ed25519(key)) => Some((request.name.to_string(), key)),
        _ => None,
    });
    backends.collect()
}

/// Refuses a first policy that uses a founder's name or key for anything but that founder.
pub(super) fn check(context: &Context, document: &Document) -> Result<(), Fail> {
    let file = accepted(context)?;
    let keys = cautions(None, document, None).new_keys;
    let mut founders = file.iter().flat_map(founders);
    let Some(problem) = founders.find_map(|founder| mismatch(&founder, document, &keys)) else {
        return Ok(());
    };
    Err(Fail::invalid(format_args!("the first policy contradicts the founding file: {problem}")).hint(
        "do not sign this draft, and tell the other governors; `quorate wallet add` drafts the founders, and a later version can change them",
    ))
}

/// Removes the founders' keys from the keys whose check codes a signer must confirm.
pub(super) fn remove_known(context: &Context, keys: &mut Vec<NewKey>) {
    let file = accepted(context).ok().flatten();
    for founder in file.iter().flat_map(founders) {
        keys.retain(|key| holder_of(key) != founder.name || key.check_code != founder.check_code);
    }
}

fn mismatch(founder: &Founder<'_>, document: &Document, keys: &[NewKey]) -> Option<String> {
    let name = founder.name;
    let uses = || keys.iter().filter(|key| key.check_code == founder.check_code).map(holder_of);
    if let Some(other) = uses().find(|holder| *holder != name) {
        return Some(format!("{other} has the key of {name}"));
    }

    let role = role_of(document, name)?;
    if role != founder.role {
        return Some(format!("{name} is {role} instead of {}", founder.role));
    }
    if uses().next().is_none() {
        return Some(format!("{name} has another key"));
    }
    None
}

fn holder_of(key: &NewKey) -> &str {
    key.name.split_once('/').map_or(&key.name, |(person, _)| person)
}

fn role_of(document: &Document, name: &str) -> Option<&'static str> {
    match document.machines().values().find(|machine| machine.id.as_str() == name) {
        Some(machine) if machine.may_count_as_human => Some("a machine that counts as an approver"),
        Some(_) if is_top_up_machine(document, name) => Some(TOP_UP),
        Some(_) => Some(BACKEND),
        None if document.people().keys().any(|id| id.as_str() == name) => Some(APPROVER),
        None if relayers(document).any(|relayer| relayer.id.as_str() == name) => Some(RELAYER),
        None if document.guardian(name).is_some() => Some(GUARDIAN),
        None if document.active_defenders().any(|id| id == name) => Some(OBSERVER_OR_GATE),
        None => None,
    }
}

fn founders(file: &FoundingFile) -> Vec<Founder<'_>> {
    let mut founders = Vec::new();
    for host in file.founders() {
        for request in &host.requests {
            let service = host.fragment_of(request).map(|fragment| fragment.role);
            let role = match (&request.party, service) {
                (Party::Governor(_) | Party::Approver(_), _) => APPROVER,
                (_, Some(ServiceRole::Relayer)) => RELAYER,
                (_, Some(ServiceRole::Observer)) => OBSERVER_OR_GATE,
                (_, Some(ServiceRole::Watcher)) => GUARDIAN,
                (_, Some(ServiceRole::Sweeper) | None) => BACKEND,
            };
            if let Some(key) = request.party.signing_key() {
                let name = request.name.as_str();
                founders.push(Founder { name, role, check_code: key.check_code() });
            }
        }
        for top_up in host.fragments.iter().filter_map(|fragment| fragment.top_up.as_ref()) {
            let check_code = top_up.check_code();
            founders.push(Founder { name: top_up.id.as_str(), role: TOP_UP, check_code });
        }
    }
    founders
}
