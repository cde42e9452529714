{{- range $role, $service := include "quorate.services" . | fromYaml }}
{{- $values := get $.Values $role }}
{{- $labels := include "quorate.labels" (dict "role" $role "name" .name) }}
{{- $config := include "quorate.config" (dict "role" $role "service" $service "values" $values) }}
{{- $pod := dict "role" $role "service" $service "values" $values "config" $config "imagePullSecrets" $.Values.imagePullSecrets }}
---
# A Secret, because a configuration can contain a database password or a webhook's token.
apiVersion: v1
kind: Secret
metadata:
  name: {{ .name }}-config
  labels: {{- $labels | nindent 4 }}
data:
  {{ $role }}.toml: {{ b64enc $config }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .name }}
  labels: {{- $labels | nindent 4 }}
spec:
  replicas: 1
  serviceName: {{ .name }}
  # With OrderedReady, an upgrade never replaces a pod that is not ready. Either way, the old pod ends first.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template: {{- include "quorate.pod" $pod | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
        {{- if eq $role "node" }}
        labels: {velero.io/exclude-from-backup: "true"}
        {{- end }}
      spec:
        accessModes: [{{ $values.storage.accessMode }}]
        {{- with $values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote $values.storage.size }}}
{{- else }}
{{- fail "no service is enabled; set node.enabled, coordinator.enabled, relayer.enabled or watcher.enabled" }}
{{- end }}
