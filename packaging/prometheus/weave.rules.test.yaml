# promtool test rules weave.rules.test.yaml
rule_files: [weave.rules.yaml]
evaluation_interval: 1m

tests:
  - interval: 1m
    input_series:
      - series: 'up{job="weave", instance="host1"}'
        values: "1 0 0 0 0 0"
      - series: 'weave_problems{instance="host2", kind="tap"}'
        values: "0 1 1 1 1 1"
      - series: 'weave_peer_path{instance="host2", nickname="host3", path="unknown"}'
        values: "0 0 1 1 1 1"
      - series: 'weave_ipam_unreachable_ratio{instance="host2"}'
        values: "0.5x70"
      - series: 'weave_ipam_free_ratio{instance="host2"}'
        values: "0.1x20 0.09x20"
    alert_rule_test:
      - eval_time: 0m
        alertname: WeaveDown
        exp_alerts: []
      - eval_time: 4m
        alertname: WeaveDown
        exp_alerts:
          - exp_labels: { job: weave, instance: host1 }
            exp_annotations: { summary: "weaved on host1 does not respond" }
      - eval_time: 3m
        alertname: WeaveProblem
        exp_alerts:
          - exp_labels: { instance: host2, kind: tap }
            exp_annotations:
              summary: "host2: problem tap; weavectl status shows cause and solution"
      - eval_time: 5m
        alertname: WeavePeerWithoutPath
        exp_alerts:
          - exp_labels: { instance: host2, nickname: host3, path: unknown }
            exp_annotations:
              summary: "host2 has no path to host3; are UDP 6783 and 6784 open?"
      - eval_time: 30m
        alertname: WeaveAddressesUnreachable
        exp_alerts: []
      - eval_time: 65m
        alertname: WeaveAddressesUnreachable
        exp_alerts:
          - exp_labels: { instance: host2 }
            exp_annotations:
              summary: "unreachable hosts own a quarter of all addresses; connect them, or weavectl rmpeer"
      - eval_time: 20m
        alertname: WeaveAddressesLow
        exp_alerts: []
      - eval_time: 35m
        alertname: WeaveAddressesLow
        exp_alerts:
          - exp_labels: { instance: host2 }
            exp_annotations:
              summary: "less than a tenth of all addresses is free; detach containers, or widen --ipalloc-range"
