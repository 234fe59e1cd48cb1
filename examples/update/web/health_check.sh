#!/bin/sh
# Succeeds if this release serves requests. It runs often, changes nothing, and has ten seconds.
set -eu

# The version counts too: an old daemon that was never stopped would respond as well.
response=$(./webctl get)
case $response in
    "200 web $(cat VERSION) "*) ;;
    *)
        # The last line becomes the reason that the operator sees.
        echo "web responds: $response" >&2
        exit 1
        ;;
esac
