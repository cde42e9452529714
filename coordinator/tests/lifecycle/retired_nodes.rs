//! A retired node that keeps running.

use quorate_cluster_testkit::people::person_key;
use quorate_proto::v1::{CreateKeyRequest, RequestState};
use quorate_proto::v1::{FormerMembers, FormerMembersQuery, members_client::MembersClient};
use quorate_tls::identity::Role;

use crate::lifecycle::world::World;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retired_node_is_disconnected_and_left_out_of_new_keys() {
    let mut world = World::new(3).await;
    let key = world.create_key("hot", "ed25519", &[]).await;
    world.install_policy_with(&key, "retired_nodes = [3]\n[ledger]\nnodes = [1, 2]\n", "").await;
    world.until_connected(2).await;
    assert_eq!(Vec::from_iter(world.nodes().await.iter().map(|node| node.index)), [1, 2]);
    assert_eq!(world.pay(&key).await.state(), RequestState::Released);

    let next = world.create_key("next", "ed25519", &[]).await;
    assert_eq!(Vec::from_iter(next.holders.iter().map(|holder| holder.node)), [1, 2]);
    for nodes in [vec![1, 3], vec![1, 2, 3]] {
        let request = CreateKeyRequest {
            name: "other".into(),
            scheme: "ed25519".into(),
            nodes,
            ..CreateKeyRequest::default()
        };
        let refusal = world.operator().await.create_key(request).await.expect_err("refused");
        assert!(refusal.message().contains("node 3 is retired"), "{refusal}");
    }

    // The node dials again after a restart of the coordinator, and is refused.
    world.crash_coordinator().await;
    world.start_coordinator().await;
    world.until_connected(2).await;
    let holders = world.key("hot").await.holders;
    assert!(holders.iter().all(|holder| holder.connected == (holder.node != 3)), "{holders:?}");
}

async fn former_members(world: &World) -> Vec<FormerMembers> {
    let mut client = MembersClient::new(world.channel(Role::Operator).await);
    client.list_former_members(FormerMembersQuery {}).await.expect("answers").into_inner().keys
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_retired_node_that_missed_its_removal_from_a_relayed_key_is_reported() {
    let mut world = World::new(5).await;
    let hot = world.create_key("hot", "ed25519", &[]).await;
    let without_relayer = world.create_key("cold", "ed25519", &[]).await;
    // Node 3 deals as it leaves. Nodes 4 and 5 do not, but node 5 stays in the cluster.
    world.done(world.plan(&[hot.clone(), without_relayer], &[1, 2], 2, &[1, 3])).await;
    world.done(world.plan(&[world.key("hot").await], &[], 0, &[])).await;
    assert_eq!(former_members(&world).await, []);

    let relayer = hex::encode(person_key("relayer").verifying_key().to_bytes());
    let top = format!(
        "retired_nodes = [3, 4]\n[ledger]\nnodes = [1, 2]\n\
         [[relayer]]\nid = \"relayer-1\"\nkey = \"{relayer}\"\nwallets = [\"hot\"]\n"
    );
    world.install_policy_with(&hot, &top, "").await;
    world.until_connected(3).await;
    let [key] = <[_; 1]>::try_from(former_members(&world).await).expect("one key");
    assert_eq!((key.key_name.as_str(), &key.key_id), ("hot", &hot.key_id));
    assert_eq!(Vec::from_iter(key.nodes.iter().map(|node| node.index)), [Some(4)]);
}
