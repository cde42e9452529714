//! `quorate backup`.

mod recover;

use std::path::{Path, PathBuf};

use quorate_client::PublicKey;
use quorate_core::{id::Params, identity::ExchangeKey, keys::PublicKeyPackage};
use quorate_node_cli::{
    args::backup::BackupCommand as NodeBackupCommand,
    backup::{pages, recovery, words},
    clock::now_ms,
    commands,
};
use quorate_policy::time::format_utc;
use rand_core::UnwrapErr;
use serde_json::json;

use crate::{
    args::{BackupCommand, BackupJoinArgs, BackupKeygenArgs, BackupSplitArgs},
    context::Context,
    disk,
    fail::{Exit, Fail},
    output::{Output, Reply},
    people::write_secret,
};

pub(crate) async fn run(context: &Context, command: BackupCommand) -> Result<Reply, Fail> {
    let command = match command {
        BackupCommand::Keygen(args) => return keygen(&args),
        BackupCommand::Split(args) => return split(&args),
        BackupCommand::Join(args) => return join(context.output, &args),
        BackupCommand::Recover(args) => return recover::run(context.output, &args),
        BackupCommand::Create(args) => NodeBackupCommand::Create(args),
        BackupCommand::Verify(args) => NodeBackupCommand::Verify(args),
        BackupCommand::Restore(args) => NodeBackupCommand::Restore(args),
    };

    let cluster = context.common.cluster.clone();
    let owned = context.clone();
    let keys = Box::pin(async move { Ok(cluster_keys(&owned).await?) });
    Ok(commands::backup(context.output, cluster, command, keys).await?)
}

/// Fetches the public key packages that the cluster reports.
async fn cluster_keys(context: &Context) -> Result<Vec<PublicKeyPackage>, Fail> {
    let keys = context.connect("operator").await.map_err(offline_hint)?.keys().await?;
    keys.iter()
        .filter(|key| !key.public_package.is_empty())
        .map(|key| Ok(PublicKey::decode(&key.public_package)?.package().clone()))
        .collect()
}

fn written(path: &Path, key: &ExchangeKey) -> Reply {
    let public = hex::encode(key.public());
    let human = format!(
        "recovery key  {public}\nsecret in     {}\n\nKeep the file offline; nodes need only the public key:\n  \
         quorate backup create --config node.toml --recipient {public} --out backups",
        path.display()
    );
    Reply::new(human, json!({"recovery_key": public, "file": path}))
}

fn keygen(args: &BackupKeygenArgs) -> Result<Reply, Fail> {
    if let (Some(needed), Some(parts)) = (args.needed, args.parts) {
        return keygen_parts(&args.out, needed, parts);
    }
    let key = ExchangeKey::generate(&mut UnwrapErr(getrandom::SysRng));
    recovery::write(&args.out, &key, args.passphrase.as_deref())?;
    Ok(written(&args.out, &key))
}

fn join(output: Output, args: &BackupJoinArgs) -> Result<Reply, Fail> {
    let out = match &args.out {
        Some(out) if !args.check => out,
        _ => return check_parts(output, &args.parts),
    };
    let key = join_pages(output, &args.parts)?;
    recovery::write(out, &key, args.passphrase.as_deref())?;
    Ok(written(out, &key))
}

/// Rebuilds a recovery key from printed pages, and reports those that were skipped.
fn join_pages(output: Output, files: &[PathBuf]) -> Result<ExchangeKey, Fail> {
    Ok(pages::join(files)?.report(output))
}

fn split(args: &BackupSplitArgs) -> Result<Reply, Fail> {
    let key = recovery::read(&args.recovery_key, args.passphrase.as_deref())?;
    let written = write_parts(&key, &args.out, args.needed, args.parts)?;
    Ok(written.line(
        "Its parts combine with no earlier part, so replace every printed page.\n\
         Print them, test the printouts with `quorate backup join --check`, then destroy the files and the key.",
    ))
}

/// Generates a recovery key that exists only as printable parts.
fn keygen_parts(out: &Path, needed: u16, parts: u16) -> Result<Reply, Fail> {
    let key = ExchangeKey::generate(&mut UnwrapErr(getrandom::SysRng));
    let written = write_parts(&key, out, needed, parts)?;
    // Last, so that nobody can use a key whose parts are incomplete.
    let public = out.join("recovery.pub");
    disk::write_new(&public, format!("{}\n", hex::encode(key.public())).as_bytes())?;
    Ok(written.field("public_key_file", json!(public)).line(&format!(
        "Print the parts, test the printouts with `quorate backup join --check`, then destroy their files.\n\
         Send the public {} to the CA's operator for `quorate setup found`.",
        public.display()
    )))
}

/// Rebuilds a recovery key in memory, to test its parts.
fn check_parts(output: Output, files: &[PathBuf]) -> Result<Reply, Fail> {
    let public = hex::encode(join_pages(output, files)?.public());
    let human = format!(
        "these parts reconstruct recovery key {public}\n\
         Nothing was written. Compare it with what `backup keygen` printed, then destroy the parts' files."
    );
    Ok(Reply::new(human, json!({"recovery_key": public})))
}

fn write_parts(key: &ExchangeKey, out: &Path, needed: u16, parts: u16) -> Result<Reply, Fail> {
    let params = Params::new(needed, parts).map_err(|e| {
        Fail::new(Exit::Usage, e)
            .hint("--needed must be between 2 and --parts, which is at most 32")
    })?;

    let split = format!("{:08x}", getrandom::u32().map_err(Fail::failed)?);
    let made = format_utc(now_ms()?);

    quorate_node_cli::disk::new_dir(out)?;
    let public = hex::encode(key.public());
    let mut files = Vec::new();
    for part in quorate_core::backup::split(key, params, &mut UnwrapErr(getrandom::SysRng)) {
        let number = part.index().get();
        let path = out.join(format!("part-{number}.txt"));
        let heading = format!(
            "Quorate recovery key, part {number} of {parts}. Any {needed} parts reconstruct the key; fewer reveal nothing.\n\
             Split {split} of {made}. Only parts of the same split combine.\n\
             Public key {public}\n\
             Print it, store it apart from the other parts, and destroy this file.\n\
             Read it back with: quorate backup join FILE FILE … --out recovery.key"
        );
        write_secret(&path, words::page(&heading, &part).as_bytes())?;
        files.push(path);
    }

    let human = format!(
        "wrote {parts} parts of recovery key {public}\n\
         They are in {}, and any {needed} reconstruct it. This is split {split}.",
        out.display(),
    );
    let json = json!({"recovery_key": public, "files": files, "needed": needed, "split": split});
    Ok(Reply::new(human, json))
}

fn offline_hint(fail: Fail) -> Fail {
    if fail.exit == Exit::Unavailable {
        return fail.hint("if no coordinator is available, pass --package FILE or --offline");
    }
    fail
}
