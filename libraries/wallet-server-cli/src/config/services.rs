//! The tables of other services: the webhooks and the databases.

use std::path::PathBuf;
use std::time::Duration;

use quorate_http::Target;

use super::Tables;
use crate::webhook::WebhookSettings;

/// The reference libraries of Standard Webhooks verify only signatures that name an endpoint.
const DEFAULT_ENDPOINT_ID: &str = "wallet-server";
const MAX_ENDPOINT_ID: usize = 256;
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

impl Tables<'_> {
    pub(super) fn webhook(&mut self, table: &str) -> Option<WebhookSettings> {
        let target = Target::read(&mut self.reader, table, self.base);
        let timeout_ms = self.reader.duration(table, "timeout", 5000, 100, MAX_CALL_MS);
        let endpoint_id = self.reader.text(table, "endpoint_id", Some(DEFAULT_ENDPOINT_ID));
        let endpoint_id = endpoint_id.filter(|id| !id.is_empty());

        // Dots separate the fields of the signed content.
        let is_plain = |id: &str| id.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'.');
        if endpoint_id.as_ref().is_some_and(|id| !is_plain(id) || id.len() > MAX_ENDPOINT_ID) {
            let message = format!(
                "{table}.endpoint_id must be at most {MAX_ENDPOINT_ID} ASCII characters, without dots or spaces"
            );
            self.reader.complain(table, "endpoint_id", message);
        }

        let timeout = Duration::from_millis(timeout_ms?);
        Some(WebhookSettings { target: target?, endpoint_id, timeout })
    }

    pub(super) fn hook(&mut self) -> Option<HookSettings> {
        if !self.reader.has_table("hook") {
            return None;
        }
        let webhook = self.webhook("hook");
        let has_exit_keys = self.reader.flag("hook", "exit_keys", false);
        let approves_undecoded = self.is_left_to_hook("undecoded");
        Some(HookSettings { webhook: webhook?, approves_undecoded, has_exit_keys: has_exit_keys? })
    }

    pub(super) fn database(&mut self, table: &str, default_file: &str) -> DatabaseSettings {
        match ["path", "url_file", "ca"].map(|key| self.path(table, key)) {
            [None, Some(url_file), ca] => DatabaseSettings::Postgres { url_file, ca },
            [path, url_file, ca] => {
                if url_file.is_some() || ca.is_some() {
                    let message = format!("[{table}] takes either path, or url_file and ca");
                    self.reader.complain(table, "path", message);
                }
                DatabaseSettings::Sqlite(path.unwrap_or_else(|| self.base.join(default_file)))
            }
        }
    }
}
