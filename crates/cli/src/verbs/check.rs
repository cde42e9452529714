//! `quorate check-config`: the checks of `quorate-node`, and those of a coordinator.

use std::path::Path;

use quorate_node_cli::{
    args as shared,
    commands::check::{self, check_log_filter, error_of, report},
    user::User,
};
use quorate_proto::channel::{config::now, web::check_certificate};

use crate::{
    args::CheckConfigArgs,
    fail::Fail,
    output::{self, Reply},
};

/// Runs the subcommand.
///
/// # Errors
/// The file is unreadable or has problems; the message lists all of them.
pub fn run(args: &CheckConfigArgs) -> Result<Reply, Fail> {
    let args = shared::CheckConfigArgs { file: args.file.clone(), user: args.user.clone() };
    output::from_shared(check::run(&args, Some(coordinator)))
}

fn coordinator(path: &Path, user: &User) -> Vec<String> {
    let (config, found) = quorate_coordinator::Config::examine(path);
    let mut problems = report(path, found);
    if let Some(config) = config {
        let tls = &config.tls;
        let http = config.http_files();
        if let (Some(files), Some(listener), []) = (&http, &config.http, problems.as_slice())
            && let Err(error) = check_certificate(files, listener.origin.host(), now())
        {
            problems.push(format!("{}: {error}", files.cert.display()));
        }
        let mut files = vec![&config.cluster, &tls.ca, &tls.crl, &tls.cert, &tls.key];
        files.extend(http.iter().flat_map(|http| [&http.cert, &http.key]));
        problems.extend(check_log_filter(path, &config.log).err());
        problems.extend(user.service_problems(&files, &config.store));
        match crate::device_key::read(&tls.key) {
            Ok(Some(key)) => {
                problems.extend(error_of(key.device().check()));
                problems.extend(user.read_problems(key.device().files()));
            }
            other => problems.extend(error_of(other)),
        }
    }
    problems
}
