# Creates the keys of the cluster and the images of its nodes in the current directory.
#
# variables: API (address of the API server), PACKAGING, PROGRAMS, PROFILE, API_SERVICE
certificate() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 "$@" 2>/dev/null; }
server() { certificate -subj /CN=kubernetes -addext "subjectAltName=IP:$API,IP:$API_SERVICE" -keyout api.key "$@"; }
if [ "$PROFILE" = K3s ]; then
    server -out api.crt
    cp api.crt ca.crt
else
    certificate -subj /CN=lab -keyout ca.key -out ca.crt
    server -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -out api.crt
fi
openssl ecparam -name prime256v1 -genkey -noout -out accounts.key
token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" >tokens.csv
cat >kubeconfig <<END
apiVersion: v1
kind: Config
current-context: lab
contexts: [{name: lab, context: {cluster: lab, user: admin}}]
clusters: [{name: lab, cluster: {server: "https://$API:6443", certificate-authority: $PWD/ca.crt}}]
users: [{name: admin, user: {token: "$token"}}]
END

mkdir -p images root/bin root/tmp
cp "$(command -v busybox)" root/bin/
chroot root /bin/busybox --install -s /bin
pack busybox:lab '["sleep", "2147483647"]'

if [ -n "${WEAVE_KUBE_IMAGE:-}" ]; then
    cp "$WEAVE_KUBE_IMAGE" images/
else
    pack_weave_kube "$(sed -n 's/^appVersion: //p' "$PACKAGING/chart/Chart.yaml")" "$PROGRAMS"
fi
