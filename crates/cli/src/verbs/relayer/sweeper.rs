//! `quorate relayer sweep`: runs `quorate transfer sweep` as a service, from a configuration file.

use std::{
    ffi::{OsStr, OsString},
    net::SocketAddr,
    path::{Path, PathBuf},
};

use clap::FromArgMatches as _;
use quorate_node_cli::{config::ConfigFile, service, user::User};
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
    verbs,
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
        let text = quorate_proto::settings::read_text(path);
        text.is_ok_and(|text| Reader::new(&text).has_table(TABLE))
    }

    /// Lists the problems of a configuration, without any network call.
    pub(in crate::verbs) fn problems(path: &Path, user: &User) -> Vec<String> {
        let config = match Self::load(path) {
            Ok(config) => config,
            Err(fail) => return vec![fail.message],
        };
        let unreadable = user.read_problems(config.files.iter().map(PathBuf::as_path).collect());
        let invalid = config.command_line(path, config.service_flags()).err();
        unreadable.into_iter().chain(invalid.map(|fail| fail.message)).collect()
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
        let metrics = reader.text("metrics", "listen", Some("")).filter(|it| !it.is_empty());
        let metrics =
            metrics.and_then(|it| reader.listen_address("metrics", &it, "127.0.0.1:9464"));

        let (cluster, key) = (base.join(cluster?), base.join(key?));
        let identity = cluster.with_file_name("client");
        let mut flags = vec![
            flag("initiator", id?),
            flag("initiator-key", &key),
            // Explicit, so that the environment cannot select another identity.
            flag("as", &identity),
            flag("cluster", &cluster),
        ];
        flags.extend(thresholds?.iter().map(|amount| flag("over", amount)));
        flags.extend(wallets?.iter().map(|wallet| flag("wallet", wallet)));

        let files = vec![cluster, key, identity.join("tls.pem"), identity.join("tls.key")];
        Some(Self { flags, every: every?, metrics, files })
    }

    /// Returns the flags that a single pass does without.
    fn service_flags(&self) -> Vec<OsString> {
        let metrics = self.metrics.map(|address| flag("metrics", address.to_string()));
        [flag("every", &self.every)].into_iter().chain(metrics).collect()
    }

    /// Returns `quorate transfer sweep` with these flags and more.
    fn command_line(&self, path: &Path, more: Vec<OsString>) -> Result<CommandLine, Fail> {
        let words = ["quorate", "transfer", "sweep"].map(OsString::from).into_iter();
        let words = words.chain(self.flags.iter().cloned()).chain(more);
        let matches = strict_command().try_get_matches_from(words);
        matches.and_then(|it| CommandLine::from_arg_matches(&it)).map_err(|error| {
            let error = error.to_string();
            let cause =
                error.split("\n\n").next().unwrap_or_default().trim_start_matches("error: ");
            Fail::invalid(format_args!("{}: {cause}", path.display()))
                .hint(format_args!("correct the key of that name in [{TABLE}]"))
        })
    }
}

fn flag(name: &str, value: impl AsRef<OsStr>) -> OsString {
    let mut flag = OsString::from(format!("--{name}="));
    flag.push(value);
    flag
}

pub(super) async fn run(output: Output, args: &ServiceRunArgs) -> Result<Reply, Fail> {
    let config = SweeperConfig::load(&args.config)?;
    let sweeping = verbs::start(config.command_line(&args.config, config.service_flags())?, output);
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
    let line = SweeperConfig::load(path)?.command_line(path, vec!["--dry-run".into()])?;
    verbs::start(line, output).await
}
