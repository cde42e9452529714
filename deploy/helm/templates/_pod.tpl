{{/* A service's pod template. Takes `role`, `service`, its `values`, its `config` file, and `imagePullSecrets`. */}}
{{- define "quorate.pod" -}}
{{- $pod := include "quorate.defaultPod" . | fromYaml }}
{{- $container := first $pod.spec.containers }}
{{- include "quorate.merge" (dict "base" $pod "override" (deepCopy (.values.podTemplate | default dict))) }}
{{- range $pod.spec.containers }}
{{- if not .image }}
{{- fail (printf "the container %v of %s.podTemplate has no image; give it one, or name it %s to change the service's container" .name $.role $.role) }}
{{- end }}
{{- end }}

{{- /* The idle container has no probe, so it is ready: some Kubernetes versions never replace a pod that is not. */}}
{{- if .values.maintenance }}
{{- range list "args" "lifecycle" "startupProbe" "readinessProbe" "livenessProbe" }}{{ $_ := unset $container . }}{{ end }}
{{- $_ := set $container "command" (list "sleep" "infinity") }}
{{- /* As process 1, `sleep` ignores SIGTERM. */}}
{{- $_ := set $pod.spec "terminationGracePeriodSeconds" 1 }}
{{- end }}
{{- toYaml $pod }}
{{- end }}

{{- define "quorate.defaultPod" -}}
{{- $name := .service.name }}
metadata:
  labels: {{- include "quorate.labels" (dict "role" .role "name" $name) | nindent 4 }}
  annotations:
    checksum/config: {{ sha256sum .config | quote }}
    {{- if eq .role "node" }}
    backup.velero.io/backup-volumes-excludes: data,tmp
    {{- end }}
spec:
  automountServiceAccountToken: false
  enableServiceLinks: false
  # A service has 60 seconds to close its store.
  terminationGracePeriodSeconds: 75
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    # Otherwise every mount gives the group access to the store.
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  {{- if eq .role "node" }}
  # Whoever controls a host has the shares of all nodes on it.
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {app.kubernetes.io/name: quorate, app.kubernetes.io/component: node}
  {{- end }}
  imagePullSecrets: {{ toJson .imagePullSecrets }}
  nodeSelector: {{ .values.nodeSelector | default dict | toJson }}
  tolerations: {{ .values.tolerations | default list | toJson }}
  containers:
    - name: {{ .role }}
      image: {{ quote .service.image }}
      command: {{ concat .service.command (list "--config" (printf "/etc/quorate/%s.toml" .role)) | toJson }}
      # Not /v1/health: it fails during a freeze and until nodes have connected, which they do only to a ready pod.
      # Startup gets an hour, for the migration of a large store.
      startupProbe:
        httpGet: {path: /metrics, port: metrics}
        periodSeconds: 5
        timeoutSeconds: 5
        failureThreshold: 720
      readinessProbe:
        httpGet: {path: /metrics, port: metrics}
        periodSeconds: 20
        timeoutSeconds: 10
      livenessProbe:
        httpGet: {path: /metrics, port: metrics}
        periodSeconds: 20
        timeoutSeconds: 10
        failureThreshold: 6
      env:
        # SQLite's temporary files can be as large as the store, and /tmp is in memory.
        - {name: SQLITE_TMPDIR, value: /data}
      ports:
        - {name: metrics, containerPort: 9464}
        {{- if eq .role "coordinator" }}
        - {name: grpc, containerPort: 7443}
        {{- if .values.config.http }}
        - {name: http, containerPort: 8443}
        {{- end }}
        {{- end }}
      resources: {{ toJson .values.resources }}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        # No subPath: only a whole volume receives renewed certificates.
        - {name: files, mountPath: /etc/quorate, readOnly: true}
        - {name: data, mountPath: /data}
        {{- if .service.owned.backup }}
        - {name: backups, mountPath: /backups}
        {{- end }}
        - {name: tmp, mountPath: /tmp}
  volumes:
    - name: files
      projected:
        # 0440, in decimal because YAML versions read octal differently.
        defaultMode: 288
        sources:
          - secret: {name: {{ $name }}-config}
          {{- if not .values.tlsOnVolume }}
          - secret: {name: {{ $name }}-tls}
          {{- end }}
          # Keys can also come from a KMS or a secrets agent.
          - secret: {name: {{ $name }}-keys, optional: true}
    {{- if .service.owned.backup }}
    - name: backups
      persistentVolumeClaim: {claimName: backups-{{ $name }}}
    {{- end }}
    - name: tmp
      emptyDir: {medium: Memory, sizeLimit: 256Mi}
{{- end }}
