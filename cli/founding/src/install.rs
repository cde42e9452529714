//! `quorate install`: moves services' directories to the locations that their units use.
//!
//! The configuration is copied and is read-only for the service. The store and its companion files
//! are moved, because a node must never have two stores.
//!
//! A file is deleted only if it has an identical installed copy, and the installed configuration
//! appears only after the old store is gone. A repeat therefore resumes after any of these steps:
//!
//! 1. Build drafts of both directories.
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
use serde_json::{Value, json};
use tempfile::TempDir;
use zeroize::Zeroizing;

use self::{
    copy::Ownership,
    plan::{Plan, Role},
};
use crate::{
    args::install::{InstallArgs, UNIT_CONFIG_DIR, UNIT_STATE_DIR},
    fail::{Exit, Fail},
    output::{Reply, printable},
};

/// The file in an installed configuration's directory that holds the path of its source.
const SOURCE_FILE: &str = "installed-from";

/// A service that has passed the checks that need no privileges.
struct Installation {
    plan: Plan,
    unit: String,
    user: String,
    /// The installed configuration's directory.
    settings: PathBuf,
    /// The installed store's directory.
    state: PathBuf,
    backups: Option<PathBuf>,
    /// The installed configuration.
    text: Zeroizing<String>,
}

/// Runs the subcommand.
pub(crate) fn run(args: &InstallArgs) -> Result<Reply, Fail> {
    let mut lines = Vec::new();
    let mut services = Vec::new();
    for folder in &args.folders {
        if args.start
            && let Some(settings) = start::finish_removal(folder, &args.config_dir)?
        {
            let folder = folder.display();
            let settings = settings.display();
            lines.push(format!("{folder} was installed earlier, as {settings}"));
        } else {
            services.push(Installation::prepare(args, folder)?);
        }
    }

    if !args.dry_run {
        services.iter_mut().try_for_each(Installation::install)?;
    }
    if args.start {
        for action in [["enable", "--now"].as_slice(), &["is-active"]] {
            services.iter().try_for_each(|service| start::systemctl(action, &service.unit))?;
        }
        for service in &services {
            start::remove_source(&service.plan, &service.settings)?;
        }
    }

    let mut results = Vec::new();
    for service in &services {
        let (human, json) = service.describe(args);
        lines.push(human);
        results.push(json);
    }
    if args.start {
        lines.push(
            "Once every host has started its services, an operator checks them:\n  quorate cluster status"
                .to_owned(),
        );
    }
    let json = match results.as_slice() {
        [only] if args.folders.len() == 1 => only.clone(),
        _ => json!({"services": results}),
    };
    Ok(Reply::new(lines.join("\n"), json))
}

impl Installation {
    fn prepare(args: &InstallArgs, folder: &Path) -> Result<Self, Fail> {
        let plan = Plan::of(folder)?;
        let role = plan.role.word();
        let instance = args.name.as_ref().unwrap_or(&plan.instance);

        let within = |dir: &Path| {
            std::path::absolute(dir.join(format!("{role}-{instance}")))
                .map_err(|e| Fail::read(dir, &e))
        };
        let settings = within(&args.config_dir)?;
        let state = within(&args.state_dir)?;
        if settings == state {
            let message = "--config-dir and --state-dir are the same directory";
            return Err(Fail::new(Exit::Usage, message));
        }

        let mut text = plan.configuration(&state)?;
        let mut backups = None;
        if plan.role == Role::Node {
            let folder = backups.insert(backups::folder(args, &state)?);
            text = backups::configure(args, &plan, &text, folder)?;
        }
        if args.start {
            start::check_independent(&plan, &text)?;
        }

        let unit = format!("quorate-{role}@{instance}");
        let user = args.user.clone().unwrap_or_else(|| format!("quorate-{role}"));
        let service = Self { plan, unit, user, settings, state, backups, text };
        if args.start
            && let Some(message) = service.missing_drop_in(args)
        {
            return Err(Fail::new(Exit::Usage, message).hint(
                "nothing was changed; use the packaged user and directories, or write that drop-in and add --custom-units",
            ));
        }
        if service.has_begun() {
            service.check_copies()?;
        }
        Ok(service)
    }

    /// Describes the drop-in without which the packaged unit cannot run this installation.
    fn missing_drop_in(&self, args: &InstallArgs) -> Option<String> {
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

        if needs.is_empty() || args.custom_units {
            return None;
        }
        Some(format!("{} needs a drop-in with {}", self.unit, needs.join(", ")))
    }

