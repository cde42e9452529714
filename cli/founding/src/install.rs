//! Moves services' directories to the locations that their units use.
//!
//! The *settings*, which are the configuration and the files that it names, are copied and are
//! read-only for the service. The *state*, which is the store and its companion files, is moved,
//! because a node must never have two stores.
//!
//! A file is deleted only if it has an identical installed copy, and the installed configuration
//! appears only after the old store is gone. A repeat therefore resumes after any of these steps:
//!
//! 1. Build both directories under temporary names, as *drafts*.
//! 2. Rename the state's draft. From here on, a repeat keeps the configuration's draft.
//! 3. Delete the old store.
//! 4. Rename the configuration's draft.

mod backups;
mod copy;
mod plan;
mod settings;
mod start;

use std::{
    fs::{self, File, TryLockError},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};

use quorate_file_guard::disk::sync_folder_of;
use quorate_host::settings::read_text;
use quorate_node_cli::user::User;
use rustix::fs::{FlockOperation, OFlags, fcntl_lock};
use tempfile::TempDir;
use zeroize::Zeroizing;

use self::copy::Ownership;
pub use self::{
    plan::{Plan, Role},
    start::finish_removal,
};
use crate::{Error, Result};

/// The parent of the packaged units' configurations.
pub const UNIT_CONFIG_DIR: &str = "/etc/quorate";
/// The parent of the packaged units' stores.
pub const UNIT_STATE_DIR: &str = "/var/lib/quorate";
/// The file in an installed configuration's directory that holds the path of its source.
const SOURCE_FILE: &str = "installed-from";

/// The directories and options for installing services.
#[derive(Debug)]
pub struct InstallOptions<'a> {
    /// The unit's instance name, instead of the service's number.
    pub instance: Option<&'a str>,
    /// The service's user, instead of the packaged one.
    pub user: Option<&'a str>,
    /// The parent of the configuration's directory.
    pub config_dir: &'a Path,
    /// The parent of the store's directory.
    pub state_dir: &'a Path,
    /// The parent of a node's backup folder.
    pub backup_folder: Option<&'a Path>,
    /// The recovery key of a node that has accepted no founding file.
    pub recovery_key: Option<[u8; 32]>,
    /// Whether the backups may be on the file system of the store.
    pub same_file_system: bool,
    /// Whether [`Installation::start_all`] will follow.
    pub start: bool,
    /// Whether the units already fit another user or other directories.
    pub custom_units: bool,
}

/// A service that has passed the checks that need no privileges.
#[expect(missing_debug_implementations, reason = "its configuration may hold a password")]
pub struct Installation {
    /// The destination of each file.
    pub plan: Plan,
    /// The name of its unit, without `.service`.
    pub unit: String,
    /// The user that runs it.
    pub user: String,
    /// The installed configuration's directory.
    pub settings: PathBuf,
    /// The installed store's directory.
    pub state: PathBuf,
    /// A node's backup folder.
    pub backups: Option<PathBuf>,
    /// Describes the drop-in without which the packaged unit cannot run this installation.
    pub missing_drop_in: Option<String>,
    /// The installed configuration.
    text: Zeroizing<String>,
}

impl Installation {
    /// Checks the service in `folder`. Changes nothing.
    pub fn prepare(options: &InstallOptions<'_>, folder: &Path) -> Result<Self> {
        let plan = Plan::of(folder)?;
        let role = plan.role.word();
        let instance = options.instance.unwrap_or(&plan.instance);

        let within = |dir: &Path| {
            std::path::absolute(dir.join(format!("{role}-{instance}")))
                .map_err(|error| Error::read(dir, &error))
        };
        let settings = within(options.config_dir)?;
        let state = within(options.state_dir)?;
        if settings == state {
            let message = "--config-dir and --state-dir are the same directory";
            return Err(Error::usage(message));
        }

        let mut text = plan.configuration(&state)?;
        let mut backups = None;
        if plan.role == Role::Node {
            let folder = backups.insert(backups::folder(options, &state)?);
            text = backups::configure(options, &plan, &text, folder)?;
        }
        if options.start {
            start::check_independent(&plan, &text)?;
        }

        let unit = format!("quorate-{role}@{instance}");
        let user = options.user.map_or_else(|| format!("quorate-{role}"), str::to_owned);
        let mut service =
            Self { plan, unit, user, settings, state, backups, missing_drop_in: None, text };
        if !options.custom_units {
            service.missing_drop_in = service.needed_drop_in();
        }
        if options.start
            && let Some(message) = &service.missing_drop_in
        {
            return Err(Error::usage(message).hint(
                "nothing was changed; use the packaged user and directories, or write that drop-in and add --custom-units",
            ));
        }
        if service.has_begun() {
            service.check_copies()?;
        }
        Ok(service)
    }

