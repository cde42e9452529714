//! The services that `quorate relayer init --ca` puts into a trial
//! directory. Each starts once the active policy names it.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use quorate_client::{Client, Options};
use quorate_demo::local::Process;
use quorate_founding::{
    enrollment::{PolicyFragment, ServiceRole},
    layout::{HolderKind, Layout},
};
use quorate_policy::document::{
    Document,
    relayer::{observer_key, relayer_key},
};

use crate::{context::ACTIVE_VERSION, fail::Fail, output::Output};

/// Starts each service of a trial directory once.
#[derive(Debug, Default)]
pub(super) struct ChainServices {
    started: BTreeSet<PathBuf>,
    client: Option<Client>,
}

impl ChainServices {
    /// Starts the services that have become ready since the last call.
    pub(super) async fn start_new(
        &mut self,
        output: Output,
        layout: &Layout,
        executable: &Path,
    ) -> Vec<Process> {
        let mut waiting = Vec::new();
        for entry in layout.holders(HolderKind::Client).read_dir().into_iter().flatten().flatten() {
            let dir = entry.path();
            if !self.started.contains(&dir)
                && let Ok(fragment) = PolicyFragment::read(&dir.join(PolicyFragment::FILE))
            {
                waiting.push((fragment, dir));
            }
        }
        if waiting.is_empty() {
            return Vec::new();
        }
        let Some(policy) = self.active_policy(layout).await else { return Vec::new() };

        let mut started = Vec::new();
        for (fragment, dir) in waiting {
            if is_in_policy(&policy, &fragment) {
                match start(output, executable, fragment.role, &dir) {
                    Ok(process) => started.push(process),
                    Err(fail) => output.must_see(&fail.message),
                }
                self.started.insert(dir);
            }
        }
        started
    }

    async fn active_policy(&mut self, layout: &Layout) -> Option<Document> {
        if self.client.is_none() {
            self.client = Client::connect(&Options::beside(&layout.cluster(), "client")).await.ok();
        }
        Document::parse(&self.client.as_ref()?.policy(ACTIVE_VERSION).await.ok()?.document).ok()
    }
}

fn is_in_policy(policy: &Document, fragment: &PolicyFragment) -> bool {
    let id = &fragment.service.id;
    let key = match fragment.role {
        ServiceRole::Relayer => relayer_key(policy, id.as_str()),
        ServiceRole::Observer => observer_key(policy, id.as_str()),
        ServiceRole::Watcher => policy.guardian_key(id.as_str()),
        ServiceRole::Sweeper => policy.machines().get(id).map(|machine| machine.key),
    };
    key == Some(fragment.service.key)
}

fn start(
    output: Output,
    executable: &Path,
    role: ServiceRole,
    dir: &Path,
) -> Result<Process, Fail> {
    let config = dir.join(role.config_file());
    let log = dir.join("log");
    let process = Process::spawn(executable, role.command(), &config, &log, false)?;
    output.say(&format!("started a {}; its log is {}", role.as_str(), log.display()));
    Ok(process)
}
