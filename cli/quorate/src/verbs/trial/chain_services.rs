//! The services that `quorate relayer init --ca` puts into a trial
//! directory. Each starts once the active policy names it.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use quorate_client::{Client, Options};
use quorate_policy::document::{
    Document,
    relayer::{observer_key, relayer_key},
};

use crate::{
    enrollment::{PolicyFragment, ServiceRole},
    fail::Fail,
    layout::Layout,
    local::Process,
    output::Output,
};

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
        (layout, executable): (&Layout, &Path),
    ) -> Vec<Process> {
        let dirs = layout.holders("client").read_dir().into_iter().flatten().flatten();
        let dirs = dirs.map(|dir| dir.path()).filter(|dir| !self.started.contains(dir));
        let waiting = Vec::from_iter(dirs.filter_map(|dir| {
            Some((PolicyFragment::read(&dir.join(PolicyFragment::FILE)).ok()?, dir))
        }));
        let policy = if waiting.is_empty() { None } else { self.active_policy(layout).await };
        let mut started = Vec::new();
        for (fragment, dir) in waiting {
            if policy.as_ref().is_some_and(|policy| names(policy, &fragment)) {
                let process = start(output, executable, fragment.role, &dir);
                started.extend(process.inspect_err(|fail| output.must_see(&fail.message)));
                self.started.insert(dir);
            }
        }
        started
    }

    async fn active_policy(&mut self, layout: &Layout) -> Option<Document> {
        if self.client.is_none() {
            self.client = Client::connect(&Options::beside(&layout.cluster(), "client")).await.ok();
        }
        Document::parse(&self.client.as_ref()?.policy(0).await.ok()?.document).ok()
    }
}

fn names(policy: &Document, fragment: &PolicyFragment) -> bool {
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
    let (config, log) = (dir.join(role.config_file()), dir.join("log"));
    let process = Process::spawn(executable, role.command(), &config, &log, false)?;
    output.say(&format!("started a {}; its log is {}", role.as_str(), log.display()));
    Ok(process)
}
