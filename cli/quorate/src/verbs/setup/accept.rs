//! `quorate setup review` and `accept`: shows a party the cluster, and installs it once the
//! fingerprints agree.

mod founding;
mod profiles;

use std::path::{Path, PathBuf};

use quorate_founding::{
    enrollment::{FoundingFile, TrustRoot},
    host::{AllowedChanges, HostDir, NextStep, Offer},
};
use quorate_tls::identity::Role;
use serde_json::json;

use crate::{
    args::setup::{AcceptAnswers, RecoveryChanges},
    fail::{Exit, Fail},
    output::{Output, Reply, shell_word},
};

const NEW_GOVERNORS_WARNING: &str = "WARNING: this file replaces the first governors. The new ones can sign any first policy, and so spend all funds. Accept it only if all governance records are lost and you know every governor above.";

impl From<&RecoveryChanges> for AllowedChanges {
    fn from(
        &RecoveryChanges { new_governors, new_ca, new_recovery_key }: &RecoveryChanges,
    ) -> Self {
        Self { new_governors, new_ca, new_recovery_key }
    }
}

pub(super) fn review(
    files: &[PathBuf],
    dirs: &[PathBuf],
    allowed: AllowedChanges,
) -> Result<Reply, Fail> {
    if let Some(path) = founding_file(files)? {
        return founding::review(path, dirs, allowed);
    }
    if let ([], [dir]) = (files, dirs) {
        let root = HostDir::trust_root_in(dir)?;
        let human = format!("{}\nfingerprint  {}", root.lines().join("\n"), root.fingerprint());
        return Ok(Reply::new(human, root.json()));
    }

    let offers = Offer::read_all(&pair(files, dirs)?, allowed)?;
    let files = files.iter().map(|file| format!(" {}", shell_word(file)));
    let dirs = dirs.iter().map(|dir| format!(" --dir {}", shell_word(dir)));
    Ok(reply(&offers, false)?.line(&format!(
        "Compare the whole fingerprint with the other parties, in person or by voice. Check the threshold and genesis.min, and that a party you know claims each entry. Then run\n  \
         quorate setup accept{}{}{} --fingerprint FINGERPRINT",
        files.chain(dirs).collect::<String>(),
        if allowed.new_governors { " --new-governors" } else { "" },
        if allowed.new_ca { " --new-ca" } else { "" },
    )))
}

pub(super) async fn accept(
    output: Output,
    files: &[PathBuf],
    dirs: &[PathBuf],
    answers: &AcceptAnswers,
    allowed: AllowedChanges,
) -> Result<Reply, Fail> {
    if let Some(path) = founding_file(files)? {
        return founding::accept(output, path, dirs, answers, allowed).await;
    }
    // Ignoring an answer would let its user believe that it was compared.
    let AcceptAnswers { fingerprint: Some(agreed), hosts: None, recovery_key: None } = *answers
    else {
        let message = "a certificate or cluster file needs --fingerprint, and takes no --hosts or --recovery-key";
        return Err(Fail::new(Exit::Usage, message)
            .hint("only a .founding file lists the hosts and the recovery key; if this is one, it was changed, so ask its sender for it again"));
    };

    let offers = Offer::read_all(&pair(files, dirs)?, allowed)?;
    let reply = reply(&offers, true)?;
    offers.iter().try_for_each(|offer| offer.check_fingerprint(agreed, files))?;

    let mut steps = Vec::new();
    for offer in &offers {
        push_once(&mut steps, describe_step(offer.install()?, &offer.dir));
    }
    Ok(reply.line(&format!("accepted\n{}", steps.join("\n"))))
}

fn push_once(lines: &mut Vec<String>, line: String) {
    if !lines.contains(&line) {
        lines.push(line);
    }
}

/// Returns the founding file among the arguments, which must be the only file.
fn founding_file(files: &[PathBuf]) -> Result<Option<&Path>, Fail> {
    match files.iter().find(|file| FoundingFile::is_at(file)) {
        Some(_) if files.len() > 1 => {
            Err(Fail::new(Exit::Usage, "a founding file must be the only file")
                .hint("pass the newest one, which is for all parties of this host"))
        }
        found => Ok(found.map(PathBuf::as_path)),
    }
}

