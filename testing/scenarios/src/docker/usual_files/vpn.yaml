# A VPN server: fixed addresses of both versions, a subnet inside the range, forwarding, and a published UDP port.
x-service: &service
  image: busybox
  command: sleep 1000000
  stop_grace_period: 0s
services:
  gateway:
    <<: *service
    container_name: gateway
    cap_add: [NET_ADMIN]
    sysctls:
      net.ipv4.ip_forward: 1
      net.ipv6.conf.all.forwarding: 1
    ports: ["51820:51820/udp"]
    networks:
      tunnel: { ipv4_address: 10.42.7.7, ipv6_address: "fd51:820::7" }
  portal:
    <<: *service
    networks: [tunnel]
networks:
  tunnel:
    driver: weave
    enable_ipv6: true
    ipam:
      driver: default
      config:
        - subnet: 10.42.7.0/24
        - subnet: fd51:820::/64