    fn install(&mut self) -> Result<(), Fail> {
        let owner = User::named(&self.user).map_err(|fail| {
            Fail::from(fail).hint(
                "the package creates the users; after installing the tarball, run systemd-sysusers",
            )
        })?;
        let _held = lock(&self.plan.store)?;
        // Plan again under the lock: the service may have been running until now.
        self.plan = Plan::of(&self.plan.folder)?;

        if let Some(folder) = &self.backups {
            copy::create_public_dir(folder).map_err(|e| Fail::write(folder, &e))?;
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
    fn check_copies(&self) -> Result<(), Fail> {
        let plan = &self.plan;
        let is_named = self.settings.symlink_metadata().is_ok();
        let settings = if is_named { self.settings.clone() } else { draft_path(&self.settings) };
        let has_copy =
            |(name, from): (&String, &PathBuf)| copy::is_copied(from, &settings.join(name));
        if !self.state.is_dir() || !plan.settings.iter().all(has_copy) {
            let place = if is_named { &self.settings } else { &self.state };
            return Err(Fail::invalid(format_args!("{} already exists", place.display())).hint(
                "nothing is ever overwritten: for another service, choose another instance name with --name",
            ));
        }

        let installed = read_text(&settings.join(plan.role.file())).map(Zeroizing::new);
        if !installed.is_ok_and(|installed| installed == self.text) {
            let message =
                format!("{} already exists with another configuration", settings.display());
            return Err(Fail::invalid(message)
                .hint("repeat the command with its first options, or edit the installed file"));
        }

        for name in &plan.state {
            let [old, new] = [&plan.folder, &self.state].map(|dir| dir.join(name));
            if !copy::is_copied(&old, &new) {
                let message = format!("{} differs from {}", old.display(), new.display());
                return Err(Fail::new(Exit::Conflict, message).hint(
                    "nothing was deleted, but a service must never use two stores; move away the directory in which it has not run",
                ));
            }
        }
        Ok(())
    }

    /// Builds both drafts, and renames the state's once they are complete, synced, and the
    /// configuration loads from there.
    fn place_state(&self, owner: &User) -> Result<(), Fail> {
        let plan = &self.plan;
        let settings = draft(&self.settings)?;
        let state = draft(&self.state)?;
        let kept = Ownership::settings(owner);
        let own = Ownership::state(owner);
        for (name, from) in &plan.settings {
            copy::tree(from, &settings.path().join(name), kept)?;
        }
        let config = settings.path().join(plan.role.file());
        copy::text(&self.text, &plan.config, &config, kept)?;
        let source = plan.folder.to_string_lossy();
        copy::text(&source, &plan.config, &settings.path().join(SOURCE_FILE), kept)?;
        for name in &plan.state {
            copy::tree(&plan.folder.join(name), &state.path().join(name), own)?;
        }

        plan.check(&config, &self.state)?;
        kept.finish_folder(settings.path())?;
        own.finish_folder(state.path())?;
        sync_folder_of(settings.path()).map_err(|e| Fail::write(&self.settings, &e))?;
        let _kept_for_a_repeat = [settings.keep(), state.keep()];
        rename_draft(&self.state)
    }

    fn remove_old_state(&self) -> Result<(), Fail> {
        let plan = &self.plan;
        let remove = |path: &Path| {
            if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }
        };
        let mut old = plan.state.iter().map(|name| plan.folder.join(name));
        let removed = old.try_for_each(|path| remove(&path));
        let removed = removed.and_then(|()| sync_folder_of(&plan.store));
        removed.map_err(|error| {
            Fail::failed(format_args!(
                "the store is in {}, but its copy in {} was not removed: {error}",
                self.state.display(),
                plan.folder.display()
            ))
            .hint("fix that and repeat this command; a store must never be used twice")
        })
    }

    /// Returns the result and the next step, as text and as JSON.
    fn describe(&self, args: &InstallArgs) -> (String, Value) {
        let Self { plan, unit, user, .. } = self;
        let source = plan.folder.display();
        let mut settings: Vec<&str> = plan.settings.keys().map(String::as_str).collect();
        settings.insert(0, plan.role.file());
        let state = match plan.state.as_slice() {
            [] => "nothing yet".to_owned(),
            names => names.join(", "),
        };

        let mut human = format!(
            "{}: {}\n{}: {}\n",
            self.settings.display(),
            printable(&settings.join(", ")),
            self.state.display(),
            printable(&state),
        );
        if let Some(folder) = &self.backups {
            human.push_str(&format!("{}: backups\n", folder.display()));
        }
        if let Some(warning) = self.missing_drop_in(args) {
            human.push_str(&format!("warning: {warning}\n"));
        }

        if args.dry_run {
            human.push_str("nothing was changed");
        } else if args.start {
            human.push_str(&format!("started {unit}, and deleted {source}"));
        } else {
            human.push_str(&format!(
                "{source} no longer has a store, but still has its keys: delete it, unless it is the original next to the CA.\n"
            ));
            let store = self.state.join(plan.store.file_name().unwrap_or_default());
            human.push_str(&if plan.role == Role::Node && !store.exists() {
                format!(
                    "This node has no store: restore it with `quorate backup restore`, as user {user}. Then start it:\n"
                )
            } else {
                "Start the service:\n".to_owned()
            });
            human.push_str(&format!("  systemctl enable --now {unit}"));
        }

        let json = json!({
            "unit": format!("{unit}.service"), "user": user,
            "config": self.settings.join(plan.role.file()), "state_dir": self.state,
            "copied": settings, "moved": plan.state, "dry_run": args.dry_run,
            "backup_folder": self.backups, "started": args.start,
        });
        (human, json)
    }
}

/// Keeps the service from running in its old directory during the installation.
fn lock(store: &Path) -> Result<File, Fail> {
    let in_use = || {
        Fail::new(Exit::Conflict, format_args!("{} is in use", store.display()))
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
        .map_err(|e| Fail::write(&path, &e))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(in_use()),
        Err(TryLockError::Error(error)) => Err(Fail::write(&path, &error)),
    }
}

fn draft_path(place: &Path) -> PathBuf {
    let name = place.file_name().unwrap_or_default();
    place.with_file_name(format!(".part-{}", name.display()))
}

fn draft(place: &Path) -> Result<TempDir, Fail> {
    let above = place.parent().unwrap_or(place);
    let made =
        copy::create_public_dir(above).and_then(|()| copy::private_temp_dir(&draft_path(place)));
    made.map_err(|e| Fail::write(above, &e).hint("run this as root"))
}

fn rename_draft(place: &Path) -> Result<(), Fail> {
    let renamed = fs::rename(draft_path(place), place).and_then(|()| sync_folder_of(place));
    renamed.map_err(|e| Fail::write(place, &e))
}
