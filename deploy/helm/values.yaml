# One release runs the services of one organisation; enable those that are yours. See docs/guides/containers.md.

# Your builds of deploy/Containerfile, preferably by digest. Each is required if a service uses it.
images:
  # The target `node`.
  node: ""
  # The default target, for all other services.
  quorate: ""
imagePullSecrets: []

# Every service has these keys:
#   config       its TOML configuration, as YAML. The chart sets the TLS files and the paths of the data.
#                Relative paths name files of the service's Secrets. `null` removes a default.
#                Listeners default to [::], which accepts IPv4 and IPv6. You can change their addresses, but not their ports.
#   storage      its volume. Kubernetes refuses later changes; resize the PersistentVolumeClaim itself.
#   maintenance  true runs an idle container in place of the service, for commands that need it stopped.
#   ingress, egress   NetworkPolicy rules. DNS and `metrics.from` are added; all other traffic is denied.
#   resources    as in a container.
#   tlsOnVolume  true reads the cluster file and the TLS files from /data/tls, where the pod can renew them, not from a Secret.
#   podTemplate  `metadata` and `spec` to merge into its pod. Its container is named like the service, such as `node`.
#                `null` removes a field. An item of a list is merged into the one with its name (for volumeMounts, its
#                mountPath), or else appended. A list of strings replaces the chart's.
#   nodeSelector, tolerations   deprecated; set them in podTemplate.spec.

node:
  enabled: false
  # The node's number in the cluster file. Required. Install one release for each node.
  index: 0
  # Refuses a second pod, and snapshots and clones of the volume. Installing it needs cluster-wide permissions.
  admissionPolicy: true
  config:
    unlock: {kind: key-file, path: store.key}
  # The automatic backup, on a volume of its own.
  backup:
    # Public keys from `quorate backup keygen`. Required.
    recipients: []
    # Choose a class that survives the loss of the store's volume.
    storage: {size: 5Gi, className: "", accessMode: ReadWriteOnce}
  storage: {size: 20Gi, className: "", accessMode: ReadWriteOncePod}
  maintenance: false
  ingress: []
  egress:
    # The coordinator. Add `to` with its addresses.
    - ports: [{port: 7443}]
  resources:
    requests: {cpu: 500m, memory: 512Mi}
  tlsOnVolume: false
  podTemplate: {}

coordinator:
  enabled: false
  # Exposes port 7443, and port 8443 if `config` has an `http` table. A load balancer must pass TLS through.
  # Takes `annotations`, `labels`, and any field of a Service's spec except `selector`. `ports` are merged by name: grpc, http.
  service: {type: ClusterIP, annotations: {}}
  config: {}
  storage: {size: 100Gi, className: "", accessMode: ReadWriteOncePod}
  maintenance: false
  ingress:
    # Nodes and clients, which need a certificate. The console needs a rule for port 8443.
    - ports: [{port: 7443}]
  egress: []
  resources:
    requests: {cpu: 500m, memory: 512Mi}
  tlsOnVolume: false
  podTemplate: {}

relayer:
  enabled: false
  # The ids and file names are those of `quorate relayer init`. Add `chain` and `endpoint`.
  config:
    id: relayer
    key: relayer.key
    top_up: {initiator: relayer-gas, key: top-up.key}
  storage: {size: 10Gi, className: "", accessMode: ReadWriteOncePod}
  maintenance: false
  ingress: []
  egress:
    # The coordinator and the RPC endpoints.
    - ports: [{port: 7443}, {port: 443}]
  resources:
    requests: {cpu: 250m, memory: 256Mi}
  tlsOnVolume: false
  podTemplate: {}

watcher:
  enabled: false
  # As for the relayer.
  config:
    id: watcher
    key: watcher.key
    watch: {freeze: false}
  storage: {size: 20Gi, className: "", accessMode: ReadWriteOncePod}
  maintenance: false
  ingress: []
  egress:
    # The coordinator, the RPC endpoints and webhooks.
    - ports: [{port: 7443}, {port: 443}]
  resources:
    requests: {cpu: 250m, memory: 256Mi}
  tlsOnVolume: false
  podTemplate: {}

dns:
  # The NetworkPolicy peers that answer DNS queries.
  to:
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: kube-system}
  # The port of their pods, which can differ from that of their Service.
  port: 53

metrics:
  # The NetworkPolicy peers that may read /metrics on port 9464, which has no authentication.
  from: []
  # For the Prometheus Operator. `labels` must match its podMonitorSelector.
  podMonitor: {enabled: false, labels: {}}
