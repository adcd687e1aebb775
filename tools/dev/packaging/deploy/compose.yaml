# Three members with one command line. Build the image (see Dockerfile), and then, in this folder:
#
#     mkdir -m 700 secrets
#     docker run --rm dust:local key > secrets/cluster.key
#     chmod 644 secrets/*
#     docker compose up -d --wait
#     docker compose exec dust1 dust members /data/app.db
#
# The containers' user has to read the key, so its folder keeps it private. See docs/containers.md.
x-member: &member
  image: dust:local
  pull_policy: never
  command:
    - serve
    - /data/app.db
    - --bind=0.0.0.0:4001
    - --join=dust1:4001,dust2:4001,dust3:4001
    - --bootstrap-expect=3
    - --keyfile=/run/secrets/cluster_key
  secrets: [cluster_key]
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges]
  restart: unless-stopped

services:
  dust1:
    <<: *member
    environment:
      DUST_ADVERTISE: dust1:4001
    volumes: ["data1:/data"]
  dust2:
    <<: *member
    environment:
      DUST_ADVERTISE: dust2:4001
    volumes: ["data2:/data"]
  dust3:
    <<: *member
    environment:
      DUST_ADVERTISE: dust3:4001
    volumes: ["data3:/data"]

secrets:
  cluster_key:
    file: ./secrets/cluster.key

volumes:
  data1:
  data2:
  data3:
