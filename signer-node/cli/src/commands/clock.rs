//! `quorate-node clock`: shows whether the node trusts its host's clock, and confirms that clock.
//!
//! A node stops trusting a clock that has jumped. Its operator can then *settle* the clock: confirm
//! that the time is right, with a file that the node reads on its own host.

use quorate_clock::ClockSample;
use quorate_policy::time::format_utc;
use quorate_signer_node::{
    Config,
    clock::{Clock, Settlement},
    engine::{clock::look, host::answer::decode_answer},
};
use serde_json::json;

use crate::{
    args::ClockArgs,
    config::ConfigFile,
    fail::{Exit, Fail},
    inbox::{Spinner, deliver},
    output::{Output, Reply},
    store::{forbid_core_files, open_failure},
    terminal,
};

pub(super) fn read() -> Result<ClockSample, Fail> {
    let sample = ClockSample::take(ClockSample::kernel_boot());
    sample.map_err(|fault| Fail::failed(fault).hint("set the clock of this machine"))
}

pub(super) async fn run(output: Output, args: &ClockArgs, spinner: Spinner) -> Result<Reply, Fail> {
    forbid_core_files()?;
    let config = ConfigFile::trusted(&args.config)?.node()?;
    let sample = read()?;
    let (node, clock) = look(&config, sample).map_err(open_failure)?;
    if !args.settle {
        return Ok(clock_status(&config, &clock, &sample));
    }

    output.must_see(&format!(
        "This host's clock shows {}. Compare it with another source: from now on, requests and signatures expire by this clock. No delay, window or lock is shortened.",
        format_utc(sample.wall_ms)
    ));
    terminal::confirm(args.yes, "settle")?;

    let settlement = Settlement { node, reading: read()? };
    let answer = deliver(spinner, &args.config, Settlement::ENDING, &settlement.encode()).await?;

    let settled = decode_answer(&answer).first().is_some_and(|first| !first.outcome.is_failure());
    let exit = if settled { Exit::Done } else { Exit::Denied };
    let json = json!({
        "index": config.index, "clock_ms": settlement.reading.wall_ms, "settled": settled, "answer": answer.trim_end(),
    });
    Ok(Reply::new(answer, json).exit(exit))
}

fn clock_status(config: &Config, clock: &Clock, sample: &ClockSample) -> Reply {
    // A confirmed lower bound on the real time, which holds even if the host's clock is ahead.
    let certain_ms = clock.mark().certain_ms;
    let wait = clock.wait();
    let fault = wait.map(|wait| wait.fault.to_string());

    let mut human = format!(
        "clock     {}, {}\ncertain   {}\n",
        format_utc(sample.wall_ms),
        if fault.is_some() { "NOT trusted" } else { "trusted" },
        format_utc(certain_ms),
    );
    if let Some(wait) = wait {
        human.push_str(&format!(
            "reason    {}\nuntil     this clock reaches {}, or is corrected\nnext      correct the clock; if it is right, confirm it: quorate node clock --config FILE --settle\n",
            wait.fault,
            format_utc(wait.until_ms)
        ));
    }

    let json = json!({
        "index": config.index, "clock_ms": sample.wall_ms, "certain_ms": certain_ms, "fault": fault,
        "until_ms": wait.map(|wait| wait.until_ms),
    });
    let exit = if wait.is_some() { Exit::CheckFailed } else { Exit::Done };
    Reply::new(human, json).exit(exit)
}
