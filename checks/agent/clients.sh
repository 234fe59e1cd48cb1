#!/usr/bin/env bash
# Three agents and a server with Serf's programs, curl, schemathesis and promtool.
# programs: hearsay
# needs: apt:curl deb:serf deb:promtool=prometheus pip:serfclient,schemathesis isolated
# minutes: 4
program=$(realpath "$1")
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"
# shellcheck source=checks/lib/demo.sh
. "$repository/checks/lib/demo.sh"
example=$repository/examples/update
use_program "$program"
agents=()
end_all() {
    disown -a
    kill -9 "${agents[@]}" $(pgrep -P $$) 2>/dev/null
}
at_exit end_all
export HEARSAY_LOG=warn HEARSAY_API=$work/n1.sock
unset HEARSAY_TOKEN

with_exit_code() { "$@" || echo " (exit code $?)"; }

# Runs a command. Its output must contain a text, within some seconds: expect TEXT SECONDS COMMAND...
expect() {
    within "$2" has_text "$1" with_exit_code "${@:3}"
    echo "ok       ${*:3}" | cut -c1-150
}

# ---- agents ----

start() {
    local name=$1
    shift
    "$program" agent --name "$name" --api "$work/$name.sock" "$@" 2>"$work/$name.log" &
    agents+=($!)
    eval "$name=$!"
}
for i in 1 2 3; do
    extra=()
    [ "$i" != 1 ] || extra=(--http 127.0.0.1:7402)
    start n$i --bind "127.0.0.$i" --join 127.0.0.1 --serf-rpc "127.0.0.$i:7373" "${extra[@]}"
done
S() { local command=$1; shift; serf "$command" -rpc-addr=127.0.0.1:7373 "$@"; }
C() { curl -s --unix-socket "$HEARSAY_API" "$@"; }

expect 'n3    127.0.0.3:7400  alive' 10 hearsay members --wait 3
rows() { S members | sed 's/ *$//' | tr -s ' ' | sort; }
ours() { hearsay members | tail -n +2 | sed 's/ *$//' | tr -s ' ' | sort; }
expect "$(ours)" 5 rows
S event deploy v4 >/dev/null
last_event() { hearsay watch --api "$work/n3.sock" --after 0 --count 1 event | cut -c11-; }
expect 'n1  event  deploy v4' 5 last_event

for i in 2 3; do "$program" on --api "$work/n$i.sock" query:load -- echo 0.3 & done
sleep 1
expect 'Total Responses: 2' 10 S query load
expect 'Total Responses: 1' 5 S query -node=n2 load
S tags -set rack=9 >/dev/null
hearsay reload >/dev/null
expect '"rack":"9"' 5 hearsay members --json
expect 'name = n1' 5 S info
expect 'rtt:' 15 S rtt n2 n3
expect 'contacting 1 nodes' 5 S join 127.0.0.2
expect 'exit code 0' 20 bash -c 'serf reachability -rpc-addr=127.0.0.1:7373 >/dev/null && echo exit code 0'
members='from serfclient.client import SerfClient; print(list(SerfClient("127.0.0.1").members().body.values()))'
expect 'n3' 5 python3 -c "$members"

expect '400 application/problem+json' 2 C http://agent/api/events -d '{}' -w '%{http_code} %{content_type}'
expect '"field":"name"' 2 C http://agent/api/events -d '{}'
expect 401 2 curl -s -w '%{http_code}' http://127.0.0.1:7402/api/self
token=$(hearsay page | cut -d'#' -f2)
(cd "$work" && schemathesis run http://127.0.0.1:7402/api/openapi.json -H "Authorization: Bearer $token" \
    --exclude-path-regex '(leave|join|queries|requests|take)$' --max-examples 30 \
    -c not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance) \
    >"$work/schemathesis.log" 2>&1 || { tail -n 60 "$work/schemathesis.log"; exit 1; }
