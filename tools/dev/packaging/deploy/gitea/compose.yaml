# Gitea on three members, at http://localhost:3000. One member runs Gitea, and another takes over if it fails. Requests
# wait meanwhile. Build dust's image (see ../Dockerfile), and then, in this folder:
#
#     docker compose build
#     mkdir -m 700 secrets
#     docker run --rm dust key > secrets/cluster.key
#     for name in SECRET_KEY INTERNAL_TOKEN JWT_SECRET; do
#         docker run --rm --entrypoint gitea dust-gitea:local generate secret $name > secrets/$name
#     done
#     chmod 644 secrets/*
#     docker compose up -d
#
# Each member has a proxy, on the ports 3000 to 3002 of localhost. A published port cannot move, so to rehearse the loss of
# a proxy, use the floating address: http://10.213.0.250:3000. A Linux host can reach it, unless Docker is rootless.
#
# The first user to register becomes the administrator. The variables GITEA_IMAGE and HAPROXY_IMAGE choose other images.
# See docs/containers.md.
x-cluster: &cluster
  DUST_BIND: 0.0.0.0:4001
  DUST_JOIN: gitea1:4001,gitea2:4001,gitea3:4001
  DUST_BOOTSTRAP_EXPECT: "3"
  DUST_KEYFILE: /run/secrets/cluster_key

x-member: &member
  image: dust-gitea:local
  pull_policy: never
  secrets: [cluster_key, SECRET_KEY, INTERNAL_TOKEN, JWT_SECRET]
  healthcheck:
    test: [CMD, dust, ready, /data]
    interval: 5s
    timeout: 3s
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: [no-new-privileges]
  stop_grace_period: 30s
  restart: unless-stopped

x-proxy: &proxy
  image: dust-proxy:local
  pull_policy: never
  volumes: ["./haproxy.cfg:/etc/haproxy.cfg:ro", "./keepalived.conf:/etc/keepalived/keepalived.conf:ro"]
  read_only: true
  tmpfs: [/run]
  cap_drop: [ALL]
  cap_add: [NET_ADMIN, NET_RAW, SETGID, SETUID]
  security_opt: [no-new-privileges]
  restart: unless-stopped

services:
  gitea1:
    <<: *member
    build:
      context: .
      args:
        GITEA_IMAGE: ${GITEA_IMAGE:-gitea/gitea:1.25-rootless}
    environment:
      <<: *cluster
      DUST_ADVERTISE: gitea1:4001
    volumes: ["data1:/data"]
  gitea2:
    <<: *member
    environment:
      <<: *cluster
      DUST_ADVERTISE: gitea2:4001
    volumes: ["data2:/data"]
  gitea3:
    <<: *member
    environment:
      <<: *cluster
      DUST_ADVERTISE: gitea3:4001
    volumes: ["data3:/data"]
  proxy1:
    <<: *proxy
    build:
      context: .
      dockerfile: proxy.Dockerfile
      args:
        HAPROXY_IMAGE: ${HAPROXY_IMAGE:-haproxy:lts}
    environment: {PROXY: proxy1}
    ports: ["127.0.0.1:3000:3000"]
  proxy2:
    <<: *proxy
    environment: {PROXY: proxy2}
    ports: ["127.0.0.1:3001:3000"]
  proxy3:
    <<: *proxy
    environment: {PROXY: proxy3}
    ports: ["127.0.0.1:3002:3000"]

networks:
  default:
    ipam:
      config:
        - subnet: 10.213.0.0/24

secrets:
  cluster_key:
    file: ./secrets/cluster.key
  SECRET_KEY:
    file: ./secrets/SECRET_KEY
  INTERNAL_TOKEN:
    file: ./secrets/INTERNAL_TOKEN
  JWT_SECRET:
    file: ./secrets/JWT_SECRET

volumes:
  data1:
  data2:
  data3:
