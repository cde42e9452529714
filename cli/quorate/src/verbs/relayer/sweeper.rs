//! `quorate relayer sweep`: runs `quorate transfer sweep` as a service, from a configuration file.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};

use quorate_host::settings::{
    self, Problem, Tables,
    value::{Text, converted, optional_listen},
};
use quorate_node_cli::{args::RunArgs, config::ConfigFile, service, user::User};
use quorate_policy::time::Period;
use quorate_service::systemd::{self, Supervision};
use serde::{Deserialize, Deserializer, de::Error as _};
use toml_edit::Array;

use crate::{
    args::{
        Common, InitiatorArgs, amount,
        relayer::RelayerInitArgs,
        transfer::{TransferSweepArgs, positive_period},
    },
    context::Context,
    fail::Fail,
    lifetime,
    offline::Source,
    output::Reply,
    verbs::transfer::sweep,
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

/// A sweeper's configuration.
pub(in crate::verbs) struct SweeperConfig {
    args: TransferSweepArgs,
    cluster: PathBuf,
}

/// The keys at the top of the file.
#[derive(Deserialize)]
struct TopKeys {
    id: Text,
    key: Text,
    cluster: Text,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SweepTable {
    #[serde(deserialize_with = "amounts")]
    over: Vec<String>,
    #[serde(deserialize_with = "amounts")]
    ceiling: Vec<String>,
    wallets: Vec<String>,
    #[serde(deserialize_with = "interval")]
    every: Option<Period>,
}

#[derive(Deserialize)]
struct MetricsTable {
    #[serde(default, deserialize_with = "optional_listen")]
    listen: Option<SocketAddr>,
}

fn amounts<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<String>, D::Error> {
    let texts = Vec::<String>::deserialize(input)?;
    texts.iter().map(|text| amount::typed(text).map_err(D::Error::custom)).collect()
}

fn interval<'de, D: Deserializer<'de>>(input: D) -> Result<Option<Period>, D::Error> {
    converted(input, positive_period).map(Some)
}

impl SweeperConfig {
    /// Returns whether a file is a sweeper's configuration.
    pub(super) fn is_at(path: &Path) -> bool {
        let mut has_table = false;
        if let Ok(text) = settings::read_text(path) {
            settings::parse(&text, path, |tables| {
                has_table = tables.has(TABLE);
                Some(())
            });
        }
        has_table
    }

    /// Lists the problems of a configuration, without any network call.
    pub(in crate::verbs) fn problems(path: &Path, user: &User) -> Vec<String> {
        let config = match Self::load(path) {
            Ok(config) => config,
            Err(fail) => return vec![fail.message],
        };

        let certificate = ["tls.pem", "tls.key"].map(|name| config.identity().join(name));
        let files = [&config.cluster]
            .into_iter()
            .chain(&config.args.initiator.initiator_key)
            .chain(&certificate);
        user.read_problems(files.map(PathBuf::as_path).collect())
    }

    fn load(path: &Path) -> Result<Self, Fail> {
        let config = ConfigFile::trusted(path).and_then(|file| file.strict(Self::parse));
        config.map_err(|fail| Fail::from(fail).hint("correct the file"))
    }

    fn parse(path: &Path, text: &str) -> (Option<Self>, Vec<Problem>) {
        settings::parse(text, path.parent().unwrap_or_else(|| Path::new(".")), Self::read)
    }

    fn read(tables: &mut Tables<'_>) -> Option<Self> {
        let metrics: MetricsTable = tables.read("metrics")?;
        let sweep: SweepTable = tables.read(TABLE)?;
        if sweep.over.is_empty() && sweep.ceiling.is_empty() {
            tables.refuse(TABLE, "over", "needs an amount, unless sweep.ceiling has one");
        }

        let top: TopKeys = tables.read("")?;
        let args = TransferSweepArgs {
            over: sweep.over,
            ceiling: sweep.ceiling,
            wallet: sweep.wallets,
            every: Some(sweep.every.unwrap_or(DEFAULT_INTERVAL)),
            valid_for: lifetime::UNSTATED,
            metrics: metrics.listen,
            dry_run: false,
            initiator: InitiatorArgs {
                initiator: Some(top.id.0),
                initiator_key: Some(tables.path(top.key)),
            },
        };
        Some(Self { args, cluster: tables.path(top.cluster) })
    }

    fn identity(&self) -> PathBuf {
        self.cluster.with_file_name("client")
    }

    /// Returns a context in which neither the environment nor a profile selects another identity.
    fn context(&self, caller: &Context) -> Context {
        let common = Common {
            cluster: self.cluster.clone(),
            identity: Some(self.identity()),
            trust: None,
            ..caller.common
        };
        Context { common, output: caller.output, source: Source::Coordinator, profile_signer: None }
    }
}

pub(super) async fn run(context: &Context, args: &RunArgs) -> Result<Reply, Fail> {
    let config = SweeperConfig::load(&args.config)?;
    let context = config.context(context);
    let sweeping = sweep::run(&context, &config.args);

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
pub(super) async fn check(context: &Context, path: &Path) -> Result<Reply, Fail> {
    let config = SweeperConfig::load(path)?;
    let context = config.context(context);
    let args = TransferSweepArgs { every: None, metrics: None, dry_run: true, ..config.args };
    sweep::run(&context, &args).await
}
