//! Reviews of a saved cluster state in which only node 3 has sent a summary.

use std::assert_matches;

use prost::Message as _;
use quorate_client::{Client, Error, Fix, Stop};
use quorate_policy::document::PolicyHash;
use quorate_proto::v1::{self, readings_client::ReadingsClient};
use quorate_testkit::edit::EditText as _;

use super::{faulty, waiting};
use crate::world::TestCluster;

/// The private part of a saved cluster state.
#[derive(prost::Message)]
struct SavedRequests {
    #[prost(message, repeated, tag = "6")]
    requests: Vec<SavedRequest>,
}

#[derive(prost::Message)]
struct SavedRequest {
    #[prost(message, required, tag = "1")]
    status: v1::RequestStatus,
    #[prost(message, required, tag = "2")]
    readings: v1::ReadingList,
}

/// Node 3 must be the faulty one. Returns after one more dispute.
pub(super) async fn a_lone_dissent_is_weighed(world: &mut TestCluster) {
    let id = waiting(world, 7_100).await.id();
    let query = v1::RequestQuery { request_id: id.as_bytes().to_vec().into() };
    let mut service = ReadingsClient::new(faulty::dial_as_client(&world.cluster).await);
    let list = service.get_readings(query).await.expect("summaries").into_inner();
    let dissent = &list.readings[2].text;
    let with_request = world.client.cluster_state(&[id]).await.expect("a state").encode_to_vec();
    let mut state = world.client.cluster_state(&[]).await.expect("a state");
    let sign = faulty::signer(&world.cluster);
    let agreement = async |state: Vec<u8>, text: String| {
        let mut saved = SavedRequests::decode(&with_request[..]).expect("the requests");
        saved.requests[0].readings.readings = vec![sign(text)];
        let bytes = [state, saved.encode_to_vec()].concat();
        let state = prost::Message::decode(&bytes[..]).expect("a state");
        let client = Client::offline(world.cluster.made().cluster.clone(), state);
        client.review_with_readings(id).await.expect("a review").check_agreement()
    };

    let blamed = agreement(state.encode_to_vec(), dissent.clone()).await;

    // A client that cannot parse the policy cannot tell who is wrong.
    let policy = state.policy.as_mut().expect("a policy");
    let known = PolicyHash::of(&policy.document).to_string();
    policy.document = [b"from_a_later_release = true\n", &policy.document[..]].concat().into();
    let later = PolicyHash::of(&policy.document);
    policy.hash = later.as_bytes().to_vec().into();
    // Without the policy it has no headlines, so only a detail can differ.
    let dissent = dissent.edit(&known, &later.to_string()).edit("transfer 7100 ", "transfer 7101 ");
    let unsure = agreement(state.encode_to_vec(), dissent).await;

    assert_matches!(
        (&blamed, &unsure),
        (Err(Error::Stop(Stop::Security { culprits, .. })), Err(Error::Fix(Fix::Malformed { .. })))
            if culprits == &[3],
        "{blamed:?}, {unsure:?}"
    );
}
