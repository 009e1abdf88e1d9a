# promtool test rules weave.rules.test.yaml
# The label `instance` names the case. A case that is not listed as an alert has to stay silent.
rule_files: [weave.rules.yaml]
evaluation_interval: 1m

tests:
  - name: a host does not respond
    interval: 1m
    input_series:
      - series: 'up{instance="down", job="weave"}'
        values: "1 0x5"
      - series: 'up{instance="restarted", job="weave"}'
        values: "1 0 0 1x3"
      - series: 'up{instance="other-job", job="node"}'
        values: "0x5"
    alert_rule_test:
      - { eval_time: 2m, alertname: WeaveDown, exp_alerts: [] }
      - eval_time: 3m
        alertname: WeaveDown
        exp_alerts:
          - exp_labels: { instance: down, job: weave }
            exp_annotations:
              summary: "weaved on down does not respond"
              runbook: /usr/share/doc/weave/docs/alerts.md#weavedown

  - name: problems, with those of loss, policies, flows and agents
    interval: 1m
    input_series:
      - series: 'weave_problems{instance="degraded", kind="tap"}'
        values: "0 1x5"
      - series: 'weave_problems{instance="degraded", kind="loss"}'
        values: "0 1x5"
      - series: 'weave_problems{instance="degraded", kind="policy"}'
        values: "0 1x5"
      - series: 'weave_problems{instance="degraded", kind="table_full"}'
        values: "0 1x5"
      - series: 'weave_problems{instance="degraded", kind="weave_docker"}'
        values: "0 1x5"
      - series: 'weave_problems{instance="degraded", kind="docker"}'
        values: "0 1x5"
      - series: 'weave_problems{instance="degraded", kind="container"}'
        values: "0 1x5"
      - series: 'weave_problems{instance="brief", kind="loss"}'
        values: "0 1 0x4"
    alert_rule_test:
      - { eval_time: 1m, alertname: WeaveProblem, exp_alerts: [] }
      - eval_time: 2m
        alertname: WeaveProblem
        exp_alerts:
          - exp_labels: { instance: degraded, kind: tap }
            exp_annotations:
              summary: "degraded: problem tap; weavectl status shows cause and solution"
              runbook: /usr/share/doc/weave/docs/alerts.md#weaveproblem
          - exp_labels: { instance: degraded, kind: loss }
            exp_annotations:
              summary: "degraded: problem loss; weavectl status shows cause and solution"
              runbook: /usr/share/doc/weave/docs/alerts.md#weaveproblem
          - exp_labels: { instance: degraded, kind: policy }
            exp_annotations:
              summary: "degraded: problem policy; weavectl status shows cause and solution"
              runbook: /usr/share/doc/weave/docs/alerts.md#weaveproblem
          - exp_labels: { instance: degraded, kind: table_full }
            exp_annotations:
              summary: "degraded: problem table_full; weavectl status shows cause and solution"
              runbook: /usr/share/doc/weave/docs/alerts.md#weaveproblem
          - exp_labels: { instance: degraded, kind: weave_docker }
            exp_annotations:
              summary: "degraded: problem weave_docker; weavectl status shows cause and solution"
              runbook: /usr/share/doc/weave/docs/alerts.md#weaveproblem
          - exp_labels: { instance: degraded, kind: docker }
            exp_annotations:
              summary: "degraded: problem docker; weavectl status shows cause and solution"
              runbook: /usr/share/doc/weave/docs/alerts.md#weaveproblem
          - exp_labels: { instance: degraded, kind: container }
            exp_annotations:
              summary: "degraded: problem container; weavectl status shows cause and solution"
              runbook: /usr/share/doc/weave/docs/alerts.md#weaveproblem

  - name: a neighbor has no path
    interval: 1m
    input_series:
      - series: 'weave_peer_path{instance="blocked", nickname="host3", path="unknown"}'
        values: "0 1x5"
      - series: 'weave_peer_path{instance="connecting", nickname="host3", path="unknown"}'
        values: "0 1 0x4"
    alert_rule_test:
      - { eval_time: 1m, alertname: WeavePeerWithoutPath, exp_alerts: [] }
      - eval_time: 2m
        alertname: WeavePeerWithoutPath
        exp_alerts:
          - exp_labels: { instance: blocked, nickname: host3, path: unknown }
            exp_annotations:
              summary: "blocked has no path to host3; are UDP 6783 and 6784 open?"
              runbook: /usr/share/doc/weave/docs/alerts.md#weavepeerwithoutpath

  - name: connections end
    interval: 1m
    input_series:
      - series: 'weave_connection_terminations_total{instance="above"}'
        values: "0+0.61x30"
      - series: 'weave_connection_terminations_total{instance="below"}'
        values: "0+0.59x30"
    alert_rule_test:
      - { eval_time: 19m, alertname: WeaveConnectionsFlap, exp_alerts: [] }
      - eval_time: 20m
        alertname: WeaveConnectionsFlap
        exp_alerts:
          - exp_labels: { instance: above }
            exp_annotations:
              summary: "above repeatedly loses connections"
              runbook: /usr/share/doc/weave/docs/alerts.md#weaveconnectionsflap

  - name: a password is wrong
    interval: 1m
    input_series:
      - series: 'weave_handshake_failures_total{instance="once", reason="wrong_password"}'
        values: "0 0 1x20"
      - series: 'weave_handshake_failures_total{instance="long-ago", reason="wrong_password"}'
        values: "3x20"
      - series: 'weave_handshake_failures_total{instance="timeout", reason="timeout"}'
        values: "0+1x20"
    alert_rule_test:
      - { eval_time: 1m, alertname: WeaveWrongPassword, exp_alerts: [] }
      - eval_time: 2m
        alertname: WeaveWrongPassword
        exp_alerts:
          - exp_labels: { instance: once, reason: wrong_password }
            exp_annotations:
              summary: "once: a host used a different password"
              runbook: /usr/share/doc/weave/docs/alerts.md#weavewrongpassword
      - { eval_time: 13m, alertname: WeaveWrongPassword, exp_alerts: [] }

  - name: unreachable hosts own addresses
    interval: 1m
    input_series:
      - series: 'weave_ipam_unreachable_ratio{instance="above"}'
        values: "0.26x70"
      - series: 'weave_ipam_unreachable_ratio{instance="at-limit"}'
        values: "0.25x70"
    alert_rule_test:
      - { eval_time: 59m, alertname: WeaveAddressesUnreachable, exp_alerts: [] }
      - eval_time: 60m
        alertname: WeaveAddressesUnreachable
        exp_alerts:
          - exp_labels: { instance: above }
            exp_annotations:
              summary: "unreachable hosts own a quarter of all addresses; connect them, or weavectl rmpeer"
              runbook: /usr/share/doc/weave/docs/alerts.md#weaveaddressesunreachable

  - name: few addresses are free
    interval: 1m
    input_series:
      - series: 'weave_ipam_free_ratio{instance="below"}'
        values: "0.09x20"
      - series: 'weave_ipam_free_ratio{instance="at-limit"}'
        values: "0.1x20"
    alert_rule_test:
      - { eval_time: 9m, alertname: WeaveAddressesLow, exp_alerts: [] }
      - eval_time: 10m
        alertname: WeaveAddressesLow
        exp_alerts:
          - exp_labels: { instance: below }
            exp_annotations:
              summary: "less than a tenth of all addresses is free; detach containers, or widen --ipalloc-range"
              runbook: /usr/share/doc/weave/docs/alerts.md#weaveaddresseslow

  - name: traffic falls back to the sleeve
    interval: 1m
    input_series:
      - series: 'weave_kernel_share_ratio{instance="below"}'
        values: "0.89x400"
      - series: 'weave_peer_path{instance="below", peer="a", path="fastdp"}'
        values: "1 0x400"
      - series: 'weave_peer_path{instance="below", peer="a", path="sleeve"}'
        values: "0 1x400"
      - series: 'weave_connections{instance="below", state="established", type="sleeve", encryption=""}'
        values: "1x400"
      - series: 'weave_kernel_share_ratio{instance="above"}'
        values: "0.91x400"
      - series: 'weave_peer_path{instance="above", peer="a", path="fastdp"}'
        values: "1 0x400"
      - series: 'weave_peer_path{instance="above", peer="a", path="sleeve"}'
        values: "0 1x400"
      - series: 'weave_connections{instance="above", state="established", type="sleeve", encryption=""}'
        values: "1x400"
    alert_rule_test:
      - { eval_time: 15m, alertname: WeaveKernelShareLow, exp_alerts: [] }
      - eval_time: 16m
        alertname: WeaveKernelShareLow
        exp_alerts:
          - exp_labels: { instance: below }
            exp_annotations:
              summary: "below: traffic fell back to the sleeve; is UDP 6784 open?"
              runbook: /usr/share/doc/weave/docs/alerts.md#weavekernelsharelow
      - { eval_time: 361m, alertname: WeaveKernelShareLow, exp_alerts: [] }

  - name: direct paths fail
    interval: 1m
    input_series:
      - series: 'weave_relayed_peers{instance="unreachable", cause="unreachable"}'
        values: "1x20"
      - series: 'weave_relayed_peers{instance="no_path", cause="no_path"}'
        values: "1x20"
      - series: 'weave_relayed_peers{instance="symmetric_nat", cause="symmetric_nat"}'
        values: "1x20"
      - series: 'weave_relayed_peers{instance="cured", cause="no_path"}'
        values: "1x10 0x10"
    alert_rule_test:
      - { eval_time: 14m, alertname: WeavePeersRelayed, exp_alerts: [] }
      - eval_time: 15m
        alertname: WeavePeersRelayed
        exp_alerts:
          - exp_labels: { instance: unreachable }
            exp_annotations:
              summary: "unreachable cannot make direct paths; weavectl status peers shows the cause"
              runbook: /usr/share/doc/weave/docs/alerts.md#weavepeersrelayed
          - exp_labels: { instance: no_path }
            exp_annotations:
              summary: "no_path cannot make direct paths; weavectl status peers shows the cause"
              runbook: /usr/share/doc/weave/docs/alerts.md#weavepeersrelayed
          - exp_labels: { instance: symmetric_nat }
            exp_annotations:
              summary: "symmetric_nat cannot make direct paths; weavectl status peers shows the cause"
              runbook: /usr/share/doc/weave/docs/alerts.md#weavepeersrelayed

  - name: packets without a flow are lost
    interval: 1m
    input_series:
      - series: 'weave_datapath_lost_total{instance="above"}'
        values: "0+61x20"
      - series: 'weave_datapath_lost_total{instance="below"}'
        values: "0+59x20"
      - series: 'weave_datapath_lost_total{instance="burst"}'
        values: "0x4 90000x15"
    alert_rule_test:
      - { eval_time: 14m, alertname: WeaveUpcallsLost, exp_alerts: [] }
      - eval_time: 15m
        alertname: WeaveUpcallsLost
        exp_alerts:
          - exp_labels: { instance: above }
            exp_annotations:
              summary: "above loses packets that match no flow; look for a scan or a loop"
              runbook: /usr/share/doc/weave/docs/alerts.md#weaveupcallslost

  - name: a container uses a foreign source
    interval: 1m
    input_series:
      - series: 'weave_policy_forged_frames_total{instance="above"}'
        values: "0+7x20"
      - series: 'weave_policy_forged_frames_total{instance="below"}'
        values: "0+5x20"
    alert_rule_test:
      - { eval_time: 14m, alertname: WeaveForgedFrames, exp_alerts: [] }
      - eval_time: 15m
        alertname: WeaveForgedFrames
        exp_alerts:
          - exp_labels: { instance: above }
            exp_annotations:
              summary: "above drops frames with a foreign source; weavectl events shows the sender"
              runbook: /usr/share/doc/weave/docs/alerts.md#weaveforgedframes

  - name: healthy networks have no alert, not even a pending one
    interval: 1m
    input_series:
      - series: 'up{instance="idle", job="weave"}'
        values: "1x30"
      - series: 'weave_problems{instance="idle", kind="loss"}'
        values: "0x30"
      - series: 'weave_kernel_share_ratio{instance="idle"}'
        values: "1x30"
      - series: 'weave_datapath_lost_total{instance="idle"}'
        values: "7x30"
      - series: 'weave_kernel_share_ratio{instance="new-password"}'
        values: "0x400"
      - series: 'weave_peer_path{instance="new-password", peer="a", path="fastdp"}'
        values: "1 0x400"
      - series: 'weave_peer_path{instance="new-password", peer="a", path="sleeve"}'
        values: "0 1x400"
      - series: 'weave_connections{instance="new-password", state="established", type="sleeve", encryption="yes"}'
        values: "1x400"
      - series: 'weave_kernel_share_ratio{instance="fastdp-off"}'
        values: "0x400"
      - series: 'weave_peer_path{instance="fastdp-off", peer="a", path="fastdp"}'
        values: "0x400"
      - series: 'weave_peer_path{instance="fastdp-off", peer="a", path="sleeve"}'
        values: "1x400"
      - series: 'weave_connections{instance="fastdp-off", state="established", type="sleeve", encryption=""}'
        values: "1x400"
      - series: 'weave_kernel_share_ratio{instance="relaying-bridge"}'
        values: "0.2x30"
      - series: 'weave_peer_path{instance="relaying-bridge", peer="a", path="fastdp"}'
        values: "1x30"
      - series: 'weave_relayed_peers{instance="many-hosts", cause="no_traffic"}'
        values: "20x30"
      - series: 'weave_relayed_peers{instance="many-hosts", cause="connecting"}'
        values: "20x30"
      - series: 'weave_relayed_peers{instance="many-hosts", cause="refused"}'
        values: "20x30"
      - series: 'weave_relayed_peers{instance="many-hosts", cause="no_discovery"}'
        values: "20x30"
      - series: 'weave_relayed_peers{instance="many-hosts", cause="peer_no_discovery"}'
        values: "20x30"
      - series: 'weave_relayed_peers{instance="many-hosts", cause="limit"}'
        values: "20x30"
      - series: 'weave_relayed_peers{instance="many-hosts", cause="peer_limit"}'
        values: "20x30"
      - series: 'weave_relayed_peers{instance="many-hosts", cause="old_version"}'
        values: "20x30"
      - series: 'weave_policy_denied_packets_total{instance="policies"}'
        values: "0+6000x30"
    promql_expr_test:
      - expr: count_over_time(ALERTS[30m])
        eval_time: 30m
        exp_samples: []

  - name: one fault fires one alert on a host
    interval: 1m
    input_series:
      - series: 'weave_problems{instance="no-udp", kind="path"}'
        values: "1x30"
      - series: 'weave_peer_path{instance="no-udp", nickname="host3", path="unknown"}'
        values: "1x30"
      - series: 'weave_relayed_peers{instance="no-udp", cause="no_path"}'
        values: "1x30"
      - series: 'weave_problems{instance="no-tunnel", kind="kernel_path"}'
        values: "1x30"
      - series: 'weave_kernel_share_ratio{instance="no-tunnel"}'
        values: "0x400"
      - series: 'weave_peer_path{instance="no-tunnel", peer="a", path="fastdp"}'
        values: "1 0x400"
      - series: 'weave_peer_path{instance="no-tunnel", peer="a", path="sleeve"}'
        values: "0 1x400"
      - series: 'weave_connections{instance="no-tunnel", state="established", type="sleeve", encryption=""}'
        values: "1x400"
      - series: 'weave_problems{instance="flows-full", kind="table_full"}'
        values: "1x30"
      - series: 'weave_datapath_lost_total{instance="flows-full"}'
        values: "0+600x30"
      - series: 'weave_problems{instance="locked-out", kind="peers"}'
        values: "1x10 0x20"
      - series: 'weave_problems{instance="locked-out", kind="address_voters"}'
        values: "1x10 0x20"
      - series: 'weave_peer_path{instance="locked-out", nickname="host3", path="unknown"}'
        values: "1x10 0x20"
      - series: 'weave_handshake_failures_total{instance="locked-out", reason="wrong_password"}'
        values: "0+1x10 10x20"
    promql_expr_test:
      - expr: count by (instance, alertname) (count_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples:
          - { labels: '{instance="no-udp", alertname="WeavePeerWithoutPath"}', value: 1 }
          - { labels: '{instance="no-tunnel", alertname="WeaveProblem"}', value: 1 }
          - { labels: '{instance="flows-full", alertname="WeaveProblem"}', value: 1 }
          - { labels: '{instance="locked-out", alertname="WeaveProblem"}', value: 1 }

  - name: a stopped host fires no alert on its neighbors, and hides no blocked port
    interval: 1m
    input_series:
      - series: 'up{instance="stopped", job="weave"}'
        values: "0x5"
      - series: 'weave_problems{instance="neighbor", job="weave", kind="path"}'
        values: "0x5"
      - series: 'weave_peer_path{instance="neighbor", job="weave", nickname="host3", path="unknown"}'
        values: "1x5"
      - series: 'weave_problems{instance="no-udp", job="weave", kind="path"}'
        values: "1x5"
      - series: 'weave_peer_path{instance="no-udp", job="weave", nickname="host3", path="unknown"}'
        values: "1x5"
    promql_expr_test:
      - expr: count by (instance, alertname) (ALERTS)
        eval_time: 5m
        exp_samples:
          - { labels: '{instance="stopped", alertname="WeaveDown"}', value: 1 }
          - { labels: '{instance="no-udp", alertname="WeavePeerWithoutPath"}', value: 1 }

  - name: a lost standby fires an alert, and its restart does not
    interval: 1m
    input_series:
      - series: 'weave_problems_by_code{instance="lost", code="route_standby_lost"}'
        values: "1x10"
      - series: 'weave_problems_by_code{instance="restarted", code="route_standby_lost"}'
        values: "1x1 0x9"
    promql_expr_test:
      - expr: count by (instance, alertname) (count_over_time(ALERTS{alertstate="firing"}[10m]))
        eval_time: 10m
        exp_samples:
          - { labels: '{instance="lost", alertname="WeaveRouteStandbyLost"}', value: 1 }
