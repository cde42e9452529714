//! Transaction summaries signed by real nodes.

use quorate_proto::v1::{self, readings_client::ReadingsClient};
use quorate_tls::identity::Role;

use crate::lifecycle::world::World;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn summaries_have_version_2_although_a_node_has_never_connected() {
    let mut world = World::new(3).await;
    let key = world.create_key("hot", "ed25519", &[]).await;
    world.install_policy(&key, "").await;
    let paid = world.pay(&key).await;

    world.crash_node(3).await;
    world.crash_coordinator().await;
    world.start_coordinator().await;
    world.until_connected(2).await;

    // The call has no metadata, like that of a 0.1.7 client which cannot parse the policy.
    let mut client = ReadingsClient::new(world.channel(Role::Client).await);
    let query = v1::RequestQuery { request_id: paid.request_id };
    let list = client.get_readings(query).await.expect("answers").into_inner();
    assert!(list.sign_headlines);
    assert_eq!(list.readings.len(), 2);
    for reading in &list.readings {
        assert!(reading.text.starts_with("quorate/reading/v2\n"), "{}", reading.text);
    }
}
