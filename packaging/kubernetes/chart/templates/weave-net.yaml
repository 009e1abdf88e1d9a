{{- /* helm upgrade --reuse-values keeps only the values of the earlier chart, so later ones have a fallback. */ -}}
{{- $surge := dict "type" "RollingUpdate" "rollingUpdate" (dict "maxSurge" "10%" "maxUnavailable" 0) -}}
{{- $strategy := .Values.updateStrategy | default $surge -}}
{{- $tolerations := hasKey .Values "tolerations" | ternary .Values.tolerations (list (dict "operator" "Exists")) -}}
{{- $cni := include "weave-net.cniDirectories" . | fromJson -}}
{{- $variables := dict "IPALLOC_RANGE" .Values.range "MOVE_FROM" (.Values.move).from -}}
{{- with .Values.ipv6Prefix }}{{ $_ := set $variables "WEAVE_IPV6_PREFIX" . }}{{ end -}}
{{- with .Values.routes }}{{ $_ := set $variables "KUBE_ROUTES" (toJson .) }}{{ end -}}
{{- if eq (toString .Values.cni.writeConfig) "false" }}{{ $_ := set $variables "WRITE_CNI_CONFIG" "false" }}{{ end -}}
{{- if include "weave-net.isOn" .Values.uninstall }}{{ $_ := set $variables "UNINSTALL" "true" }}{{ end -}}
{{- /* An empty variable counts as absent, so it cancels neither the range nor the password. */ -}}
{{- range $name, $value := .Values.env | default dict -}}
{{- if not (or (kindIs "invalid" $value) (eq (toString $value) "")) }}{{ $_ := set $variables $name $value }}{{ end -}}
{{- end -}}
# The pod network, which also enforces NetworkPolicy.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: weave-net
  namespace: {{ .Release.Namespace }}
  labels: {name: weave-net}
