#!/bin/sh
# Packs a release of the service `web`: pack.sh VERSION FILE [BAD_HOST]
# On BAD_HOST it starts, but fails its health check. The same arguments give the same bytes.
set -eu
if [ $# -lt 2 ] || [ $# -gt 3 ] || [ -z "$1" ]; then
    echo 'usage: pack.sh VERSION FILE [BAD_HOST]' >&2
    exit 2
fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cp -R "$(dirname "$0")/web" "$work/web"
printf '%s\n' "$1" >"$work/web/VERSION"
printf '%s\n' "${3:-}" >"$work/web/BAD_HOST"
chmod -R u=rwX,go=rX "$work/web"
# The hooks must be at the top of the archive, hence -C.
tar --sort=name --mtime=2020-01-01T00:00Z --owner=0 --group=0 --numeric-owner -cf "$work/web.tar" -C "$work/web" .
gzip -n <"$work/web.tar" >"$2"
