//! `quorate-node seal`: adds, removes, lists and tests the seals of a node's store.
//!
//! A seal can also be kept on paper: its key is split into M-of-N *parts*, each printed as a page.

use std::path::{Path, PathBuf};

use quorate_core::{id::Params, identity::ExchangeKey};
use quorate_signer_node::{
    Config, OpenError,
    seal::{
        Seal, UNLOCK,
        change::{self, ChangeError, Changed, Listed},
    },
    store::StoreError,
};
use rand_core::UnwrapErr;
use serde_json::{Value, json};

use crate::{
    args::{
        NodeConfig,
        seal::{SealAddArgs, SealCommand, SealRemoveArgs, SealTestArgs},
    },
    backup::{recovery, words},
    config::ConfigFile,
    disk::{self, write_secret},
    fail::{Exit, Fail},
    interrupt,
    output::{Output, Reply, printable},
    store::{device_exit, forbid_core_files, open_failure},
    terminal,
};

pub(super) fn run(output: Output, command: &SealCommand) -> Result<Reply, Fail> {
    forbid_core_files()?;
    match command {
        SealCommand::Add(args) => add(&load(&args.node)?, args),
        SealCommand::Remove(args) => remove(output, &load(&args.node)?, args),
        SealCommand::List(node) => list(&load(node)?),
        SealCommand::Test(args) => test(&load(&args.node)?, args),
    }
}

/// Loads the configuration and ignores problems with the files that it names: these subcommands are
/// how a missing seal file is fixed.
fn load(node: &NodeConfig) -> Result<Config, Fail> {
    ConfigFile::trusted(&node.config)?.node_settings()
}

impl From<ChangeError> for Fail {
    fn from(error: ChangeError) -> Self {
        let (exit, hint) = match error {
            ChangeError::Open(OpenError::Store(StoreError::Busy(_))) => (
                Exit::Conflict,
                "stop the node before changing its seals; the other nodes keep signing",
            ),
            ChangeError::Open(OpenError::Store(StoreError::Seal(error))) => {
                return Self::new(device_exit(error.cause()), error);
            }
            ChangeError::Open(error) => return open_failure(error),
            ChangeError::Exists(_) => {
                (Exit::Conflict, "add the new seal under another name, then remove this one")
            }
            ChangeError::Full => (Exit::Conflict, "remove a seal first"),
            ChangeError::Needed(..) => (
                Exit::Denied,
                "first add a seal that the node can open unattended; printed parts do not count, and with seal.stop_after only a token, a program or a transit engine does",
            ),
            ChangeError::NotConfigured(_) => (
                Exit::Invalid,
                "add its [seal.NAME] table first; printed parts are created with --parts and tested with --part",
            ),
            _ => (Exit::Invalid, "`quorate node seal list` shows the seals"),
        };
        Self::new(exit, error).hint(hint)
    }
}

fn join_parts(files: &[PathBuf]) -> Result<Option<ExchangeKey>, Fail> {
    if files.is_empty() {
        return Ok(None);
    }
    recovery::join(files).map(Some)
}

fn add(config: &Config, args: &SealAddArgs) -> Result<Reply, Fail> {
    let name = &args.name;
    let opener = join_parts(&args.part)?;
    let _deferral = interrupt::defer()?;
    let (Some(parts), Some(needed), Some(out)) = (args.parts, args.needed, &args.out) else {
        let done = change::add(config, name, opener.as_ref())?;
        return Ok(changed("added", name, &done));
    };

    let params = Params::new(needed, parts).map_err(|e| {
        Fail::new(Exit::Usage, e)
            .hint("--needed must be between 2 and --parts, which is at most 32")
    })?;
    disk::new_dir(out)?;
    let files: Vec<PathBuf> = (1..=parts).map(|number| page(out, number)).collect();

    // Write the pages first and derive the seal from reading them back, so that no seal exists
    // without usable pages.
    let done = write_parts(config, name, params, out)
        .and_then(|()| recovery::join(&files))
        .and_then(|key| Ok(change::add_parts(config, name, &key, opener.as_ref())?));
    let done = done.inspect_err(|_| {
        for file in &files {
            // Without the seal, the page is useless.
            let _stays = std::fs::remove_file(file);
        }
    })?;

    let names: Vec<_> = files.iter().map(|file| file.to_string_lossy()).collect();
    let reply = changed("added", name, &done).line(&format!(
        "wrote {parts} parts to {}; any {needed} open the store\n\
         Print them, test the printouts with `quorate node seal test --part`, then destroy the files.",
        out.display()
    ));
    Ok(reply.field("files", json!(names)).field("needed", json!(needed)))
}

fn page(folder: &Path, number: u16) -> PathBuf {
    folder.join(format!("part-{number}.txt"))
}

fn write_parts(config: &Config, name: &str, params: Params, folder: &Path) -> Result<(), Fail> {
    let mut rng = UnwrapErr(getrandom::SysRng);
    let key = ExchangeKey::generate(&mut rng);
    for part in quorate_core::backup::split(&key, params, &mut rng) {
        let number = part.index().get();
        let heading = format!(
            "Quorate seal \"{name}\" of node {}, part {number} of {}. Any {} parts open the store of that node; fewer reveal nothing.\n\
             Print it, store it apart from the other parts, and destroy this file.\n\
             Use it with: quorate node seal add NAME --config node.toml --part FILE --part FILE …",
            config.index,
            params.parties(),
            params.threshold()
        );
        write_secret(&page(folder, number), words::page(&heading, &part).as_bytes())?;
    }
    Ok(())
}

