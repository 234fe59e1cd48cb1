#!/bin/bash
# Hands over the last checkpoint, as the storage of a namenode that has lost its own.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh"

checkpoint=$HEARSAY_STORAGE/checkpoint/current
copy=$HEARSAY_RESCUE/name/current
[ -s "$checkpoint/VERSION" ] || fail 'the secondary namenode has made no checkpoint'

# Files with these names are still being written.
mkdir -p "$copy"
find "$checkpoint" -maxdepth 1 -type f ! -name '*.ckpt*' ! -name '*tmp*' -exec cp -p -t "$copy" {} +

# An image has the number of its last edit in its name, and is whole once it has a checksum.
image=$(find "$copy" -name 'fsimage_*.md5' | sort | tail -n 1)
image=${image%.md5}
[ -f "$image" ] || fail 'the secondary namenode has made no checkpoint'

read -r checksum _ <"$image.md5" || true
[ "$(md5sum <"$image")" = "$checksum  -" ] || fail "the checkpoint $checkpoint/${image##*/} is damaged"

made=$(stat -c %Y "$image")
echo "the checkpoint of $(date -u -d "@$made" '+%F %R UTC'), which is $((($(date +%s) - made) / 60)) minutes old"
