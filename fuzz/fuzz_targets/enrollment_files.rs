//! Edits to the files that pass between hosts and the offline CA. A request, renewal, certificate
//! or revocation list that verifies has the fields and keys that were signed. The fingerprint
//! covers the whole trust root, and no node joins with the key of another.
#![no_main]

use std::fs;
use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use quorate_founding::Error;
use quorate_founding::enrollment::{
    self, Bundle, FoundingFile, HostRequests, Party, PolicyFragment, Renewal, RenewalFile, Request,
    TlsKey, TrustRoot, check_entries, read_node_identity,
};
use quorate_fuzz::{committee::committee, files, script::Script};
use quorate_policy::cluster::ClusterFile;
use quorate_policy::id::{ClusterId, PrincipalId};
use quorate_tls::{
    config::Trust,
    identity::{Role, Serial},
    pki::{self, Issued, Validity},
    renewals::verify_certificate,
};
use rustls::pki_types::UnixTime;
use rustls::pki_types::pem::{PemObject as _, SectionKind};

/// The PKCS#8 encoding of an Ed25519 key, up to its seed (RFC 8410).
const KEY_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

struct GenuineFiles {
    cluster: ClusterId,
    requests: [(Request, Vec<u8>); 3],
    renewal: (Renewal, Vec<u8>),
}

static GENUINE: LazyLock<GenuineFiles> = LazyLock::new(|| {
    let [current, next] = [1, 2].map(|seed| {
        let pem = enrollment::pem("PRIVATE KEY", &[KEY_PREFIX, &[seed; 32]].concat());
        TlsKey::open(files::temporary(pem.as_bytes()).path()).expect("a key")
    });
    let cluster = quorate_fuzz::backups::cluster();
    let (node, cluster) = (&cluster.nodes[0], cluster.cluster_id.clone());
    let parties = [
        Party::Node { identity: node.identity, exchange: node.exchange, joins: true },
        Party::Coordinator { address: "coordinator.example:7443".parse().expect("an address") },
        Party::Operator,
    ];
    let requests = parties.map(|party| {
        let name = PrincipalId::parse("alice").expect("a name");
        let request = Request::sign(cluster.clone(), name, party, &current).expect("a request");
        let text = written(|path| request.write(path));
        (request, text)
    });
    let serial = Serial::from_bytes(&[7; 16]).expect("a serial number");
    let text = Renewal::sign(&cluster, &serial, &current, &next).expect("a renewal");
    let renewal = Renewal::verify(&text, &cluster).expect("a genuine renewal");
    let file = RenewalFile::Requests { policy: String::new(), requests: vec![text] };
    let file = written(|path| file.write(path));
    GenuineFiles { cluster, requests, renewal: (renewal, file) }
});

/// A CA's certificate, its revocation list, and a valid and a revoked certificate.
static ISSUED: LazyLock<(String, String, [Issued; 2])> = LazyLock::new(|| {
    let now = UnixTime::now().as_secs();
    let validity = Validity { from: now - 3_600, until: now + 30 * 86_400 };
    let ca = pki::make_ca(&GENUINE.cluster, validity).expect("a CA");
    let issued = [1, 2].map(|it| ca.issue(Role::Node(it), &[], validity).expect("a certificate"));
    let crl = ca.crl(std::slice::from_ref(&issued[1].leaf.serial), 1, validity);
    (ca.cert_pem().to_owned(), crl.expect("a revocation list"), issued)
});

/// The cluster of the first two nodes, and the identity file of the third.
static JOINING: LazyLock<(ClusterFile, String)> = LazyLock::new(|| {
    let mut cluster = quorate_fuzz::backups::cluster().clone();
    let node = cluster.nodes.pop().expect("a node");
    for entry in &mut cluster.nodes {
        entry.exchange =
            committee().roster.get(&committee().node(entry.index)).expect("a member").exchange;
    }
    let ([identity, exchange], id) =
        ([node.identity, node.exchange].map(hex::encode), &cluster.cluster_id);
    let text = format!("cluster_id = '{id}'\nidentity = '{identity}'\nexchange = '{exchange}'\n");
    (cluster, text)
});

/// A trust root, and a certificate file with it.
static BUNDLE: LazyLock<(TrustRoot, Vec<u8>)> = LazyLock::new(|| {
    let (ca, crl, [valid, _]) = &*ISSUED;
    let [cluster, ca] = [&JOINING.0.render(), ca].map(|it| files::temporary(it.as_bytes()));
    let root = TrustRoot::read(cluster.path(), ca.path()).expect("a trust root");
    let bundle = written(|path| Bundle::new(root.clone(), crl, &valid.cert_pem)?.write(path));
    (root, bundle)
});

/// A founding file with one operator, and its text.
static FOUNDING: LazyLock<(FoundingFile, String)> = LazyLock::new(|| {
    let now = UnixTime::now().as_secs();
    let validity = Validity { from: now, until: now + 86_400 };
    let ca = pki::make_ca(&GENUINE.cluster, validity).expect("a CA");
    let (request, _) = &GENUINE.requests[2];
    let issued = ca.issue_requested(Role::Operator, Some("alice"), &[], validity, &request.spki);
    let certificate = issued.expect("a certificate").cert_pem;
    let host = HostRequests { requests: vec![request.clone()], fragments: Vec::new() };
    let text = FoundingFile::render(&BUNDLE.0, [9; 32], &[host], &ISSUED.1, &certificate);
    (FoundingFile::read(files::temporary(text.as_bytes()).path()).expect("a founding file"), text)
});

fn written(write: impl FnOnce(&std::path::Path) -> Result<(), Error>) -> Vec<u8> {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let path = folder.path().join("file");
    write(&path).expect("a file");
    fs::read(path).expect("a file")
}

