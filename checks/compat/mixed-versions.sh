# shellcheck shell=bash
# Checks that two versions of `hearsay` work together, and that the newer one continues from the older one's data.
# Both programs need the feature `postgres`. Uses only loopback.
#
#   checks/lib/postgres bash mixed-versions.sh OLD NEW COMMIT_OF_OLD
# shellcheck source=checks/compat/releases.sh
. "$(dirname "${BASH_SOURCE[0]}")/releases.sh"
set -E
postgres_url=${HEARSAY_TEST_DATABASE/\/\?//postgres?}
unset "${!HEARSAY_@}"

declare -A program=([old]=$(realpath "$1") [new]=$(realpath "$2")) other=([old]=new [new]=old) pids=()
release=$3
# Concurrent runs get different networks.
network=127.$((1 + $$ / 256 % 254)).$(($$ % 256))
wait_seconds=20
umask 077
cd "$work"

at_exit kill_all
at_exit show_logs '*.log'
trap 'echo "mixed-versions: failed in line $LINENO, called from ${BASH_LINENO[*]}: $BASH_COMMAND" >&2' ERR

# The two command lines.
old() { timeout "$wait_seconds" "${program[old]}" "$@"; }
new() { timeout "$wait_seconds" "${program[new]}" "$@"; }

# Succeeds if the old program is release 0.1.1, which lacks state, job options, updates and services.
is_0_1_1() { is_before "$release" 0.1.2; }

# Succeeds if the old program lacks queries by address, schedules and encrypted secrets.
is_before_0_1_3() { is_before "$release" 0.1.3; }

# refuses TEXT COMMAND...: the command fails with this text.
refuses() {
    if "${@:2}" >refusal 2>&1 || ! grep -q "$1" refusal; then
        cat refusal >&2
        return 1
    fi
}

# start NAME VERSION ARGUMENT...: runs a program in the background.
start() {
    "${program[$2]}" "${@:3}" >>"$1.log" 2>&1 &
    pids[$1]=$!
}

has_ended() { ! kill -0 "$1" 2>/dev/null; }

# reap NAME: waits for a background program, which must exit with 0.
reap() {
    local pid=${pids[$1]}
    eventually has_ended "$pid"
    unset "pids[$1]"
    wait "$pid"
}

stop() {
    kill "${pids[$1]}"
    reap "$1"
}

kill_all() {
    { kill -KILL "${pids[@]}"; wait "${pids[@]}"; } 2>/dev/null || true
    pids=()
}

# scenario NAME: ends the previous scenario, and enters an empty folder.
scenario() {
    kill_all
    echo "mixed-versions: $1"
    cd "$(mktemp -d -p "$work")"
    export HEARSAY_LOGIN=$PWD/login.toml
}

# prints TEXT COMMAND...: the command succeeds and prints exactly this text.
prints() {
    local found
    found=$("${@:2}") && [ "$found" = "$1" ] && return 0
    printf '%s\n  expected: %s\n  found:    %s\n' "${*:2}" "$1" "$found" >&2
    return 1
}

# json FILTER VERSION ARGUMENT...: applies a jq filter to the JSON output of a command.
json() { "$2" --json "${@:3}" | jq --raw-output --compact-output "$1"; }

# agent NAME VERSION NUMBER FLAG...: starts an agent, and waits until it answers.
agent() {
    start "$1" "$2" agent --name "$1" --bind "$network.$3:7400" --api "$1.sock" --data "$PWD/$1" "${@:4}"
    eventually "$2" --api "$1.sock" info
}

# sees VERSION AGENT MEMBER FIELD VALUE: the agent comes to list this value for a member.
sees() { eventually prints "$5" json "select(.name == \"$3\") | .$4" "$1" --api "$2.sock" members; }

# exchange FROM TO: tags, an event and a query pass between the agents with these names and versions.
# Each agent is driven by the command line of the other version.
exchange() {
    local sender=("$2" --api "$1.sock") receiver=("$1" --api "$2.sock")
    sees "$1" "$2" "$1" state alive
    "${sender[@]}" tags "version=$1" >/dev/null
    sees "$1" "$2" "$1" tags.version "$1"
    "${sender[@]}" event "from-$1" größe
    prints größe json .payload "${receiver[@]}" watch "event:from-$1" --after 0 --count 1
    start "handler-$2" "${receiver[@]}" on query:shout -- tr a-z A-Z
    eventually prints "$2  HELLO" "${sender[@]}" query shout hello --to "$2" --timeout 1s
}

# new_features: the old agent follows a new feature, or the feature fails with its name.
new_features() {
    local long
    long=$(printf %0400d 0)
    if is_0_1_1; then
        refuses 'old runs an older release' new --api new.sock tags "big=$long"
    else
        new --api new.sock tags "big=$long" >/dev/null
        sees old old new tags.big "$long"
    fi
    prints "old  FOR-OLD" new --api new.sock query shout for-old --tag version=old
    prints "new  FOR-NEW" new --api new.sock query shout for-new --tag version=new
    curl -fsS --unix-socket new.sock -d "{\"name\":\"burst\",\"payload\":\"$long\"}" \
        'http://agent/api/events?[1-3000]' >/dev/null
    old --api old.sock watch event:burst --after 0 --count 3000 | prints 3000 grep -c burst
    curl -fsS --unix-socket old.sock 'http://agent/api/events?what=query' | prints false jq 'any(.payload == "for-new")'
}

# cluster FIRST FLAG...: an agent of the other version joins one of version FIRST, works with it, and leaves.
cluster() {
    local first=$1 second=${other[$1]}
    agent "$first" "$first" 1 "${@:2}"
    agent "$second" "$second" 2 "${@:2}"
    "$first" --api "$second.sock" join "$network.1:7400" >/dev/null
    exchange old new
    exchange new old
    new_features
    "$first" --api "$second.sock" leave >/dev/null
    reap "$second"
    sees "$second" "$first" "$second" state left
}

# state: two new agents that met through an old one share state, which leaves the old one unharmed.
state() {
    local name
    agent old old 1 "$@"
    agent new new 2 --join "$network.1" "$@"
    agent third new 3 --join "$network.1" --long-messages "$@"
    sees new third new state alive
    new --api new.sock state set blob "$(printf %09000d 7)"
    eventually prints "$(printf %09000d 7)" new --api third.sock state get blob --member new
    new --api new.sock state rm blob
    eventually prints '' new --api third.sock --json state ls
    if is_0_1_1; then
        refuses 'to old was not delivered' new --api new.sock send --long old text
        refuses 'runs an older release' new --api old.sock state ls
    else
        for name in old new; do
            "${other[$name]}" --api "$name.sock" state set blob "$(printf %09000d 8)"
            eventually prints "$(printf %09000d 8)" "$name" --api "${other[$name]}.sock" state get blob --member "$name"
        done
        start receiver new --api third.sock receive
        old --api old.sock send --long third 'a long message'
        eventually grep -q 'a long message' receiver.log
    fi
    exchange old new
    prints 0 json '.datagrams_malformed + .frames_refused' old --api old.sock counters
}

# namesakes: of an old and a new member with one name, a query reaches only the addressed one, or is refused.
namesakes() {
    local version number=2 addressed_runs=new.runs:one
    agent asker new 1
    for version in old new; do
        start "$version" "$version" agent --name db --bind "$network.$((number++)):7400" --api "$version.sock" \
            --join "$network.1:7400"
        start "handler-$version" new --api "$version.sock" on query -- tee -a "$version.runs"
    done
    eventually prints $'db  all\ndb  all' new --api asker.sock query wipe all --timeout 1s
    prints 'db  one' new --api asker.sock query wipe one --to "$network.3:7400"
    if is_before_0_1_3; then
        refuses 'runs an older release' new --api asker.sock query wipe none --to "$network.2:7400"
    else
        prints 'db  two' new --api asker.sock query wipe two --to "$network.2:7400"
        addressed_runs=$'old.runs:two\nnew.runs:one'
    fi
    eventually prints $'db  all\ndb  all' new --api asker.sock query wipe all --timeout 1s
    prints "$addressed_runs" grep -vx all old.runs new.runs
}

# waits_and_uploads: a wait for an old member works or names it, and so does what only a new member can receive.
waits_and_uploads() {
    agent old old 1
    agent new new 2 --join "$network.1:7400"
    sees new new old state alive
    start handler old --api old.sock on query:shout -- tr a-z A-Z
    eventually prints HELLO new --api new.sock request old shout hello --long --wait --timeout 1s
    refuses 'old runs an older release' new --api new.sock request old shout "$(printf %05000d 0)" --long
    refuses 'old runs an older release' new --api new.sock send old text --relay

    if is_before_0_1_3; then
        refuses 'old runs an older release' new --api new.sock drain
    else
        new --api new.sock state set load 7 --wait
        prints 7 old --api old.sock state get load --member new
        new --api new.sock drain
        prints true json 'select(.name == "new") | .tags["hearsay/draining"]' old --api old.sock members
    fi
    prints old json .name new --api new.sock owner key
}

# unconfirmed_state: starts an old agent, and gives it state after the death of its only peer.
unconfirmed_state() {
    agent old old 1
    agent new new 2 --join "$network.1:7400"
    sees old old new state alive
    kill -KILL "${pids[new]}"
    old --api old.sock state set position 8
}

# key_change: an old member stops a change of the keys before any file is written.
key_change() {
    cp "$work/keyring" keyring
    agent old old 1 --keyring "$work/keyring"
    agent new new 2 --keyring keyring --join "$network.1" --serf-rpc "$network.2:7373" --serf-keys true
    sees new new old state alive
    if serf keys -rpc-addr="$network.2:7373" -install="$(serf keygen)" >refusal 2>&1; then return 1; fi
    grep -q 'old runs an older release' refusal
    cmp keyring "$work/keyring"
}

# agent_upgrade FLAG...: a new agent finds its cluster through the data folder of an old one.
agent_upgrade() {
    agent peer old 1 "$@"
    agent upgraded old 2 --join "$network.1:7400" --leave-on-terminate false "$@"
    sees old upgraded peer state alive
    stop upgraded
    # The restarted peer knows nobody, so only the snapshot can bring the two together.
    stop peer
    rm -r peer
    agent peer old 1 "$@"
    agent upgraded new 2 "$@"
    sees new upgraded peer state alive
    sees old peer upgraded state alive
}

# server VERSION FLAG...
server() { start server "$1" server --data server --http "$network.9:7480" --listen "$network.9:7481" "${@:2}"; }

# log_in VERSION ACCOUNT PASSWORD_FILE
log_in() { "$1" login "http://$network.9:7480" --name "$2" <"$3"; }

# invite NUMBER: makes a single-use join token for a host, and a machine identity of its own.
invite() {
    mkdir "h$1"
    echo "machine-$1" >"h$1/machine"
    json .token old host add "h$1" >"h$1.token"
}

# host NUMBER VERSION
host() { agent "h$1" "$2" "$1" --server "$(<"h$1.token")"; }

# connected HOST...: exactly these hosts come to have a session, and to be alive in the gossip network.
connected() { eventually prints "$(printf '%s\n' "$@")" json 'select(.connected and .alive) | .name' old host ls; }

last_job() { json .id old job ls | sed -n 1p; }

# run_jobs VERSION HOST: runs exec, a failing exec, put and a job file, and checks their effects and logs.
run_jobs() {
    local target status=0
    "$1" exec --on "$2" -- echo größe | grep -x "$2  größe" >/dev/null
    prints größe "$1" job log "$(last_job)"
    "$1" exec --on "$2" -- sh -c 'echo no; exit 7' >/dev/null 2>&1 || status=$?
    [ "$status" != 0 ]
    prints '["FAILED",7]' json '[.state, .stages[0].tasks[0].exit_code]' "$1" job show "$(last_job)"

    target=$(mktemp -p "$PWD")
    echo "for $2" >source
    "$1" put source "$target" --on "$2" --mode 640 --check "test -s '$target'" >/dev/null
    cmp source "$target"
    prints 640 stat -c %a "$target"

    cat >job.toml <<END
[[stage]]
on = "$2"
file = { from = "source", to = "$target.copy" }
[[stage]]
on = "$2"
exec.command = ["cat", "$target.copy"]
END
    "$1" job submit job.toml >/dev/null
    prints "for $2" "$1" job log "$(last_job)" --host "$2"
}

# old_clients: an old host and the old command line use a new server from its first start.
old_clients() {
    server new
    eventually log_in old admin server/first-password
    invite 1
    host 1 old
    connected h1
    run_jobs old h1
    run_jobs new h1

    # An option that the old agent does not have starts nothing, and the old command line reads the jobs of a new one.
    local before
    before=$(last_job)
    if is_0_1_1; then
        refuses 'too old for .cwd. on h1' new exec --on h1 --cwd /tmp -- true
        prints "$before" last_job
    else
        new exec --on h1 --cwd /tmp -- pwd >/dev/null
        prints /tmp old job log "$(last_job)"
    fi
    # shellcheck disable=SC2016 # The host expands it.
    new exec --on h1 --keep-going --shell 'echo $HEARSAY_HOST' >/dev/null
    old job show "$(last_job)" >/dev/null
    prints h1 old job log "$(last_job)"
}

# old_server: the new command line and a new host work with an old server, or start nothing there.
old_server() {
    server old
    eventually log_in new admin server/first-password
    invite 1
    host 1 new
    connected h1
    if is_0_1_1; then
        refuses 'Nothing was started' new exec --on h1 -- true
        prints '' last_job
        refuses 'runs an older release' new history
        prints 'job 1' new exec --on h1 --detach -- true
    else
        run_jobs new h1
    fi
    run_jobs old h1
}

# install_web VERSION RELEASE HOSTS: updates the component `web`, whose hooks note the installed release.
install_web() {
    # shellcheck disable=SC2016 # The host expands them.
    {
        printf '#!/bin/sh\necho "$HEARSAY_VERSION" >"$HEARSAY_ROOT/release"\n' >install_update.sh
        printf '#!/bin/sh\necho "$HEARSAY_PREVIOUS_VERSION" >"$HEARSAY_ROOT/release"\n' >rollback.sh
    }
    printf '#!/bin/sh\n# %s\n' "$2" >health_check.sh
    chmod +x install_update.sh health_check.sh rollback.sh
    tar -cf web.tar install_update.sh health_check.sh rollback.sh
    "$1" update "web=$2" --archive web.tar --soak 0s --on "$3" >/dev/null
}

# records LAST_JOB: prints what an upgrade must keep. The old command line ignores fields that were added since.
records() {
    local job
    old account ls
    old token ls
    json '[.name, .cluster, .labels]' old host ls
    for ((job = 1; job <= $1; job++)); do
        json '[.name, .state, .author, .ended_at, (.stages[].tasks[] | .host, .state, .exit_code)]' old job show "$job"
        old job log "$job"
        old history --job "$job"
    done
}

# save_schedule: the old server stores a job with a secret, which it encrypts. Only a request runs it.
save_schedule() {
    cat >saved.toml <<'END'
[[stage]]
on = "h1,h2"
exec.script = 'echo "$WORD ${#WORD}"'
exec.secret_env.WORD = "a-stored-secret"
END
    old schedule add saved --job saved.toml >/dev/null
}

# run_schedule: both command lines run that job. A new and an old host get the whole secret, and mask it.
run_schedule() {
    local version name
    for version in old new; do
        "$version" schedule run saved >/dev/null
        for name in h1 h2; do prints '*** 15' "$version" job log "$(last_job)" --host "$name"; done
    done
}

# populate FLAG...: starts an old server with two old hosts, and gives it jobs, an account and tokens.
populate() {
    local number
    server old "$@"
    eventually log_in old admin server/first-password
    for number in 1 2 3; do invite "$number"; done
    host 1 old
    host 2 old
    connected h1 h2
    old host label h1 role=front
    echo test-password-1 >password
    old account add olga --role operator <password
    old token add --account olga >program.toml
    is_before_0_1_3 || save_schedule
    run_jobs old h1
    is_0_1_1 || for number in 1 2; do install_web old "$number" all; done
}

# updates: the new agent h1 takes an update, the old ones are named, and the old command line reads the history.
updates() {
    refuses 'too old for updates on h2, h3' install_web new 1 all
    install_web new 1 h1
    prints '["h1","1","healthy"]' json '[.host, .version, .state]' new health
    old history >/dev/null
    old job show "$(last_job)" >/dev/null
    new update rollback "$(last_job)" >/dev/null
    prints ROLLED_BACK json .state new update ls
}

# continued_updates UPDATE: an update of the old server rolls back on a new and an old host. Both take further work.
continued_updates() {
    local version
    new update rollback "$1" >/dev/null
    prints $'1\n1' cat h[12]/components/web/root/release
    seq 6 >items
    for version in old new; do
        install_web "$version" "3-$version" h1,h2
        prints "3-$version"$'\n'"3-$version" cat h[12]/components/web/root/release
        "$version" batch run --each items --on all -- echo {} 2>/dev/null | sort | diff - items
    done
}

# upgrade FLAG...: upgrades the server and then h1 while a task runs on each host. h2 keeps the old version.
upgrade() {
    local job name
    populate "$@"
    job=$(($(last_job) + 1))
    records $((job - 1)) >before
    sha256sum h[12]/server server/{identity.pem,keyring} login.toml >identities
    touch hold
    start follower old exec --on all -- sh -c \
        "cd '$PWD'; echo ran >>runs; echo before; while [ -e hold ]; do sleep 0.1; done; echo after"
    for name in h1 h2; do eventually prints before old job log "$job" --host "$name"; done

    stop server
    server new "$@"
    connected h1 h2
    stop h1
    host 1 new
    connected h1 h2
    prints RUNNING json .state new job show "$job"
    rm hold
    reap follower
    prints SUCCESSFUL json .state new job show "$job"
    prints $'ran\nran' cat runs
    for name in h1 h2; do
        eventually prints $'before\nafter' new job log "$job" --host "$name"
        new history --job "$job" --host "$name" | prints 1 grep -c task.ended
        new history --host "$name" | prints 1 grep -c host.enrolled
    done
    records $((job - 1)) >after
    diff before after
    sha256sum --check --quiet identities

    # An API token, a password and an unused join token of the old server still work.
    HEARSAY_LOGIN=$PWD/program.toml run_jobs new h1
    HEARSAY_LOGIN=$PWD/olga.toml log_in new olga password
    host 3 old
    connected h1 h2 h3
    run_jobs old h2
    if is_0_1_1; then updates; else continued_updates $((job - 1)); fi
    if ! is_before_0_1_3; then run_schedule; fi
}

old keygen >"$work/keyring"
for mode in plain encrypted; do
    flags=()
    [ "$mode" = plain ] || flags=(--keyring "$work/keyring")
    for version in old new; do
        scenario "$mode cluster, ${other[$version]} joins $version"
        cluster "$version" "${flags[@]}"
    done
    scenario "$mode cluster, upgrade of an agent"
    agent_upgrade "${flags[@]}"
    scenario "$mode cluster, state beside an old member"
    state "${flags[@]}"
done
if is_0_1_1; then
    scenario "key change with an old member"
    key_change
else
    scenario "an option lets an old agent leave with state that nobody confirms"
    unconfirmed_state
    new --api old.sock leave --allow-unconfirmed-state
    reap old
fi
if ! is_before_0_1_3; then
    scenario "without the option, that leave fails"
    unconfirmed_state
    refuses 'no member confirmed its last state' new --api old.sock leave
fi
scenario "waits, long requests and relayed messages beside an old member"
waits_and_uploads
scenario "a query to one of two members with one name"
namesakes
scenario "new host and command line, old server"
old_server
scenario "old host and command line, new server"
old_clients
scenario "upgrade of server and host, SQLite"
upgrade
[ -s server/hearsay.db ]
scenario "upgrade of server and host, PostgreSQL"
upgrade --database "$postgres_url"
[ ! -e server/hearsay.db ]
echo "mixed-versions: passed in $SECONDS s"
