//! `quorate setup`: founds, joins or rebuilds a cluster without any secret leaving the host that
//! made it.

mod accept;
mod assemble;
pub(super) mod enroll;
mod found;
mod host;
pub(super) mod keys;

use quorate_node_cli::commands::init::StoreKind;

use super::{device, help};
use crate::{
    args::setup::SetupCommand,
    fail::Fail,
    output::{Output, Reply},
};

pub(super) async fn run(output: Output, command: &SetupCommand) -> Result<Reply, Fail> {
    match command {
        SetupCommand::Ca(args) => keys::authority(args),
        SetupCommand::Host(args) => host::run(args),
        SetupCommand::Node { party, restore: Some(index), from: Some(from), .. } => {
            keys::restored_node(party, *index, from)
        }
        SetupCommand::Node { party, join: true, policy: Some(policy), .. } => {
            keys::node(party, StoreKind::Joining(*policy))
        }
        SetupCommand::Node { party, .. } => keys::node(party, StoreKind::Founding),
        SetupCommand::Coordinator(args) => keys::coordinator(args),
        SetupCommand::Governor(args) => keys::governor(args),
        SetupCommand::Approver(args) => keys::approver(args),
        SetupCommand::Backend(args) => keys::backend(args),
        SetupCommand::Operator(args) => keys::operator(args),
        SetupCommand::Found(args) => found::run(args),
        SetupCommand::Assemble(args) => assemble::run(args),
        SetupCommand::Review { file, dir, allowed } => accept::review(file, dir, allowed.into()),
        SetupCommand::Accept { file, dir, answers, allowed } => {
            accept::accept(output, file, dir, answers, allowed.into()).await
        }
        SetupCommand::Completion(args) => Ok(help::completion(args.shell)),
        SetupCommand::Device(command) => device::run(command),
        SetupCommand::Manual(args) => help::manual::run(args),
    }
}
