//! `quorate setup review` and `accept` with a founding file.
//!
//! A founding is safe if every key in the file is one that a host on the call sent. So each host
//! checks that its own parties are listed as it sent them, that the cluster file follows from the
//! listed requests, that no other host is listed, and that all have the same fingerprint. No host
//! sent the recovery key, so each compares it with a printed page.

use std::{
    fmt::Display,
    fs,
    path::{Path, PathBuf},
};

use quorate_policy::cluster::{ClusterFile, NodeEntry};

use super::{Offer, differences, profiles, refused, with_offers, with_own_entries};
use crate::{
    args::setup::{AcceptAnswers, RecoveryChanges},
    enrollment::{
        Fingerprint, FoundingFile, HostDir, HostRequests, Party, PolicyFragment, Request,
        TrustRoot, is_joining, parse_grouped,
    },
    fail::{Exit, Fail},
    output::{Output, Reply, shell_word},
    terminal,
    verbs::setup::assemble::{Quorums, founding_cluster},
};

/// A typing error in 64 digits is no reason to abandon a founding.
const RETYPE_HINT: &str =
    "nothing was installed; repeat the command, and if it still differs, tell every host to stop";

/// A party that `quorate setup` created on this host.
pub(super) struct OwnParty {
    pub(super) dir: PathBuf,
    pub(super) request: Request,
    pub(super) fragment: Option<PolicyFragment>,
}

/// A founding file that passed all checks that need no other person.
struct Review {
    file: FoundingFile,
    offers: Vec<Offer>,
    /// The founding files that the directories accepted before.
    kept: Vec<Option<FoundingFile>>,
    /// The parties that get their first certificate from this file.
    new_parties: Vec<OwnParty>,
    /// The number of hosts that the file brings in.
    new_hosts: usize,
    is_founder: bool,
}

pub(super) fn review(
    path: &Path,
    dirs: &[PathBuf],
    allowed: RecoveryChanges,
) -> Result<Reply, Fail> {
    let next =
        "Nothing was installed. On the call, run `quorate setup accept` with the same arguments.";
    Ok(Review::read(path, dirs, allowed)?.reply(false).line(next))
}

