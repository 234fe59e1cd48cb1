# A server and three hosts. `packaging/setup.sh compose` builds the images, starts this file and enrols the hosts.

x-host: &host
  image: ${HEARSAY_PROJECT:-hearsay-control}-host
  init: true
  restart: unless-stopped
  # The API is not encrypted inside this network, so hosts must not capture its traffic.
  cap_drop: [NET_RAW]

services:
  server:
    image: ${HEARSAY_PROJECT:-hearsay-control}-server
    container_name: ${HEARSAY_PROJECT:-hearsay-control}-server
    restart: unless-stopped
    cap_drop: [ALL]
    labels:
      hearsay.port: "${HEARSAY_PORT:-7480}"
      hearsay.subnet: "${HEARSAY_SUBNET:-10.79.0}"
    environment:
      HEARSAY_HTTP: 0.0.0.0:7480
      HEARSAY_PLAIN_HTTP: "true"
      # Join tokens hold this address, so it is fixed.
      HEARSAY_LISTEN: ${HEARSAY_SUBNET:-10.79.0}.10:7481
    ports: ["127.0.0.1:${HEARSAY_PORT:-7480}:7480"]
    volumes: ["server:/var/lib/hearsay"]
    networks:
      control:
        ipv4_address: ${HEARSAY_SUBNET:-10.79.0}.10
  h1:
    <<: *host
    container_name: ${HEARSAY_PROJECT:-hearsay-control}-h1
    hostname: h1
    volumes: ["h1:/var/lib/hearsay"]
    networks:
      control:
        ipv4_address: ${HEARSAY_SUBNET:-10.79.0}.11
  h2:
    <<: *host
    container_name: ${HEARSAY_PROJECT:-hearsay-control}-h2
    hostname: h2
    volumes: ["h2:/var/lib/hearsay"]
    networks:
      control:
        ipv4_address: ${HEARSAY_SUBNET:-10.79.0}.12
  h3:
    <<: *host
    container_name: ${HEARSAY_PROJECT:-hearsay-control}-h3
    hostname: h3
    volumes: ["h3:/var/lib/hearsay"]
    networks:
      control:
        ipv4_address: ${HEARSAY_SUBNET:-10.79.0}.13

volumes:
  server:
  h1:
  h2:
  h3:

networks:
  control:
    ipam:
      config:
        - subnet: ${HEARSAY_SUBNET:-10.79.0}.0/24
