# Protects the data of Redis on agents of 0.1.2, which cannot compare it: SERVICE ROLE true|false (--force)
# shellcheck shell=bash
cd "$HEARSAY_TASK/../../services/$1/$2/storage" 2>/dev/null || exit 0
refuse() { echo "$HEARSAY_HOST: $1. Upgrade the agents of this service, and repeat the command" && exit 1; }
has_log() { [ -e "$1/appendonlydir" ] || [ -e "$1/appendonly.aof" ]; }
setting() { sed -n "s/^$1 \([^ ]*\).*/\1/p" ../root/redis.conf; }
is_promoted() (
    exec 3<>"/dev/tcp/$(setting bind)/$(setting port)"
    printf 'AUTH %s\r\nINFO\r\nQUIT\r\n' "$(setting requirepass)" >&3
    timeout 4 grep -q ^role:master <&3
)
if [ "$2" = primary ]; then
    has_log . || [ ! -e dump.rdb ] || refuse 'Redis would ignore and overwrite dump.rdb'
    has_log . || "$3" || ! has_log ../../replica/storage ||
        refuse 'the empty primary lacks the data of the former replica'
    exit 0
fi
"$3" || ! is_promoted 2>/dev/null || refuse 'this replica was promoted, and the primary would erase its data'
# Redis only appends to its files or replaces them, so links keep their content.
n=1
while [ -e "set-aside-$n" ]; do n=$((n + 1)); done
for name in dump.rdb appendonly.aof appendonlydir; do
    [ ! -e "$name" ] || { mkdir -p "set-aside-$n" && cp -al "$name" "set-aside-$n"; } || exit 1
done
[ ! -e "set-aside-$n" ] || echo "warning: an agent is too old to compare the data, so it is kept in $PWD/set-aside-$n"
