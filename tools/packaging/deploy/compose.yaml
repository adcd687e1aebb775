# Three members with one command line. Build the image (see Dockerfile), and then, in this folder:
#
#     (umask 077 && docker run --rm dust:local key > cluster.key)
#     docker compose up -d --wait
#     docker compose exec dust1 dust members /data/app.db
#
# See "Deploying" in docs/operations.md.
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
    file: ./cluster.key

volumes:
  data1:
  data2:
  data3:
