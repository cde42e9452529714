//! Parses the command line and completes it from the selected profile.
//!
//! The profile's signer is added as flags before clap checks the required ones, so subcommands need
//! no code for profiles. The default profile supplies only what a command would fail without.

use std::{
    ffi::{OsStr, OsString},
    path::Path,
};

use clap::{Arg, ArgMatches, FromArgMatches as _, error::ErrorKind, parser::ValueSource};
use quorate_founding::ssh_key;
use quorate_policy::statement::MACHINE_CREDENTIAL;

use super::{DEFAULT, Initiator, NONE, Person, Profile, path_of, signer::ProfileSigner};
use crate::{
    args::{
        self, Common,
        signer::SignerArgs,
        suggestions,
        tree::{CommandLine, strict_command},
    },
    bounded,
    fail::Fail,
    output::Output,
};

/// The subcommands that never use a profile. Each entry includes the subcommands below it.
const WITHOUT_PROFILE: &[&str] = &[
    "audit reserves verify",
    "cluster drill",
    "cluster run",
    "coordinator",
    "demo",
    "help",
    "install",
    "login",
    "logout",
    "node run",
    "policy test",
    "policy try",
    "relayer check",
    "relayer init",
    "relayer observe",
    "relayer run",
    "relayer sweep",
    "request qr",
    "setup",
    "watcher",
    "whoami",
];

/// The subcommands that can succeed without a cluster file. The default profile would change their
/// result, so it applies only if they need its signer.
const WITHOUT_CLUSTER: &[&str] = &[
    "approver code",
    "approver keygen",
    "audit verify",
    "backup",
    "check-config",
    "incident start",
    "incident timeline",
    "key export-open",
    "policy eval",
    "policy lint",
    "policy sign",
    "receipt verify",
];

/// The subcommands that sign as an initiator whenever they have `--initiator-key`.
const WITH_INITIATOR: &[&str] = &[
    "audit reserves",
    "request sign-file",
    "transfer",
    "wallet allowance",
    "wallet cancel-nonce",
    "wallet rpc",
];

/// The flags that have the same effect as an entry in [`WITHOUT_CLUSTER`].
const FLAGS_WITHOUT_CLUSTER: &[&str] = &["config", "local", "log", "previous"];

/// The reason why a command line cannot run.
#[derive(Debug)]
pub(crate) enum ParseError {
    /// A usage error, or a request for help.
    Usage(clap::Error),
    /// The selected profile is unusable.
    Profile(Fail, Output),
}

impl From<clap::Error> for ParseError {
    fn from(error: clap::Error) -> Self {
        Self::Usage(error)
    }
}

/// A signer from a profile, with the flags that select it.
struct Supplied {
    signer: ProfileSigner,
    flags: Vec<OsString>,
}

/// Parses the arguments of a process. Also returns the signer, if a profile has supplied it.
pub(crate) fn parse(
    mut words: Vec<OsString>,
) -> Result<(CommandLine, Option<ProfileSigner>), ParseError> {
    let mut tree = strict_command();
    let (matches, strict_error) = match tree.try_get_matches_from_mut(&words) {
        Ok(matches) => (matches, None),
        Err(error) if error.kind() == ErrorKind::DisplayVersion => return Err(error.into()),
        Err(error) => {
            // Only this tree has the complete help, and accepts a missing signer.
            let lenient = args::command().try_get_matches_from(&words);
            (lenient.map_err(|error| suggestions::revise(error, &tree, &words))?, Some(error))
        }
    };

    let mut common = Common::from_arg_matches(&matches)?;
    let output = Output::new(common.json, common.quiet);
    let invocation = Invocation::new(&tree, &matches, strict_error.is_some());
    let supplied = complete(&invocation, &mut common, output)
        .map_err(|fail| ParseError::Profile(fail, output))?;
    let (signer, flags) = match supplied {
        Some(Supplied { signer, flags }) => (Some(signer), flags),
        None => (None, Vec::new()),
    };

    // With the profile's flags, the strict parser gets a second try.
    let matches = match strict_error {
        None if flags.is_empty() => matches,
        Some(error) if flags.is_empty() => return Err(error.into()),
        _ => {
            let end = words.iter().position(|word| word == "--").unwrap_or(words.len());
            words.splice(end..end, flags);
            tree.try_get_matches_from_mut(words)?
        }
    };
    Ok((CommandLine { common, ..CommandLine::from_arg_matches(&matches)? }, signer))
}

