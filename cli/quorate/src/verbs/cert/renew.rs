//! `quorate cert request` and `accept`: renews a certificate on its holder's own host.

use std::path::Path;

use quorate_founding::{
    authority::format_time,
    enrollment::Bundle,
    host::{HostDir, RenewalRequest, Replacement},
};
use quorate_tls::identity::Role;
use serde_json::json;

use crate::{
    args::setup::CertRequestArgs,
    fail::Fail,
    output::{Reply, shell_word},
};

pub(super) fn request(args: &CertRequestArgs) -> Result<Reply, Fail> {
    let RenewalRequest { request, out, role, key, is_new_key } =
        HostDir::open(&args.dir)?.request_renewal(args.out.clone(), args.new_key)?;

    let code = request.code_text();
    let human = format!(
        "requested a certificate of {role} for the key in {}\nrequest code {code}\n\
         Send the public {} to the CA's operator, and read the code out to them. When the certificate file comes back, run\n  \
         quorate cert accept {} --dir {}",
        key.display(),
        out.display(),
        shell_word(&out.with_extension("certificate")),
        shell_word(&args.dir),
    );
    let json = json!({
        "role": role.to_string(), "file": out.to_string_lossy(), "code": code,
        "pin": request.pin().to_string(), "new_key": is_new_key,
    });
    Ok(Reply::new(human, json))
}

pub(super) fn accept(file: &Path, dir: &Path) -> Result<Reply, Fail> {
    let bundle = Bundle::read(file)?;
    let dir = HostDir::open(dir)?;
    let Replacement { old, new, next_update, has_other_cluster_file } =
        dir.accept_renewal(file, &bundle)?;

    let mut human = format!(
        "installed certificate {} of {} until {}; a running service reloads it within a second\nthe revocation list is good until {}",
        new.serial,
        new.role,
        format_time(new.not_after),
        format_time(next_update)
    );

    let old_pin =
        (new.role == Role::Coordinator && new.pin != old.pin).then(|| old.pin.to_string());
    if let Some(pin) = &old_pin {
        human.push_str(&format!(
            "\nOnce everyone has reconnected, the CA's operator runs\n  quorate cert unpin {pin} --dir CA_DIR"
        ));
    }

    if has_other_cluster_file {
        let review = dir.review_command(file);
        human.push_str(&format!("\nThe CA has a different cluster file, which was not installed. Compare them:\n  {review}"));
    }

    let json = json!({
        "role": new.role.to_string(), "serial": new.serial.to_string(), "not_after": new.not_after,
        "replaces": old.serial.to_string(), "old_pin": old_pin, "next_update": next_update,
    });
    Ok(Reply::new(human, json))
}
