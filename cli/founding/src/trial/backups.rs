//! The automatic backups of a trial cluster, without which it would have no addresses on a main
//! network.

use std::path::PathBuf;

use quorate_core::identity::ExchangeKey;
use quorate_io::bounded::CONFIG_FILE;
use quorate_node_cli::backup::recovery;
use rand_core::UnwrapErr;

use super::Trial;
use crate::{Result, disk, layout::Layout};

/// The folder of the backups, in each node's directory.
const FOLDER: &str = "backups";

fn public_key_file(layout: &Layout) -> PathBuf {
    layout.root().join("trial-recovery.pub")
}

impl Trial {
    /// Creates a recovery key for the trial, and turns on the automatic backups of all its nodes.
    pub fn turn_on_backups(&self) -> Result<()> {
        let key = ExchangeKey::generate(&mut UnwrapErr(getrandom::SysRng));
        recovery::write(&self.layout.root().join("trial-recovery.key"), &key, None)?;
        let public = format!("{}\n", hex::encode(key.public()));
        disk::write_new(&public_key_file(&self.layout), public.as_bytes())?;

        self.cluster.nodes.iter().try_for_each(|node| configure_backups(&self.layout, node.index))
    }
}

/// Turns on a node's automatic backups, if the directory has a trial's recovery key.
pub(crate) fn configure_backups(layout: &Layout, index: u16) -> Result<()> {
    let key_file = public_key_file(layout);
    if !key_file.exists() {
        return Ok(());
    }
    let recipient = disk::read_text(&key_file, CONFIG_FILE)?;
    disk::new_dir(&layout.node(index).join(FOLDER))?;

    let config = layout.node_config(index);
    let text = disk::read_text(&config, CONFIG_FILE)?;
    let table = format!("[backup]\nfolder = \"{FOLDER}\"\nrecipients = \"{}\"\n", recipient.trim());
    disk::replace(&config, format!("{text}\n{table}").as_bytes())
}