/// Sets the connection options from the profile, and returns the signer that it supplies.
fn complete(
    invocation: &Invocation<'_>,
    common: &mut Common,
    output: Output,
) -> Result<Option<Supplied>, Fail> {
    let selected = invocation.value("profile").filter(|selector| !selector.is_empty());
    let selected = selected.map(OsStr::to_string_lossy);
    if invocation.is_in(WITHOUT_PROFILE) || selected.as_deref() == Some(NONE) {
        return Ok(None);
    }

    let names_cluster = invocation.value("cluster").is_some();
    if let Some(selector) = selected {
        return apply(&selector, invocation, common, names_cluster, output);
    }

    let has_cluster = names_cluster || common.cluster.symlink_metadata().is_ok();
    let has_identity = common.identity.is_some()
        || ["client", "operator"].iter().any(|name| common.cluster.with_file_name(name).exists());
    let lacks_signer = invocation.lacks_person() || invocation.lacks_initiator();
    let can_connect = has_cluster && has_identity;
    let is_needed = lacks_signer || (invocation.needs_cluster() && !can_connect);
    if !is_needed || !path_of(DEFAULT).is_ok_and(|path| path.exists()) {
        return Ok(None);
    }

    // The subcommand reports what it lacks; this only explains why the profile did not supply it.
    let wants_notes = lacks_signer || !has_cluster;
    let notes = Output::new(common.json, common.quiet || !wants_notes);
    Ok(apply(DEFAULT, invocation, common, has_cluster, notes).unwrap_or_else(|fail| {
        notes.note(&format!("profile {DEFAULT} is not used: {fail}"));
        None
    }))
}

/// Applies one profile. With `keeps_cluster`, the cluster file in `common` has priority.
fn apply(
    selector: &str,
    invocation: &Invocation<'_>,
    common: &mut Common,
    keeps_cluster: bool,
    output: Output,
) -> Result<Option<Supplied>, Fail> {
    let profile = Profile::read(&path_of(selector)?)?;
    let cluster = profile.cluster_bytes()?;
    if !keeps_cluster {
        common.cluster.clone_from(&profile.cluster);
    } else if !has_content(&common.cluster, &cluster) {
        // The id is not enough: anybody can write a cluster file with that id and other nodes.
        output.note(&format!(
            "profile {selector} is not used: {} differs from its cluster file {}",
            common.cluster.display(),
            profile.cluster.display()
        ));
        return Ok(None);
    }
    common.identity = common.identity.take().or_else(|| profile.identity.clone());
    common.trust = common.trust.take().or_else(|| profile.trust.clone());

    let supplied = if invocation.lacks_person() {
        invocation.person_flags(&profile)
    } else if invocation.lacks_initiator() {
        invocation.initiator_flags(&profile)
    } else {
        None
    };
    let Some((signer, flags)) = supplied else {
        return Ok(None);
    };
    let id = profile.cluster_id;
    let description = format!("Signing as {signer} for cluster {id} (profile {selector})");
    Ok(Some(Supplied { signer: ProfileSigner::new(description, id), flags }))
}

/// Compares a regular file. Reading a pipe here would leave nothing for the subcommand.
fn has_content(path: &Path, expected: &[u8]) -> bool {
    path.is_file() && bounded::read(path, bounded::CONFIG_FILE).is_ok_and(|bytes| bytes == expected)
}

/// The innermost subcommand of a command line, with its flags.
struct Invocation<'a> {
    /// The subcommand's full name, such as `policy sign`.
    name: String,
    command: &'a clap::Command,
    matches: &'a ArgMatches,
    /// Whether clap requires a signer flag that is missing.
    is_incomplete: bool,
}

impl<'a> Invocation<'a> {
    fn new(root: &'a clap::Command, matches: &'a ArgMatches, is_incomplete: bool) -> Self {
        let mut command = root;
        let mut matches = matches;
        let mut names = Vec::new();
        while let Some((name, inner)) = matches.subcommand()
            && let Some(below) = command.find_subcommand(name)
        {
            names.push(name);
            command = below;
            matches = inner;
        }
        Self { name: names.join(" "), command, matches, is_incomplete }
    }

    fn is_in(&self, list: &[&str]) -> bool {
        let mut rests = list.iter().filter_map(|entry| self.name.strip_prefix(entry));
        rests.any(|rest| rest.is_empty() || rest.starts_with(' '))
    }