/// Pairs each file with the directory that it is for.
fn pair<'a>(files: &'a [PathBuf], dirs: &[PathBuf]) -> Result<Vec<(&'a Path, PathBuf)>, Fail> {
    let is_certificate = |file: &PathBuf| file.extension().is_some_and(|end| end == "certificate");
    match files {
        _ if dirs.is_empty() && files.iter().all(is_certificate) => {
            Ok(files.iter().map(|file| (file.as_path(), file.with_extension(""))).collect())
        }
        [file] if !dirs.is_empty() => {
            Ok(dirs.iter().map(|dir| (file.as_path(), dir.clone())).collect())
        }
        _ if files.len() == dirs.len() => {
            Ok(files.iter().map(PathBuf::as_path).zip(dirs.iter().cloned()).collect())
        }
        _ => Err(Fail::new(Exit::Usage, "cannot tell which directory each file is for")
            .hint("pass one --dir for each file, in the same order")),
    }
}

/// Shows every entry and, for an update, the differences from the previous files.
fn reply(offers: &[Offer], accepted: bool) -> Result<Reply, Fail> {
    let root = &offers.first().ok_or_else(|| Fail::new(Exit::Usage, "no file given"))?.root;
    let offers: Vec<&Offer> = offers.iter().collect();
    let changes = changes(root, &offers);
    let shown = [root.lines(), changes.clone(), own_entries(&offers)].concat();
    let human = format!("{}\nfingerprint  {}", shown.join("\n"), root.fingerprint());
    Ok(with_offers(Reply::new(human, root.json()), &offers, changes, accepted))
}

fn changes(root: &TrustRoot, offers: &[&Offer]) -> Vec<String> {
    let previous = offers.iter().filter_map(|offer| offer.previous.as_ref());
    differences(previous.map(TrustRoot::lines), &root.lines())
}

/// Lists the lines that were removed from or added to any of the earlier lists.
fn differences(earlier: impl Iterator<Item = Vec<String>>, lines: &[String]) -> Vec<String> {
    let mut changes = Vec::new();
    for old in earlier {
        for line in old.iter().filter(|line| !lines.contains(line)) {
            push_once(&mut changes, format!("REMOVED      {line}"));
        }
        for line in lines.iter().filter(|line| !old.contains(line)) {
            push_once(&mut changes, format!("ADDED        {line}"));
        }
    }
    changes
}

/// Returns any warning, and this host's own entries.
fn own_entries(offers: &[&Offer]) -> Vec<String> {
    let mut lines = Vec::new();
    if offers.iter().any(|offer| offer.changes_governors()) {
        lines.push(NEW_GOVERNORS_WARNING.to_owned());
    }
    lines.extend(offers.iter().map(|offer| format!("you are      {}", offer.own_entry)));
    lines
}

/// Adds this host's entries and the changes to a reply's JSON.
fn with_offers(reply: Reply, offers: &[&Offer], changes: Vec<String>, accepted: bool) -> Reply {
    let own: Vec<&str> = offers.iter().map(|offer| offer.own_entry.as_str()).collect();
    let parties = offers.iter().map(
        |offer| json!({"dir": offer.dir.root().to_string_lossy(), "own_entry": offer.own_entry}),
    );
    reply
        .field("own_entry", own.join(", ").into())
        .field("parties", parties.collect())
        .field("changes", changes.into())
        .field("accepted", accepted.into())
}

fn describe_step(step: NextStep, dir: &HostDir) -> String {
    let text = match step {
        NextStep::Start(role) => return describe_start(role, dir),
        NextStep::NewAuthority => {
            "The CA changed: restart the service. It reaches only parties that have accepted the new CA."
        }
        NextStep::NewGovernors => {
            "The first governors changed: a service starts only without the old governance records. Restore each node from its backup, and give the coordinator an empty store."
        }
        NextStep::NewNodes => {
            "The list of nodes changed: restart the coordinator and the nodes, one at a time, and then every other service."
        }
        NextStep::NewAddresses => {
            "The coordinators' addresses changed: restart the nodes and the clients."
        }
        NextStep::Continue => {
            "Nodes use the new file when they next connect, and clients when they start."
        }
    };
    text.to_owned()
}

fn describe_start(role: Role, dir: &HostDir) -> String {
    match role {
        Role::Node(_) if !dir.root().join("node.db").exists() => format!(
            "Restore the node's store, then install and start the service.\n  quorate backup restore FOLDER --config {} …",
            shell_word(&dir.root().join("node.toml"))
        ),
        Role::Node(_) => format!(
            "Install and start the service. Founding nodes must run before the first policy is signed.\n  sudo quorate install {} --backup-folder FOLDER --recovery-key HEX",
            shell_word(dir.root())
        ),
        Role::Coordinator => format!(
            "Install and start the service.\n  sudo quorate install {}",
            shell_word(dir.root())
        ),
        Role::Client | Role::Operator => format!(
            "Once the coordinator runs, connect with --cluster {}, or save that with `quorate login`.",
            shell_word(&dir.cluster())
        ),
    }
}