echo 'ok       schemathesis'
curl -s http://127.0.0.1:7402/metrics | promtool check metrics
echo 'ok       promtool'
first_line() { C -N --max-time 1 http://agent/api/events -H 'Accept: text/event-stream' -H 'Last-Event-ID: 1' | grep -m1 ^data:; }
expect '"what":"gap"' 3 first_line

# ---- a stream that nobody reads ----

resident() { awk '/VmRSS/ { print $2 }' "/proc/$n1/status"; }
curl -sN --limit-rate 1 --unix-socket "$HEARSAY_API" http://agent/api/events -H 'Accept: text/event-stream' -o /dev/null &
before=$(resident)
python3 - "$HEARSAY_API" <<'PYTHON'
import http.client, json, socket, sys
class Agent(http.client.HTTPConnection):
    def connect(self):
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.connect(sys.argv[1])
agent = Agent("agent")
for number in range(10_000):
    agent.request("POST", "/api/events", json.dumps({"name": "flood", "payload": "x" * 900}))
    answer = agent.getresponse()
    answer.read()
    assert answer.status in (202, 429), answer.status
PYTHON
grown=$(($(resident) - before))
[ "$grown" -lt 16384 ] || { echo "n1 grew by $grown KiB"; exit 1; }
echo "ok       10,000 events, and n1 grew by $grown KiB"

# ---- failures ----

kill -9 "$n3"
expect 'n3' 15 S members -status=failed
S force-leave n3 >/dev/null
expect 'n3' 5 hearsay members --state left
kill -HUP "$n2"
expect 'n2    127.0.0.2:7400  alive' 5 hearsay members --wait 2
expect 'exit code 3' 0 hearsay members --api /none
start n7 --bind 127.0.0.7 --join 127.0.0.99
log() { cat "$work/$1.log"; }
expect 'no answer from 127.0.0.99:7400: is an agent there' 8 log n7
start n8 --bind 127.0.0.8 --join 127.0.0.1 --network x
expect '127.0.0.8:7400 is in another network' 8 log n1
expect 'Graceful leave complete' 8 S leave
wait "$n1"
expect 'n1' 5 hearsay members --api "$work/n2.sock" --state left
echo 'the agents passed'

# ---- the server ----

hearsay demo up 2
# The update gets the number 1, like its job.
"$example/pack.sh" 1.0 "$work/web.tar.gz"
hearsay update web=1.0 --archive "$work/web.tar.gz" --on all --soak 0s
# The first operation on the service gets the number 2.
hearsay stack add "$example/../stacks/greeter"
hearsay service add hello --stack greeter --on h1 --soak 0s
hearsay service stop hello
hearsay batch run --count 3 --on all -- echo {}
hearsay account add olga --no-password
hearsay webhook add h1 http://127.0.0.1:9/ >/dev/null
hearsay schedule add h1 --sync web --on all --cron @yearly --zone UTC
# Nobody runs the commands that schemathesis makes up.
for host in h1 h2; do kill -9 "$(<"$work/demo/$host/lock")"; done
server=http://$(sed -n 's/^server = "\(.*\)"/\1/p' "$HEARSAY_LOGIN")
# It removes the token with the number 1, the first login.
hearsay login "$server" <"$work/demo/server/first-password"
token=$(sed -n 's/^token = "\(.*\)"/\1/p' "$HEARSAY_LOGIN")
cat >"$work/schemathesis.toml" <<'END'
[parameters]
"query.follow" = "false"
"path.id" = 1
"path.name" = "h1"

[[operations]]
include-path-regex = "^/api/accounts/"
parameters = { "path.name" = "olga" }

[[operations]]
include-path-regex = "^/api/services/"
parameters = { "path.cluster" = "demo", "path.name" = "hello" }

[[operations]]
include-path-regex = "^/api/service-operations/"
parameters = { "path.id" = 2 }

# This server has no language model.
[[operations]]
include-path = "/api/advice"
checks.not_a_server_error.expected-statuses = ["4xx", "501"]
END
# A logout would end the token, and every later request would only be refused.
(cd "$work" && schemathesis run "$server/api/openapi.json" -H "Authorization: Bearer $token" \
    --exclude-path /api/logout --phases coverage,fuzzing --max-examples 30 \
    -c not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance) \
    >"$work/schemathesis.log" 2>&1 || { tail -n 60 "$work/schemathesis.log"; exit 1; }
hearsay whoami >/dev/null || fail 'the token has ended, so schemathesis has not reached all routes'
echo 'ok       schemathesis'
curl -s -H "Authorization: Bearer $token" "$server/metrics" | promtool check metrics
echo 'ok       promtool'
echo 'the server passed'
