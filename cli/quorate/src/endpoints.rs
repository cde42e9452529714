//! Opens the RPC endpoints of a subcommand that reads a chain.

use std::collections::BTreeSet;

use quorate_chain_access::access::{ChainAccess, ChainError};
use quorate_chain_common::settings::examine_endpoints;
use quorate_node_cli::config::ConfigFile;
use quorate_policy::chain::Chain;

use crate::{
    args::endpoints::EndpointArgs,
    fail::{Exit, Fail},
};

/// Reads the endpoints for a subcommand that may need these chains.
pub(crate) fn open(args: &EndpointArgs, chains: &BTreeSet<Chain>) -> Result<ChainAccess, Fail> {
    if args.is_empty() {
        let fail = Fail::new(Exit::Usage, "no RPC endpoint given");
        return Err(fail.hint("pass --rpc URL, or --endpoints with the relayer's configuration"));
    }
    if let Some(path) = &args.endpoints {
        return Ok(ConfigFile::trusted(path)?.strict(examine_endpoints)?);
    }
    let urls = args.urls.iter().map(|text| read_url(text, chains));
    ChainAccess::from_urls(&urls.collect::<Result<Vec<_>, _>>()?).map_err(failure)
}

/// Reads `CHAIN=URL`, or just a URL if only one chain is needed.
fn read_url(text: &str, chains: &BTreeSet<Chain>) -> Result<(Chain, String), Fail> {
    if let Some((name, url)) = text.split_once('=')
        && let Ok(chain) = Chain::parse(name)
    {
        return Ok((chain, url.to_owned()));
    }
    if let Some(only) = chains.first()
        && chains.len() == 1
    {
        return Ok((*only, text.to_owned()));
    }

    // The message must not quote the URL, which may hold an API key.
    let names: Vec<String> = chains.iter().map(Chain::to_string).collect();
    Err(Fail::new(Exit::Usage, "an --rpc names no chain")
        .hint(format_args!("write --rpc CHAIN=URL, with one of: {}", names.join(", "))))
}

pub(crate) fn failure(error: ChainError) -> Fail {
    match error {
        ChainError::Invalid(message) => Fail::invalid(message),
        ChainError::Rpc(_) => Fail::new(Exit::Unavailable, error)
            .hint("check that each RPC endpoint is a running node of its chain, then try again"),
        ChainError::Cluster(error) => error.into(),
    }
}
