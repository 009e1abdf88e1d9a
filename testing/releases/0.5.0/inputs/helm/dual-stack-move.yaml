# wanted: 10.244.0.0/16,fd00:244::/56
ipv6Prefix: fd00:77::/96
move: {from: "10.244.0.0/16,fd00:244::/56"}
admissionPolicy: false
