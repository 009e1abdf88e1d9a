{{/* "true" for a switch that is on, and else nothing; as a condition, the text "false" would count as on */}}
{{- define "weave-net.isOn" -}}
{{- if has (toString . | lower) (list "true" "yes" "on" "1") }}true{{ end -}}
{{- end -}}

{{/* The number that a quantity such as 200m or 100Mi stands for */}}
{{- define "weave-net.amount" -}}
{{- $factors := dict "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- $unit := regexFind "[a-zA-Z]+$" (toString .) -}}
{{- mulf (trimSuffix $unit (toString .)) (get $factors $unit | default 1) -}}
{{- end -}}

{{/* The resources in JSON; Kubernetes refuses a request above its limit, so the limit takes its place */}}
{{- define "weave-net.resources" -}}
{{- $resources := deepCopy (.Values.resources | default dict) -}}
{{- range $name, $request := $resources.requests -}}
{{- $limit := get ($resources.limits | default dict) $name -}}
{{- if and $limit (lt (include "weave-net.amount" $limit | float64) (include "weave-net.amount" $request | float64)) -}}
{{- $_ := set $resources.requests $name $limit -}}
{{- end -}}
{{- end -}}
{{- toJson $resources -}}
{{- end -}}