    fn flag(&self, long: &str) -> Option<&'a Arg> {
        self.command.get_arguments().find(|arg| arg.get_long() == Some(long))
    }

    /// Returns the value that the command line or the environment gives for a flag.
    fn value(&self, long: &str) -> Option<&'a OsStr> {
        let id = self.flag(long)?.get_id().as_str();
        if self.matches.value_source(id)? == ValueSource::DefaultValue {
            return None;
        }
        self.matches.get_raw(id)?.next()
    }

    fn has_any(&self, flags: &[&str]) -> bool {
        flags.iter().any(|long| self.value(long).is_some())
    }

    /// Subcommands with `--dir` work on the files of this host.
    fn needs_cluster(&self) -> bool {
        !self.is_in(WITHOUT_CLUSTER)
            && !self.has_any(FLAGS_WITHOUT_CLUSTER)
            && self.flag("dir").is_none()
    }

    fn has_key(&self) -> bool {
        self.has_any(&["signing-key", "ssh-body", "ssh"])
    }

    /// Returns whether the subcommand signs as a person, but lacks the name or the key.
    fn lacks_person(&self) -> bool {
        let (Some(person), Some(_)) = (self.flag("person"), self.flag("signing-key")) else {
            return false;
        };
        let is_named = self.has_any(&["person"]);
        let signs = is_named || SignerArgs::is_person_flag(person);
        let is_complete = is_named && self.has_key();
        self.is_incomplete || (signs && !is_complete && !self.has_any(&["dry-run", "draft"]))
    }

    /// Returns whether the subcommand needs an initiator that the flags do not give in full.
    fn lacks_initiator(&self) -> bool {
        let signs = self.is_incomplete
            || self.has_any(&["blockhash-from"])
            || self.is_in(WITH_INITIATOR)
            || (self.is_in(&["request submit", "request explain", "request blockhash"])
                && !self.has_any(&["intent"]));
        let is_complete = self.has_any(&["initiator"]) && self.has_any(&["initiator-key"]);
        let looks_up_idempotency_key = self.is_in(&["transfer status"])
            && self.has_any(&["idempotency-key"])
            && !self.has_any(&["initiator"]);
        looks_up_idempotency_key || (signs && !is_complete && self.flag("initiator-key").is_some())
    }

    fn is_absent_or(&self, long: &str, value: &str) -> bool {
        self.value(long).is_none_or(|given| given == value)
    }

    /// Returns the flag with its value, unless the command line has it.
    fn flag_if_absent(&self, long: &str, value: impl AsRef<OsStr>) -> Option<OsString> {
        if self.value(long).is_some() {
            return None;
        }
        let mut flag = OsString::from(format!("--{long}="));
        flag.push(value);
        Some(flag)
    }

    /// Returns a description of the signer and the flags that complete it.
    fn person_flags(&self, profile: &Profile) -> Option<(String, Vec<OsString>)> {
        // An initiator may cancel its own requests.
        let initiator = match profile.initiator.clone() {
            Some(Initiator { id, key }) if self.is_in(&["request cancel"]) => {
                Some(Person { id, credential: MACHINE_CREDENTIAL.to_owned(), key })
            }
            _ => None,
        };
        let mut candidates = profile.person.iter().chain(&initiator);
        let person = candidates.find(|person| self.is_absent_or("person", &person.id))?;

        let key = if self.has_key() || !self.is_absent_or("credential", &person.credential) {
            None
        } else if self.flag("ssh").is_some() && ssh_key::is_ssh_key(&person.key) {
            Some("--ssh".into())
        } else {
            self.flag_if_absent("signing-key", &person.key)
        };
        let flags = [
            self.flag_if_absent("person", &person.id),
            self.flag_if_absent("credential", &person.credential),
            key,
        ];
        let credential = self.value("credential").unwrap_or_else(|| person.credential.as_ref());
        let signer = format!("{} with credential {}", person.id, credential.display());
        Some((signer, flags.into_iter().flatten().collect()))
    }

    /// Like [`Self::person_flags`], for the initiator.
    fn initiator_flags(&self, profile: &Profile) -> Option<(String, Vec<OsString>)> {
        let initiator = profile
            .initiator
            .as_ref()
            .filter(|initiator| self.is_absent_or("initiator", &initiator.id))?;
        let flags = [
            self.flag_if_absent("initiator", &initiator.id),
            self.flag("initiator-key")
                .and_then(|_| self.flag_if_absent("initiator-key", &initiator.key)),
        ];
        Some((format!("initiator {}", initiator.id), flags.into_iter().flatten().collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_listed_subcommand_exists() {
        let root = strict_command();
        for entry in [WITHOUT_PROFILE, WITHOUT_CLUSTER, WITH_INITIATOR].concat() {
            let found = entry.split(' ').try_fold(&root, |group, name| group.find_subcommand(name));
            assert!(found.is_some(), "`quorate {entry}` does not exist");
        }
    }
}
