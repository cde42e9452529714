//! Results on standard output, and logs on standard error.

use std::io::{self, Write as _};

use serde_json::{Value, json};
use tracing::Level;

use crate::failure::{Failure, Result};

/// The result of a subcommand, for a person and for a program.
pub(crate) struct Report {
    pub(crate) text: String,
    pub(crate) json: Value,
}

impl Report {
    pub(crate) fn print(&self, as_json: bool) -> Result<()> {
        let text = if as_json { &self.json.to_string() } else { &self.text };
        match writeln!(io::stdout(), "{text}") {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
            result => result.map_err(Failure::system("write to standard output")),
        }
    }
}

/// Adds the fields of one JSON object to another.
pub(crate) fn extend(object: &mut Value, fields: Value) {
    if let (Value::Object(object), Value::Object(fields)) = (object, fields) {
        object.extend(fields);
    }
}

pub(crate) fn print_failure(failure: &Failure, as_json: bool) {
    let error = json!({"error": {"code": failure.code(), "message": failure.to_string()}});
    // The exit code still reports a failure that cannot be printed.
    drop(match as_json {
        true => writeln!(io::stdout(), "{error}"),
        false => writeln!(io::stderr(), "error: {failure}"),
    });
}

pub(crate) fn start_logging(level: Level) {
    let logger = tracing_subscriber::fmt().json().with_max_level(level).with_writer(io::stderr);
    // Reporting a failed write would panic, because the report also goes to standard error.
    logger.log_internal_errors(false).init();
}
