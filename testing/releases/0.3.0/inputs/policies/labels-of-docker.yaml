apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: db
spec:
  podSelector:
    matchLabels:
      image: nginx:1.25
      com.docker.compose.project.working_dir: /srv/shop
      org.opencontainers.image.source: https://shop.example/app
      Team Name: db server
      digest: 0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
