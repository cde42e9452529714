//! Runs one subcommand as a process: usage errors, the runtime, signals and the exit code.

use std::process::ExitCode;

use clap::error::ErrorKind;
use quorate_keystore::kill_running_programs;

use crate::{
    Outcome, Running,
    fail::{Exit, Fail},
    interrupt,
    output::Output,
};

/// The treatment of the [stop signals](crate::signals) while a subcommand runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignalHandling {
    /// No handlers are installed: the subcommand installs its own, or the signal ends it at once.
    BySubcommand,
    /// A signal cancels the subcommand; see [`interrupt`].
    Cancel,
    /// A signal cancels the subcommand only at an await point. For subcommands that write several
    /// files that belong together, or that must stop child processes.
    CancelAtAwait,
}

/// Runs a subcommand, prints its outcome and returns the exit code.
pub fn execute(output: Output, signals: SignalHandling, command: Running) -> ExitCode {
    let outcome =
        runtime().and_then(|runtime| runtime.block_on(until_interrupted(output, signals, command)));
    kill_running_programs();
    ExitCode::from(output.finish(outcome))
}

/// Prints a usage error, or the requested help, and returns the exit code.
pub fn report_parse_error(error: &clap::Error) -> ExitCode {
    // Parsing may have stopped before it reached `--json`.
    let wants_json = std::env::args_os().any(|argument| argument == "--json");
    if error.use_stderr() && wants_json {
        let text = error.to_string();
        let message = match error.kind() {
            // This error's text is the whole help.
            ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => "missing subcommand",
            _ => text.trim_start_matches("error: ").split("\n\n").next().unwrap_or(&text),
        };
        let fail = Fail::new(Exit::Usage, message)
            .hint("`quorate help SUBCOMMAND` shows the options of a subcommand");
        return ExitCode::from(Output::new(true, false).finish(Err(fail)));
    }

    // There is nowhere to report a closed pipe.
    let _closed = error.print();
    ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(Exit::Usage.code()))
}

fn runtime() -> Result<tokio::runtime::Runtime, Fail> {
    tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|e| Fail::failed(format_args!("cannot start the runtime: {e}")))
}

/// Runs the subcommand until it ends or a signal stops it; see [`interrupt`].
async fn until_interrupted(
    output: Output,
    signals: SignalHandling,
    mut running: Running,
) -> Outcome {
    if signals == SignalHandling::BySubcommand {
        return running.await;
    }

    // Install the handlers before the subcommand creates anything that needs cleaning up.
    let mut signal = interrupt::watch(output)?;
    let _deferral =
        if signals == SignalHandling::CancelAtAwait { Some(interrupt::defer()?) } else { None };

    let outcome = tokio::select! {
        biased;
        Ok(fail) = &mut signal => Err(fail),
        outcome = &mut running => outcome,
    };
    interrupt::finish();
    drop(running);
    outcome
}
