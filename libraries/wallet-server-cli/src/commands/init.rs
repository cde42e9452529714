//! `init`: writes a configuration and its keys.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use quorate_file_guard::disk::folder_of;
use quorate_keystore::write_private;
use serde_json::json;

use super::maintenance;
use crate::args::InitArgs;
use crate::config::{Config, DatabaseSettings};
use crate::failure::{Failure, Result};
use crate::keys::{SECRET, master_key_name};
use crate::output::Report;
use crate::storage;

/// Writes the files, but only after it has checked the arguments and that none of them exists.
pub(super) fn prepare(path: &Path, args: &InitArgs) -> Result<Config> {
    let text = configuration(args)?;
    let config = Config::from_text(path, &text)?;

    let databases = [&config.database, &config.vault].into_iter().filter_map(|it| match it {
        DatabaseSettings::Sqlite(file) => Some(file.as_path()),
        DatabaseSettings::Postgres { .. } => None,
    });
    let paths = Vec::from_iter([path, &config.keys.path].into_iter().chain(databases));
    if let Some(existing) = paths.iter().find(|it| it.symlink_metadata().is_ok()) {
        return Err(Failure::Invalid(format!(
            "{} exists, so nothing was written; use `run`, or --config in an empty folder",
            existing.display()
        )));
    }

    fs::create_dir_all(folder_of(path))
        .and_then(|()| DirBuilder::new().mode(0o700).create(&config.keys.path))
        .map_err(Failure::system(&format!("create {}", config.keys.path.display())))?;
    config.keys.create(SECRET, &[])?;
    config.keys.create(&master_key_name(1), &[])?;
    config.keys.create_webhook_key()?;
    write_private(path, text.as_bytes())?;
    Ok(config)
}

/// Creates the databases, and reports the public keys.
pub(super) async fn finish(config: &Config, path: &Path) -> Result<Report> {
    let report = maintenance::public_keys(config, &storage::open_or_create(config).await?)?;
    let text = format!(
        "Wrote {}. Run `copy-keys FOLDER` now: without {}, no wallet can sign or be recovered.\n{}",
        path.display(),
        config.keys.path.display(),
        report.text
    );
    Ok(Report { text, ..report })
}

/// JSON's strings, and lists of them, are valid TOML.
fn configuration(args: &InitArgs) -> Result<String> {
    let issuer = json!(args.issuer);
    let audience = match args.audiences.as_slice() {
        [only] => json!(only),
        several => json!(several),
    };
    let mut text = format!(
        "listen = {}\norigins = {}\nallow_copies = {}\n\n\
        [login]\nissuer = {issuer}\nnamespace = {issuer}\naudience = {audience}\n\n\
        [events]\nurl = {}\n",
        json!(args.listen),
        json!(args.origins),
        args.allow_copies,
        json!(args.events_url),
    );

    if let Some(folder) = &args.backup_folder {
        // A relative path in the file would start at the file's folder.
        let absolute = std::path::absolute(folder).ok().filter(|it| it.is_dir());
        let Some(absolute) = absolute.as_deref().and_then(Path::to_str) else {
            return Err(Failure::Invalid(format!(
                "--backup-folder {} is not a folder; create it on a volume that outlives this host",
                folder.display()
            )));
        };
        text += &format!("\n[backup]\nfolder = {}\n", json!(absolute));
    }

    for limit in &args.limits {
        let [chain, asset, amount, window] = fields("--limit", limit)?.map(|it| json!(it));
        text += &format!(
            "\n[[limit]]\nchain = {chain}\nasset = {asset}\namount = {amount}\nwindow = {window}\n"
        );
    }
    for entry in &args.assets {
        let [chain, asset, name, decimals] = fields("--asset", entry)?;
        let decimals = decimals.parse::<u8>().map_or_else(|_| json!(decimals), |it| json!(it));
        let [chain, asset, name] = [chain, asset, name].map(|it| json!(it));
        text += &format!(
            "\n[[asset]]\nchain = {chain}\nasset = {asset}\nname = {name}\ndecimals = {decimals}\n"
        );
    }
    Ok(text)
}

fn fields<'a>(flag: &str, value: &'a str) -> Result<[&'a str; 4]> {
    let fields: Vec<_> = value.split(',').map(str::trim).collect();
    fields.try_into().map_err(|_| {
        Failure::Invalid(format!(
            "{flag} {value:?} does not have four values; separate them by commas, and write \
            decimals with a point"
        ))
    })
}