    fn needed_drop_in(&self) -> Option<String> {
        let name = self.state.file_name().unwrap_or_default();
        let packaged = |parent: &str| Path::new(parent).join(name);

        let mut needs = Vec::new();
        if self.user != format!("quorate-{}", self.plan.role.word()) {
            needs.push(format!("User={}", self.user));
        }
        if self.settings != packaged(UNIT_CONFIG_DIR) {
            needs.push(format!("an ExecStart that reads {}", self.settings.display()));
        }
        if self.state != packaged(UNIT_STATE_DIR) {
            needs.push(format!("ReadWritePaths={}", self.state.display()));
        }
        if let Some(folder) = &self.backups
            && *folder != packaged(backups::UNIT_BACKUP_DIR)
        {
            needs.push(format!("ReadWritePaths={}", folder.display()));
        }

        if needs.is_empty() {
            return None;
        }
        Some(format!("{} needs a drop-in with {}", self.unit, needs.join(", ")))
    }

    /// Installs the service, or resumes an interrupted installation.
    pub fn install(&mut self) -> Result<()> {
        let owner = User::named(&self.user).map_err(|fail| {
            Error::from(fail).hint(
                "the package creates the users; after installing the tarball, run systemd-sysusers",
            )
        })?;
        let _lock = lock(&self.plan.store)?;
        // Plan again under the lock: the service may have been running until now.
        self.plan = Plan::of(&self.plan.folder)?;

        if let Some(folder) = &self.backups {
            copy::create_public_dir(folder).map_err(|error| Error::write(folder, &error))?;
            Ownership::state(&owner).finish_folder(folder)?;
        }
        if !self.has_begun() {
            self.place_state(&owner)?;
        }
        self.check_copies()?;
        self.remove_old_state()?;
        if !self.settings.exists() {
            rename_draft(&self.settings)?;
        }
        Ok(())
    }

    fn has_begun(&self) -> bool {
        [&self.settings, &self.state].iter().any(|place| place.symlink_metadata().is_ok())
    }

    /// Fails unless the destinations hold this service, with a copy of every file of the source.
    fn check_copies(&self) -> Result<()> {
        let plan = &self.plan;
        let is_renamed = self.settings.symlink_metadata().is_ok();
        let settings = if is_renamed { self.settings.clone() } else { draft_path(&self.settings) };
        let has_copy =
            |(name, from): (&String, &PathBuf)| copy::is_copied(from, &settings.join(name));
        if !self.state.is_dir() || !plan.settings.iter().all(has_copy) {
            let place = if is_renamed { &self.settings } else { &self.state };
            return Err(Error::invalid(format_args!("{} already exists", place.display())).hint(
                "nothing is ever overwritten: for another service, choose another instance name with --name",
            ));
        }

        let installed = read_text(&settings.join(plan.role.file())).map(Zeroizing::new);
        if !installed.is_ok_and(|installed| installed == self.text) {
            let message =
                format!("{} already exists with another configuration", settings.display());
            return Err(Error::invalid(message)
                .hint("repeat the command with its first options, or edit the installed file"));
        }

        for name in &plan.state {
            let [old, new] = [&plan.folder, &self.state].map(|dir| dir.join(name));
            if !copy::is_copied(&old, &new) {
                let message = format!("{} differs from {}", old.display(), new.display());
                return Err(Error::conflict(message).hint(
                    "nothing was deleted, but a service must never use two stores; move away the directory in which it has not run",
                ));
            }
        }
        Ok(())
    }

