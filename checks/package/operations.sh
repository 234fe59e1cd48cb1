#!/usr/bin/env bash
# The book's commands for agents and their keys as they stand, on three hosts with systemd, and the image.
# programs: hearsay
# needs: docker
# minutes: 4
program=$(realpath "$1")
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"
# shellcheck source=checks/lib/hosts.sh
. "$repository/checks/lib/hosts.sh"
remove_image() { docker rm -f "$name-image"; docker image rm -f "$name-image"; } >/dev/null 2>&1
at_exit remove_image
cd "$work"
ln -s "$repository/packaging" .
make_hosts '' h1 h2 h3
# Debian's installer puts the name of the host on loopback. Docker mounts the file, so it is rewritten in place.
for h in h1 h2 h3; do ssh $h "printf '127.0.0.1 localhost\n127.0.1.1 $h\n' >/etc/hosts"; done

# ---- the document ----

run() {
    section "$repository/$1" "$2"
    . ./section.sh
}
hearsay() { "$program" "$@"; }
# The lines of `hearsay watch` since the agent's start, with a text.
history() { ssh "$1" "timeout 1 hearsay watch --after 0 member" | grep "$2" || true; }
nobody_died() {
    for h in h1 h2 h3; do
        dead=$(history $h member.dead)
        [ -z "$dead" ] || fail "$h called a living member dead: $dead"
    done
}

run docs/library/agents.md Install
run docs/library/agents.md Join
ssh h1 hearsay members | grep -c alive | grep -qx 3
hearsay keygen 2 >>keys
run docs/library/keys.md 'Replace the key'
{ tail -n 1 keys; head -n -1 keys; } >sorted
mv sorted keys
run docs/library/keys.md 'Replace the key'
sed -i '$d' keys
run docs/library/keys.md 'Replace the key'
[ "$(wc -l <keys)" = 1 ]

printf '\n--- Change a setting\n'
for h in h1 h2 h3; do ssh $h "sed -i '1i tags = { rack = \"7\" }' /etc/hearsay/agent.toml && systemctl reload hearsay-agent"; done
# The others tell h1 within some seconds.
tagged() { ssh h1 hearsay members | grep -c 'alive  rack=7'; }
within 10 has_output 3 tagged
if ssh h1 'echo "tagz = 1" >>/etc/hearsay/agent.toml; systemctl reload hearsay-agent'; then fail 'a mistake in the settings did not fail the reload'; fi
ssh h1 'sed -i /tagz/d /etc/hearsay/agent.toml && journalctl -u hearsay-agent | grep tagz'
nobody_died

# This stands for the package of a later commit.
dpkg-deb --raw-extract hearsay_*.deb next
sed -i 's/^Version: .*/&+next/' next/DEBIAN/control
rm hearsay_*.deb
dpkg-deb --build next . >/dev/null
run docs/library/agents.md Upgrade
ssh h3 dpkg -s hearsay | grep -q '^Version: .*+next'
nobody_died

printf '\n--- Restarts of the hosts\n'
for h in h1 h2 h3; do
    docker restart "$name-$h" >/dev/null
    ssh $h 'until hearsay members --wait 3 2>/dev/null; do sleep 0.2; done'
    nobody_died
done

printf '\n--- A host is gone\n'
docker kill "$name-h3" >/dev/null
sleep 15
for h in h1 h2; do
    history $h member.dead | tee dead
    [ "$(wc -l <dead)" = 1 ] || fail "$h did not print member.dead once"
done

# The steps of docs/library/serf.md. The folder of the key file is root's, so the agent can only write the file itself.
printf "\n--- Serf's configuration\n"
unpack serf serf
old=$(serf/usr/bin/serf keygen) new=$(serf/usr/bin/serf keygen)
for h in h1 h2; do
    scp serf/usr/bin/serf $h:/usr/bin/serf
    ssh $h 'mkdir /etc/serf && install -m 640 -g hearsay /dev/stdin /etc/serf/agent.json' <<END
{"retry_join": ["h1", "h2"], "keyring_file": "/etc/serf/keys", "rpc_auth": "secret",
 "event_handlers": ["user:deploy=cat >>/var/lib/hearsay/agent/deployed", "query:user=id -un"]}
END
    echo "[\"$old\"]" | ssh $h 'umask 077; cat >/etc/serf/keys && chown hearsay /etc/serf/keys'
    printf 'serf_config = "/etc/serf"\nleave_on_terminate = true\n' | ssh $h 'cat >/etc/hearsay/agent.toml'
    ssh $h systemctl restart hearsay-agent
done
ssh h1 "hearsay members --wait 2 && export SERF_RPC_AUTH=secret &&
    serf keys -install $new && serf keys -use $new && serf keys -remove $old && serf event -coalesce=false deploy v2"
ssh h2 "timeout 10 sh -c 'until grep -sx v2 /var/lib/hearsay/agent/deployed; do sleep 0.2; done'"
ssh h2 "systemctl restart hearsay-agent && hearsay members --wait 2 && grep -F $new /etc/serf/keys"
[ "$(ssh h2 'serf query -rpc-auth=secret user' | grep -c "': hearsay")" = 2 ] || fail 'not both handlers responded'

printf '\n--- The image\n'
packaging/image.sh "$name-image"
docker run --detach --name "$name-image" --health-interval 1s "$name-image" >/dev/null
timeout 30 sh -c "until docker inspect --format '{{.State.Health.Status}}' $name-image | grep -x healthy; do sleep 0.2; done"
docker rm --force "$name-image" >/dev/null

# With seeds it needs a key, which is made as the document says.
docker run --rm "$name-image" keygen | install -m 600 -o 65534 /dev/stdin image-keys
! timeout 30 docker run --rm --name "$name-image" --network "$name" "$name-image" agent --join h1 2>refusal ||
    fail 'the agent started without a key'
grep keygen refusal
docker run --detach --name "$name-image" --network "$name" --volume "$PWD/image-keys:/keys:ro" \
    "$name-image" agent --join h1 --keyring /keys >/dev/null
await_text 'key_ids  1' docker exec "$name-image" /hearsay info
echo 'the package and the image passed'