fuzz_target!(|bytes: &[u8]| {
    let script = &mut Script::new(bytes);
    let choice = script.below(9);
    match GENUINE.requests.get(choice) {
        Some((genuine, text)) => {
            let edited = script.edit(text);
            match Request::read(files::temporary(&edited).path()) {
                Ok(it) => assert_eq!((it.code(), &it.party), (genuine.code(), &genuine.party)),
                Err(fail) => assert!(edited != *text, "{fail:?}"),
            }
            check_host_requests(script, text);
        }
        None if choice == 3 => check_renewals(script),
        None if choice == 6 => {
            check_bundle(script);
            check_founding_file(script);
        }
        None if choice == 7 => check_fragment(script),
        None if choice == 8 => check_identity(script),
        None => check_certificates(script, choice == 5),
    }
});

fn check_renewals(script: &mut Script<'_>) {
    let (genuine, text) = &GENUINE.renewal;
    let edited = script.edit(text);
    let file = RenewalFile::read(files::temporary(&edited).path());
    let Ok(Some(RenewalFile::Requests { requests, .. })) = &file else {
        return assert!(edited != *text, "{file:?}");
    };
    for renewal in requests.iter().flat_map(|it| Renewal::verify(it, &GENUINE.cluster)) {
        assert_eq!(renewal, *genuine);
    }
}

/// Edits the DER of the revocation list or of the valid certificate.
fn check_certificates(script: &mut Script<'_>, edits_list: bool) {
    let (ca, crl, [valid, revoked]) = &*ISSUED;
    let mut edit = |label, pem: &str| {
        let (_, der) = <(SectionKind, Vec<u8>)>::from_pem_slice(pem.as_bytes()).expect("PEM");
        enrollment::pem(label, &script.edit(&der))
    };
    let list = if edits_list { edit("X509 CRL", crl) } else { crl.clone() };
    let Ok(trust) = Trust::parse(ca.as_bytes(), list.as_bytes(), UnixTime::now()) else {
        return assert_ne!(list, *crl);
    };
    let verify = |pem: &str| verify_certificate(pem, quorate_fuzz::backups::cluster(), &trust);
    assert!(!edits_list || verify(&revoked.cert_pem).is_err(), "a revocation was undone");
    let certificate = edit("CERTIFICATE", &valid.cert_pem);
    match verify(&certificate) {
        Ok(leaf) => assert_eq!(leaf, valid.leaf),
        Err(error) => assert!(list != *crl || certificate != valid.cert_pem, "{error}"),
    }
}

fn check_bundle(script: &mut Script<'_>) {
    let (genuine, text) = &*BUNDLE;
    let edited = script.edit(text);
    let root = match Bundle::read(files::temporary(&edited).path()) {
        Ok(bundle) => bundle.root,
        Err(fail) => return assert!(edited != *text, "{fail:?}"),
    };
    assert_eq!(root.fingerprint() == genuine.fingerprint(), root == *genuine);
    assert_eq!(root.fingerprint().to_string().parse(), Ok(root.fingerprint()));
    assert!(!root.lines().concat().contains(char::is_control));
    assert!(check_entries(&root.cluster).is_ok() || root != *genuine);
}

fn check_founding_file(script: &mut Script<'_>) {
    let (genuine, text) = &*FOUNDING;
    let edited = script.edit(text.as_bytes());
    let file = match FoundingFile::read(files::temporary(&edited).path()) {
        Ok(file) => file,
        Err(fail) => return assert!(edited != text.as_bytes(), "{fail:?}"),
    };
    let content =
        |file: &FoundingFile| ([file.root.lines(), file.host_lines()].concat(), file.recovery_key);
    assert!(file.fingerprint() != genuine.fingerprint() || content(&file) == content(genuine));
    assert!(!content(&file).0.concat().contains(char::is_control));
}

fn check_fragment(script: &mut Script<'_>) {
    let key = "11".repeat(32);
    let text = format!(
        "format = \"quorate-fragment-1\"\ncluster_id = 'c'\nrole = 'relayer'\nid = 'a'\nkey = '{key}'\n\
         top_up_id = 'b'\ntop_up_key = '{key}'\nchains = ['ethereum:1']\n"
    );
    let read = |bytes: &[u8]| PolicyFragment::read(files::temporary(bytes).path());
    let edited = script.edit(text.as_bytes());
    match read(&edited) {
        Ok(fragment) => {
            let again = read(&written(|path| fragment.write(path))).expect("a written fragment");
            assert_eq!(format!("{again:?}"), format!("{fragment:?}"));
        }
        Err(fail) => assert!(edited != text.as_bytes(), "{fail:?}"),
    }
}

fn check_host_requests(script: &mut Script<'_>, request: &[u8]) {
    let read =
        |bytes: &[u8]| HostRequests::read(files::temporary(bytes).path()).map(|host| host.render());
    let text = read(request).expect("a host with one party");
    let edited = script.edit(text.as_bytes());
    let host = read(&edited);
    assert!(edited != text.as_bytes() || host == Ok(text), "{host:?}");
}

fn check_identity(script: &mut Script<'_>) {
    let (cluster, text) = &*JOINING;
    let file = files::temporary(&script.edit(text.as_bytes()));
    match read_node_identity(file.path(), cluster, 3) {
        Ok(node) => {
            let mut larger = cluster.clone();
            larger.nodes.push(node);
            let parsed = ClusterFile::parse(larger.render().as_bytes()).expect("a cluster file");
            assert!(read_node_identity(file.path(), &parsed, 4).is_err(), "a node joined twice");
        }
        Err(fail) => assert!(fs::read(&file).expect("a file") != text.as_bytes(), "{fail:?}"),
    }
}
