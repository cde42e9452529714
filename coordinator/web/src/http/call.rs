//! An admitted call, as the handler of an operation sees it.

use std::{collections::BTreeMap, fmt::Display, sync::Arc, time::Duration};

use quorate_coordinator_engine::api::Calls;

use super::{
    Problem, Site, input,
    route::{Form, Parameter},
};

/// The values of the parameters that were given, by name.
pub(super) type Arguments = BTreeMap<&'static str, String>;

pub(super) struct Call {
    pub(super) calls: Calls,
    pub(super) site: Arc<Site>,
    pub(super) arguments: Arguments,
}

impl Call {
    pub(super) fn text(&self, parameter: &Parameter) -> Option<&str> {
        self.arguments.get(parameter.name).map(String::as_str)
    }

    pub(super) fn parsed<T, E: Display>(
        &self,
        parameter: &Parameter,
        parse: fn(&str) -> Result<T, E>,
    ) -> Result<Option<T>, Problem> {
        self.text(parameter).map(parse).transpose().map_err(Problem::invalid(parameter.name))
    }

    /// Parses a number within the bounds of its parameter.
    pub(super) fn number<T: TryFrom<u64>>(
        &self,
        parameter: &Parameter,
    ) -> Result<Option<T>, Problem> {
        let (Some(text), Form::Number(least, most)) = (self.text(parameter), parameter.form) else {
            return Ok(None);
        };
        Ok(input::number(parameter.name, text, least..=most)?.try_into().ok())
    }

    /// Resolves when a long poll must answer: after `wait_ms`, shortly before the call times out,
    /// or at shutdown.
    pub(super) async fn poll_deadline(&self, wait_ms: u64) {
        let longest = self.site.api.config().limits.call_timeout.mul_f32(0.9);
        let time = Duration::from_millis(wait_ms).min(longest);
        let _either = tokio::time::timeout(time, self.site.stopping.cancelled()).await;
    }
}
