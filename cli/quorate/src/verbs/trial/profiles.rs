//! Profiles for the sample keys of a trial cluster.

use std::path::Path;

use super::Made;
use crate::{
    fail::Fail,
    layout::Layout,
    profile::{Initiator, Person, Profile},
    sample,
};

/// Writes `profiles/NAME.toml` for each sample approver and for the sample initiator.
pub(super) fn write(made: &Made) -> Result<(), Fail> {
    // Relative paths, so that the directory can be moved.
    let relative = Layout::new(Path::new(".."));
    let write = |name: &str, person, initiator| {
        let profile = Profile {
            cluster: relative.cluster(),
            cluster_id: made.cluster.cluster_id.to_string(),
            identity: None,
            trust: None,
            person,
            initiator,
        };
        profile.write(&made.layout.root().join(format!("profiles/{name}.toml")))
    };
    for id in made.sample.people.iter().map(|person| &person.id) {
        let (credential, key) = (sample::CREDENTIAL.to_owned(), relative.person_key(id));
        write(id, Some(Person { id: id.clone(), credential, key }), None)?;
    }
    let initiator = Initiator { id: sample::INITIATOR.to_owned(), key: relative.initiator_key() };
    write(sample::INITIATOR, None, Some(initiator))
}
