# Alert rules for the metrics of weaved. A rule that reads ALERTS has to follow the alert to which it yields.
groups:
  - name: weave
    rules:
      - alert: WeaveDown
        expr: up{job="weave"} == 0
        for: 2m
        annotations:
          summary: "weaved on {{ $labels.instance }} does not respond"
          runbook: /usr/share/doc/weave/docs/alerts.md#weavedown
      - alert: WeaveProblem
        # WeavePeerWithoutPath reports the kind "path", and names the peer. A host without peers lacks voters too.
        expr: |
          weave_problems > 0
          unless (weave_problems{kind="path"} and on (job, instance) weave_peer_path{path="unknown"} == 1)
          unless (weave_problems{kind="address_voters"} and on (job, instance) weave_problems{kind="peers"} > 0)
        for: 1m
        annotations:
          summary: "{{ $labels.instance }}: problem {{ $labels.kind }}; weavectl status shows cause and solution"
          runbook: /usr/share/doc/weave/docs/alerts.md#weaveproblem
      - alert: WeavePeerWithoutPath
        # A disconnected peer has no path either, but causes no problem "path". It counts unless WeaveDown or the
        # problem "peers" explains it.
        expr: |
          weave_peer_path{path="unknown"} == 1
          unless on (job, instance) (
            weave_problems{kind="path"} == 0 and on (job) up{job="weave"} == 0
            or weave_problems{kind="peers"} > 0
          )
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} has no path to {{ $labels.nickname }}; are UDP 6783 and 6784 open?"
          runbook: /usr/share/doc/weave/docs/alerts.md#weavepeerwithoutpath
      - alert: WeaveConnectionsFlap
        expr: rate(weave_connection_terminations_total[10m]) > 0.01
        for: 10m
        annotations:
          summary: "{{ $labels.instance }} repeatedly loses connections"
          runbook: /usr/share/doc/weave/docs/alerts.md#weaveconnectionsflap
      - alert: WeaveWrongPassword
        # A host that is locked out has WeaveProblem. Equal ranges keep this alert from firing after the cure.
        expr: |
          increase(weave_handshake_failures_total{reason="wrong_password"}[10m]) > 0
          unless on (job, instance) max_over_time(weave_problems{kind="peers"}[10m]) > 0
        annotations:
          summary: "{{ $labels.instance }}: a host used a different password"
          runbook: /usr/share/doc/weave/docs/alerts.md#weavewrongpassword
      - alert: WeaveAddressesUnreachable
        expr: weave_ipam_unreachable_ratio > 0.25
        for: 1h
        annotations:
          summary: "unreachable hosts own a quarter of all addresses; connect them, or weavectl rmpeer"
          runbook: /usr/share/doc/weave/docs/alerts.md#weaveaddressesunreachable
      - alert: WeaveAddressesLow
        expr: weave_ipam_free_ratio < 0.1
        for: 10m
        annotations:
          summary: "less than a tenth of all addresses is free; detach containers, or widen --ipalloc-range"
          runbook: /usr/share/doc/weave/docs/alerts.md#weaveaddresseslow
      - alert: WeaveKernelShareLow
        # A low share alone is normal with a password, with --fastdp=off, and on a bridge that relays. So a neighbor
        # must have left fastdp, and not for encryption.
        expr: |
          avg_over_time(weave_kernel_share_ratio[5m]) < 0.9
          and on (job, instance) (
            weave_peer_path{path="sleeve"} == 1
            and ignoring (path) max_over_time(weave_peer_path{path="fastdp"}[6h]) == 1
          )
          and on (job, instance) weave_connections{state="established", type="sleeve", encryption=""} > 0
          unless on (job, instance) ALERTS{alertname="WeaveProblem", alertstate="firing", kind="kernel_path"}
        for: 15m
        annotations:
          summary: "{{ $labels.instance }}: traffic fell back to the sleeve; is UDP 6784 open?"
          runbook: /usr/share/doc/weave/docs/alerts.md#weavekernelsharelow
      - alert: WeavePeersRelayed
        # The other causes are normal, chosen by the operator, or reported as the problem "table_full".
        expr: |
          sum without (cause) (weave_relayed_peers{cause=~"unreachable|no_path|symmetric_nat"}) > 0
          unless on (job, instance) ALERTS{alertname="WeavePeerWithoutPath", alertstate="firing"}
        for: 15m
        annotations:
          summary: "{{ $labels.instance }} cannot make direct paths; weavectl status peers shows the cause"
          runbook: /usr/share/doc/weave/docs/alerts.md#weavepeersrelayed
      - alert: WeaveRouteStandbyLost
        expr: weave_problems_by_code{code="route_standby_lost"} > 0
        for: 5m
        annotations:
          summary: "a route of {{ $labels.instance }} would not survive its active router; see weavectl route ls"
          runbook: /usr/share/doc/weave/docs/alerts.md#weaveroutestandbylost
      - alert: WeaveUpcallsLost
        expr: |
          rate(weave_datapath_lost_total[5m]) > 1
          unless on (job, instance) ALERTS{alertname="WeaveProblem", alertstate="firing", kind=~"switch|table_full"}
        for: 10m
        annotations:
          summary: "{{ $labels.instance }} loses packets that match no flow; look for a scan or a loop"
          runbook: /usr/share/doc/weave/docs/alerts.md#weaveupcallslost
      - alert: WeaveForgedFrames
        expr: rate(weave_policy_forged_frames_total[5m]) > 0.1
        for: 10m
        annotations:
          summary: "{{ $labels.instance }} drops frames with a foreign source; weavectl events shows the sender"
          runbook: /usr/share/doc/weave/docs/alerts.md#weaveforgedframes