fn changed(done: &str, name: &str, change: &Changed) -> Reply {
    let human = format!(
        "{done} seal {name} ({}); the store was opened with seal {}",
        change.kind,
        printable(&change.opened_by)
    );
    let json = json!({"seal": name, "kind": change.kind, "opened_by": change.opened_by, "unrecorded": change.unrecorded});
    let reply = Reply::new(human, json);
    match &change.unrecorded {
        Some(why) => {
            reply.line(&format!("failed to write the entry for the node's audit log: {why}"))
        }
        None => reply,
    }
}

fn remove(output: Output, config: &Config, args: &SealRemoveArgs) -> Result<Reply, Fail> {
    let name = &args.name;
    if !args.yes {
        output.must_see(&format!(
            "Seal {name} will be erased from the store of node {}, provided that another seal opens the store.",
            config.index
        ));
    }
    terminal::confirm(args.yes, "remove")?;

    let _deferral = interrupt::defer()?;
    let done = change::remove(config, name)?;

    let mut reply = changed("removed", name, &done).field("remains", json!(done.has_remains));
    if done.has_remains {
        reply = reply.line("another process is reading the store, so the seal's bytes remain in its files until the node next runs");
    }
    if change::configured(config, name).is_ok() {
        reply = reply.line(&match name.as_str() {
            UNLOCK => "remove [unlock] from the configuration".to_owned(),
            _ => format!("remove [seal.{name}] from the configuration"),
        });
    }

    Ok(reply
        .field("shared_with", json!(done.shared_with))
        .field("maybe_shared_with", json!(done.maybe_shared_with))
        .line(&advice(&done)))
}

/// Advises what to do with a removed seal's secret. Destroying one that another seal needs can make
/// the store unreadable.
fn advice(done: &Changed) -> String {
    const WHY: &str =
        "it still opens older copies of the store, and so reveals the key of every later copy";
    match (done.shared_with.first(), done.maybe_shared_with.as_slice()) {
        (Some(user), _) => format!("keep its secret: seal {} uses it", printable(user)),
        (None, []) => format!("destroy its secret, unless another node or key uses it: {WHY}"),
        (None, maybe) => format!(
            "the configuration does not show whether seal {} uses the same secret; destroy it only once you know that nothing does: {WHY}",
            printable(&maybe.join(" or "))
        ),
    }
}

fn to_json(listed: &Listed) -> Value {
    json!({
        "seal": listed.name, "kind": listed.kind, "configured": listed.is_configured, "stored": listed.is_kept, "starts": listed.starts,
    })
}

fn line(listed: &Listed, state: &str) -> String {
    format!("{:<16} {:<14} {state}\n", printable(&listed.name), listed.kind)
}

fn state(listed: &Listed) -> &'static str {
    match listed {
        Listed { starts: true, .. } => "starts the node",
        Listed { is_kept: false, .. } => "NOT in the store: add it, or remove its table",
        Listed { is_configured: true, .. } => "for commands only, because of seal.stop_after",
        Listed { kind: "parts", .. } => "on paper",
        Listed { .. } => "NOT in the configuration: its secret still opens the store",
    }
}

fn list(config: &Config) -> Result<Reply, Fail> {
    let all = change::list(config)?;
    let human: String = all.iter().map(|listed| line(listed, state(listed))).collect();
    let seals: Vec<Value> = all.iter().map(to_json).collect();
    Ok(Reply::new(human, json!({"seals": seals})))
}

fn test(config: &Config, args: &SealTestArgs) -> Result<Reply, Fail> {
    let mut all = change::list(config)?;
    let mut by_parts = None;
    if let Some(key) = join_parts(&args.part)? {
        by_parts = Some(change::test_parts(config, &key)?);
    } else if let Some(name) = &args.name {
        let seal = change::configured(config, name)?;
        if let Some(device) = seal.device()
            && args.retry_pin
        {
            device.allow_pin()?;
        }
    }
    if let Some(only) = by_parts.as_ref().or(args.name.as_ref()) {
        all.retain(|listed| listed.name == *only);
    }

    let configured = Seal::all(config);
    let mut human = String::new();
    let mut seals = Vec::new();
    let mut is_good = true;
    for listed in &all {
        let result = match configured.iter().find(|seal| seal.name() == listed.name) {
            _ if by_parts.is_some() => Some(Ok(())),
            Some(seal) => Some(change::test(config, seal)?),
            None => None,
        };
        let error = result.as_ref().and_then(|result| result.as_ref().err());
        is_good &= error.is_none();

        human.push_str(&match &result {
            Some(Ok(())) => line(listed, "opens"),
            Some(Err(error)) => line(listed, &format!("FAILS: {error}")),
            None => line(listed, &format!("not tested; {}", state(listed))),
        });

        let mut row = to_json(listed);
        if let Some(row) = row.as_object_mut() {
            row.extend([
                ("opens".to_owned(), json!(result.as_ref().map(Result::is_ok))),
                ("cause".to_owned(), json!(error.map(|error| error.cause().word()))),
                ("error".to_owned(), json!(error.map(ToString::to_string))),
            ]);
        }
        seals.push(row);
    }

    let reply = Reply::new(human, json!({"seals": seals, "good": is_good}));
    Ok(reply.exit(if is_good { Exit::Done } else { Exit::CheckFailed }))
}
