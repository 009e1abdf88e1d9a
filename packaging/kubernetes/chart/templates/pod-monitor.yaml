{{- if (.Values.podMonitor).enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: weave-net
  namespace: {{ .Release.Namespace }}
  labels: {{ toJson (merge (dict "name" "weave-net") (.Values.podMonitor.labels | default dict)) }}
spec:
  selector:
    matchLabels: {name: weave-net}
  # The pods declare no ports, because those would keep the new pod of an update from starting beside the old one.
  podMetricsEndpoints:
    {{- range $port := list 6782 6781 }}
    - path: /metrics
      interval: {{ $.Values.podMonitor.interval | default "30s" | quote }}
      relabelings:
        - {sourceLabels: [__meta_kubernetes_pod_ip], targetLabel: __address__, replacement: "$1:{{ $port }}"}
        # An IPv6 address needs brackets.
        - sourceLabels: [__meta_kubernetes_pod_ip]
          regex: "(.*:.*)"
          targetLabel: __address__
          replacement: "[$1]:{{ $port }}"
        - {sourceLabels: [__meta_kubernetes_pod_node_name], targetLabel: node}
        # The alerts and the dashboard select the job weave.
        - {targetLabel: job, replacement: {{ eq $port 6782 | ternary "weave" "weave-policies" }}}
    {{- end }}
{{- end }}
