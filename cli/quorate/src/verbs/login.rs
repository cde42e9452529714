//! `quorate login`, `logout` and `whoami`.

use std::{
    borrow::Cow,
    ffi::OsStr,
    path::{Path, PathBuf},
    time::Duration,
};

use quorate_policy::{
    cluster::ClusterFile,
    credential::CredentialKey,
    document::Document,
    id::{CredentialId, PrincipalId},
    statement::MACHINE_CREDENTIAL,
};
use serde_json::json;

use crate::{
    args::login::LoginArgs,
    context::{ACTIVE_VERSION, Context},
    device_key,
    fail::{Exit, Fail},
    output::{Reply, printable},
    profile::{self, Initiator, Person, Profile},
};

/// The timeout for the coordinator. It is short because approvers also log in offline.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the value of `--profile`, or else the default profile's name.
fn selector(selected: Option<&OsStr>) -> Cow<'_, str> {
    let selected = selected.filter(|selector| !selector.is_empty());
    selected.map_or(Cow::Borrowed(profile::DEFAULT), OsStr::to_string_lossy)
}

/// Returns the profile's file. Refuses a path to any other kind of file, which would be destroyed.
fn locate_for_change(selected: Option<&OsStr>) -> Result<PathBuf, Fail> {
    let selector = selector(selected);
    let path = profile::path_of(&selector)?;
    if profile::is_file(&selector) && path.symlink_metadata().is_ok() {
        Profile::read(&path).map_err(|fail| fail.hint("nothing was changed; check --profile"))?;
    }
    Ok(path)
}

pub(super) async fn login(
    context: &Context,
    selected: Option<&OsStr>,
    args: &LoginArgs,
) -> Result<Reply, Fail> {
    let path = locate_for_change(selected)?;
    let cluster = context.cluster_file()?;
    let mut keys = EnrolledKeys::fetch(context, &cluster).await?;

    let person = args.signing_key.as_deref().map(|key| {
        let name = args.name.as_ref().or(args.person.as_ref());
        keys.holder(key, name, args.credential.as_ref())
    });
    let person = person.transpose()?;
    let initiator = args.initiator_key.as_deref().map(|key| {
        if quorate_founding::ssh_key::is_ssh_key(key) {
            return Err(Fail::invalid("an SSH key cannot sign payment requests")
                .hint("pass a seed file or a device key reference as --initiator-key"));
        }
        let holder = keys.holder(key, args.initiator.as_ref(), None)?;
        Ok(Initiator { id: holder.id, key: holder.key })
    });

    let common = &context.common;
    let profile = Profile {
        cluster: absolute(&common.cluster)?,
        cluster_id: cluster.cluster_id.to_string(),
        identity: common.identity.as_deref().map(absolute).transpose()?,
        trust: common.trust.as_deref().map(absolute).transpose()?,
        person,
        initiator: initiator.transpose()?,
    };

    let verb = if path.exists() { "replaced" } else { "wrote" };
    profile.write(&path)?;

    let mut reply = describe(&path, &profile);
    for warning in &keys.warnings {
        reply = reply.line(&format!("warning     {warning}"));
    }
    Ok(reply.line(&format!("{verb} the profile")).field("warnings", json!(keys.warnings)))
}

pub(super) fn logout(selected: Option<&OsStr>) -> Result<Reply, Fail> {
    let path = locate_for_change(selected)?;
    let removed = match std::fs::remove_file(&path) {
        Ok(()) => true,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => false,
        Err(error) => return Err(Fail::write(&path, &error)),
    };
    let human = if removed {
        format!("removed {}; the keys that it named are unchanged and still valid", path.display())
    } else {
        format!("there is no profile at {}", path.display())
    };
    Ok(Reply::new(human, json!({"profile": path.to_string_lossy(), "removed": removed})))
}

pub(super) fn whoami(selected: Option<&OsStr>) -> Result<Reply, Fail> {
    let path = profile::path_of(&selector(selected))?;
    Ok(describe(&path, &Profile::read(&path)?))
}

fn describe(path: &Path, profile: &Profile) -> Reply {
    let text = |path: &Path| path.display().to_string();
    let identity = profile.identity.as_deref();
    let trust = profile.trust.as_deref();
    let mut human = String::new();
    let mut row = |name: &str, value: String| human.push_str(&format!("{name:12}{value}\n"));
    row("profile", text(path));
    row("cluster", format!("{}, {}", profile.cluster_id, text(&profile.cluster)));
    if let Some(identity) = identity {
        row("identity", text(identity));
    }
    if let Some(trust) = trust {
        row("trust", text(trust));
    }
    if let Some(Person { id, credential, key }) = &profile.person {
        row("person", format!("{id}, credential {credential}, {}", text(key)));
    }
    if let Some(Initiator { id, key }) = &profile.initiator {
        row("initiator", format!("{id}, {}", text(key)));
    }

    let json = json!({
        "profile": text(path), "cluster": text(&profile.cluster), "cluster_id": profile.cluster_id,
        "identity": identity.map(text), "trust": trust.map(text),
        "person": profile.person.as_ref().map(|person| json!({"id": person.id, "credential": person.credential, "key": text(&person.key)})),
        "initiator": profile.initiator.as_ref().map(|initiator| json!({"id": initiator.id, "key": text(&initiator.key)})),
    });
    Reply::new(human, json)
}

