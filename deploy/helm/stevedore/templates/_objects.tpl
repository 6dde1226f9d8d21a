{{- /* (root, text): prints the objects of the text, with `overrides` applied. */ -}}
{{- define "stevedore.objects" -}}
{{- $overrides := (index . 0).Values.overrides }}
{{- range $text := splitList "\n---\n" (printf "\n%s\n" (index . 1)) }}
{{- if trim $text }}
{{- $object := fromYaml $text }}
{{- with $object.Error }}{{ fail (printf "%s in:\n%s" . $text) }}{{ end }}
{{- range $override := $overrides }}
{{- if and (eq .kind $object.kind) (has .name (list nil "" $object.metadata.name)) }}
{{- include "stevedore.merge" (list $object (.merge | default dict)) }}
{{- range .patch }}
{{- $path := list }}
{{- range splitList "/" (trimPrefix "/" .path) }}
{{- $path = append $path (. | replace "~1" "/" | replace "~0" "~") }}
{{- end }}
{{- $object = (include "stevedore.patched" (dict "in" $object "path" $path "patch" .) | fromJson).out }}
{{- end }}
{{- end }}
{{- end }}
---
{{ toYaml $object }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Fails if an override matches no object. */ -}}
{{- define "stevedore.checkOverrides" -}}
{{- $names := dict }}
{{- range $file := list "certificates" "config" "coordinators" "jobs" "monitoring" "network" "allWorkers" }}
{{- range $text := splitList "\n---\n" (printf "\n%s\n" (include (printf "stevedore.%s" $file) $)) }}
{{- with fromYaml $text }}
{{- $_ := set $names .kind (append (get $names .kind | default list) .metadata.name) }}
{{- end }}
{{- end }}
{{- end }}
{{- range .Values.overrides }}
{{- $known := get $names .kind | default list }}
{{- if .optional }}
{{- else if not $known }}
{{- fail (printf "\n\noverrides: the chart creates no %s, only %s. Correct the kind, or set optional: true" .kind (keys $names | sortAlpha | join ", ")) }}
{{- else if and .name (not (has .name $known)) }}
{{- fail (printf "\n\noverrides: the chart creates no %s named %s, only %s. Correct the name, or set optional: true" .kind .name (join ", " $known)) }}
{{- end }}
{{- end }}
{{- end }}

{{- /* (map, changes): changes the map in place. Unlike in Helm's own functions, null removes a key, and 0 and false replace one. */ -}}
{{- define "stevedore.merge" -}}
{{- $map := index . 0 }}
{{- range $key, $value := index . 1 }}
{{- if kindIs "invalid" $value }}
{{- $_ := unset $map $key }}
{{- else if and (kindIs "map" $value) (kindIs "map" (get $map $key)) }}
{{- include "stevedore.merge" (list (get $map $key) $value) }}
{{- else }}
{{- $_ := set $map $key $value }}
{{- end }}
{{- end }}
{{- end }}

{{- /* {in, path, patch}: returns {"out": `in` after one JSON Patch operation}. */ -}}
{{- define "stevedore.patched" -}}
{{- $patch := .patch }}
{{- $key := first .path }}
{{- $below := rest .path }}
{{- $missing := printf "overrides: there is no %s to %s" $patch.path $patch.op }}
{{- $out := .in }}
{{- if kindIs "map" .in }}
{{- if and (not (hasKey .in $key)) (or $below (ne $patch.op "add")) }}{{ fail $missing }}{{ end }}
{{- if $below }}
{{- $inner := include "stevedore.patched" (dict "in" (get .in $key) "path" $below "patch" $patch) | fromJson }}
{{- $_ := set $out $key $inner.out }}
{{- else if eq $patch.op "remove" }}
{{- $_ := unset $out $key }}
{{- else }}
{{- $_ := set $out $key $patch.value }}
{{- end }}
{{- else if kindIs "slice" .in }}
{{- $at := len .in }}
{{- if ne $key "-" }}{{ $at = atoi $key }}{{ end }}
{{- if or (gt $at (len .in)) (and (eq $at (len .in)) (or $below (ne $patch.op "add"))) }}{{ fail $missing }}{{ end }}
{{- $out = slice .in 0 $at }}
{{- if $below }}
{{- $inner := include "stevedore.patched" (dict "in" (index .in $at) "path" $below "patch" $patch) | fromJson }}
{{- $out = append $out $inner.out }}
{{- else if ne $patch.op "remove" }}
{{- $out = append $out $patch.value }}
{{- end }}
{{- $from := add $at (ternary 0 1 (and (eq $patch.op "add") (not $below))) }}
{{- $out = concat $out (slice .in (int $from)) }}
{{- else }}
{{- fail $missing }}
{{- end }}
{{- dict "out" $out | toJson }}
{{- end }}
