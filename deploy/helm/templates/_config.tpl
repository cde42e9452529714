{{/* A service's configuration file. Takes `role`, `service` and its `values`. */}}
{{- define "quorate.config" -}}
{{- $path := print .role ".config" }}
{{- $config := deepCopy .values.config }}
{{- $folder := ternary "/data/tls/" "" (.values.tlsOnVolume | default false) }}
{{- $tls := dict "ca" (print $folder "ca.pem") "crl" (print $folder "crl.pem") "cert" (print $folder "tls.pem") "key" (print $folder "tls.key") }}
{{- $owned := merge (dict "cluster" (print $folder "cluster.toml") "tls" $tls) .service.owned }}
{{- include "quorate.refuseOwnedKeys" (dict "path" $path "config" $config "owned" $owned) }}

{{- $_ := set $config "metrics" ($config.metrics | default dict) }}
{{- include "quorate.setListener" (dict "path" (print $path ".metrics") "table" $config.metrics "port" 9464) }}
{{- if eq .role "coordinator" }}
{{- include "quorate.setListener" (dict "path" $path "table" $config "port" 7443) }}
{{- with $config.http }}
{{- include "quorate.setListener" (dict "path" (print $path ".http") "table" . "port" 8443) }}
{{- end }}
{{- end }}
{{- include "quorate.toml" (dict "path" list "table" (mergeOverwrite $config $owned)) | trim }}
{{ end }}

{{/*
Gives `table` a `listen` address with the `port` that the pod declares. The default also accepts IPv4, because a new network
namespace has net.ipv6.bindv6only=0.
*/}}
{{- define "quorate.setListener" -}}
{{- $address := .table.listen | default (printf "[::]:%d" .port) | toString }}
{{- if not (hasSuffix (printf ":%d" .port) $address) }}
{{- fail (printf "%s.listen has another port than the pod; use port %d, as in 0.0.0.0:%d" .path .port .port) }}
{{- end }}
{{- $_ := set .table "listen" $address }}
{{- end }}

{{- define "quorate.refuseOwnedKeys" -}}
{{- range $key, $value := .owned }}
{{- if hasKey $.config $key }}
{{- $path := print $.path "." $key }}
{{- $given := get $.config $key }}
{{- if and (kindIs "map" $value) (kindIs "map" $given) }}
{{- include "quorate.refuseOwnedKeys" (dict "path" $path "config" $given "owned" $value) }}
{{- else }}
{{- fail (print $path " is set by the chart; remove it from your values") }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/*
A table as TOML. Helm reads every number as a float, which its toToml writes as `1.0`. JSON writes `1`, and its
strings, booleans and arrays are TOML too.
*/}}
{{- define "quorate.toml" -}}
{{- range $key, $value := .table }}
{{- if not (or (kindIs "map" $value) (kindIs "invalid" $value)) }}
{{ include "quorate.tomlKey" $key }} = {{ toJson $value }}
{{- end }}
{{- end }}
{{- range $key, $value := .table }}
{{- if kindIs "map" $value }}
{{- $path := append $.path (include "quorate.tomlKey" $key) }}

[{{ join "." $path }}]
{{- include "quorate.toml" (dict "path" $path "table" $value) }}
{{- end }}
{{- end }}
{{- end }}

{{- define "quorate.tomlKey" -}}
{{ if regexMatch "^[A-Za-z0-9_-]+$" . }}{{ . }}{{ else }}{{ toJson . }}{{ end }}
{{- end }}
