# Three nodes that join each other without a master. Their logs show which members they see.
#
# As root, in the checkout, build the image. The same steps with gossip-master and Dockerfile.master build the master's.
#
#   cargo build --release
#   mkdir -p /tmp/image/root && cp target/release/hearsay-node /tmp/image/root/
#   ldd target/release/hearsay-node | grep -o '/[^ ]*' | xargs cp --dereference --parents -t /tmp/image/root
#   docker build -f docker/Dockerfile.node -t hearsay-node:hand /tmp/image
#
# Create the network. It needs a parent, because many kernels lack the interface of type `dummy` that the engine would
# create otherwise. With an address at hsh1, such as 10.78.255.252/16, the host can reach the containers.
#
#   ip link add hsh0 type veth peer name hsh1 && ip link set hsh0 up && ip link set hsh1 up
#   docker network create -d macvlan --subnet 10.78.0.0/16 --gateway 10.78.255.254 -o parent=hsh0 hearsay-hand
#
# Make a key, and start the nodes. `docker compose … kill two` then crashes a node, and `start two` brings it back.
#
#   export HEARSAY_KEYRING=$PWD/hand.keys
#   echo "1 $(openssl rand -hex 32)" | install -m 600 -o 65534 /dev/stdin "$HEARSAY_KEYRING"
#   docker compose -f docker/compose.yml up
#
# Clean up:
#
#   docker compose -f docker/compose.yml down
#   rm "$HEARSAY_KEYRING"; docker network rm hearsay-hand; ip link del hsh0; docker image rm hearsay-node:hand
version: "2.4"

x-node: &node
  image: hearsay-node:hand
  labels:
    hearsay: "1"
  user: "65534:65534"
  cap_drop: [ALL]
  security_opt: [no-new-privileges]
  read_only: true
  volumes: ["${HEARSAY_KEYRING:?name the key file}:/keys:ro"]

services:
  one:
    <<: *node
    command: ["--name", "one", "--keyring=/keys", "--bind", "10.78.0.1:7400"]
    networks:
      gossip:
        ipv4_address: 10.78.0.1
  two:
    <<: *node
    command: ["--name", "two", "--keyring=/keys", "--bind", "10.78.0.2:7400", "--join", "10.78.0.1:7400"]
    networks:
      gossip:
        ipv4_address: 10.78.0.2
  three:
    <<: *node
    command: ["--name", "three", "--keyring=/keys", "--bind", "10.78.0.3:7400", "--join", "10.78.0.1:7400,10.78.0.2:7400"]
    networks:
      gossip:
        ipv4_address: 10.78.0.3

networks:
  gossip:
    external: true
    name: hearsay-hand
