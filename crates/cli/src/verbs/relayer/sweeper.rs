//! `quorate relayer sweep`: runs `quorate transfer sweep` as a service, from a configuration file.

use std::{
    ffi::{OsStr, OsString},
    path::Path,
};

use clap::FromArgMatches as _;
use quorate_node_cli::{config::ConfigFile, service};
use quorate_policy::time::Period;
use quorate_proto::settings::{Problem, Reader};
use quorate_service::systemd::{self, Supervision};
use toml_edit::Array;

use crate::{
    args::{
        ServiceRunArgs,
        relayer::RelayerInitArgs,
        tree::{CommandLine, strict_command},
    },
    fail::Fail,
    output::{self, Output, Reply},
    verbs::{self, Running},
};

const TABLE: &str = "sweep";
const DEFAULT_INTERVAL: Period = Period::from_ms(10 * 60_000);

/// Renders the `[sweep]` table of a new configuration.
pub(super) fn table(args: &RelayerInitArgs) -> String {
    format!(
        "\n[{TABLE}]\n# One threshold for each asset; other assets are not swept.\nover = {}\nevery = \"{}\"\n\
         # An empty list means all wallets with deposit addresses.\nwallets = {}\n",
        Array::from_iter(args.thresholds.iter().map(ToString::to_string)),
        args.every.unwrap_or(DEFAULT_INTERVAL),
        Array::from_iter(args.wallets.iter().map(ToString::to_string)),
    )
}

/// A sweeper's configuration, as flags of `quorate transfer sweep`.
pub(super) struct SweeperConfig {
    flags: Vec<OsString>,
    every: String,
}

impl SweeperConfig {
    /// Returns whether a file is a sweeper's configuration.
    pub(super) fn is_at(path: &Path) -> bool {
        let text = quorate_proto::settings::read_text(path);
        text.is_ok_and(|text| Reader::new(&text).has_table(TABLE))
    }

    fn load(path: &Path) -> Result<Self, Fail> {
        let config = ConfigFile::trusted(path).and_then(|file| file.strict(Self::examine_text));
        config.map_err(|fail| Fail::from_shared(fail).hint("correct the file"))
    }

    fn examine_text(path: &Path, text: &str) -> (Option<Self>, Vec<Problem>) {
        let mut reader = Reader::new(text);
        let config = Self::read(&mut reader, path.parent().unwrap_or_else(|| Path::new(".")));
        (config, reader.finish())
    }

    fn read(reader: &mut Reader<'_>, base: &Path) -> Option<Self> {
        let [id, key, cluster] = ["id", "key", "cluster"].map(|key| reader.text("", key, None));
        let [thresholds, wallets] = ["over", "wallets"].map(|key| reader.texts(TABLE, key));
        let every = reader.text(TABLE, "every", Some(&DEFAULT_INTERVAL.to_string()));
        let cluster = base.join(cluster?);
        let mut flags = vec![
            flag("initiator", id?),
            flag("initiator-key", base.join(key?)),
            // Explicit, so that the environment cannot select another identity.
            flag("as", cluster.with_file_name("client")),
            flag("cluster", cluster),
        ];
        flags.extend(thresholds?.iter().map(|amount| flag("over", amount)));
        flags.extend(wallets?.iter().map(|wallet| flag("wallet", wallet)));
        Some(Self { flags, every: every? })
    }

    /// Starts `quorate transfer sweep` with these flags and one more.
    fn start(self, path: &Path, last: OsString, output: Output) -> Result<Running, Fail> {
        let words = ["quorate", "transfer", "sweep"].map(OsString::from).into_iter();
        let matches = strict_command().try_get_matches_from(words.chain(self.flags).chain([last]));
        let line = matches.and_then(|it| CommandLine::from_arg_matches(&it)).map_err(|error| {
            let error = error.to_string();
            let cause =
                error.split("\n\n").next().unwrap_or_default().trim_start_matches("error: ");
            Fail::invalid(format_args!("{}: {cause}", path.display()))
                .hint(format_args!("correct the key of that name in [{TABLE}]"))
        })?;
        Ok(verbs::start(line, output))
    }
}

fn flag(name: &str, value: impl AsRef<OsStr>) -> OsString {
    let mut flag = OsString::from(format!("--{name}="));
    flag.push(value);
    flag
}

pub(super) async fn run(output: Output, args: &ServiceRunArgs) -> Result<Reply, Fail> {
    let config = SweeperConfig::load(&args.config)?;
    let every = flag("every", &config.every);
    let sweeping = config.start(&args.config, every, output)?;
    let stop = service::shutdown_signal(args.stop_on_eof, service::SHUTDOWN_TIMEOUT);
    let stop = stop.map_err(Fail::from_shared)?;
    let _supervision = Supervision::begin();
    systemd::ready(|| async { true });
    // A pass may be cut short: its idempotency keys let the next one repeat it.
    tokio::select! {
        ended = sweeping => ended,
        () = stop => output::from_shared(Ok(service::stopped())),
    }
}

/// Makes one pass that sends nothing.
pub(super) async fn check(output: Output, path: &Path) -> Result<Reply, Fail> {
    SweeperConfig::load(path)?.start(path, "--dry-run".into(), output)?.await
}
