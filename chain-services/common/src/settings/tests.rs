use std::os::unix::fs::PermissionsExt as _;

use super::*;

const HEAD: &str = r#"id = "relayer-1"
key = "k"
cluster = "c"
tls = { ca = "a", crl = "b", cert = "c", key = "d" }
[chain.main]
id = "ethereum:1"
"#;
const KEY: &str = "0123456789abcdef";

fn endpoint(name: &str, rest: &str) -> String {
    format!("[endpoint.{name}]\nchain = \"main\"\n{rest}\n")
}

#[test]
fn mistakes_are_named_without_quoting_a_url() {
    let url = format!("url = \"https://rpc.example/{KEY}\"");
    let one = endpoint("a", &url);
    for (text, expected) in [
        (String::new(), "needs 1 to 16 [endpoint.NAME]"),
        (format!("quorum = 2\n{one}"), "from 1 to 1"),
        (format!("quorom = 1\n{one}"), "unknown key chain.main.quorom"),
        (format!("{one}{}", endpoint("b", &url)), "have the same URL"),
        (one.replace("https", "http"), "for this machine only"),
        (one.replace("\"main\"", "\"other\""), "must be the NAME of a [chain.NAME]"),
        (format!("{one}header = \"x-key\""), "header and header_file"),
        (format!("{one}proxy = \"proxy.example\""), "http://host:port"),
        (format!("{one}url_file = \"f\""), "either url or url_file"),
        (format!("{one}[chain.x]\nid = \"dogecoin:1\""), "a supported chain"),
    ] {
        let (_, problems) = Config::examine_text(Path::new("r.toml"), &format!("{HEAD}{text}"));
        let said = format!("{problems:?}");
        assert!(said.contains(expected) && !said.contains(KEY), "{expected}: {said}");
    }
}

#[test]
fn a_main_network_does_not_rest_on_one_remote_endpoint_by_default() {
    let remote = endpoint("a", "url = \"https://rpc.example\"");
    let local = endpoint("b", "url = \"http://127.0.0.1:8545\"");
    let examine = |text: String| Config::examine_text(Path::new("r.toml"), &text);

    let (_, problems) = examine(format!("{HEAD}{remote}"));
    assert!(format!("{problems:?}").contains("has one endpoint"), "{problems:?}");
    for (text, quorum) in [
        (format!("{HEAD}{remote}{local}"), 2),
        (format!("{HEAD}{local}"), 1),
        (format!("{HEAD}quorum = 1\n{remote}"), 1),
        (format!("{}{remote}", HEAD.replace("ethereum:1", "ethereum:11155111")), 1),
    ] {
        let (config, problems) = examine(text);
        assert!(problems.is_empty(), "{problems:?}");
        assert_eq!(config.expect("a configuration").chains[0].rpc.quorum, quorum);
    }
}

#[test]
fn secret_files_must_be_private_and_stay_out_of_messages() {
    let dir = tempfile::tempdir().expect("a directory");
    let (path, file) = (dir.path().join("r.toml"), dir.path().join("url"));
    std::fs::write(&file, format!("https://rpc.example/v2/{KEY}\n")).expect("written");
    let others = ["b", "c"].map(|it| endpoint(it, &format!("url = \"https://{it}.example\"")));
    let text = format!("{HEAD}{}{}", endpoint("a", "url_file = \"url\""), others.concat());
    let examine = |mode| {
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(mode)).expect("a mode");
        Config::examine_text(&path, &text)
    };
    assert!(format!("{:?}", examine(0o644).1).contains("chmod 600"));
    let config = examine(0o600).0.expect("a configuration");
    assert!(!format!("{config:?}").contains(KEY));
    let rpc = &config.chains.first().expect("a chain").rpc;
    assert_eq!(rpc.quorum, 2);
    let credentials = &rpc.endpoints.first().expect("an endpoint").credentials;
    assert_eq!(credentials.redact(&format!("bad key {KEY}")), "bad key (withheld)");
}

/// Joins the two example files, from which the manual's reference is generated.
fn full_example() -> String {
    const CHAIN: &str = "[chain.mainnet]";
    let (_, watcher) =
        include_str!("../../../watcher/watcher.full.toml").split_once(CHAIN).unwrap();
    let (chain_keys, tables) = watcher.split_once("[watch]").unwrap();
    let relayer = include_str!("../../../relayer/relayer.full.toml");
    format!("{}[watch]{tables}", relayer.replace(CHAIN, &format!("{CHAIN}{chain_keys}")))
}

#[test]
fn the_examples_show_the_defaults() {
    let parse = |lines: Vec<&str>| {
        let (config, problems) = Config::examine_text(Path::new("r.toml"), &lines.join("\n"));
        assert!(problems.is_empty(), "{problems:?}");
        format!("{:?}", config.unwrap())
    };
    let example = full_example();
    let required = example.lines().zip(example.lines().skip(1)).filter_map(|(comment, line)| {
        (line.starts_with('[') || comment.contains("Required")).then_some(line)
    });
    assert_eq!(parse(example.lines().collect()), parse(required.collect()));

    // The settings that are commented out are valid too.
    let settings = example.lines().filter(|line| !line.starts_with("# "));
    parse(settings.map(|line| line.trim_start_matches('#')).collect());
}

#[test]
fn the_examples_name_every_key() {
    let parsers = [
        include_str!("../settings.rs"),
        include_str!("watch.rs"),
        include_str!("../../../access/src/settings.rs"),
        include_str!("../../../access/src/settings/endpoint.rs"),
    ];
    let example = full_example();
    let named: Vec<&str> = example
        .lines()
        .filter_map(|line| line.trim_start_matches(['#', '[']).split([' ', '.', ']']).next())
        .collect();
    let tables = parsers.iter().flat_map(|source| source.split("Deserialize)]\n").skip(1));
    let fields =
        tables.flat_map(|table| table.lines().take_while(|line| !line.ends_with(['}', ';'])));
    let keys = fields.filter_map(|line| line.split_once(": ")?.0.split(' ').next_back());
    let keys = keys.filter(|key| key.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_'));
    let keys = Vec::from_iter(keys);
    assert!(keys.contains(&"max_concurrent_attempts"), "the sources were read: {keys:?}");
    for key in keys {
        assert!(named.contains(&key), "{key} is in neither example file");
    }
}
