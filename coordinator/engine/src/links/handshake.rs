//! Authenticates a new link. The certificate determines which index the peer may claim; the
//! roster's identity key proves it.

use prost::bytes::Bytes;
use quorate_core::id::{NodeId, PartyIndex};
use quorate_policy::optional_families::OptionalFamilies;
use quorate_proto::{
    convert::array,
    frames::Call,
    link::hello_digest,
    v1::{
        Challenge, CoordinatorFrame, Failure, FailureCode, NodeFrame, coordinator_frame, node_frame,
    },
    versions::{GREETING, TooFarApart, UPGRADE_PATHS, Versions},
};
use tonic::{Status, Streaming};

use super::{Links, link::Outgoing};
use crate::error::malformed;

/// The result of a successful handshake.
pub(super) struct Authenticated {
    pub(super) index: u16,
    pub(super) node: NodeId,
    pub(super) boot_id: [u8; 16],
    pub(super) software: String,
    pub(super) families: OptionalFamilies,
    pub(super) versions: Versions,
    /// The highest version that both sides support.
    pub(super) version: u32,
}

/// Maximum length of the software name that is kept, in bytes.
const SOFTWARE_BYTES: usize = 256;

fn refuse(code: FailureCode, message: &str, hint: &str) -> Status {
    Failure::new(code, message).hint(hint).into()
}

async fn next(stream: &mut Streaming<NodeFrame>) -> Result<NodeFrame, Status> {
    let gone =
        || refuse(FailureCode::Unavailable, "the link closed during the handshake", "dial again");
    let frame = stream.message().await?.ok_or_else(gone)?;
    if frame.version != GREETING {
        let message = format!(
            "a handshake frame must have version {GREETING}, not {}; other versions are negotiated in the hello",
            frame.version
        );
        return Err(refuse(FailureCode::Version, &message, "send the handshake in version 1"));
    }
    frame.check().map_err(|error| malformed(error.to_string()))?;
    Ok(frame)
}

/// Negotiates the frame version. A node without a common version is recorded, for the cluster
/// status.
fn agree(links: &Links, index: u16, theirs: Versions) -> Result<u32, Status> {
    let common = Versions::OURS.common(theirs);
    links.record_incompatibility(index, common.err());
    common.map_err(|apart| version_refusal(index, apart).into())
}

/// Builds the refusal of a node without a common version. Its hint says which side to upgrade.
pub(crate) fn version_refusal(index: u16, apart: TooFarApart) -> Failure {
    let TooFarApart { ours, theirs } = apart;
    let message = format!("node {index} supports protocol {theirs}, and the coordinator {ours}");
    let hint = if ours.highest() < theirs.lowest() {
        "upgrade the coordinator".to_owned()
    } else {
        format!("upgrade node {index}; {UPGRADE_PATHS}")
    };
    Failure::new(FailureCode::Version, message).hint(hint)
}

fn unknown_party(message: &str) -> Status {
    refuse(FailureCode::NotAuthorised, message, "compare cluster.toml on both sides")
}

fn unexpected(message: &str) -> Status {
    refuse(FailureCode::Malformed, message, "send a hello, then answer the challenge")
}

/// Runs the handshake with a peer whose certificate is for this index. The caller applies the
/// timeout.
pub(super) async fn authenticate(
    links: &Links,
    certificate: u16,
    stream: &mut Streaming<NodeFrame>,
    out: &Outgoing,
) -> Result<Authenticated, Status> {
    let first = next(stream).await?;
    let families = first.families();
    let Some(node_frame::Body::Hello(hello)) = first.body else {
        return Err(unexpected("the first frame is not a hello"));
    };

    if hello.cluster_id != links.cluster_id {
        return Err(unknown_party("the hello names another cluster"));
    }
    let index =
        u16::try_from(hello.index).map_err(|_| unknown_party("the index is not in the roster"))?;
    if index != certificate {
        return Err(unknown_party("the index does not match the certificate"));
    }

    let node = NodeId::from_bytes(array("hello.node_id", &hello.node_id)?);
    let boot_id: [u8; 16] = array("hello.boot_id", &hello.boot_id)?;
    let party =
        PartyIndex::new(index).map_err(|_| unknown_party("the index is not in the roster"))?;
    if links.roster.node_id(party) != Some(node) {
        return Err(unknown_party("the node id does not match the roster's for this index"));
    }
    if links.is_retired(index) {
        let message = "the policy has retired this node";
        return Err(refuse(FailureCode::NotAuthorised, message, "stop it and enroll a new node"));
    }

    let versions = Versions::said(hello.lowest_version, hello.highest_version);
    let version = agree(links, index, versions)?;

    let mut nonce = [0; 32];
    getrandom::fill(&mut nonce).map_err(|_| {
        refuse(FailureCode::Unavailable, "failed to generate a challenge", "dial again")
    })?;
    let challenge = coordinator_frame::Body::Challenge(Challenge {
        nonce: Bytes::copy_from_slice(&nonce),
        version,
    });
    out.send(Ok(CoordinatorFrame::new(GREETING, 0, Call::Body(challenge))))
        .await
        .map_err(|_| unexpected("the link closed during the handshake"))?;

    let Some(node_frame::Body::HelloProof(proof)) = next(stream).await?.body else {
        return Err(unexpected("the second frame is not a proof"));
    };
    let signature = array("hello_proof.signature", &proof.signature)?;
    let digest = hello_digest(&links.cluster_id, node.as_bytes(), &boot_id, &nonce);
    let member =
        links.roster.get(&node).ok_or_else(|| unknown_party("the node is not in the roster"))?;
    if !member.identity.verify(&digest, &signature) {
        return Err(unknown_party("the proof does not verify under the roster's identity key"));
    }

    let software =
        hello.software.chars().filter(char::is_ascii_graphic).take(SOFTWARE_BYTES).collect();
    Ok(Authenticated { index, node, boot_id, software, families, versions, version })
}
