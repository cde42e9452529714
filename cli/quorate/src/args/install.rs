//! Arguments of the subcommands that set up a host.

use std::path::PathBuf;

use clap::Args;
use quorate_founding::{
    enrollment::parse_grouped,
    install::{UNIT_CONFIG_DIR, UNIT_STATE_DIR},
};

/// `quorate install`.
#[derive(Debug, Args)]
pub(crate) struct InstallArgs {
    /// The directories of nodes, coordinators, relayers or observers; each one's store is moved
    /// out of it
    #[arg(value_name = "DIR", required = true)]
    pub(crate) folders: Vec<PathBuf>,
    /// The unit's instance name, after the @ [default: the index of the node or coordinator, or 1]
    #[arg(long, value_parser = instance)]
    pub(crate) name: Option<String>,
    /// The user that the service runs as [default: quorate-ROLE, such as quorate-node]
    #[arg(long, value_name = "NAME")]
    pub(crate) user: Option<String>,
    /// The parent directory for configurations
    #[arg(long, value_name = "DIR", default_value = UNIT_CONFIG_DIR)]
    pub(crate) config_dir: PathBuf,
    /// The parent directory for stores
    #[arg(long, value_name = "DIR", default_value = UNIT_STATE_DIR)]
    pub(crate) state_dir: PathBuf,
    /// Back up a node's shares in DIR/node-NAME; required for a node
    #[arg(long, value_name = "DIR")]
    pub(crate) backup_folder: Option<PathBuf>,
    /// The public recovery key for the backups, if the node has neither an accepted founding file
    /// nor a `[backup]` table
    #[arg(long, value_name = "HEX", value_parser = parse_grouped::<32>, requires = "backup_folder")]
    pub(crate) recovery_key: Option<[u8; 32]>,
    /// Allow a --backup-folder on the file system of the store
    #[arg(long, requires = "backup_folder")]
    pub(crate) same_file_system: bool,
    /// Enable and start the units; once all are active, delete the source directories
    #[arg(long, conflicts_with = "dry_run")]
    pub(crate) start: bool,
    /// The units have drop-ins for a user or directories other than the packaged ones
    #[arg(long)]
    pub(crate) custom_units: bool,
    /// Show what would be copied and moved, but change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
}

/// Parses an instance name that needs no escaping in a unit name or a path.
fn instance(text: &str) -> Result<String, &'static str> {
    let plain = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    if (1..=32).contains(&text.len()) && text.bytes().all(plain) {
        Ok(text.to_owned())
    } else {
        Err("use 1 to 32 lowercase letters, digits and -")
    }
}

/// `quorate setup manual`.
#[derive(Debug, Args)]
pub(crate) struct ManualArgs {
    /// Output directory; existing pages with the same names are replaced
    #[arg(long, value_name = "DIR")]
    pub(crate) out: PathBuf,
}
