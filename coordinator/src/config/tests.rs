//! Tests of `coordinator.toml`: the shipped example, problem reports and unusable files.

use std::path::Path;

use super::*;

const LEAST: &str =
    "schema = 1\ncluster = \"c.toml\"\n[tls]\nca = \"a\"\ncrl = \"b\"\ncert = \"c\"\nkey = \"d\"\n";

#[test]
fn the_shipped_example_parses_and_equals_the_defaults() {
    let (full, problems) = Config::parse(FULL_EXAMPLE, Path::new("/d"));
    assert_eq!(problems, []);
    let mut full = full.expect("no problems");
    let (least, _) = Config::parse(LEAST, Path::new("/d"));
    let least = least.expect("no problems");
    assert_eq!(full.limits, Limits::default());
    assert_eq!(full.signing, Signing::default());
    assert_eq!(full.links, Links::default());
    (full.tls, full.cluster) = (least.tls.clone(), least.cluster.clone());
    assert_eq!(full, least);
    assert_eq!(least.cluster, Path::new("/d/c.toml"));
    assert_eq!(least.store, Path::new("/d/coordinator.db"));
    assert_eq!(least.retention.archive, Path::new("/d/archive"));
}

#[test]
fn the_shipped_example_names_every_option() {
    let dumped = format!("{:?}", Config::parse(FULL_EXAMPLE, Path::new("")).0);
    for field in dumped.split([' ', '{', ',']).filter_map(|word| word.strip_suffix(':')) {
        let key = field.strip_suffix("_ms").unwrap_or(field);
        let key = if key == "sinks" { "sink.siem" } else { key };
        let named = FULL_EXAMPLE.lines().any(|line| {
            let line = line.trim_start_matches('#');
            line.starts_with(&format!("{key} =")) || line.starts_with(&format!("[{key}]"))
        });
        assert!(named, "{key} is not in the example");
    }
}

#[test]
fn all_problems_are_reported_together_with_their_lines() {
    let text = "schema = 2\ncluster = \"c.toml\"\nlisten = \"here\"\nextra = 1\n[tls]\nca = \"a\"\ncrl = \"b\"\ncert = \"c\"\n[limits]\nburst = 0\ndrain = 3\n[signing]\nnonces_low = 9\nnonces_high = 9\n[what]\nx = 1\n";
    let (config, problems) = Config::parse(text, Path::new(""));
    assert_eq!(config, None);
    let found: Vec<(usize, &str)> =
        problems.iter().map(|problem| (problem.line, problem.message.as_str())).collect();
    assert_eq!(
        found,
        [
            (1, "schema must be a whole number from 1 to 1"),
            (3, "listen must be an address and a port, such as \"127.0.0.1:7443\""),
            (4, "unknown key extra"),
            (5, "tls.key is missing"),
            (10, "limits.burst must be a whole number from 1 to 1000000"),
            (
                11,
                "limits.drain must be a duration with a unit, such as \"500ms\", \"5s\", \"10m\" or \"1h\""
            ),
            (14, "signing.nonces_high must be above signing.nonces_low"),
            (15, "unknown table [what]"),
        ]
    );
}

#[test]
fn out_of_range_sizes_and_times_report_their_bounds() {
    let text = format!(
        "{LEAST}[limits]\nunread = \"3MiB\"\n[retention]\nrequests = \"30m\"\nevents = \"40000d\"\n"
    );
    let (config, problems) = Config::parse(&text, Path::new(""));
    assert_eq!(config, None);
    let found: Vec<&str> = problems.iter().map(|one| one.message.as_str()).collect();
    assert_eq!(
        found,
        [
            "limits.unread must be at least 4MiB",
            "retention.requests must be from 1h to 36500d",
            "retention.events must be from 1h to 36500d",
        ]
    );
}

#[test]
fn a_key_that_others_can_read_is_refused() {
    use std::os::unix::fs::PermissionsExt as _;
    let folder = tempfile::tempdir().expect("folder");
    for name in ["c.toml", "a", "b", "c", "d"] {
        std::fs::write(folder.path().join(name), "").expect("file");
    }
    let file = folder.path().join("coordinator.toml");
    std::fs::write(&file, LEAST).expect("file");
    let key = folder.path().join("d");
    std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o644)).expect("mode");
    let error = Config::load(&file).expect_err("mode 0644");
    assert!(error.to_string().contains("mode 0644"), "{error}");
    std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o600)).expect("mode");
    assert!(Config::load(&file).is_ok());
}

#[test]
fn the_watcher_and_the_id_of_the_books_are_checked() {
    for (lines, expected) in [
        ("watcher = \"svc:watcher\"\nid = \"00112233445566778899aabbccddeeff\"", 0),
        ("watcher = \"The Watcher\"\nid = \"0011\"", 2),
    ] {
        let (_, problems) = Config::parse(&format!("{LEAST}[books]\n{lines}\n"), Path::new(""));
        assert_eq!(problems.len(), expected, "{problems:?}");
    }
}
