//! Arguments of the verbs that set a host up.

use std::path::PathBuf;

use clap::Args;

/// `quorate install`.
#[derive(Debug, Args)]
pub(crate) struct InstallArgs {
    /// A folder that `cluster init` or `node enroll` wrote; its store is moved away
    #[arg(value_name = "DIR")]
    pub(crate) folder: PathBuf,
    /// What follows the @ in the name of the unit [default: the number of the node or the coordinator]
    #[arg(long, value_parser = instance)]
    pub(crate) name: Option<String>,
    /// Whom the service runs as [default: quorate-node or quorate-coordinator]
    #[arg(long, value_name = "NAME")]
    pub(crate) user: Option<String>,
    /// Where the folders with settings are
    #[arg(long, value_name = "DIR", default_value = "/etc/quorate")]
    pub(crate) config_dir: PathBuf,
    /// Where the folders with stores are
    #[arg(long, value_name = "DIR", default_value = "/var/lib/quorate")]
    pub(crate) state_dir: PathBuf,
    /// Say what would go where, and change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
}

/// A name that is the same in a unit and in a path.
fn instance(text: &str) -> Result<String, &'static str> {
    let plain = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    if (1..=32).contains(&text.len()) && text.bytes().all(plain) {
        Ok(text.to_owned())
    } else {
        Err("write 1 to 32 small letters, digits and -")
    }
}

/// `quorate manual`.
#[derive(Debug, Args)]
pub(crate) struct ManualArgs {
    /// The folder for the pages; pages of the same names are replaced
    #[arg(long, value_name = "DIR")]
    pub(crate) out: PathBuf,
}

/// Further flags of `quorate node enroll`.
#[derive(Debug, Default, Args)]
pub(crate) struct NodeEnrollFlags {
    /// The identity.toml that `node init` wrote on the node's host; no store is made here then
    #[arg(long, value_name = "FILE")]
    pub(crate) from: Option<PathBuf>,
}
