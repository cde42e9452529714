//! `quorate cert fetch` and `publish`: carry files between the coordinator and the offline CA. They
//! need no secret of the CA, and no trust.

use std::{path::Path, time::Duration};

use quorate_client::Client;
use quorate_founding::enrollment::{self, RenewalFile};
use quorate_proto::v1::{CertificateBatch, RenewalsQuery};
use quorate_tls::pki::Revocations;
use serde_json::json;
use tonic::{Response, Status};

use crate::{
    context::{ACTIVE_VERSION, Context},
    fail::{Exit, Fail},
    output::{Reply, shell_word},
};

/// Awaits a call of the `Renewals` service.
pub(super) async fn call<T>(
    client: &Client,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Fail> {
    Ok(client.with_extended_timeout(Duration::ZERO, call).await?)
}

pub(super) async fn fetch(context: &Context, out: &Path) -> Result<Reply, Fail> {
    let client = context.connect("operator").await?;
    let mut service = client.renewals_api();
    let requests = call(&client, service.list_renewals(RenewalsQuery {})).await?.requests;
    let policy =
        String::from_utf8_lossy(&client.policy(ACTIVE_VERSION).await?.document).into_owned();
    let count = requests.len();
    RenewalFile::Requests { policy, requests }.write(out)?;

    let human = format!(
        "fetched {count} renewal requests\nTake the public file to the CA, and run\n  quorate cert sign {} --dir CA_DIR",
        shell_word(out)
    );
    Ok(Reply::new(human, json!({"requests": count, "file": out.to_string_lossy()})))
}

pub(super) async fn publish(context: &Context, file: &Path) -> Result<Reply, Fail> {
    let wrong_file = || {
        Fail::invalid(format_args!("{} has no revocation list", file.display()))
            .hint("pass the .certificates file from `quorate cert sign`, or the CA's crl.pem")
    };
    let (crl, certificates) = match RenewalFile::read(file)? {
        Some(RenewalFile::Certificates { crl, certificates }) => (crl, certificates),
        Some(RenewalFile::Requests { .. }) => return Err(wrong_file()),
        None => (enrollment::read_text(file)?, Vec::new()),
    };
    // Send only the list, whatever else the file contains.
    let crl = enrollment::revocation_lists(&crl).map_err(|_| wrong_file())?;
    let number = Revocations::read(&crl).map_err(|_| wrong_file())?.number;

    let client = context.connect("operator").await?;
    let mut service = client.renewals_api();
    let count = certificates.len();
    let batch = CertificateBatch { crl, certificates };
    let newest = call(&client, service.publish_certificates(batch)).await?.crl_number;
    if newest > number && count == 0 {
        let message = format!("revocation list {number} is older than the published list {newest}");
        return Err(Fail::new(Exit::Conflict, message).hint("publish the CA's current crl.pem"));
    }

    let human = format!(
        "published {count} certificates; the newest revocation list is number {newest}\n\
         Each host installs them with `quorate cert renew DIR`. A revocation takes effect when the coordinator's host has done so."
    );
    Ok(Reply::new(human, json!({"certificates": count, "number": newest})))
}
