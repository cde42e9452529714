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
        let access = ConfigFile::trusted(path).and_then(|it| it.strict(examine_endpoints));
        return access.map_err(Fail::from);
    }
    let only = chains.first().copied().filter(|_| chains.len() == 1);
    // The message must not quote the URL, which may hold an API key.
    let read = |text: &String| {
        let named =
            text.split_once('=').and_then(|(name, url)| Some((Chain::parse(name).ok()?, url)));
        let (chain, url) = named.or_else(|| Some((only?, text.as_str()))).ok_or_else(|| {
            let names: Vec<String> = chains.iter().map(Chain::to_string).collect();
            Fail::new(Exit::Usage, "an --rpc names no chain")
                .hint(format_args!("write --rpc CHAIN=URL, with one of: {}", names.join(", ")))
        })?;
        Ok((chain, url.to_owned()))
    };
    let urls: Vec<_> = args.urls.iter().map(read).collect::<Result<_, Fail>>()?;
    ChainAccess::from_urls(&urls).map_err(failure)
}

pub(crate) fn failure(error: ChainError) -> Fail {
    match error {
        ChainError::Invalid(message) => Fail::invalid(message),
        ChainError::Rpc(_) => Fail::new(Exit::Unavailable, error)
            .hint("check that each RPC endpoint is a running node of its chain, then try again"),
        ChainError::Cluster(error) => error.into(),
    }
}
