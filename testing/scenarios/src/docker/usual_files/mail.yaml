# A mail suite: its own resolver at the top of a fixed subnet, IPv6, a name for the bridge, and an internal network.
x-service: &service
  image: busybox
  command: sleep 1000000
  stop_grace_period: 0s
services:
  resolver:
    <<: *service
    networks:
      mail: { ipv4_address: 172.22.1.254 }
  store:
    <<: *service
    hostname: mailbox
    networks:
      mail: { ipv4_address: 172.22.1.250, aliases: [imap] }
  relay:
    <<: *service
    dns: [172.22.1.254]
    networks: [mail, filters]
  scanner:
    <<: *service
    networks: [filters]
networks:
  mail:
    driver: weave
    driver_opts:
      com.docker.network.bridge.name: br-mail
    enable_ipv6: true
    ipam:
      driver: default
      config:
        - subnet: 172.22.1.0/24
        - subnet: fd25:143:993::/64
  filters:
    driver: weave
    internal: true
