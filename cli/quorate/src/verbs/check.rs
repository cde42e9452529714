//! `quorate check-config`: the checks of `quorate-node`, and those of the other services.

use std::path::{Path, PathBuf};

use quorate_host::settings::read_text;
use quorate_node_cli::{
    args::CheckConfigArgs,
    commands::check::{self, ServiceChecks, check_log_filter, error_of, report},
    user::User,
};
use quorate_tls::{config::now, web::check_certificate};

use super::relayer::sweeper::SweeperConfig;
use crate::{fail::Fail, output::Reply};

/// Runs the subcommand.
///
/// # Errors
/// The file is unreadable or has problems; the message lists all of them.
pub(crate) fn run(args: &CheckConfigArgs) -> Result<Reply, Fail> {
    let services = ServiceChecks { coordinator, relayer, sweeper: SweeperConfig::problems };
    Ok(check::run(args, Some(services))?)
}

fn relayer(path: &Path, user: &User) -> Vec<String> {
    let text = match read_text(path) {
        Ok(text) => text,
        Err(problem) => return report(path, vec![problem]),
    };
    let (config, found) = quorate_chain_common::settings::Config::examine_text(path, &text);

    let mut problems = report(path, found);
    if let Some(config) = config {
        let tls = &config.tls;
        let mut files = vec![&config.cluster, &config.key, &tls.ca, &tls.crl, &tls.cert, &tls.key];
        files.extend(config.top_up.iter().map(|(_, key)| key));
        problems.extend(check_log_filter(path, &config.log).err());
        problems.extend(user.read_problems(files.into_iter().map(PathBuf::as_path).collect()));
    }
    problems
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
