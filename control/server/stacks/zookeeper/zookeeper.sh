# shellcheck shell=bash disable=SC2153
# The ensemble itself knows its members, and changes them with `reconfig`. The rendered files have their addresses.
CONFIG=$HEARSAY_ROOT/zoo.cfg
# The password of this server's super user, whom alone ZooKeeper allows to reconfigure.
PASSWORD=$HEARSAY_ROOT/password

class_path() {
    local home=${HEARSAY_PACKAGE:-$SOFTWARE} jar
    [ -n "$home" ] || { echo /usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar && return; }
    for jar in "$home"{,/*}/lib/zookeeper-[0-9]*.jar; do
        [ ! -e "$jar" ] || { echo "${jar%/*}/*:${jar%/lib/*}/conf" && return; }
    done
    fail "${SOFTWARE:-the package} has no lib/zookeeper-VERSION.jar: use Apache's binary release, not the source"
}

# Prints the lines `server.ID=…` and `version=…` of a server that is part of a quorum: members_at ADDRESS PORT
members_at() { ask "$1" "$2" conf | grep -E '^(server\.[0-9]+|version)=' | sed 's/:participant.*//'; }

# The same of this server, when it is.
await_members() {
    for _ in $(seq 100); do
        members_at "$ADDRESS" "$PORT" && return
        sleep 0.2
    done
    fail 'it is not part of a quorum, without which members cannot change'
}

# The same of any other server of this service. Another ensemble has other election ports.
members_of_others() {
    local other id address port members line
    for other in "${OTHERS[@]}"; do
        read -r id address port <<<"$other"
        members=$(members_at "$address" "$port") || continue
        line=$(rendered "$id")
        if grep -q "^server\.$id=.*:${line##*:}$" <<<"$members"; then
            echo "$members"
            return
        fi
    done
    return 1
}

# Returns whether a server serves requests right now: serves ID ADDRESS PORT
serves() {
    grep -Eq '^Mode: (leader|follower)$' <<<"$(ask "$2" "$3" srvr)" &&
        grep -qx "serverId=$1" <<<"$(ask "$2" "$3" conf)"
}

# Prints the rendered line of a server: rendered ID
rendered() { grep "^server\.$1=" "$HEARSAY_CONFIG/zoo.cfg"; }

ids() { sed -n 's/^server\.\([0-9]*\)=.*/\1/p'; }

# Prints the members that this server has saved, unless its data is older than they are, as after a restore.
saved_members() {
    local file version=0 epoch
    file=$(sed -n 's/^dynamicConfigFile=//p' "$CONFIG" 2>/dev/null) && [ -e "$file" ] || return 1
    [[ ! $file =~ \.([0-9a-f]+)$ ]] || version=${BASH_REMATCH[1]}
    epoch=$(cat "$HEARSAY_STORAGE/version-2/acceptedEpoch" 2>/dev/null) || epoch=0
    ((epoch >= 0x$version >> 32)) || return 1
    sed 's/:participant.*//' "$file"
    echo "version=$version"
}

# Writes the files with which the server starts: configure MEMBERS
configure() {
    local id file version
    version=$(sed -n 's/^version=//p' <<<"$1")
    # A server that is no member yet lists itself, and takes the ensemble's version of the list at its first contact.
    grep -q "^server\.$ID=" <<<"$1" || version=0
    file=$CONFIG.dynamic
    [ "${version:-0}" = 0 ] || file=$file.$version
    for id in $({ ids <<<"$1" && echo "$ID"; } | sort -nu); do
        rendered "$id" || grep "^server\.$id=" <<<"$1"
    done | replace "$file"
    [ -s "$PASSWORD" ] || od -An -N16 -tx1 /dev/urandom | tr -d ' ' | replace "$PASSWORD"
    {
        sed '/^server\./d' "$HEARSAY_CONFIG/zoo.cfg"
        echo "dataDir=$HEARSAY_STORAGE"
        echo "DigestAuthenticationProvider.superDigest=super:$(digest "super:$(cat "$PASSWORD")")"
        echo "dynamicConfigFile=$file"
    } | replace "$CONFIG"
}

replace() { (umask 077 && cat >"$1.new") && sync "$1.new" && mv "$1.new" "$1"; }

digest() { printf %b "$(printf %s "$1" | sha1sum | cut -c1-40 | sed 's/../\\x&/g')" | base64; }

# Changes the ensemble's members through this server, and prints ZooKeeper's objection: reconfig -remove 3
reconfig() {
    local host=$ADDRESS
    [[ $host != *:* ]] || host=[$host]
    printf '%s\n' "addauth digest super:$(cat "$PASSWORD")" "reconfig $*" quit |
        timeout 60 java -Xmx64m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp "$(class_path)" \
            org.apache.zookeeper.ZooKeeperMain -server "$host:$PORT" 2>&1 |
        grep -iE 'KeeperErrorCode|no quorum|reconfig.* (disabled|in progress)|insufficient|not valid|version No' |
        tail -n 1 || true
}

# Adds or replaces lines, unless the members have changed meanwhile. `reconfig -add` would put client ports into the
# shared list, where no setting could change them: put_members MEMBERS LINES
put_members() {
    local lines
    lines=$(printf '%s\n' "$2" "$1" | awk -F = '/^server/ && !seen[$1]++' | paste -sd ,)
    reconfig -v "$(sed -n 's/^version=//p' <<<"$1")" -members "$lines"
}