    /// Builds both drafts, and renames the state's once they are complete, synced, and the
    /// configuration loads from there.
    fn place_state(&self, owner: &User) -> Result<()> {
        let plan = &self.plan;
        let settings = draft(&self.settings)?;
        let state = draft(&self.state)?;
        let read_only = Ownership::settings(owner);
        let writable = Ownership::state(owner);
        for (name, from) in &plan.settings {
            copy::tree(from, &settings.path().join(name), read_only)?;
        }
        let config = settings.path().join(plan.role.file());
        copy::text(&self.text, &plan.config, &config, read_only)?;
        let source = plan.folder.to_string_lossy();
        copy::text(&source, &plan.config, &settings.path().join(SOURCE_FILE), read_only)?;
        for name in &plan.state {
            copy::tree(&plan.folder.join(name), &state.path().join(name), writable)?;
        }

        plan.check(&config, &self.state)?;
        read_only.finish_folder(settings.path())?;
        writable.finish_folder(state.path())?;
        sync_folder_of(settings.path()).map_err(|error| Error::write(&self.settings, &error))?;
        let _kept_for_a_repeat = [settings.keep(), state.keep()];
        rename_draft(&self.state)
    }

    fn remove_old_state(&self) -> Result<()> {
        let plan = &self.plan;
        let remove = |path: &Path| {
            if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }
        };
        let mut old = plan.state.iter().map(|name| plan.folder.join(name));
        let removed = old.try_for_each(|path| remove(&path));
        let removed = removed.and_then(|()| sync_folder_of(&plan.store));
        removed.map_err(|error| {
            Error::failed(format_args!(
                "the store is in {}, but its copy in {} was not removed: {error}",
                self.state.display(),
                plan.folder.display()
            ))
            .hint("fix that and repeat this command; a store must never be used twice")
        })
    }

    /// Returns whether it is a node without a store.
    #[must_use]
    pub fn needs_restore(&self) -> bool {
        let store = self.state.join(self.plan.store.file_name().unwrap_or_default());
        self.plan.role == Role::Node && !store.exists()
    }

    /// Starts installed services and, once all are active, deletes their source directories.
    pub fn start_all(services: &[Self]) -> Result<()> {
        for action in [["enable", "--now"].as_slice(), &["is-active"]] {
            services.iter().try_for_each(|service| start::systemctl(action, &service.unit))?;
        }
        services
            .iter()
            .try_for_each(|service| start::remove_source(&service.plan, &service.settings))
    }
}

/// Keeps the service from running in its old directory during the installation.
fn lock(store: &Path) -> Result<File> {
    let in_use = || {
        Error::conflict(format_args!("{} is in use", store.display()))
            .hint("first stop the service that runs from this directory")
    };
    let mut options = File::options();
    // A link must not make root create a file elsewhere.
    options.write(true).custom_flags((OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed());
    // A relayer has no lock file; only SQLite locks its journal.
    if let Ok(database) = options.open(store) {
        fcntl_lock(database, FlockOperation::NonBlockingLockExclusive).map_err(|_| in_use())?;
    }

    let path = store.with_added_extension("lock");
    let file = options
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(&path)
        .map_err(|error| Error::write(&path, &error))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(in_use()),
        Err(TryLockError::Error(error)) => Err(Error::write(&path, &error)),
    }
}

fn draft_path(place: &Path) -> PathBuf {
    let name = place.file_name().unwrap_or_default();
    place.with_file_name(format!(".part-{}", name.display()))
}

fn draft(place: &Path) -> Result<TempDir> {
    let above = place.parent().unwrap_or(place);
    let made =
        copy::create_public_dir(above).and_then(|()| copy::private_temp_dir(&draft_path(place)));
    made.map_err(|error| Error::write(above, &error).hint("run this as root"))
}

fn rename_draft(place: &Path) -> Result<()> {
    let renamed = fs::rename(draft_path(place), place).and_then(|()| sync_folder_of(place));
    renamed.map_err(|error| Error::write(place, &error))
}
