//! `--amount`, `--child` and `--to-child` of `quorate request submit` and `explain`.

use clap::{Arg, ArgGroup, ArgMatches, Args, FromArgMatches, Id, builder::Resettable};
use quorate_policy::{
    chain::{Asset, Chain},
    internal::{Units, WrittenAmount},
};

use super::{SubmitArgs, deposit::ChildArgs};

/// Adds `--amount` as an alternative to `--lamports`, and converts it to that field. Also adds the
/// flags for deposit addresses, and converts them to a wallet selector.
#[derive(Debug)]
pub(crate) struct SubmitWithAmount(pub(crate) SubmitArgs);

impl Args for SubmitWithAmount {
    fn augment_args(command: clap::Command) -> clap::Command {
        let amount = Arg::new("amount")
            .long("amount")
            .value_name("AMOUNT")
            .value_parser(lamports)
            .requires("to")
            .help("The amount of the transfer to --to, such as \"6 SOL\"");
        ChildArgs::augment_args(SubmitArgs::augment_args(command))
            .arg(amount)
            .group(ArgGroup::new("quantity").args(["amount", "lamports"]))
            .mut_arg("to", |to| to.requires(Resettable::<Id>::Reset).requires("quantity"))
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for SubmitWithAmount {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut args = SubmitArgs::from_arg_matches(matches)?;
        args.lamports = args.lamports.or_else(|| matches.get_one::<u64>("amount").copied());
        let children = ChildArgs::from_arg_matches(matches)?;
        args.wallet = args.wallet.map(|wallet| children.selector(&wallet));
        Ok(Self(args))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|parsed| *self = parsed)
    }
}

/// Converts an amount of SOL, the only asset that `--to` transfers.
fn lamports(text: &str) -> Result<u64, String> {
    let written = WrittenAmount::parse(text).map_err(|error| error.to_string())?;
    let units = Units::new(&[], [Chain::SolanaMainnet]);
    let symbol = written.symbol().ok_or("write the unit, as in \"6 SOL\", or use --lamports")?;
    if units.asset_named(symbol).is_err() {
        return Err("--to transfers only SOL; pass any other transaction with --tx".to_owned());
    }
    let (_, amount) = units.resolve(&written, Some(Asset::Native)).map_err(|e| e.to_string())?;
    amount.to_u64().ok_or_else(|| "a Solana transfer cannot hold this amount".to_owned())
}
