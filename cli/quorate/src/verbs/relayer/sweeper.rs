//! `quorate relayer sweep`: runs `quorate transfer sweep` as a service, from a configuration file.

use std::{
    ffi::{OsStr, OsString},
    net::SocketAddr,
    path::{Path, PathBuf},
};

use clap::FromArgMatches as _;
use quorate_host::settings::{Problem, Reader};
use quorate_node_cli::{args::RunArgs, config::ConfigFile, service, user::User};
use quorate_policy::time::Period;
use quorate_service::systemd::{self, Supervision};
use toml_edit::Array;

use crate::{
    args::{
        relayer::RelayerInitArgs,
        tree::{CommandLine, strict_command},
    },
    fail::Fail,
    output::{Output, Reply},
    verbs,
};

const TABLE: &str = "sweep";
const DEFAULT_INTERVAL: Period = Period::from_ms(10 * 60_000);

/// Renders the `[sweep]` table of a new configuration.
pub(super) fn table(args: &RelayerInitArgs) -> String {
    let thresholds = Array::from_iter(args.thresholds.iter().map(ToString::to_string));
    let ceilings = Array::from_iter(args.ceilings.iter().map(ToString::to_string));
    let every = args.every.unwrap_or(DEFAULT_INTERVAL);
    let wallets = Array::from_iter(args.wallets.iter().map(ToString::to_string));
    format!(
        "\n[{TABLE}]\n\
         # One threshold for each asset; other assets are not swept.\n\
         over = {thresholds}\n\
         # Above these balances, a wallet's main address pays its vault.\n\
         ceiling = {ceilings}\n\
         every = \"{every}\"\n\
         # An empty list means all wallets with deposit addresses.\n\
         wallets = {wallets}\n"
    )
}

/// A sweeper's configuration, as flags of `quorate transfer sweep`.
pub(in crate::verbs) struct SweeperConfig {
    flags: Vec<OsString>,
    every: String,
    metrics: Option<SocketAddr>,
    /// The files that it reads.
    files: Vec<PathBuf>,
}

impl SweeperConfig {
    /// Returns whether a file is a sweeper's configuration.
    pub(super) fn is_at(path: &Path) -> bool {
        let text = quorate_host::settings::read_text(path);
        text.is_ok_and(|text| Reader::new(&text).has_table(TABLE))
    }

    /// Lists the problems of a configuration, without any network call.
    pub(in crate::verbs) fn problems(path: &Path, user: &User) -> Vec<String> {
        let config = match Self::load(path) {
            Ok(config) => config,
            Err(fail) => return vec![fail.message],
        };

        let files = config.files.iter().map(PathBuf::as_path).collect();
        let mut problems = user.read_problems(files);
        if let Err(fail) = config.command_line(path, config.service_flags()) {
            problems.push(fail.message);
        }
        problems
    }

    fn load(path: &Path) -> Result<Self, Fail> {
        let config = ConfigFile::trusted(path).and_then(|file| file.strict(Self::parse));
        config.map_err(|fail| Fail::from(fail).hint("correct the file"))
    }

    fn parse(path: &Path, text: &str) -> (Option<Self>, Vec<Problem>) {
        let mut reader = Reader::new(text);
        let base = path.parent().unwrap_or_else(|| Path::new("."));
        let config = Self::read(&mut reader, base);
        (config, reader.finish())
    }

    /// Reads a configuration whose paths are relative to `base`.
    fn read(reader: &mut Reader<'_>, base: &Path) -> Option<Self> {
        // Every key is read before the first `?`, so that the reader collects all problems.
        let id = reader.text("", "id", None);
        let key = reader.text("", "key", None);
        let cluster = reader.text("", "cluster", None);
        let thresholds = reader.texts(TABLE, "over");
        let ceilings = reader.texts(TABLE, "ceiling");
        let wallets = reader.texts(TABLE, "wallets");
        let every = reader.text(TABLE, "every", Some(&DEFAULT_INTERVAL.to_string()));
        let metrics = match reader.text("metrics", "listen", Some("")) {
            Some(address) if !address.is_empty() => {
                reader.listen_address("metrics", &address, "127.0.0.1:9464")
            }
            _ => None,
        };

        let key = base.join(key?);
        let cluster = base.join(cluster?);
        let identity = cluster.with_file_name("client");
        let mut flags = vec![
            flag("initiator", id?),
            flag("initiator-key", &key),
            // Explicit, so that the environment cannot select another identity.
            flag("as", &identity),
            flag("cluster", &cluster),
        ];
        flags.extend(thresholds?.iter().map(|amount| flag("over", amount)));
        flags.extend(ceilings?.iter().map(|amount| flag("ceiling", amount)));
        flags.extend(wallets?.iter().map(|wallet| flag("wallet", wallet)));

        let files = vec![cluster, key, identity.join("tls.pem"), identity.join("tls.key")];
        Some(Self { flags, every: every?, metrics, files })
    }

    /// Returns the flags that only the running service has, and `check` omits.
    fn service_flags(&self) -> Vec<OsString> {
        let mut flags = vec![flag("every", &self.every)];
        if let Some(address) = self.metrics {
            flags.push(flag("metrics", address.to_string()));
        }
        flags
    }

    /// Returns `quorate transfer sweep` with the file's flags and more.
    fn command_line(&self, path: &Path, more: Vec<OsString>) -> Result<CommandLine, Fail> {
        let mut words = Vec::from(["quorate", "transfer", "sweep"].map(OsString::from));
        words.extend_from_slice(&self.flags);
        words.extend(more);

        strict_command()
            .try_get_matches_from(words)
            .and_then(|matches| CommandLine::from_arg_matches(&matches))
            .map_err(|error| invalid_setting(path, &error))
    }
}

/// Describes an invalid flag as a problem of the file at `path`.
fn invalid_setting(path: &Path, error: &clap::Error) -> Fail {
    // The later paragraphs are about the command line, which the operator has not typed.
    let text = error.to_string();
    let first_paragraph = text.split("\n\n").next().unwrap_or_default();
    let cause = first_paragraph.trim_start_matches("error: ");
    Fail::invalid(format_args!("{}: {cause}", path.display()))
        .hint(format_args!("correct the key of that name in [{TABLE}]"))
}

fn flag(name: &str, value: impl AsRef<OsStr>) -> OsString {
    let mut flag = OsString::from(format!("--{name}="));
    flag.push(value);
    flag
}

pub(super) async fn run(output: Output, args: &RunArgs) -> Result<Reply, Fail> {
    let config = SweeperConfig::load(&args.config)?;
    let line = config.command_line(&args.config, config.service_flags())?;
    let sweeping = verbs::start(line, None, output);

    let stop = service::shutdown_signal(args.stop_on_eof, service::SHUTDOWN_TIMEOUT)?;
    let _supervision = Supervision::begin();
    systemd::ready(|| async { true });

    // A pass may be cut short: its idempotency keys let the next one repeat it.
    tokio::select! {
        ended = sweeping => ended,
        () = stop => Ok(service::stopped()),
    }
}

/// Makes one pass that sends nothing.
pub(super) async fn check(output: Output, path: &Path) -> Result<Reply, Fail> {
    let config = SweeperConfig::load(path)?;
    let line = config.command_line(path, vec!["--dry-run".into()])?;
    verbs::start(line, None, output).await
}
