# A three-node cluster on one host, with a volume per node. Use three hosts in production,
# because a single host is a single point of failure.
#
#   export HOLDFAST_CLUSTER_SECRET=$(openssl rand -hex 24)
#   export HOLDFAST_REQUIREPASS=...        # password for the data port
#   docker compose -f deploy/compose.yaml up -d
#
# Applications on the "holdfast" network use the Sentinel addresses n1:26379, n2:26379 and
# n3:26379 with the master name "mymaster". The nodes have static IP addresses, because some
# clients reject a master whose address differs from the one that Sentinel reported. Each node
# finds its ID in HOLDFAST_PEERS by its address.
name: holdfast

x-node: &node
  image: ${HOLDFAST_IMAGE:-holdfast:latest}
  build:
    context: ..
    target: release
  restart: unless-stopped
  stop_grace_period: 15s
  ulimits:
    nofile: 65536
  environment:
    HOLDFAST_PEERS: n1=172.30.63.11:16379,n2=172.30.63.12:16379,n3=172.30.63.13:16379
    HOLDFAST_CLUSTER_SECRET: ${HOLDFAST_CLUSTER_SECRET:?generate one with "openssl rand -hex 24"}
    HOLDFAST_REQUIREPASS: ${HOLDFAST_REQUIREPASS:?set a password for the data port}
    HOLDFAST_SENTINEL_REQUIREPASS: ${HOLDFAST_SENTINEL_REQUIREPASS:-}
    HOLDFAST_METRICS_REQUIREPASS: ${HOLDFAST_METRICS_REQUIREPASS:-}

services:
  n1:
    <<: *node
    volumes: ["n1:/data"]
    networks:
      holdfast: {ipv4_address: 172.30.63.11}
  n2:
    <<: *node
    volumes: ["n2:/data"]
    networks:
      holdfast: {ipv4_address: 172.30.63.12}
  n3:
    <<: *node
    volumes: ["n3:/data"]
    networks:
      holdfast: {ipv4_address: 172.30.63.13}

networks:
  holdfast:
    ipam:
      config: [{subnet: 172.30.63.0/24}]

volumes: {n1: {}, n2: {}, n3: {}}
