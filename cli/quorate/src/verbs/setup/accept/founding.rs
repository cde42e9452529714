//! `quorate setup review` and `accept` with a founding file, which the hosts compare on a call.

use std::{
    fmt::Display,
    path::{Path, PathBuf},
};

use quorate_founding::{
    enrollment::{Fingerprint, FoundingFile, Party, parse_grouped},
    host::{AllowedChanges, Offer, OwnParty, Review},
};
use quorate_policy::cluster::ClusterFile;

use super::{describe_step, differences, own_entries, profiles, push_once, with_offers};
use crate::{
    args::setup::AcceptAnswers,
    fail::{Exit, Fail},
    output::{Output, Reply, shell_word},
    terminal,
};

pub(super) fn review(
    path: &Path,
    dirs: &[PathBuf],
    allowed: AllowedChanges,
) -> Result<Reply, Fail> {
    let next =
        "Nothing was installed. On the call, run `quorate setup accept` with the same arguments.";
    Ok(reply(&Review::read(path, dirs, allowed)?, false).line(next))
}

pub(super) async fn accept(
    output: Output,
    path: &Path,
    dirs: &[PathBuf],
    answers: &AcceptAnswers,
    allowed: AllowedChanges,
) -> Result<Reply, Fail> {
    let review = Review::read(path, dirs, allowed)?;
    compare(&review, output, answers).await?;

    let mut steps = Vec::new();
    for reviewed in &review.dirs {
        let next = review.install(reviewed)?;
        let dir = &reviewed.offer.dir;
        if review.new_parties.iter().all(|party| party.dir != dir.root()) {
            push_once(&mut steps, describe_step(next, dir));
        }
    }
    let has_node = offers(&review).iter().any(|offer| offer.dir.root().join("node.toml").exists());
    if has_node && review.new_parties.is_empty() && review.has_new_recovery_key() {
        steps.push(
            "In each node.toml, set `recipients` under [backup] to this recovery key.".into(),
        );
    }
    steps.extend(install_step(&review.new_parties));

    Ok(reply(&review, true).line(&format!(
        "accepted\n{}Say so on the call, and read out the fingerprint. Go on only when every host has accepted:\nonly a host itself can notice that its keys were replaced.\n{}",
        profiles::save(&review.new_parties),
        steps.join("\n")
    )))
}

/// Returns the command that installs the services among these parties, if there are any.
fn install_step(parties: &[OwnParty]) -> Option<String> {
    let mut dirs = String::new();
    let mut backup = "";
    for party in parties {
        let is_node = matches!(party.request.party, Party::Node { .. });
        let is_coordinator = matches!(party.request.party, Party::Coordinator { .. });
        if is_node {
            backup = " --backup-folder FOLDER";
        }
        if is_node || is_coordinator || party.fragment.is_some() {
            dirs.push_str(&format!(" {}", shell_word(&party.dir)));
        }
    }
    (!dirs.is_empty()).then(|| format!("Then run\n  sudo quorate install{dirs}{backup} --start"))
}

fn offers(review: &Review) -> Vec<&Offer> {
    review.dirs.iter().map(|dir| &dir.offer).collect()
}

/// Lists the differences from the files that the directories accepted before.
fn changes(review: &Review) -> Vec<String> {
    let Review { file, dirs, .. } = review;
    let updated = dirs.iter().filter(|dir| dir.offer.previous.is_some());
    let earlier_hosts =
        updated.map(|dir| dir.kept.as_ref().map(FoundingFile::host_lines).unwrap_or_default());

    let mut changes = super::changes(&file.root, &offers(review));
    changes.extend(differences(earlier_hosts, &file.host_lines()));
    if dirs.iter().flat_map(|dir| &dir.kept).any(|kept| kept.recovery_key != file.recovery_key) {
        changes.push("CHANGED      the recovery key".to_owned());
    }
    changes
}

