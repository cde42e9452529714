{{- with (include "quorate.services" . | fromYaml).coordinator }}
{{- $values := $.Values.coordinator }}
{{- $labels := include "quorate.labels" (dict "role" "coordinator" "name" .name) | fromYaml }}
{{- $given := deepCopy ($values.service | default dict) }}
{{- if hasKey $given "selector" }}
{{- fail "coordinator.service.selector is set by the chart; remove it from your values" }}
{{- end }}

{{- $ports := list (dict "name" "grpc" "port" 7443 "targetPort" "grpc") }}
{{- if $values.config.http }}
{{- $ports = append $ports (dict "name" "http" "port" 8443 "targetPort" "http") }}
{{- end }}
{{- $spec := dict "selector" $labels "ports" $ports }}
{{- include "quorate.merge" (dict "base" $spec "override" (omit $given "annotations" "labels")) }}
apiVersion: v1
kind: Service
metadata:
  name: {{ .name }}
  labels: {{ merge dict $labels ($given.labels | default dict) | toJson }}
  annotations: {{ toJson $given.annotations }}
spec: {{- toYaml $spec | nindent 2 }}
{{- end }}
