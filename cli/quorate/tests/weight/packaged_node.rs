//! The contents of `quorate-node` as deploy/build.sh builds it: the code that must be audited.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::Command;

use cargo_metadata::cargo_platform::Cfg;
use quorate_testkit::sources::rust_files;

use super::{LINKED, lines};

const MAX_THIRD_PARTY_CRATES: usize = 239;

const NODE_ONLY: &str = "--cfg=quorate_node_only";

/// One version of a crate in a build.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LinkedCrate {
    name: String,
    version: String,
    /// Its folder in this workspace; `None` for a third-party crate.
    folder: Option<PathBuf>,
    features: BTreeSet<String>,
}

impl LinkedCrate {
    /// Parses `FEATURES NAME VERSION (FOLDER)`.
    fn parse(line: &str) -> Option<Self> {
        let mut fields = line.trim_end_matches(" (*)").splitn(4, ' ');
        Some(Self {
            features: fields.next()?.split_terminator(',').map(str::to_owned).collect(),
            name: fields.next()?.to_owned(),
            version: fields.next()?.to_owned(),
            folder: fields.next().map(|it| it.trim_matches(['(', ')']).into()),
        })
    }

    /// The compiler's configuration, with this crate's features.
    fn cfgs(&self, rustc_cfgs: &str) -> Vec<Cfg> {
        let features = self.features.iter().map(|name| format!("feature = \"{name}\""));
        let cfgs = rustc_cfgs.lines().map(str::to_owned).chain(features);
        cfgs.map(|it| it.parse().expect("a cfg")).collect()
    }

    /// Counts the lines of its library and binary, unless it is a third-party crate.
    fn handwritten_lines(&self, rustc_cfgs: &str) -> Option<usize> {
        let folder = self.folder.as_ref()?;
        let cfgs = self.cfgs(rustc_cfgs);
        let binary = Some(folder.join("src/main.rs")).filter(|it| it.exists());
        let roots = binary.into_iter().chain([folder.join("src/lib.rs")]);
        Some(roots.map(|root| lines::count_crate(&root, &cfgs)).sum())
    }
}

fn output_of(command: &mut Command) -> String {
    let output = command.current_dir(env!("CARGO_MANIFEST_DIR")).output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("text")
}

fn rustc_cfgs(flags: &[&str]) -> String {
    output_of(Command::new("rustc").args(["--print=cfg", "-O"]).args(flags))
}

/// Returns the crates that a package links with all its features and the node's flag.
fn linked_crates(package: &str) -> BTreeSet<LinkedCrate> {
    let tree = output_of(
        Command::new(env!("CARGO"))
            .env("CARGO_ENCODED_RUSTFLAGS", NODE_ONLY)
            .args(["tree", "--locked", "--all-features", "--package", package, "--edges", LINKED])
            .args(["--prefix=none", "--color=never", "--format={f} {p}"]),
    );
    tree.lines().map(|line| LinkedCrate::parse(line).expect("a crate")).collect()
}

/// Also prints the lines of code that the audit guide reports.
#[test]
fn the_flag_removes_code_from_the_node() {
    let crates = linked_crates("quorate-node-cli");
    let count_with = |flags: &[&str]| -> BTreeMap<&str, usize> {
        let cfgs = rustc_cfgs(flags);
        let counts = crates.iter().map(|it| Some((it.name.as_str(), it.handwritten_lines(&cfgs)?)));
        counts.flatten().collect()
    };

    let counts = count_with(&[NODE_ONLY]);
    let total: usize = counts.values().sum();
    for (name, count) in &counts {
        println!("{count:>7} {name}");
    }
    println!("{total:>7} in total");
    let without_flag: usize = count_with(&[]).values().sum();
    println!("{without_flag:>7} without {NODE_ONLY}");

    assert!(counts.get("quorate-core") > Some(&10_000), "the modules were followed");
    assert!(total < without_flag);
}

/// Also prints the lines of each module, which the audit guide's scopes add up.
#[test]
fn the_modules_of_the_core_and_the_policy_contain_nearly_all_their_code() {
    let crates = linked_crates("quorate-node-cli");
    // A review of the protocols includes the parts that only other programs run.
    for (package, flags) in [("quorate-core", &[][..]), ("quorate-policy", &[NODE_ONLY])] {
        let linked = crates.iter().find(|it| it.name == package).expect("a linked crate");
        let root = linked.folder.as_ref().expect("our own crate").join("src/lib.rs");
        let cfgs = linked.cfgs(&rustc_cfgs(flags));
        let modules = lines::count_top_modules(&root, &cfgs);
        for (name, count) in &modules {
            println!("{count:>7} {package}: {name}");
        }

        let in_modules: usize = modules.iter().map(|(_, count)| count).sum();
        let in_root = lines::count_crate(&root, &cfgs) - in_modules;
        assert!(in_root < in_modules / 100, "{package} has {in_root} lines outside its modules");
    }
}

#[test]
fn third_party_crates_stay_within_their_bound() {
    let crates = linked_crates("quorate-node-cli");
    let third_party = crates.iter().filter(|it| it.folder.is_none());
    let names: Vec<&str> = third_party.map(|it| it.name.as_str()).collect();
    assert!(names.contains(&"rustls"), "the tree was read: {names:?}");
    assert!(names.len() <= MAX_THIRD_PARTY_CRATES, "{} crates: {names:?}", names.len());
}

/// A node without a chain family refuses every policy that names it.
#[test]
fn every_chain_family_is_included() {
    let crates = linked_crates("quorate-node-cli");
    let policy = crates.iter().find(|it| it.name == "quorate-policy").expect("the policy crate");
    for family in ["bitcoin", "ethereum", "opaque", "tron"] {
        assert!(policy.features.contains(family), "make {family} a default feature of the policy");
    }
}

/// Tests run without the flag. On a statement or a match arm, it could remove a check from the
/// packaged node alone, whereas a missing item fails that node's build.
#[test]
fn the_flag_only_removes_whole_items() {
    const ITEMS: [&str; 7] = ["const", "enum", "fn", "impl", "mod", "struct", "use"];
    let folders = linked_crates("quorate-node-cli").into_iter().filter_map(|it| it.folder);
    for path in folders.flat_map(|folder| rust_files(&folder.join("src"))) {
        let text = std::fs::read_to_string(&path).expect("a source file");
        let code: Vec<&str> =
            text.lines().map(str::trim).filter(|it| !it.starts_with("//")).collect();
        let code = code.join(" ");
        for (at, flag) in code.match_indices("quorate_node_only") {
            let (before, after) = (code.split_at(at).0, code.split_at(at + flag.len()).1);
            if before.trim_end().ends_with("cfg_attr(") && after.starts_with(", expect(") {
                continue;
            }
            let (_, condition) = before.rsplit_once('#').expect("an attribute");
            let is_removal = ["[cfg(not(", "[cfg(all("].iter().any(|it| condition.starts_with(it))
                && condition.ends_with("not(")
                && !condition.contains(']');
            let subject = after.split("] ").skip(1).find(|it| !it.starts_with('#'));
            let is_keyword =
                |word: &&str| !word.starts_with("pub") && !word.ends_with(')') && *word != "async";
            let keyword = subject.and_then(|it| it.split(' ').find(is_keyword));
            let is_item = keyword.is_some_and(|it| ITEMS.contains(&it));
            assert!(is_removal && is_item, "{}: the flag is on {keyword:?}", path.display());
        }
    }
}