/// Keeps symbolic links, so that a mounted secret can be rotated.
fn absolute(path: &Path) -> Result<PathBuf, Fail> {
    std::path::absolute(path).map_err(|error| Fail::read(path, &error))
}

/// The keys of the active policy or, if that is unavailable, of the first policy's signers.
///
/// The policy comes from the coordinator unverified. It only catches mistakes: the nodes check
/// every signature against their own policy.
struct EnrolledKeys {
    entries: Vec<EnrolledKey>,
    /// The reason why the active policy is unavailable.
    unavailable: Option<String>,
    warnings: Vec<String>,
}

struct EnrolledKey {
    holder: String,
    credential: String,
    key: CredentialKey,
}

impl EnrolledKeys {
    async fn fetch(context: &Context, cluster: &ClusterFile) -> Result<Self, Fail> {
        let policy = match context.dial("client", FETCH_TIMEOUT).await {
            Ok(client) => client.policy(ACTIVE_VERSION).await.map_err(Fail::from),
            Err(fail) if context.common.identity.is_some() && fail.exit != Exit::Unavailable => {
                return Err(fail);
            }
            Err(fail) => Err(fail),
        };
        let policy = policy.and_then(|info| Document::parse(&info.document).map_err(Fail::invalid));

        let mut entries = Vec::new();
        let mut add = |holder: &str, credential: &str, key| {
            entries.push(EnrolledKey {
                holder: holder.to_owned(),
                credential: credential.to_owned(),
                key,
            });
        };
        if let Ok(policy) = &policy {
            for person in policy.people().values() {
                for (id, key) in &person.credentials {
                    add(person.id.as_str(), id.as_str(), key.clone());
                }
            }
            for machine in policy.machines().values() {
                add(machine.id.as_str(), MACHINE_CREDENTIAL, CredentialKey::Ed25519(machine.key));
            }
        } else {
            for governor in &cluster.genesis.governors {
                add(governor.person.as_str(), governor.credential.as_str(), governor.key.clone());
            }
        }

        let unavailable = policy.err().map(|fail| printable(&fail.message));
        Ok(Self { entries, unavailable, warnings: Vec::new() })
    }

    /// Finds the holder of a key file, and checks it against the given names.
    fn holder(
        &mut self,
        file: &Path,
        name: Option<&PrincipalId>,
        credential: Option<&CredentialId>,
    ) -> Result<Person, Fail> {
        let public = device_key::public_key(file)?;
        let shown = file.display();
        let name = name.map(PrincipalId::as_str);
        let credential = credential.map(CredentialId::as_str);

        let found = self.entries.iter().find(|entry| entry.key == public);
        let (id, credential) = match (found, &self.unavailable, name) {
            (Some(EnrolledKey { holder, credential: enrolled, .. }), ..) => {
                if name.is_some_and(|name| name != holder)
                    || credential.is_some_and(|credential| credential != enrolled)
                {
                    let message = format!("{shown} is the key of {holder}, credential {enrolled}");
                    return Err(Fail::new(Exit::NotAuthorised, message)
                        .hint("pass your own key, or omit the names"));
                }
                (holder.as_str(), enrolled.as_str())
            }
            (None, Some(why), Some(name)) => {
                self.warnings.push(format!("{shown} was not checked against the policy: {why}"));
                (name, credential.unwrap_or(MACHINE_CREDENTIAL))
            }
            (None, Some(why), None) => {
                let message =
                    format!("cannot find the holder of {shown} without the policy: {why}");
                return Err(Fail::new(Exit::Unavailable, message)
                    .hint("retry later, or name the holder with --person or --initiator"));
            }
            (None, None, _) => {
                let code = public.check_code();
                let message = format!("the active policy has no key {shown} (check code {code})");
                return Err(Fail::new(Exit::NotAuthorised, message).hint(
                    "have it added with `quorate approver add`, and log in once that is in force",
                ));
            }
        };

        Ok(Person { id: id.to_owned(), credential: credential.to_owned(), key: absolute(file)? })
    }
}
