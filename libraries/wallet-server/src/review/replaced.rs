//! Keeps a limit in force for one more window after the settings have dropped it.
//!
//! A counter belongs to one window. So a limit with a new window starts at zero, and would grant a
//! second allowance to a wallet that has used up the old one.

use std::time::{Duration, Instant};

use super::{Limit, LimitSettings, Reviewer};
use crate::error::{Result, ServerError};
use crate::storage::{Storage, StoredLimit};

/// Validated settings, which become a [`Reviewer`] with a decision about replaced limits.
#[derive(Clone, Debug)]
pub struct ReviewerBuilder(pub(super) Reviewer);

impl ReviewerBuilder {
    /// The limits in the order of the settings.
    #[must_use]
    pub fn limits(&self) -> &[Limit] {
        self.0.limits()
    }

    /// Returns a reviewer with only the configured limits, for tests and for programs that charge
    /// nothing. **In a server, a limit with a new window then grants a second allowance.**
    #[must_use]
    pub fn forget_replaced_limits(self) -> Reviewer {
        self.0
    }

    /// Records the limits in the database and the backup folder, and returns a reviewer that also
    /// has those of earlier starts. Each of these stays in force for one more window, while its
    /// asset has a limit.
    ///
    /// # Errors
    /// As [`Storage::update_backup_folder`].
    pub async fn keep_replaced_limits(self, storage: &Storage) -> Result<Reviewer> {
        let Self(mut reviewer) = self;
        let configured = reviewer.limits.iter().map(|limit| StoredLimit {
            counter: limit.counter.clone(),
            text: limit.to_text(),
            duration_ms: limit.window_ms,
        });

        for replaced in storage.replace_limits(configured.collect()).await? {
            let settings = parse(&replaced.text).ok_or(ServerError::Corrupt)?;
            let is_limited = |it: &Limit| it.chain == settings.chain && it.asset == settings.asset;
            let is_added = |it: &Limit| it.counter == replaced.counter;
            if !reviewer.limits.iter().any(is_limited) || reviewer.limits.iter().any(is_added) {
                continue;
            }

            let ends_at = Instant::now().checked_add(Duration::from_millis(replaced.duration_ms));
            reviewer.add_limit(&settings, ends_at).map_err(|_| ServerError::Corrupt)?;
        }
        Ok(reviewer)
    }
}

impl Limit {
    /// Returns false once a replaced limit's last window has ended.
    #[must_use]
    pub fn is_in_force(&self) -> bool {
        self.ends_at.is_none_or(|end| Instant::now() < end)
    }

    /// The amounts are in base units, so that they do not depend on an `[[asset]]`.
    fn to_text(&self) -> String {
        let Self { chain, asset, amount, ceiling, window, .. } = self;
        format!("{chain} {asset} {amount} {ceiling} {window}")
    }
}

fn parse(text: &str) -> Option<LimitSettings> {
    let fields = Vec::from_iter(text.splitn(5, ' ').map(str::to_owned));
    let [chain, asset, amount, ceiling, window] = fields.try_into().ok()?;
    Some(LimitSettings { chain, asset, amount, ceiling: Some(ceiling), window })
}
