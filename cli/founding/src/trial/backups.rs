//! The automatic backups of a trial cluster, without which it would have no addresses on a main
//! network.

use std::path::PathBuf;

use quorate_core::identity::ExchangeKey;
use quorate_node_cli::backup::recovery;
use rand_core::UnwrapErr;

use super::{Made, new_dir, write};
use crate::{bounded, disk, fail::Fail, layout::Layout};

/// The folder of the backups, in each node's directory.
const FOLDER: &str = "backups";

fn public_key_file(layout: &Layout) -> PathBuf {
    layout.root().join("trial-recovery.pub")
}

/// Creates a recovery key for the trial, and turns on the automatic backups of all its nodes.
pub(crate) fn turn_on(made: &Made) -> Result<(), Fail> {
    create_recovery_key(&made.layout)?;
    made.cluster.nodes.iter().try_for_each(|node| configure(&made.layout, node.index))
}

fn create_recovery_key(layout: &Layout) -> Result<(), Fail> {
    let key = ExchangeKey::generate(&mut UnwrapErr(getrandom::SysRng));
    recovery::write(&layout.root().join("trial-recovery.key"), &key, None)?;
    write(&public_key_file(layout), &format!("{}\n", hex::encode(key.public())))
}

/// Turns on a node's automatic backups, if the directory has a trial's recovery key.
pub(super) fn configure(layout: &Layout, index: u16) -> Result<(), Fail> {
    let key_file = public_key_file(layout);
    if !key_file.exists() {
        return Ok(());
    }
    let recipient = bounded::read_text(&key_file, bounded::CONFIG_FILE)?;
    new_dir(&layout.node(index).join(FOLDER))?;

    let config = layout.node_config(index);
    let text = bounded::read_text(&config, bounded::CONFIG_FILE)?;
    let table = format!("[backup]\nfolder = \"{FOLDER}\"\nrecipients = \"{}\"\n", recipient.trim());
    disk::replace(&config, format!("{text}\n{table}").as_bytes())
}
