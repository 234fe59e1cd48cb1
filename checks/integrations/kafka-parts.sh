# shellcheck shell=bash
# Brokers, and what kafka.sh and tansu.sh do with them.
# shellcheck source=checks/integrations/inbox.sh
. "$(dirname "${BASH_SOURCE[0]}")/inbox.sh"

send() { kcat -b "$brokers" -P -t "${topic:-tasks}" "$@"; }
read_topic() { timeout 20 kcat -b "$brokers" -C -t "$1" -e -q; }
statuses() { read_topic status; }
via() { env HEARSAY_LOGIN=/nonexistent HEARSAY_VIA="kafka://$brokers" hearsay "$@" </dev/null; }
next_job() { echo $(($(hearsay job ls --json | jq -s 'map(.id) | max') + 1)); }
output_of_h1() { read_topic logs | jq -r 'select(.host == "h1") | .data | @base64d'; }
has_logs() { [ "$(output_of_h1 | grep "^$1" | sort -u | wc -l)" = "$2" ]; }

was_sent_twice() { [ "$(read_topic tasks | grep -c "$1")" = 2 ]; }

check_guide() {
    local out
    out=$(guide inbox 5 -e "s/127.0.0.1:9092/$brokers/")
    contains "$out" 'SUCCESSFUL: 3 of 3 hosts succeeded'
    contains "$out" '"what":"job.ended"'
    contains "$out" $'Linux\nLinux'
    eventually status '.key == "k1" and .what == "job.ended" and .state == "SUCCESSFUL"'
    out=$(cd "$work" && guide inbox-messages 1 -e "s/127.0.0.1:9092/$brokers/")
    contains "$out" $'job 3 SUCCESSFUL: 3 of 3 hosts succeeded\nLinux'
    ! status '.what == "refused"' || fail 'a message from before the first start was answered'
}

# check_messages CODEC...
check_messages() {
    local codec number=0
    for codec in "$@"; do
        # librdkafka compresses only a batch that gets shorter.
        for _ in 1 2 3; do counting_job "z$((++number))" >>"$work/$codec"; done
        send -z "$codec" -X linger.ms=200 -p 0 -d msg -l "$work/$codec" 2>"$work/sent"
        grep -q "Produce MessageSet.*$codec" "$work/sent" || fail "kcat has not compressed with $codec"
        rm "$work/$codec"
    done
    ran_once z "$number"
    send <<<'{"stage":'
    head -c 1100000 /dev/zero | tr '\0' x | send -z gzip -X message.max.bytes=2000000
    send <<<'{"stage":[{"on":"h1","file":{"from":"/etc/hostname","to":"/tmp/never"}}]}'
    counting_job after1 | topic=admin_commands send
    for text in 'not JSON' 'more than 1048576 bytes' 'send the text as'; do refused "$text"; done
    ran_once after 1
}

# kcat sends its input in one transaction if it has a transactional.id.
check_producers() {
    for i in 1 2; do counting_job "p$i"; done | send -p 0 -X linger.ms=200 -H trace -H trace=1 -H $'\xff=x'
    for i in 3 4; do counting_job "p$i"; done | send -p 0 -X transactional.id=check
    send -p 0 -Z -K : <<<'tombstone:'
    counting_job p5 | send -p 0 -X enable.idempotence=true
    ran_once p 5
    ! status '.detail | contains("cannot be read")' || fail 'a batch was refused'
}

check_via() {
    local out code=0
    # shellcheck disable=SC2016
    out=$(via exec --on h1,h2 --shell 'echo "said $HEARSAY_HOST"; [ $HEARSAY_HOST = h1 ]' 2>&1) || code=$?
    [ "$code" = 1 ] || fail "exit code $code: $out"
    contains "$out" $'h2  said h2\nh2  FAILED'
    contains "$(via exec --on h9 -- true 2>&1)" h9
    contains "$(via job submit "$work/uptime.toml" --key uptime-1 2>&1)" 'nothing new starts'
    contains "$(via job log 9999 2>&1)" 'has nothing about job 9999'

    head -c 700000 /dev/urandom >"$work/bytes"
    out=$(via exec --on h3 --detach -- cat "$work/bytes")
    eventually status ".job == ${out#job } and .what == \"job.ended\""
    via job log "${out#job }" --host h3 --follow | cmp - "$work/bytes"

    out=$( (via exec --on h1 --shell 'while date; do sleep 0.1; done' | head -n 1) 2>&1) || true
    contains "$out" CANCELED

    start interrupted env HEARSAY_VIA="kafka://$brokers" hearsay exec --on h1 --key long --shell 'echo begun; sleep 600'
    eventually grep -q begun "$work/interrupted.log"
    kill -INT "$pid"
    ! wait "$pid" || fail 'a cancelled job counts as a success'
    contains "$(cat "$work/interrupted.log")" 'CANCELED: cancelled by admin'
    rm "$work/interrupted.log"
}

