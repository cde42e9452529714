# A trial with three nodes, a coordinator and its console, a relayer, a watcher and a local Ethereum chain.
# Every secret is in one volume, so never use it for real funds. See docs/guides/containers.md.
name: quorate-trial

x-build: &build
  context: ../..
  dockerfile: deploy/Containerfile
  args: {PROGRAMS: source}

x-service: &service
  image: quorate-trial
  # The images are built here. A registry's image of the same name is somebody else's.
  pull_policy: never
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  tmpfs: [/tmp]
  volumes: ["cluster:/data"]
  restart: on-failure
  stop_grace_period: 70s

x-step: &step
  <<: *service
  entrypoint: [sh, /trial.sh]
  volumes: ["cluster:/data", "./trial.sh:/trial.sh:ro,z"]
  restart: "no"

x-node: &node
  <<: *service
  image: quorate-trial-node
  depends_on:
    init: {condition: service_completed_successfully}

# Plain HTTP reaches an RPC endpoint only on loopback, so the chain's clients share its network namespace.
x-chain-client: &chain-client
  network_mode: service:chain
  depends_on:
    chain: {condition: service_started}
    policy: {condition: service_completed_successfully}

services:
  init:
    <<: *step
    build: *build
    pull_policy: build
    command: [init]

  coordinator:
    <<: *service
    command: [coordinator, run, --config, custody/coordinator/coordinator.toml]
    ports: ["127.0.0.1:8080:8081"]
    depends_on:
      init: {condition: service_completed_successfully}

  # The coordinator serves plain HTTP only on its container's loopback, which a published port does not reach.
  console:
    <<: *service
    image: quorate-trial-tools
    command: [socat, "TCP-LISTEN:8081,fork,reuseaddr", "TCP:127.0.0.1:8080"]
    network_mode: service:coordinator
    volumes: []
    depends_on: [coordinator]

  node-1:
    <<: *node
    build: {<<: *build, target: node}
    pull_policy: build
    command: [run, --config, custody/node-1/node.toml]

  node-2:
    <<: *node
    command: [run, --config, custody/node-2/node.toml]

  node-3:
    <<: *node
    command: [run, --config, custody/node-3/node.toml]

  chain:
    <<: *service
    image: quorate-trial-tools
    build: {context: ., dockerfile: Containerfile}
    pull_policy: build
    command: [anvil, --block-time, "1", --slots-in-an-epoch, "1", --state, /data/state.json, --quiet]
    volumes: ["chain:/data"]

  policy:
    <<: *step
    command: [policy]
    depends_on: [coordinator, node-1, node-2, node-3]

  deposit:
    <<: [*chain-client, *step]
    image: quorate-trial-tools
    command: [deposit]

  relayer:
    <<: [*chain-client, *service]
    command: [relayer, run, --config, custody/clients/relayer/relayer.toml]

  watcher:
    <<: [*chain-client, *service]
    command: [watcher, run, --config, custody/clients/watcher/watcher.toml]

  # For `docker compose run --rm cli SUBCOMMAND`. It acts as the backend, unless --profile names alice, bob or carol.
  cli:
    <<: *service
    profiles: [cli]
    environment: {QUORATE_PROFILE: /data/custody/profiles/backend.toml}
    restart: "no"

volumes:
  cluster:
  chain:
