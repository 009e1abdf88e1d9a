# Checks what the API server allows a pod of the DaemonSet.
#
# variables: POD (the one on node1), API (address of the API server)
token=$(kubectl --namespace kube-system create token weave-net --bound-object-kind Pod --bound-object-name "${POD#pod/}")
sed -f - kubeconfig >kubeconfig-of-pod <<END
s/token: "[^"]*"/token: "$token"/
END
as_pod() { kubectl --kubeconfig kubeconfig-of-pod "$@"; }
# kubectl would first read the status, which the role does not allow.
patch_status() {
    echo "Authorization: Bearer $token" | curl --silent --fail-with-body --cacert ca.crt --request PATCH --header @- \
        --header 'Content-Type: application/merge-patch+json' --data "$2" \
        "https://$API:6443/api/v1/nodes/$1/status?dryRun=All"
}

condition='{"status": {"conditions": [{"type": "WeaveMoved", "status": "True"}]}}'
patch_status node1 "$condition"
patch_status node2 "$condition" 2>&1 | grep 'only its own Node'
patch_status node1 '{"status": {"addresses": []}}' 2>&1 | grep 'neither the addresses'
patch_status node1 '{"metadata": {"labels": {"team": "net"}}}' 2>&1 | grep 'nor the labels'

as_pod --namespace kube-system get configmap kube-proxy
as_pod --namespace default get configmap kube-proxy 2>&1 | grep forbidden
as_pod --namespace kube-system create configmap other --dry-run=server 2>&1 | grep forbidden