# check_crashes STOP_BROKER START_BROKER
check_crashes() {
    local first
    first=$(next_job)
    for i in $(seq 60); do counting_job "n$i"; done | send
    kill_server
    quietly hearsay demo up 3
    eventually has_run n 5
    kill_server
    for i in $(seq 61 90); do counting_job "n$i"; done | send
    quietly hearsay demo up 3
    "$1"
    is_not_delayed
    sleep 5
    is_not_delayed
    "$2"
    ran_once n 90
    eventually all_ended "$first" 92
    eventually has_logs n 90
    ! grep early "$work/login/ran" || fail 'a message from before the first start has run'
}

check_no_server() {
    local out code=0
    kill_server
    out=$(via exec --on h1 --key late --shell "echo late1 >>$work/login/ran" 2>&1) || code=$?
    [ "$code" = 3 ] || fail "exit code $code: $out"
    contains "$out" "may still start: with --key 'late'"
    # The repetition must not take the refusal of the first message for its own.
    start repeated via exec --on h1 --key late --shell "echo late1 >>$work/login/ran"
    eventually was_sent_twice late1
    quietly hearsay demo up 3 -- --kafka "kafka://$brokers" --kafka-account admin --inbox-max-age 29s
    wait "$pid" || fail 'the repetition has failed'
    refused 'more than 29s ago'
    ran_once late 1
}

# Starts three brokers with four partitions for each topic. They are on new ports, and have no messages.
start_mock() {
    rm -f "$work/mock.log"
    start mock kcat -C -b 127.0.0.1:1 -X test.mock.num.brokers=3 -t keep
    broker=$pid
    eventually grep -q 'replaced with' "$work/mock.log"
    brokers=$(sed -n 's/.*replaced with //p' "$work/mock.log")
}
freeze_mock() { kill -STOP "$broker"; }
thaw_mock() { kill -CONT "$broker"; }

check_lost_position() {
    kill_server
    stop "$broker"
    start_mock
    # One partition is now shorter than the saved position, and one has other messages up to there.
    counting_job anew1 | topic=admin_commands send -p 1
    for i in $(seq 2 121); do counting_job "anew$i" | jq -c 'if .name | test("^anew[2-9]$") then . else {} end'; done |
        send -p 0
    counting_job anew10 | send -p 1
    quietly hearsay demo up 3 -- --kafka "kafka://$brokers" --kafka-account admin
    ran_once anew 10
    grep -q 'continuing from the oldest' "$work/login/demo/server.log"
}

start_tansu() {
    start tansu env -C "$work" tansu broker --listener-url "tcp://$brokers" --storage-engine sqlite://tansu.db \
        --advertised-listener-url "tcp://${advertised:-$brokers}" "$@"
    broker=$pid
    eventually is_listening 127.0.0.1 "${brokers#*:}"
}
kill_tansu() { stop "$broker"; }

# tansu has no TLS of its own, so socat is in front of it.
check_login() {
    local port url
    port=$(free_port)
    url="kafkas://ci:se@cret@127.0.0.1:$port?ca=$work/ca.pem&prefix=ops.&sasl=scram-sha"
    quietly tansu user create --broker "tcp://$brokers" --mechanism scram512 ci se@cret
    quietly tansu user create --broker "tcp://$brokers" --mechanism scram256 ci se@cret
    kill_tansu
    advertised=127.0.0.1:$port start_tansu --authentication
    make_certificates
    start socat socat "OPENSSL-LISTEN:$port,bind=127.0.0.1,fork,verify=0,cert=$work/server.pem,key=$work/server.key" \
        "TCP:$brokers"
    quietly hearsay demo up 3 -- --kafka "$url-512" --kafka-account admin
    eventually grep -q "connected to Kafka.*:$port" "$work/login/demo/server.log"
    contains "$(via exec --via "$url-256" --on h1 -- echo encrypted)" 'h1  encrypted'
    contains "$(via job log 1 --via "${url/cret/wrong}-256" 2>&1)" 'cannot log in with SCRAM-SHA-256'
    contains "$(via job log 1 --via "${url/ca=*pem/}-256" 2>&1)" UnknownIssuer
    ! grep cret "$work/login/demo/server.log" || fail 'the log has the password'
}

run() {
    echo "$1 (${SECONDS}s)"
    "check_$1" "${@:2}"
}
