//! `quorate wallet rpc serve`.

use std::{
    env,
    io::{self, IsTerminal as _},
    path::{self, Path, PathBuf},
    time::Duration,
};

use quorate_client::order::DEFAULT_LIFETIME;
use quorate_host::secrets::{SecretOwner, check_secret};
use quorate_node_cli::{service, signals::StopSignals};
use quorate_relayer::{RpcServer, RpcServerError, RpcServerSettings};
use zeroize::Zeroizing;

use super::transfer::open_initiator;
use crate::{
    args::rpc::RpcServeArgs,
    bounded,
    context::Context,
    device_key,
    fail::{Exit, Fail},
    lifetime::Lifetime,
    output::Reply,
    people,
};

pub(super) async fn serve(context: &Context, args: RpcServeArgs) -> Result<Reply, Fail> {
    // An endpoint that can pay must not outlive the terminal in which a developer started it.
    let is_interactive = io::stdin().is_terminal() || io::stderr().is_terminal();
    let signals =
        if is_interactive { StopSignals::for_command() } else { StopSignals::for_service() };
    let signals = signals?;
    device_key::forbid_core_files()?;

    let (initiator, key) = open_initiator(context, &args.initiator)?;
    let token = read_or_create_token(&args.token_file)?;
    let client = context.connect("client").await?;
    let lifetime = Lifetime::new(&client, args.valid_for).await?;
    let lifetimes =
        args.wallets.iter().map(|wallet| lifetime.of(DEFAULT_LIFETIME, wallet, &initiator));
    let longest = lifetimes.max().unwrap_or(DEFAULT_LIFETIME);

    let settings = RpcServerSettings {
        listen: args.listen,
        token,
        journal_dirs: journal_dirs(&args),
        upstreams: args.upstreams,
        wallets: args.wallets,
        initiator,
        key,
        patience: Duration::from_secs(args.wait),
        lifetime: longest,
    };

    let server = RpcServer::bind(client, settings).await.map_err(failure)?;
    service::start_logging(if context.common.quiet { "warn" } else { "info" })?;

    for (wallet, address, journal) in server.accounts() {
        context.output.note(&format!("account {address} is wallet {wallet}"));
        context.output.note(&format!("its journal is {}", journal.display()));
    }
    let address = server.address();
    let file = args.token_file.display();
    context.output.note(&format!("listening on http://{address}/TOKEN; the token is in {file}"));

    tokio::select! {
        () = server.serve() => {}
        _ = signals.wait() => {}
    }
    Ok(service::stopped())
}

/// Returns the directories for journals, in order. A token file may be on a read-only mount.
fn journal_dirs(args: &RpcServeArgs) -> Vec<PathBuf> {
    if let Some(dir) = &args.journal_dir {
        return vec![dir.clone()];
    }
    let token_file = path::absolute(&args.token_file).ok();
    let token_dir = token_file.and_then(|file| Some(file.parent()?.to_owned()));
    let dir = |name| env::var_os(name).map(PathBuf::from).filter(|dir| dir.is_absolute());
    let state = dir("XDG_STATE_HOME").or_else(|| Some(dir("HOME")?.join(".local/state")));
    token_dir.into_iter().chain(state.map(|state| state.join("quorate"))).collect()
}

fn read_or_create_token(path: &Path) -> Result<Zeroizing<String>, Fail> {
    if path.symlink_metadata().is_err() {
        let mut random = Zeroizing::new([0; 32]);
        getrandom::fill(&mut *random).map_err(Fail::failed)?;
        people::write_secret(path, Zeroizing::new(hex::encode(random.as_slice())).as_bytes())?;
    }
    check_secret(path, SecretOwner::RootOrSelf).map_err(Fail::invalid)?;
    let text = Zeroizing::new(bounded::read_text(path, bounded::KEY_FILE)?);
    Ok(Zeroizing::new(text.trim().to_owned()))
}

fn failure(error: RpcServerError) -> Fail {
    match error {
        RpcServerError::Settings(message) => Fail::invalid(message),
        RpcServerError::Journal(message) => Fail::failed(message),
        RpcServerError::Cluster(error) => error.into(),
        RpcServerError::Upstream(_) => Fail::new(Exit::Unavailable, error)
            .hint("check that --upstream is a running node of the wallet's chain"),
        RpcServerError::Listen(..) => Fail::failed(error).hint("choose another port with --listen"),
    }
}
