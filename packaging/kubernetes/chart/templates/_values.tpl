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

{{/* The known distributions in YAML, each with those of its directories that are not the usual ones */}}
{{- define "weave-net.distributions" -}}
k0s: {}
k3s: {}
microk8s:
  binDir: /var/snap/microk8s/current/opt/cni/bin
  confDir: /var/snap/microk8s/current/args/cni-network
rke2: {}
talos: {}
{{- end -}}

{{/* The chosen distribution in lower case, or nothing */}}
{{- define "weave-net.distribution" -}}
{{- .Values.distribution | default "" | toString | trim | lower -}}
{{- end -}}

{{/* binDir and confDir in JSON. A default counts as not set, since --reuse-values passes on earlier defaults. */}}
{{- define "weave-net.cniDirectories" -}}
{{- $distributions := include "weave-net.distributions" . | fromYaml -}}
{{- $preset := get $distributions (include "weave-net.distribution" .) | default dict -}}
{{- $directories := dict -}}
{{- range $name, $usual := dict "binDir" "/opt/cni/bin" "confDir" "/etc/cni/net.d" -}}
{{- $given := get $.Values.cni $name | default $usual -}}
{{- $_ := set $directories $name (eq $given $usual | ternary (get $preset $name | default $usual) $given) -}}
{{- end -}}
{{- toJson $directories -}}
{{- end -}}
