//! `quorate cluster bench`, on a temporary cluster or on a wallet of a running one.

use quorate_demo::{args::BenchArgs, bench};

use crate::{
    context::Context,
    fail::{Exit, Fail},
    output::Reply,
    people,
};

pub(super) async fn run(context: &Context, args: &BenchArgs) -> Result<Reply, Fail> {
    if args.is_local() {
        return Ok(bench::run_local(args, context.output).await?);
    }

    let client = context.connect("client").await?;
    let missing = |what: &str| Fail::new(Exit::Usage, format_args!("{what} is missing"));
    let wallet = args.wallet.as_deref().ok_or_else(|| missing("--wallet"))?;
    let initiator = args.initiator.as_deref().ok_or_else(|| missing("--initiator"))?;
    let key = args.initiator_key.as_deref().ok_or_else(|| missing("--initiator-key"))?;
    let to = args.to.as_deref().ok_or_else(|| missing("--to"))?;
    context.announce_signer();
    let payer = bench::Payer { client, wallet, initiator, key: people::read_key(key)?, to };
    Ok(bench::run_on(payer, args, context.output).await?)
}
