//! `quorate node clock`: what a node makes of its host's clock, and settling that this clock is right. Also how a status speaks of a clock.

use quorate_policy::time::format_utc;
use quorate_proto::v1::ClockState;
use quorate_signer_node::{
    Config,
    clock::{Clock, Reading, Settlement},
    engine::clock::look,
};
use serde_json::{Value, json};

use crate::{
    args::NodeClockArgs,
    context::Context,
    fail::{Exit, Fail},
    node_inbox::deliver,
    output::{Reply, printable},
    service_config::ConfigFile,
    verbs::{backup::opened, order::ask},
};

fn read() -> Result<Reading, Fail> {
    let reading = Reading::take(Reading::kernel_boot());
    reading.map_err(|fault| Fail::failed(fault).hint("set the clock of this machine"))
}

pub(super) async fn run(context: &Context, args: &NodeClockArgs) -> Result<Reply, Fail> {
    crate::device_key::forbid_core_files()?;
    let config = ConfigFile::trusted(&args.config)?.node()?;
    let reading = read()?;
    let (node, clock) = look(&config, reading).map_err(opened)?;
    if !args.settle {
        return Ok(belief(&config, &clock, &reading));
    }
    context.output.must_see(&format!(
        "The clock of this host says {}. Compare it with another source: from now on requests and signatures end by it. No delay, window or lock gets shorter.",
        format_utc(reading.wall_ms)
    ));
    ask(args.yes, "settle")?;
    let said = Settlement { node, reading: read()? };
    let answer = deliver(context, &args.config, Settlement::ENDING, &said.encode()).await?;
    let settled = !answer.starts_with("refused");
    let exit = if settled { Exit::Done } else { Exit::Denied };
    let json = json!({
        "index": config.index, "clock_ms": said.reading.wall_ms, "settled": settled, "answer": answer.trim_end(),
    });
    Ok(Reply::new(answer, json).exit(exit))
}

fn belief(config: &Config, clock: &Clock, reading: &Reading) -> Reply {
    let (certain_ms, wait) = (clock.mark().certain_ms, clock.wait());
    let fault = wait.map(|wait| wait.fault.to_string());
    let mut human = format!(
        "clock     {}, {}\ncertain   {}\n",
        format_utc(reading.wall_ms),
        fault.as_deref().map_or("believed", |_| "NOT believed"),
        format_utc(certain_ms),
    );
    if let Some(wait) = wait {
        human.push_str(&format!(
            "why       {}\nuntil     this clock says {}, or is right\nnext      set it right; if it is right, say so: quorate node clock --config FILE --settle\n",
            wait.fault,
            format_utc(wait.until_ms)
        ));
    }
    let json = json!({
        "index": config.index, "clock_ms": reading.wall_ms, "certain_ms": certain_ms, "fault": fault,
        "until_ms": wait.map(|wait| wait.until_ms),
    });
    let exit = wait.map_or(Exit::Done, |_| Exit::CheckFailed);
    Reply::new(human, json).exit(exit)
}

/// What is wrong with the clock of a service, since when and until when.
#[must_use]
pub fn words(clock: &ClockState) -> String {
    let mut text = printable(&clock.fault);
    if clock.since_ms > 0 {
        text.push_str(&format!(", since {}", format_utc(clock.since_ms)));
    }
    if clock.until_ms > 0 {
        text.push_str(&format!(", until {} at the latest", format_utc(clock.until_ms)));
    }
    text
}

/// The same for a program.
#[must_use]
pub fn object(clock: Option<&ClockState>) -> Value {
    clock.map_or(Value::Null, |clock| {
        json!({"fault": clock.fault, "since_ms": clock.since_ms, "until_ms": clock.until_ms})
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_is_waited_for_is_told_with_its_times() {
        let mut clock = ClockState {
            fault: "the wall clock is 8 h behind\u{1b}[2K".to_owned(),
            since_ms: 1_796_083_200_000,
            until_ms: 1_796_112_000_000,
        };
        assert_eq!(
            words(&clock),
            "the wall clock is 8 h behind[2K, since 2026-12-01T00:00:00Z, until 2026-12-01T08:00:00Z at the latest"
        );
        (clock.since_ms, clock.until_ms) = (0, 0);
        assert_eq!(words(&clock), "the wall clock is 8 h behind[2K");
    }
}
