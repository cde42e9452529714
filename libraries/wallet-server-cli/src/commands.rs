//! Dispatches the subcommands.

mod copy_keys;
mod init;
mod maintenance;
mod retire;
mod run;
mod wallets;

use tracing::Level;

use crate::args::{Args, Command, RotateCommand};
use crate::config::Config;
use crate::failure::Result;
use crate::output::start_logging;
use crate::storage;

pub(crate) async fn execute(args: &Args) -> Result<()> {
    let config = match &args.command {
        Command::Init(init) => init::prepare(&args.config, init)?,
        _ => Config::load(&args.config)?,
    };
    let config = &config;
    start_logging(if matches!(args.command, Command::Run) { config.log } else { Level::WARN });

    let report = match &args.command {
        Command::Run => {
            return run::run(config, args.json).await.map(|()| storage::checkpoint(config));
        }
        Command::Init(_) => init::finish(config, &args.config).await,
        Command::Check => maintenance::check(config).await,
        Command::List { after, count } => wallets::list(config, after.as_deref(), *count).await,
        Command::Show { wallet, subject } => {
            wallets::show(config, wallet.as_deref(), subject.as_deref()).await
        }
        Command::Wallet(command) => wallets::change(config, command).await,
        Command::Retire(args) => retire::retire(config, args).await,
        Command::Restore => maintenance::restore(config).await,
        Command::AdoptBackupFolder => maintenance::adopt_backup_folder(config).await,
        Command::CopyKeys { folder } => copy_keys::copy_keys(config, &args.config, folder),
        Command::Thaw => maintenance::thaw(config).await,
        Command::ReplaceVault => maintenance::replace_vault(config).await,
        Command::Backup { file } => maintenance::backup(config, file).await,
        Command::Verify => maintenance::verify(config).await,
        Command::Rotate(RotateCommand::Add { seals }) => maintenance::add_key(config, seals),
        Command::Rotate(RotateCommand::Activate { number }) => {
            maintenance::activate_key(config, *number).await
        }
        Command::Seal { key, seals } => maintenance::seal(config, key, seals),
    }?;

    if let Command::Init(_)
    | Command::Wallet(_)
    | Command::Retire(_)
    | Command::Restore
    | Command::AdoptBackupFolder
    | Command::Thaw
    | Command::ReplaceVault
    | Command::Rotate(RotateCommand::Activate { .. }) = args.command
    {
        storage::checkpoint(config);
    }
    report.print(args.json)
}
