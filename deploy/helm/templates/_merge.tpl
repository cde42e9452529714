{{/*
Merges the map `override` into the map `base`, in place. `null` removes a key, maps and lists of maps are merged, and any
other value replaces the old one.
*/}}
{{- define "quorate.merge" -}}
{{- range $key, $new := .override }}
{{- $old := get $.base $key }}
{{- if kindIs "invalid" $new }}
{{- $_ := unset $.base $key }}
{{- else if and (kindIs "map" $old) (kindIs "map" $new) }}
{{- include "quorate.merge" (dict "base" $old "override" $new) }}
{{- else if and (kindIs "slice" $old) (kindIs "slice" $new) $old (kindIs "map" (first $old)) }}
{{- include "quorate.mergeList" (dict "base" $.base "key" $key "override" $new) }}
{{- else }}
{{- $_ := set $.base $key $new }}
{{- end }}
{{- end }}
{{- end }}

{{/*
Merges the items of `override` into the list at `key` of the map `base`. An item is merged into the one with its name, or
else appended, so an override never drops an item that it does not mention, such as the nodes' anti-affinity.
*/}}
{{- define "quorate.mergeList" -}}
{{- /* One volume can have several mounts. */}}
{{- $id := ternary "mountPath" "name" (eq .key "volumeMounts") }}
{{- range $new := .override }}
{{- if not (kindIs "map" $new) }}
{{- fail (printf "%s has the item %s, which is not a map; write it as in a Kubernetes manifest" $.key (toJson $new)) }}
{{- end }}
{{- $match := dict }}
{{- range $old := get $.base $.key }}
{{- if and (hasKey $new $id) (eq (toJson (get $old $id)) (toJson (get $new $id))) }}{{ $match = $old }}{{ end }}
{{- end }}
{{- if $match }}
{{- include "quorate.merge" (dict "base" $match "override" $new) }}
{{- else }}
{{- $_ := set $.base $.key (append (get $.base $.key) $new) }}
{{- end }}
{{- end }}
{{- end }}