/// Describes the file without its fingerprint and its recovery key.
fn describe(review: &Review) -> String {
    let file = &review.file;
    let mut lines =
        [file.root.lines(), file.host_lines(), changes(review), own_entries(&offers(review))]
            .concat();
    // Last, so that they are still on the screen at the first question.
    if review.is_founder {
        lines.extend(quorum_lines(file));
    }
    lines.join("\n")
}

fn reply(review: &Review, accepted: bool) -> Reply {
    let file = &review.file;
    let human = format!(
        "{}\nrecovery key {}\nfingerprint  {}",
        describe(review),
        hex::encode(file.recovery_key),
        file.fingerprint()
    );
    with_offers(Reply::new(human, file.json()), &offers(review), changes(review), accepted)
}

/// Compares the file with what people say on the call. The expected answers are not shown, so that
/// nobody copies them from their own screen.
async fn compare(review: &Review, output: Output, answers: &AcceptAnswers) -> Result<(), Fail> {
    if terminal::is_attended() {
        output.must_see(&format!(
            "{}\nCheck the quorums, each host's parties and any changes together.\nNo organisation may have a quorum alone.",
            describe(review)
        ));
    }

    if review.needs_host_count() {
        let question = if review.is_founder {
            "How many hosts run this command now? Count yours, but none with only the CA or recovery key: "
        } else {
            "How many new hosts have said that they accepted? "
        };
        let hosts = answer(answers.hosts, "--hosts", question, str::parse::<usize>).await?;
        review.check_host_count(hosts)?;
    }

    // Only a new host can tell that the added node is its own, and an update cannot be undone.
    let question = if review.new_hosts > 0 && !review.is_founder {
        "Type the fingerprint that the NEW HOST reads out after it has accepted: "
    } else {
        "Type the fingerprint that the CA's operator reads out to everyone: "
    };
    let agreed =
        answer(answers.fingerprint, "--fingerprint", question, str::parse::<Fingerprint>).await?;
    review.check_fingerprint(agreed)?;

    if review.has_new_recovery_key() || answers.recovery_key.is_some() {
        let question =
            "Type the recovery key's public key, as a holder reads it from a printed page: ";
        let printed =
            answer(answers.recovery_key, "--recovery-key", question, parse_grouped::<32>).await?;
        review.check_recovery_key(printed)?;
    }
    Ok(())
}

/// Returns the value of a flag, or else asks for it.
async fn answer<T, E: Display>(
    given: Option<T>,
    flag: &str,
    question: &'static str,
    parse: fn(&str) -> Result<T, E>,
) -> Result<T, Fail> {
    if let Some(value) = given {
        return Ok(value);
    }
    if !terminal::is_attended() {
        return Err(Fail::new(Exit::Usage, format_args!("{flag} is required without a terminal"))
            .hint(
                "nothing was installed; run it on a terminal, or pass what was said on the call",
            ));
    }
    let Some(text) = terminal::ask(question).await? else {
        return Err(Fail::new(Exit::Interrupted, "nothing was installed"));
    };
    parse(&text).map_err(|error| {
        Fail::invalid(format_args!("cannot read the answer: {error}"))
            .hint("nothing was installed; run the command again")
    })
}

/// States what each quorum can do, and warns of a host that reaches one alone.
fn quorum_lines(file: &FoundingFile) -> Vec<String> {
    let ClusterFile { threshold, nodes, genesis, .. } = &file.root.cluster;
    let mut lines = vec![format!(
        "Any {threshold} of {} nodes can sign, and any {} of {} governors can set the first policy.",
        nodes.len(),
        genesis.min,
        genesis.governors.len()
    )];
    for host in &file.hosts {
        let parties = host.requests.iter().map(|request| &request.party);
        let nodes = parties.clone().filter(|party| matches!(party, Party::Node { .. })).count();
        let governors = parties.filter(|party| matches!(party, Party::Governor(_))).count();
        if nodes >= usize::from(*threshold)
            || u32::try_from(governors).is_ok_and(|count| count >= genesis.min)
        {
            let name = host.name();
            lines.push(format!(
                "WARNING: host {name} alone has a quorum, and so can spend all funds."
            ));
        }
    }
    lines
}
