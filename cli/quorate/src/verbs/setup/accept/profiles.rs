//! The profiles that `quorate setup accept` saves for a host's people and backends.

use quorate_founding::{enrollment::Party, host::OwnParty, layout::Layout, sample};

use crate::{
    fail::Fail,
    output::shell_word,
    profile::{self, Initiator, Person, Profile},
};

/// Saves a profile under each party's name, and the first as the default. Returns a line for each.
/// A failure only needs `quorate login`, so it does not fail the command.
pub(super) fn save(parties: &[OwnParty]) -> String {
    let rank = |party: &OwnParty| match party.request.party {
        Party::Governor(_) => Some(0),
        Party::Approver(_) => Some(1),
        Party::Backend(_) if party.fragment.is_none() => Some(2),
        Party::Operator => Some(3),
        _ => None,
    };
    let mut users: Vec<&OwnParty> = parties.iter().filter(|party| rank(party).is_some()).collect();
    users.sort_by_key(|party| rank(party));

    let named = users.iter().map(|party| (party.request.name.as_str(), *party));
    let default = users.first().map(|party| (profile::DEFAULT, *party));
    let lines = named.chain(default).map(|(name, party)| match write(name, party) {
        Ok(()) => format!("profile      {name} is for {}\n", party.request.name),
        Err(fail) => format!(
            "profile      {name} was not saved: {}; use `quorate login --cluster {}`\n",
            fail.message,
            shell_word(&Layout::new(&party.dir).cluster())
        ),
    });
    lines.collect()
}

fn write(profile_name: &str, party: &OwnParty) -> Result<(), Fail> {
    if profile::is_file(profile_name) {
        return Err(Fail::invalid("that is a file's name"));
    }
    let path = profile::path_of(profile_name)?;
    let dir = std::path::absolute(&party.dir).map_err(|error| Fail::read(&party.dir, &error))?;
    let layout = Layout::new(&dir);
    let cluster_id = party.request.cluster_id.to_string();
    if path.exists() {
        let existing = Profile::read(&path)?;
        if existing.cluster != layout.cluster() {
            return Err(Fail::invalid(format_args!("it is for {}", existing.cluster.display())));
        }
        // Only the profile of an abandoned founding in the same directory is replaced.
        if existing.cluster_id == cluster_id {
            return Ok(());
        }
    }

    let id = party.request.name.to_string();
    let key = dir.join(format!("{id}.key"));
    let (person, initiator) = match party.request.party {
        // The path of an SSH key is not known here.
        Party::Governor(_) | Party::Approver(_) if !key.exists() => {
            return Err(Fail::invalid("the signing key is not in the directory"));
        }
        Party::Governor(_) | Party::Approver(_) => {
            (Some(Person { id, credential: sample::CREDENTIAL.to_owned(), key }), None)
        }
        Party::Backend(_) => (None, Some(Initiator { id, key: layout.initiator_key() })),
        _ => (None, None),
    };
    let cluster = layout.cluster();
    Profile { cluster, cluster_id, identity: None, trust: None, person, initiator }.write(&path)
}
