//! `quorate setup found`, and `node enroll` with a `.requests` file: the CA writes a founding file.
//!
//! The CA's operator confirms no request at the founding, because every host checks its own in the
//! file. A repeated command reuses the certificates, and so writes the same file.

use std::path::{Path, PathBuf};

use quorate_node_cli::clock::now_ms;
use quorate_policy::cluster::NodeEntry;
use quorate_tls::pki::Validity;

use super::assemble::{Quorums, founding_cluster};
use crate::{
    args::{NodeEnrollArgs, setup::SetupFoundArgs},
    enrollment::{
        Bundle, FoundingFile, HostRequests, Party, Request, read_cluster, read_text,
        revocation_lists,
    },
    fail::{Exit, Fail},
    init,
    layout::Layout,
    output::{Reply, shell_word},
    verbs::{
        backup::recipient,
        cert::{files::ClusterDir, sign},
        node,
        policy::change::acknowledgements::no_spare_warning,
    },
};

/// The name of the CA's copy of its last founding file.
const ISSUED: &str = "issued.founding";

pub(super) fn run(args: &SetupFoundArgs) -> Result<Reply, Fail> {
    let recovery_key = recipient(&args.recovery_key)?;
    let hosts = args.requests.iter().map(|path| HostRequests::read(path));
    let hosts = hosts.collect::<Result<Vec<_>, _>>()?;
    let quorums = Quorums {
        threshold: Some(args.threshold),
        minority_threshold: args.minority_threshold,
        genesis_min: Some(args.genesis_min),
    };
    let sources: Vec<_> = args.requests.iter().map(PathBuf::as_path).zip(&hosts).collect();
    let place = ClusterDir::new(Layout::new(&args.dir), founding_cluster(&sources, quorums)?);

    let _alone = place.lock()?;
    let cluster_path = place.cluster_path();
    let issued = FoundingFile::read_if_present(&args.dir.join(ISSUED))?;
    // A party that is dropped from a second file would keep its certificate from the first.
    if issued.is_some_and(|issued| issued.hosts != hosts)
        || (cluster_path.exists() && read_cluster(&cluster_path)? != place.cluster)
    {
        let dir = args.dir.display();
        let message =
            format!("the CA in {dir} has founded a cluster with other parties or quorums");
        return Err(Fail::new(Exit::Conflict, message).hint(
            "nothing was signed; to found again, start with `quorate setup ca` and new keys; to add a node, use `quorate node enroll`",
        ));
    }

    let file = issue(&place, &hosts, &hosts, recovery_key, args.days, &args.out)?;
    let command = "quorate policy acknowledgements majority --draft policy.toml";
    let warning = no_spare_warning(place.cluster.nodes.len(), args.threshold, command);
    Ok(reply(&file, &args.out, warning, "Each host runs"))
}

/// Adds the node of a `.requests` file to the cluster, and to the CA's last founding file.
pub(in crate::verbs) fn enroll(
    mut place: ClusterDir,
    path: &Path,
    args: &NodeEnrollArgs,
) -> Result<Reply, Fail> {
    let host = HostRequests::read(path)?;
    // The request code covers one request, so another party could be the carrier's.
    let [request @ Request { party: Party::Node { identity, exchange, joins: true }, .. }] =
        host.requests.as_slice()
    else {
        let message = format!("{} is not the request of a later node alone", path.display());
        return Err(Fail::invalid(message).hint(
            "create the node with `quorate setup host --join`; sign other parties with `quorate cert sign`",
        ));
    };
    sign::check_request(path, request, args.code, &place.cluster)?;

    let _alone = sign::lock_unchanged(&place)?;
    let issued_path = place.layout().root().join(ISSUED);
    let issued = FoundingFile::read_if_present(&issued_path)?;
    let given_key = args.recovery_key.as_deref().map(recipient).transpose()?;
    let Some(recovery_key) = given_key.or_else(|| Some(issued.as_ref()?.recovery_key)) else {
        return Err(Fail::new(Exit::Usage, "the CA has no founding file, and so no recovery key")
            .hint(format_args!(
                "if the hosts have an {}, copy one to {}; otherwise pass --recovery-key",
                FoundingFile::ACCEPTED,
                issued_path.display()
            )));
    };

    let entry = |index| NodeEntry { index, identity: *identity, exchange: *exchange };
    let enrolled = place.cluster.nodes.iter().find(|node| **node == entry(node.index));
    let index = match enrolled.map(|node| node.index) {
        // Anyone can copy a node's public keys into a request with another TLS key.
        Some(index) if sign::is_certified(&place, request)? => index,
        _ => {
            let index = node::prepare_for_node(&mut place.cluster, args)?;
            init::host::check_new_node(path, &place.cluster, entry(index))?;
            place.cluster.nodes.push(entry(index));
            index
        }
    };
    let mut hosts = issued.map(|issued| issued.hosts).unwrap_or_default();
    if !hosts.contains(&host) {
        hosts.push(host.clone());
    }

    let out = path.with_extension("founding");
    let certificate = path.with_extension("certificate");
    Bundle::check_output(&certificate)?;
    let file = issue(&place, &hosts, std::slice::from_ref(&host), recovery_key, args.days, &out)?;
    if let Some(bundle) = file.bundle(request)? {
        bundle.write(&certificate)?;
    }
    Ok(reply(
        &file,
        &out,
        None,
        "The new host accepts first, and then\nreads it out to the others, who add a --dir for each installed service and each person:",
    )
    .field("index", index.into())
    .field("identity", hex::encode(identity).into())
    .field("code", request.code_text().into())
    .field("certificate", certificate.to_string_lossy().into()))
}

/// Certifies the parties of `new_hosts`, and writes the cluster file and the founding file.
fn issue(
    place: &ClusterDir,
    hosts: &[HostRequests],
    new_hosts: &[HostRequests],
    recovery_key: [u8; 32],
    days: u16,
    out: &Path,
) -> Result<FoundingFile, Fail> {
    FoundingFile::check_output(out)?;
    let crl = revocation_lists(&read_text(&place.layout().crl())?).map_err(Fail::invalid)?;
    let requests: Vec<&Request> = new_hosts.iter().flat_map(|host| &host.requests).collect();
    let validity = Validity::days(now_ms()? / 1000, u32::from(days));
    let certificates = sign::admit(place, &requests, validity)?;

    let root = sign::trust_root(place)?;
    let text = FoundingFile::render(&root, recovery_key, hosts, &crl, &certificates);
    let file = FoundingFile::parse(out, &text)?;
    file.write(&place.layout().root().join(ISSUED))?;
    file.write(out)?;
    Ok(file)
}

fn reply(file: &FoundingFile, out: &Path, warning: Option<String>, who_runs: &str) -> Reply {
    let warnings = Vec::from_iter(warning);
    let warning_lines = String::from_iter(warnings.iter().map(|it| format!("warning      {it}\n")));
    let human = format!(
        "{}\n{warning_lines}fingerprint  {}\n\
         Send the public {} to every host. Then meet on one call, with a holder of the\n\
         recovery key's printed pages, and read out the fingerprint. {who_runs}\n  \
         quorate setup accept {}",
        file.host_lines().join("\n"),
        file.fingerprint(),
        out.display(),
        shell_word(out)
    );
    Reply::new(human, file.json())
        .field("file", out.to_string_lossy().into())
        .field("warnings", warnings.into())
}
