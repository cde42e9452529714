//! The settings of the review.

use std::collections::BTreeMap;

use quorate_host::settings::Problem;
use quorate_wallet_server::review::{
    AssetSettings, LimitSettings, ReviewSettings, Reviewer, ReviewerBuilder,
};
use serde::Deserialize;
use serde::de::IgnoredAny;
use toml::Spanned;

use super::Tables;

/// The lists `[[limit]]` and `[[asset]]`. The services' reader has no lists of tables, so serde reads
/// these.
#[derive(Deserialize)]
pub(super) struct Lists {
    #[serde(default)]
    limit: Vec<LimitSettings>,
    #[serde(default)]
    asset: Vec<AssetSettings>,
    /// The lines at which that reader reports them as unknown keys.
    #[serde(skip)]
    pub(super) first_lines: Vec<usize>,
}

impl Lists {
    pub(super) fn read(text: &str) -> Result<Self, Problem> {
        let line_at = |offset| text.bytes().take(offset).filter(|byte| *byte == b'\n').count();
        let line_at = |offset| line_at(offset).saturating_add(1);
        let problem = |error: toml::de::Error| {
            let mut problem = Problem::of_file(error.message());
            problem.line = error.span().map_or(0, |span| line_at(span.start));
            problem
        };

        let keys: BTreeMap<Spanned<String>, IgnoredAny> = toml::from_str(text).map_err(problem)?;
        let own = keys.keys().filter(|key| ["limit", "asset"].contains(&key.get_ref().as_str()));
        let first_lines = own.map(|key| line_at(key.span().start)).collect();
        Ok(Self { first_lines, ..toml::from_str(text).map_err(problem)? })
    }
}

impl Tables<'_> {
    pub(super) fn review(&mut self, lists: &Lists) -> Option<ReviewerBuilder> {
        let mut settings = ReviewSettings::default();
        settings.limits.clone_from(&lists.limit);
        settings.assets.clone_from(&lists.asset);
        settings.bitcoin_path = self.optional("", "bitcoin_path");
        settings.texts = self.reader.flag("", "texts", false)?;
        if self.reader.has_table("hook") {
            settings.call_suffixes = self.is_left_to_hook("call_suffixes");
            settings.unlisted_assets = self.is_left_to_hook("unlisted_assets");
        }

        // The message names the setting, so the problem needs no line.
        let reviewer = Reviewer::builder(&settings);
        reviewer.inspect_err(|error| self.reader.complain("", "", error.to_string())).ok()
    }

    /// Reads whether the hook decides on a kind of request that is otherwise declined.
    pub(super) fn is_left_to_hook(&mut self, key: &str) -> bool {
        let Some(choice) = self.reader.text("hook", key, Some("decline")) else { return false };
        if !["decline", "hook"].contains(&choice.as_str()) {
            self.reader.complain("hook", key, format!("hook.{key} must be decline or hook"));
        }
        choice == "hook"
    }
}
