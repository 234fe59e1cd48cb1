# shellcheck shell=bash
# Upgrades a release's server while messages wait for it in Kafka. FOLDER has the programs, as build.sh leaves them.
#
#   bash kafka-positions.sh FOLDER COMMIT
built=$(realpath "$1")
release=$2
set -- "$built/new/hearsay"
# shellcheck source=checks/integrations/kafka-parts.sh
. "$(dirname "${BASH_SOURCE[0]}")/../integrations/kafka-parts.sh"

serve() { quietly "$built/$1/hearsay" demo up 3 -- --kafka "kafka://$brokers" --kafka-account admin; }
ask() { contains "$(PATH=$built/$1:$PATH via exec --on h1 -- echo "from $1")" "h1  from $1"; }

start_mock
serve "$release"
ask new
for i in $(seq 20); do counting_job "n$i"; done | send
eventually has_run n 5
kill_server
for i in $(seq 21 40); do counting_job "n$i"; done | send
serve new
ran_once n 40
ask "$release"
! status '.what == "refused" or .what == "repeated"' || fail 'a message was read again, or refused'
! grep 'is gone' "$demo/server.log" || fail 'a position is lost'