pub(super) async fn accept(
    output: Output,
    path: &Path,
    dirs: &[PathBuf],
    answers: &AcceptAnswers,
    allowed: RecoveryChanges,
) -> Result<Reply, Fail> {
    let review = Review::read(path, dirs, allowed)?;
    review.compare(output, path, answers).await?;

    let mut steps = Vec::new();
    let has_unchecked_founders = !review.is_founder && review.file.founders().next().is_some();
    for (offer, kept) in review.offers.iter().zip(&review.kept) {
        // Without the founding's checks, the list of founders is only the CA's claim.
        if has_unchecked_founders && kept.is_none() {
            HostDir::replace(&offer.dir.root().join(FoundingFile::UNCHECKED), "")?;
        }
        // First, so that no party has a certificate without the recovery key.
        HostDir::replace(&offer.dir.root().join(FoundingFile::ACCEPTED), &review.file.text)?;
        let next = offer.install()?;
        let is_new = review.new_parties.iter().any(|party| party.dir == offer.dir.root());
        if !is_new && !steps.contains(&next) {
            steps.push(next);
        }
    }
    let has_node = review.offers.iter().any(|offer| offer.dir.root().join("node.toml").exists());
    if has_node && review.new_parties.is_empty() && review.has_new_recovery_key() {
        steps.push(
            "In each node.toml, set `recipients` under [backup] to this recovery key.".into(),
        );
    }
    steps.extend(install_step(&review.new_parties));

    Ok(review.reply(true).line(&format!(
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
        match party.request.party {
            Party::Node { .. } => backup = " --backup-folder FOLDER",
            Party::Coordinator { .. } => {}
            _ if party.fragment.is_some() => {}
            _ => continue,
        }
        dirs.push_str(&format!(" {}", shell_word(&party.dir)));
    }
    (!dirs.is_empty()).then(|| format!("Then run\n  sudo quorate install{dirs}{backup} --start"))
}

impl Review {
    fn read(path: &Path, dirs: &[PathBuf], allowed: RecoveryChanges) -> Result<Self, Fail> {
        let file = FoundingFile::read(path)?;
        let refuse = |why: String| refused(format!("{} {why}", path.display()));
        let dirs = open_dirs(dirs)?;
        let mut own = read_own_parties(&dirs)?;
        let cluster_id = &file.root.cluster.cluster_id;
        if let Some(party) = own.iter().find(|party| party.request.cluster_id != *cluster_id) {
            let dir = party.dir.display();
            let own_id = &party.request.cluster_id;
            return Err(refuse(format!("is for cluster {cluster_id}, but {dir} is for {own_id}")));
        }

        let mut offers = Vec::new();
        let mut kept = Vec::new();
        let mut new_hosts = 0;
        let mut is_founder = false;
        for dir in dirs {
            let earlier = FoundingFile::accepted(&dir.cluster())?;
            match &earlier {
                Some(earlier) => check_successor(earlier, &file, allowed).map_err(refuse)?,
                None if dir.certificate().exists() => {
                    check_namesakes(&file, &own).map_err(refuse)?;
                }
                None => {}
            }
            kept.push(earlier);

            if dir.certificate().exists() {
                let installed = dir.trust_root()?;
                new_hosts = new_hosts.max(count_added_nodes(&installed, &file).map_err(refuse)?);
                offers.push(Offer::change(path, dir, installed, file.root.clone(), None, allowed)?);
            } else {
                let request = Request::read(&dir.request())?;
                is_founder |= !is_joining(own_host(&file, &request, &own).map_err(refuse)?);
                let Some(bundle) = file.bundle(&request)? else {
                    return Err(refuse(format!("has no certificate for {}", request.name)));
                };
                offers.push(Offer::first(path, bundle, dir, allowed)?);
            }
        }
        if is_founder {
            check_cluster_file(path, &file)?;
            new_hosts = file.hosts.len();
        }

        // A repeated command ends as the first would have. Any other later file is an update.
        let is_first_file = kept.iter().flatten().all(|earlier| earlier.text == file.text);
        own.retain(|party| is_first_file && matches!(file.bundle(&party.request), Ok(Some(_))));
        Ok(Self { file, offers, kept, new_parties: own, new_hosts, is_founder })
    }

    fn has_new_recovery_key(&self) -> bool {
        let mut keys = self.kept.iter().map(|kept| kept.as_ref().map(|kept| kept.recovery_key));
        keys.any(|key| key != Some(self.file.recovery_key))
    }

    /// Lists the differences from the files that the directories accepted before.
    fn changes(&self) -> Vec<String> {
        let updated = self.offers.iter().zip(&self.kept).filter(|(it, _)| it.previous.is_some());
        let earlier_hosts = updated
            .map(|(_, kept)| kept.as_ref().map(FoundingFile::host_lines).unwrap_or_default());
        let mut changes = super::changes(&self.file.root, &self.offers);
        changes.extend(differences(earlier_hosts, &self.file.host_lines()));
        if self.kept.iter().flatten().any(|kept| kept.recovery_key != self.file.recovery_key) {
            changes.push("CHANGED      the recovery key".to_owned());
        }
        changes
    }

    /// Describes the file without its fingerprint and its recovery key.
    fn lines(&self) -> Vec<String> {
        let entries = [self.file.root.lines(), self.file.host_lines(), self.changes()].concat();
        let mut lines = with_own_entries(entries, &self.offers);
        // Last, so that they are still on the screen at the first question.
        if self.is_founder {
            lines.extend(quorum_lines(&self.file));
        }
        lines
    }

    fn reply(&self, accepted: bool) -> Reply {
        let human = format!(
            "{}\nrecovery key {}\nfingerprint  {}",
            self.lines().join("\n"),
            hex::encode(self.file.recovery_key),
            self.file.fingerprint()
        );
        with_offers(Reply::new(human, self.file.json()), &self.offers, self.changes(), accepted)
    }

    /// Compares the file with what people say on the call. The expected answers are not shown, so
    /// that nobody copies them from their own screen.
    async fn compare(
        &self,
        output: Output,
        path: &Path,
        answers: &AcceptAnswers,
    ) -> Result<(), Fail> {
        let refuse = |why: &str| refused(format!("{} {why}", path.display()));
        if terminal::is_attended() {
            output.must_see(&format!(
                "{}\nCheck the quorums, each host's parties and any changes together.\nNo organisation may have a quorum alone.",
                self.lines().join("\n")
            ));
        }

        // A single added node needs no count: its host has the same fingerprint.
        if self.is_founder || self.new_hosts > 1 {
            let question = if self.is_founder {
                "How many hosts run this command now? Count yours, but none with only the CA or recovery key: "
            } else {
                "How many new hosts have said that they accepted? "
            };
            let hosts = answer(answers.hosts, "--hosts", question, str::parse::<usize>).await?;
            if hosts != self.new_hosts {
                return Err(refuse(&format!("brings in {} hosts, not {hosts}", self.new_hosts)));
            }
        }

        // Only a new host can tell that the added node is its own, and an update cannot be undone.
        let question = if self.new_hosts > 0 && !self.is_founder {
            "Type the fingerprint that the NEW HOST reads out after it has accepted: "
        } else {
            "Type the fingerprint that the CA's operator reads out to everyone: "
        };
        let agreed =
            answer(answers.fingerprint, "--fingerprint", question, str::parse::<Fingerprint>)
                .await?;
        if agreed != self.file.fingerprint() {
            let why = format!(
                "does not have the fingerprint {agreed}: either that was mistyped, or the file was changed, if only by a comment, or is not the one that the others have"
            );
            return Err(refuse(&why).hint(RETYPE_HINT));
        }

        // All digits: a key that differs in any of them opens no backup.
        if self.has_new_recovery_key() || answers.recovery_key.is_some() {
            let question =
                "Type the recovery key's public key, as a holder reads it from a printed page: ";
            let printed =
                answer(answers.recovery_key, "--recovery-key", question, parse_grouped::<32>)
                    .await?;
            if printed != self.file.recovery_key {
                let why =
                    "has another recovery key: either yours was mistyped, or the key was replaced";
                return Err(refuse(why).hint(RETYPE_HINT));
            }
        }
        Ok(())
    }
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

/// Opens the given directories, or else those of all parties in the working directory. The founding
/// file never selects them: it could omit one.
fn open_dirs(given: &[PathBuf]) -> Result<Vec<HostDir>, Fail> {
    if !given.is_empty() {
        return given.iter().map(|dir| HostDir::open(dir)).collect();
    }
    let entries = fs::read_dir(".").map_err(|error| Fail::read(Path::new("."), &error))?;
    let mut dirs: Vec<PathBuf> = entries.flatten().map(|it| it.file_name().into()).collect();
    dirs.retain(|dir| dir.join(HostDir::REQUEST).exists());
    dirs.sort();
    if dirs.is_empty() {
        return Err(Fail::new(Exit::Usage, "the working directory has no party's directory")
            .hint("run this where `quorate setup host` ran, or pass a --dir for each party"));
    }
    open_dirs(&dirs)
}

fn read_own_parties(dirs: &[HostDir]) -> Result<Vec<OwnParty>, Fail> {
    // A directory from `cluster init` or `cert issue` has no request.
    let requested = dirs.iter().filter(|dir| dir.request().exists());
    let parties = requested.map(|dir| {
        let fragment = dir.root().join(PolicyFragment::FILE);
        Ok(OwnParty {
            dir: dir.root().to_owned(),
            request: Request::read(&dir.request())?,
            fragment: fragment.exists().then(|| PolicyFragment::read(&fragment)).transpose()?,
        })
    });
    parties.collect()
}

/// Finds the host that lists a request, and checks that it lists only what this host sent.
fn own_host<'a>(
    file: &'a FoundingFile,
    request: &Request,
    own: &[OwnParty],
) -> Result<&'a HostRequests, String> {
    let Some(host) = file.hosts.iter().find(|host| host.requests.contains(request)) else {
        let word = request.party.word();
        let name = &request.name;
        return Err(format!("lacks the request of your {word} {name}: it was dropped or replaced"));
    };
    for listed in &host.requests {
        let word = listed.party.word();
        let name = &listed.name;
        let Some(party) = own.iter().find(|party| party.request == *listed) else {
            return Err(format!(
                "lists {word} {name} on your host, but none of your directories has that request"
            ));
        };
        if party.fragment.as_ref() != host.fragment_of(listed) {
            return Err(format!("changes the role or the policy fragment of {name}"));
        }
    }
    Ok(host)
}

/// Checks that no other key or fragment is listed under the name of a party that signs. A party that
/// already has a certificate need not be listed, and the review shows only names.
fn check_namesakes(file: &FoundingFile, own: &[OwnParty]) -> Result<(), String> {
    for party in own.iter().filter(|party| party.request.party.signing_key().is_some()) {
        for host in &file.hosts {
            if let Some(listed) = host.requests.iter().find(|it| it.name == party.request.name)
                && (*listed != party.request || host.fragment_of(listed) != party.fragment.as_ref())
            {
                return Err(format!("gives {} a key or a role that is not yours", listed.name));
            }
        }
    }
    Ok(())
}

/// Checks that the cluster file has exactly the nodes, coordinators and governors of the hosts.
fn check_cluster_file(path: &Path, file: &FoundingFile) -> Result<(), Fail> {
    let cluster = &file.root.cluster;
    let quorums = Quorums {
        threshold: Some(cluster.threshold),
        minority_threshold: cluster.minority_threshold,
        genesis_min: u16::try_from(cluster.genesis.min).ok(),
    };
    let hosts: Vec<_> = file.hosts.iter().map(|host| (path, host)).collect();
    let why = match founding_cluster(&hosts, quorums) {
        Ok(expected) if expected == *cluster => return Ok(()),
        Ok(_) => "its nodes, coordinators or governors differ".to_owned(),
        Err(fail) => fail.message,
    };
    Err(refused(format!("the cluster file in {} is not that of its hosts: {why}", path.display())))
}

/// Checks that a file keeps the installed CA and coordinators, and that a host lists each node that
/// it adds. Returns the number of those nodes.
fn count_added_nodes(installed: &TrustRoot, file: &FoundingFile) -> Result<usize, String> {
    if installed.ca_pem() != file.root.ca_pem() {
        return Err("names another CA".to_owned());
    }
    if installed.cluster.coordinator != file.root.cluster.coordinator {
        return Err("changes the coordinators, which only a cluster file may do".to_owned());
    }
    let added = file.root.cluster.nodes.get(installed.cluster.nodes.len()..).unwrap_or_default();
    for &NodeEntry { index, identity, exchange } in added {
        let node = Party::Node { identity, exchange, joins: true };
        if !file.hosts.iter().flat_map(|host| &host.requests).any(|it| it.party == node) {
            return Err(format!("adds node {index}, which none of its hosts lists"));
        }
    }
    Ok(added.len())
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
        let nodes = parties.clone().filter(|it| matches!(it, Party::Node { .. })).count();
        let governors = parties.filter(|it| matches!(it, Party::Governor(_))).count();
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

/// Checks that a later file only adds joining hosts or, if that is allowed, changes the recovery
/// key. The founders never change, because their keys enter the first policy without check codes.
fn check_successor(
    kept: &FoundingFile,
    file: &FoundingFile,
    allowed: RecoveryChanges,
) -> Result<(), String> {
    let why = if file.hosts.len() < kept.hosts.len() && kept.hosts.starts_with(&file.hosts) {
        "is older than the founding file that you accepted"
    } else if !file.hosts.starts_with(&kept.hosts) || !file.founders().eq(kept.founders()) {
        "changes the hosts of the founding file that you accepted"
    } else if file.recovery_key != kept.recovery_key && !allowed.new_recovery_key {
        "changes the recovery key; only if you have agreed on that, pass --new-recovery-key"
    } else {
        return Ok(());
    };
    Err(why.to_owned())
}
