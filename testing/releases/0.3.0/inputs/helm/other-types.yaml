# wanted: hostPID: true
# wanted: privileged: true
hostPID: "TRUE"
privileged: "1"
password: {key: 2024}
env: []
imagePullSecrets: ""
