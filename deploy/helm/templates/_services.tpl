{{/*
The enabled services as YAML, by role. `owned` is the part of the configuration that the pod depends on.

Names do not contain the release's, so that Helm refuses to install a service twice in one namespace.
*/}}
{{- define "quorate.services" -}}
{{- with .Values.node }}{{ if .enabled }}
{{- if not .index }}{{ fail "node.index is not set; set it to the node's number in the cluster file" }}{{ end }}
{{- if not (.backup).recipients }}{{ fail "node.backup.recipients is empty; add the public key from `quorate backup keygen`" }}{{ end }}
node:
  name: quorate-node-{{ int .index }}
  image: {{ required "images.node is not set; set it to your build of the Containerfile's target `node`" $.Values.images.node | quote }}
  command: [quorate-node, run]
  owned:
    schema: 1
    index: {{ int .index }}
    store: /data/node.db
    export_consents: /data/consents
    backup: {folder: /backups, recipients: {{ join " " .backup.recipients | quote }}}
{{- end }}{{ end }}
{{- with .Values.coordinator }}{{ if .enabled }}
coordinator:
  name: quorate-coordinator
  image: {{ include "quorate.image" $ }}
  command: [quorate, coordinator, run]
  owned:
    schema: 1
    store: /data/coordinator.db
    retention: {archive: /data/archive}
{{- end }}{{ end }}
{{- if .Values.relayer.enabled }}
relayer:
  name: quorate-relayer
  image: {{ include "quorate.image" . }}
  command: [quorate, relayer, run]
  owned: {journal: /data/journal.db}
{{- end }}
{{- if .Values.watcher.enabled }}
watcher:
  name: quorate-watcher
  image: {{ include "quorate.image" . }}
  command: [quorate, watcher, run]
  owned: {journal: /data/journal.db}
{{- end }}
{{- end }}

{{- define "quorate.image" -}}
{{ required "images.quorate is not set; set it to your build of the Containerfile" .Values.images.quorate | quote }}
{{- end }}

{{/* The labels that select one service's pod. They are immutable, so they contain no version. */}}
{{- define "quorate.labels" -}}
app.kubernetes.io/name: quorate
app.kubernetes.io/component: {{ .role }}
app.kubernetes.io/instance: {{ .name }}
{{- end }}
