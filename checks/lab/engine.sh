# shellcheck shell=bash
# Moves a check into namespaces of its own, so that its engine does not touch one of this machine. All processes of the
# engine end with the first one of the namespace.
[ $$ = 1 ] || exec unshare --net --uts --mount --pid --fork --kill-child --mount-proc "$0" "$@"
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"
# shellcheck disable=SC2034 # The checks use it.
bin=$1
at_exit show_logs "$work/*.log"

mount -t tmpfs tmpfs /run
hostname localhost
ip link set lo up
# Name resolution wants an address beside loopback (AI_ADDRCONFIG).
ip link add own0 type veth peer name own1
ip address add 192.0.2.1/24 dev own0
