# Alert rules for the metrics of weaved
groups:
  - name: weave
    rules:
      - alert: WeaveDown
        expr: up{job="weave"} == 0
        for: 2m
        annotations:
          summary: "weaved on {{ $labels.instance }} does not respond"
      - alert: WeaveProblem
        expr: weave_problems > 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }}: problem {{ $labels.kind }}; weavectl status shows cause and solution"
      - alert: WeavePeerWithoutPath
        expr: weave_peer_path{path="unknown"} == 1
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} has no path to {{ $labels.nickname }}; are UDP 6783 and 6784 open?"
      - alert: WeaveConnectionsFlap
        expr: rate(weave_connection_terminations_total[10m]) > 0.01
        for: 10m
        annotations:
          summary: "{{ $labels.instance }} repeatedly loses connections"
      - alert: WeaveWrongPassword
        expr: increase(weave_handshake_failures_total{reason="wrong_password"}[10m]) > 0
        annotations:
          summary: "{{ $labels.instance }}: a host used a different password"
      - alert: WeaveAddressesUnreachable
        expr: weave_ipam_unreachable_ratio > 0.25
        for: 1h
        annotations:
          summary: "unreachable hosts own a quarter of all addresses; connect them, or weavectl rmpeer"
      - alert: WeaveAddressesLow
        expr: weave_ipam_free_ratio < 0.1
        for: 10m
        annotations:
          summary: "less than a tenth of all addresses is free; detach containers, or widen --ipalloc-range"
