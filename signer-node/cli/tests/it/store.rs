//! The subcommands that work on a stopped node.

use crate::support::{expect_exit, new_cluster};

#[test]
fn check_config_accepts_a_node_and_refers_a_coordinator_to_quorate() {
    let (_cluster, dir) = new_cluster();
    assert_eq!(expect_exit(dir.path(), "check-config node-1/node.toml", 0)["kind"], "node");
    let refused = expect_exit(dir.path(), "check-config coordinator/coordinator.toml", 3);
    assert!(refused["error"]["hint"].to_string().contains("`quorate check-config"), "{refused}");
}

#[test]
fn init_creates_a_store_and_never_overwrites_one() {
    let (_cluster, dir) = new_cluster();
    let init = format!("init --dir new-node --policy {}", "9c".repeat(32));
    expect_exit(dir.path(), &init, 0);
    assert!(dir.path().join("new-node/node.db").exists());
    expect_exit(dir.path(), &init, 3);
}

#[test]
fn printed_parts_open_the_store() {
    let (_cluster, dir) = new_cluster();
    let (dir, config) = (dir.path(), "--config node-1/node.toml");
    expect_exit(dir, &format!("seal add paper {config} --parts 3 --needed 2 --out parts"), 0);
    let test = format!("seal test {config} --part parts/part-1.txt --part parts/part-3.txt");
    assert_eq!(expect_exit(dir, &test, 0)["good"], true);
    assert_eq!(expect_exit(dir, &format!("clock {config}"), 0)["index"], 1);
}

#[test]
fn usage_and_configuration_errors_have_the_exit_codes_that_stop_the_unit() {
    let (_cluster, dir) = new_cluster();
    assert_eq!(expect_exit(dir.path(), "run", 2)["error"]["code"], "usage");
    assert_eq!(expect_exit(dir.path(), "run --config missing.toml", 3)["error"]["code"], "invalid");
}
