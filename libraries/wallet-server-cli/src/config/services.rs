//! The tables of other services: the webhooks and the databases.

use std::path::PathBuf;
use std::time::Duration;

use quorate_host::settings::Tables;
use quorate_host::settings::value::duration;
use quorate_http::Target;
use quorate_service::sinks::endpoint_id;
use quorate_wallet_server::review::ReviewSettings;
use serde::Deserialize;

use crate::webhook::WebhookSettings;

/// The reference libraries of Standard Webhooks verify only signatures that name an endpoint.
const DEFAULT_ENDPOINT_ID: &str = "wallet-server";
/// Three attempts and their pauses fit the 30 seconds that the library gives an event.
const MAX_CALL_MS: u64 = 8000;

pub(crate) struct HookSettings {
    pub(crate) webhook: WebhookSettings,
    pub(crate) approves_undecoded: bool,
    pub(crate) has_exit_keys: bool,
}

pub(crate) enum DatabaseSettings {
    Sqlite(PathBuf),
    Postgres { url_file: PathBuf, ca: Option<PathBuf> },
}

#[derive(Deserialize)]
#[serde(default)]
struct WebhookKeys {
    #[serde(deserialize_with = "duration::<100, MAX_CALL_MS, _, _>")]
    timeout: Duration,
    #[serde(deserialize_with = "endpoint_id")]
    endpoint_id: Option<String>,
}

impl Default for WebhookKeys {
    fn default() -> Self {
        Self { timeout: Duration::from_secs(5), endpoint_id: Some(DEFAULT_ENDPOINT_ID.to_owned()) }
    }
}

pub(super) fn read_webhook(tables: &mut Tables<'_>, table: &str) -> Option<WebhookSettings> {
    let target = Target::read(tables, table);
    let WebhookKeys { timeout, endpoint_id } = tables.read(table)?;
    // An empty id is a mistake here, because the default is not empty.
    if endpoint_id.is_none() {
        tables.refuse(table, "endpoint_id", "must be a non-empty string");
    }
    Some(WebhookSettings { target: target?, endpoint_id, timeout })
}

/// The setting for a kind of request that the review cannot judge.
#[derive(Default, Deserialize, PartialEq)]
#[serde(rename_all = "lowercase")]
enum Judge {
    #[default]
    Decline,
    Hook,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct HookKeys {
    exit_keys: bool,
    undecoded: Judge,
    call_suffixes: Judge,
    unlisted_assets: Judge,
}

/// Reads the optional table `[hook]`, and tells `review` what is left to the hook.
pub(super) fn read_hook(
    tables: &mut Tables<'_>,
    review: &mut ReviewSettings,
) -> Option<HookSettings> {
    if !tables.has("hook") {
        return None;
    }
    let keys: HookKeys = tables.read("hook")?;
    review.call_suffixes = keys.call_suffixes == Judge::Hook;
    review.unlisted_assets = keys.unlisted_assets == Judge::Hook;
    Some(HookSettings {
        webhook: read_webhook(tables, "hook")?,
        approves_undecoded: keys.undecoded == Judge::Hook,
        has_exit_keys: keys.exit_keys,
    })
}

#[derive(Deserialize)]
struct DatabaseTable {
    path: Option<PathBuf>,
    url_file: Option<PathBuf>,
    ca: Option<PathBuf>,
}

pub(super) fn read_database(
    tables: &mut Tables<'_>,
    table: &str,
    default_file: &str,
) -> Option<DatabaseSettings> {
    let DatabaseTable { path, url_file, ca } = tables.read(table)?;
    match [path, url_file, ca].map(|path| tables.optional_path(path)) {
        [None, Some(url_file), ca] => Some(DatabaseSettings::Postgres { url_file, ca }),
        [path, None, None] => {
            Some(DatabaseSettings::Sqlite(path.unwrap_or_else(|| tables.path(default_file))))
        }
        _ => {
            tables.complain(
                table,
                "path",
                format!("[{table}] takes either path, or url_file and ca"),
            );
            None
        }
    }
}
