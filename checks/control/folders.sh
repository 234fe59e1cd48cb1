#!/usr/bin/env bash
# `put` and `get` copy Debian's /etc/nginx as rsync does, also when they exclude and delete.
# programs: hearsay
# needs: apt:rsync
# minutes: 1
program=$(realpath "$1")
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"
# shellcheck source=checks/lib/demo.sh
. "$repository/checks/lib/demo.sh"
use_program "$program"
umask 022

listing() { (cd "$1" && find . -printf '%p %y %m %l\n' | sort); }
same() {
    diff <(listing "$1") <(listing "$2") || fail "$1 and $2 have other entries"
    diff -r --no-dereference "$1" "$2" || fail "$1 and $2 have other contents"
}

unpack "$work/package" nginx-common
nginx=$work/package/etc/nginx
# The package's scripts make such links.
ln -s /etc/nginx/sites-available/default "$nginx/sites-enabled/default"
ln -s /usr/share/nginx/modules-available/mod-stream.conf "$nginx/modules-enabled/50-mod-stream.conf"
hearsay demo up 2
cd "$work" || exit

step 'there and back'
! hearsay put "$nginx" "$work/host/etc/nginx" --parents --on h1 || fail 'an absolute link needs no option'
hearsay put "$nginx" "$work/host/etc/nginx" --parents --outside-links --on all
same "$nginx" host/etc/nginx
for _ in first second; do
    hearsay get -r "$work/host/etc/nginx" got --outside-links --on all
    same "$nginx" got/h1/nginx
    same "$nginx" got/h2/nginx
done
hearsay put got/h1/nginx "$work/host/etc/nginx" --outside-links --delete --on h1 | grep -x 'h1  unchanged'

step 'excluding and deleting'
cp -a "$nginx" old
mkdir -p old/ssl/private old/conf.d/ssl old/cache/a/b
touch old/ssl/private/site.key old/ssl/site.pem old/conf.d/{ssl/a.conf,b.conf,.c.key,cache} old/cache/a/b/c
echo '# changed' | tee -a old/nginx.conf old/snippets/snakeoil.conf >/dev/null
ln -s "$nginx" old/sites-enabled/folder
for pattern in none '*.key' /ssl ssl cache/ 'snippets/*.conf' 'sites-*' '/cache/**/c' 'koi-[uw]??'; do
    rm -rf ours theirs got fetched
    cp -a old ours
    cp -a old theirs
    flags=("$nginx" "$work/ours" --outside-links --delete --exclude "$pattern" --on h1)
    ! hearsay put "${flags[@]}" --check false >/dev/null 2>&1 || fail 'the check was ignored'
    same old ours
    hearsay put "${flags[@]}" --quiet
    rsync -rlc --delete --exclude "$pattern" "$nginx/" theirs/ >/dev/null
    same theirs ours
    hearsay get -r "$work/old" got --outside-links --exclude "$pattern" --on h1
    rsync -rl --exclude "$pattern" old/ fetched/
    same fetched got/h1/old
done

step 'patterns'
for pattern in '*_params' '*/*.conf' 'koi-[!w]*'; do
    rm -rf got fetched
    mkdir fetched
    hearsay get --glob "$nginx/$pattern" got --on h1
    # shellcheck disable=SC2086
    (cd "$nginx" && for file in $pattern; do [ ! -e "$file" ] || cp --parents "$file" "$work/fetched"; done)
    same fetched got/h1
done
