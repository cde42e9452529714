//! `quorate cluster init`: writes a trial cluster, with a profile for each of its sample keys.

use std::path::Path;

use quorate_founding::{
    layout::Layout,
    sample,
    trial::{Coordinators, PublicFiles, Trial, TrialOptions},
};
use serde_json::json;

use crate::{
    args::ClusterInitArgs,
    fail::Fail,
    output::{Output, Progress, Reply, shell_word},
    profile::{Initiator, Person, Profile},
};

pub(in crate::verbs) fn run(args: ClusterInitArgs, output: Output) -> Result<Reply, Fail> {
    let options = TrialOptions {
        dir: args.dir,
        nodes: args.nodes,
        threshold: args.threshold,
        minority_threshold: args.minority_threshold,
        listen: args.listen,
        address: args.address,
        people: args.people,
        genesis_min: args.genesis_min,
        days: args.days,
        loosen_delay: args.loosen_delay,
        console_port: args.console_port,
        coordinators: Coordinators {
            count: args.coordinators.count,
            postgres: args.coordinators.postgres,
        },
    };

    let _progress = Progress::spinner(output, "creating certificates and sealed stores");
    let trial = Trial::create(&options, PublicFiles::Own)?;
    write_profiles(&trial)?;
    trial.turn_on_backups()?;

    let console = args.console_port.map(|port| format!("http://localhost:{port}"));
    let reply = reply(&trial).field("console", console.as_deref().into());
    Ok(match console {
        Some(url) => reply.line(&format!("while it runs, its console is at {url}")),
        None => reply,
    })
}

fn reply(Trial { layout, cluster, sample }: &Trial) -> Reply {
    let dir = layout.root().display();
    let nodes = cluster.nodes.len();
    let human = format!(
        "created trial cluster {} with {nodes} nodes and threshold {} in {dir}\n\
         This directory holds every party's secrets, so whoever can read it can sign alone. For real funds, found a cluster with `quorate setup`.\n\n\
         start it:\n  quorate cluster run --dir {}\n\n\
         then, in another terminal:\n  quorate key create hot --cluster {}\n  quorate wallet add --help\n",
        cluster.cluster_id,
        cluster.threshold,
        shell_word(layout.root()),
        shell_word(&layout.cluster()),
    );

    let people: Vec<&str> = sample.people.iter().map(|person| person.id.as_str()).collect();
    let coordinators: Vec<&str> = cluster.coordinator.addresses().collect();
    let json = json!({
        "cluster_id": cluster.cluster_id.as_str(), "dir": layout.root(), "nodes": nodes,
        "threshold": cluster.threshold, "coordinator": coordinators.first(), "coordinators": coordinators,
        "cluster": layout.cluster(), "people": people, "initiator": sample::INITIATOR,
        "trial": true,
    });
    Reply::new(human, json)
}

/// Writes `profiles/NAME.toml` for each sample approver and for the sample initiator.
fn write_profiles(trial: &Trial) -> Result<(), Fail> {
    // Relative paths, so that the directory can be moved.
    let relative = Layout::new(Path::new(".."));
    let write = |name: &str, person, initiator| {
        let profile = Profile {
            cluster: relative.cluster(),
            cluster_id: trial.cluster.cluster_id.to_string(),
            identity: None,
            trust: None,
            person,
            initiator,
        };
        profile.write(&trial.layout.root().join(format!("profiles/{name}.toml")))
    };

    for id in trial.sample.people.iter().map(|person| &person.id) {
        let credential = sample::CREDENTIAL.to_owned();
        write(id, Some(Person { id: id.clone(), credential, key: relative.person_key(id) }), None)?;
    }
    let initiator = Initiator { id: sample::INITIATOR.to_owned(), key: relative.initiator_key() };
    write(sample::INITIATOR, None, Some(initiator))
}
