{{- range $role, $service := include "quorate.services" . | fromYaml }}
{{- $values := get $.Values $role }}
{{- $labels := include "quorate.labels" (dict "role" $role "name" .name) }}
{{- $ingress := $values.ingress | default list }}
{{- /* A rule with an empty `from` would admit everyone. */}}
{{- with $.Values.metrics.from }}
{{- $ingress = append $ingress (dict "from" . "ports" (list (dict "port" 9464))) }}
{{- end }}
{{- /* `helm upgrade --reuse-values` keeps the defaults of the installed chart, which may lack this one. */}}
{{- $dnsPort := $.Values.dns.port | default 53 }}
{{- $dns := dict "to" $.Values.dns.to "ports" (list (dict "port" $dnsPort "protocol" "UDP") (dict "port" $dnsPort "protocol" "TCP")) }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .name }}
  labels: {{- $labels | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- $labels | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress: {{- toYaml $ingress | nindent 4 }}
  egress: {{- append ($values.egress | default list) $dns | toYaml | nindent 4 }}
{{- end }}
