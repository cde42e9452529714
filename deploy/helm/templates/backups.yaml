{{- /* Not a claim template: Kubernetes refuses to add one to an existing StatefulSet. */}}
{{- $node := (include "quorate.services" . | fromYaml).node }}
{{- if $node }}
{{- $storage := .Values.node.backup.storage }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: backups-{{ $node.name }}
  annotations: {helm.sh/resource-policy: keep}
spec:
  accessModes: [{{ $storage.accessMode }}]
  {{- with $storage.className }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests: {storage: {{ quote $storage.size }}}
{{- end }}
