#!/usr/bin/env bash
# Tries a built-in stack with Apache's binary release, on a demo of three hosts: test.sh kafka|hdfs|yarn TARBALL
# It needs `hearsay` in PATH, Java, about 4 GB of memory, and the stack's default ports on loopback.
set -euo pipefail
if [ $# != 2 ] || [[ ! $1 =~ ^(kafka|hdfs|yarn)$ ]] || [ ! -f "$2" ]; then
    echo "usage: $0 kafka|hdfs|yarn TARBALL" >&2
    exit 2
fi
stack=$1 tarball=$(realpath "$2") work=$(mktemp -d)
export HEARSAY_LOGIN=$work/login.toml
trap 'hearsay demo down || true; rm -rf "$work"' EXIT
mkdir "$work/client"
tar -xf "$tarball" -C "$work/client" --strip-components 1
hearsay demo up 3

add() { hearsay service add "$1" --stack "$1" --package "$tarball" --on all --set heap=256m --ready 5m "${@:2}"; }
dfs() { "$work/client/bin/hdfs" --config "$work/settings" dfs "$@"; }
JAVA_HOME=${JAVA_HOME:-$(dirname "$(dirname "$(readlink -f "$(command -v java)")")")}
export JAVA_HOME

# The brokers come after three controllers at the same address, so the first one has the offset 3.
case $stack in
kafka)
    add kafka
    echo written | "$work/client/bin/kafka-console-producer.sh" --bootstrap-server 127.0.0.1:9095 --topic test --sync
    ;;
hdfs | yarn)
    add hdfs
    hearsay service client hdfs --into "$work/settings"
    echo written | dfs -put - /test
    [ "$stack" = hdfs ] || add yarn --use hdfs
    ;;
esac

hearsay service set "$stack" heap=300m --ready 5m
if hearsay service set "$stack" heap=wrong; then
    echo 'FAILED: a bad setting was accepted' >&2
    exit 1
fi
hearsay service status "$stack"

if [ "$stack" = kafka ]; then
    found=$("$work/client/bin/kafka-console-consumer.sh" --bootstrap-server 127.0.0.1:9095 --topic test \
        --from-beginning --max-messages 1 --timeout-ms 60000)
else
    found=$(dfs -cat /test)
fi
[ "$found" = written ] || { echo "FAILED: read '$found'" >&2; exit 1; }
echo "$stack passed"