---
# The name and range of the network, and the peers that Nodes have been; the pods fill it.
apiVersion: v1
kind: ConfigMap
metadata:
  name: weave-net
  namespace: {{ .Release.Namespace }}
  labels: {name: weave-net}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weave-net
  labels: {name: weave-net}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get, list, watch]}
  - {apiGroups: [""], resources: [namespaces, pods], verbs: [list, watch]}
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get]}
  - {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [get, list, watch]}
  - {apiGroups: [""], resources: [services], verbs: [list]}
  - {apiGroups: [networking.k8s.io], resources: [servicecidrs], verbs: [list]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list]}
  - {apiGroups: [""], resources: [nodes/status], verbs: [patch]}
  - {apiGroups: [events.k8s.io], resources: [events], verbs: [create, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: weave-net
  labels: {name: weave-net}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: weave-net}
subjects:
  - {kind: ServiceAccount, name: weave-net, namespace: {{ .Release.Namespace }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: weave-net
  namespace: {{ .Release.Namespace }}
  labels: {name: weave-net}
rules:
  - {apiGroups: [""], resources: [configmaps], resourceNames: [weave-net], verbs: [get, patch]}
  # The pods create the record, so that no deployment tool owns it.
  - {apiGroups: [""], resources: [configmaps], resourceNames: [weave-net-record], verbs: [get, create, patch, delete]}
  - {apiGroups: [apps], resources: [daemonsets], resourceNames: [weave-net], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: weave-net
  namespace: {{ .Release.Namespace }}
  labels: {name: weave-net}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: weave-net}
subjects:
  - {kind: ServiceAccount, name: weave-net, namespace: {{ .Release.Namespace }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: weave-net-kube-proxy
  namespace: kube-system
  labels: {name: weave-net}
rules:
  - {apiGroups: [""], resources: [configmaps], resourceNames: [kube-proxy], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: weave-net-kube-proxy
  namespace: kube-system
  labels: {name: weave-net}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: weave-net-kube-proxy}
subjects:
  - {kind: ServiceAccount, name: weave-net, namespace: {{ .Release.Namespace }}}
{{- if and (ne (toString .Values.admissionPolicy) "false") (semverCompare ">=1.30-0" .Capabilities.KubeVersion.Version) }}
---
# A role cannot limit a pod to its own Node, and the addresses of the Nodes choose the peers.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: weave-net
  labels: {name: weave-net}
spec:
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [nodes/status], operations: [UPDATE]}
  matchConditions:
    - name: is-weave-net
      expression: request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:weave-net'
  validations:
    # Before Kubernetes 1.32, a feature gate can keep the name of the Node out of a pod's token.
    - expression: >-
        request.userInfo.?extra[?'authentication.kubernetes.io/node-name'].orValue([])
        .all(node, node == object.metadata.name)
      message: a pod of weave-net may change only its own Node
    - expression: >-
        object.status.?addresses.orValue([]) == oldObject.status.?addresses.orValue([]) &&
        object.metadata.?labels.orValue({}) == oldObject.metadata.?labels.orValue({})
      message: a pod of weave-net may change neither the addresses nor the labels of a Node
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: weave-net
  labels: {name: weave-net}
spec:
  policyName: weave-net
  validationActions: [Deny]
{{- end }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: weave-net
  namespace: {{ .Release.Namespace }}
  labels: {name: weave-net}
  {{- with .Values.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  selector:
    matchLabels: {name: weave-net}
  # With maxSurge, the new pod of a node starts beside the old one, and takes over from it.
  updateStrategy: {{ toJson (eq $strategy.type "OnDelete" | ternary (pick $strategy "type") $strategy) }}
  template:
    metadata:
      labels: {{ toJson (merge (dict "name" "weave-net") (.Values.podLabels | default dict)) }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      serviceAccountName: weave-net
      priorityClassName: {{ .Values.priorityClassName | default "system-node-critical" | quote }}
      hostNetwork: true
      hostPID: {{ include "weave-net.isOn" .Values.hostPID | default "false" }}
      # A Service named weave would set WEAVE_PORT.
      enableServiceLinks: false
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson $tolerations }}
      {{- with .Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{ toJson . }}
      {{- end }}
      containers:
        - name: weave
          image: {{ printf "%s:%s" .Values.image.repository (toString (.Values.image.tag | default .Chart.AppVersion)) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          env:
            - name: HOSTNAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: MEMORY_LIMIT_MIB
              valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: 1Mi}}
            {{- if not (hasKey $variables "WEAVE_PASSWORD") }}
            - name: WEAVE_PASSWORD
              valueFrom:
                {{- $secret := toString .Values.password.secret }}
                {{- $key := toString .Values.password.key }}
                {{- /* A typing error in a name must not start an unencrypted cluster. */}}
                {{- $required := or .Values.password.required (ne $secret "weave-passwd") (ne $key "weave-passwd") }}
                secretKeyRef: {name: {{ quote $secret }}, key: {{ quote $key }}, optional: {{ not $required }}}
            {{- end }}
            {{- range $name, $value := $variables }}
            {{- if not (or (kindIs "invalid" $value) (eq (toString $value) "")) }}
            - name: {{ quote $name }}
              value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
            {{- end }}
            {{- end }}
          readinessProbe:
            exec: {command: [weave-kube, ready]}
            periodSeconds: 5
            # An update waits for a second success. It can stall with minReadySeconds: with maxSurge, the controller
            # does not wake again for a pod that becomes ready while the timer of another pod runs.
            successThreshold: 2
            timeoutSeconds: 10
          livenessProbe:
            exec: {command: [weave-kube, alive]}
            initialDelaySeconds: 30
            periodSeconds: 20
            timeoutSeconds: 10
          resources: {{ include "weave-net.resources" . }}
          securityContext:
            readOnlyRootFilesystem: true
            {{- if include "weave-net.isOn" .Values.privileged }}
            privileged: true
            {{- else }}
            capabilities:
              drop: [ALL]
              # SYS_ADMIN enters the namespaces of pods, NET_BROADCAST sees changes there, and DAC_OVERRIDE writes to
              # directories of plugins that another user owns.
              add: [NET_ADMIN, NET_RAW, NET_BROADCAST, SYS_ADMIN, DAC_OVERRIDE{{ if include "weave-net.isOn" .Values.hostPID }}, SYS_PTRACE{{ end }}]
            # The usual profiles forbid changes of sysctls and of the node's files.
            appArmorProfile: {type: Unconfined}
            seLinuxOptions: {type: spc_t}
            {{- end }}
          volumeMounts:
            - {name: state, mountPath: /var/lib/weave}
            - {name: sockets, mountPath: /run/weave}
            - {name: netns, mountPath: /run/netns, mountPropagation: HostToContainer}
            - {name: cni-bin, mountPath: /host/opt/cni/bin}
            - {name: cni-conf, mountPath: /host/etc/cni/net.d}
            - {name: udev-rules, mountPath: /host/run/udev/rules.d}
            - {name: secret, mountPath: /etc/weave-secret, readOnly: true}
            - {name: machine-id, mountPath: /etc/machine-id, readOnly: true}
            - {name: xtables-lock, mountPath: /run/xtables.lock}
            - {name: tun, mountPath: /dev/net/tun}
      volumes:
        - {name: state, hostPath: {path: /var/lib/weave, type: DirectoryOrCreate}}
        - {name: sockets, hostPath: {path: /run/weave, type: DirectoryOrCreate}}
        - {name: netns, hostPath: {path: /run/netns, type: DirectoryOrCreate}}
        - {name: cni-bin, hostPath: {path: {{ quote $cni.binDir }}, type: DirectoryOrCreate}}
        - {name: cni-conf, hostPath: {path: {{ quote $cni.confDir }}, type: DirectoryOrCreate}}
        - {name: udev-rules, hostPath: {path: /run/udev/rules.d, type: DirectoryOrCreate}}
        # Shows a Secret that lacks its key, or that comes after the pod.
        - {name: secret, secret: {secretName: {{ quote .Values.password.secret }}, optional: true, defaultMode: 256}}
        - {name: machine-id, hostPath: {path: /etc/machine-id, type: FileOrCreate}}
        - {name: xtables-lock, hostPath: {path: /run/xtables.lock, type: FileOrCreate}}
        - {name: tun, hostPath: {path: /dev/net/tun, type: CharDevice}}
