# shellcheck shell=bash disable=SC2153,SC2154
# Puts the setting min_insync_replicas into effect.
#
# From Kafka 4.1 on, a new cluster stores its first min.insync.replicas as a default that overrides the brokers' files.
# The stack keeps that default at the lowest value in those files. So a lower value applies before the first broker
# stops, and a higher one when the last broker has started: neither stalls writes while a change or its rollback runs.
#
# A broker sets the default only when its own value has changed. Otherwise one that still has its former files would
# undo the change, and a value that a person has chosen during an outage would not last.

# Has the value for which this broker has last set the default.
APPLIED_FILE=$HEARSAY_ROOT/applied-minimum

# Prints min.insync.replicas of a folder of rendered files: rendered_minimum FOLDER
rendered_minimum() {
    sed -n 's/^min\.insync\.replicas=//p' "$1/server.properties" | tail -n 1
}

# Prints the value that this broker uses for topics without their own.
minimum_in_effect() {
    local values
    if values=$(broker_minimum "$ADDRESS" "$PORT" "$ID"); then
        echo "${values% *}"
        return
    fi

    tool 15 configs --bootstrap-server "$ENDPOINT" --describe --all --entity-type brokers --entity-name "$ID"
    sed -n 's/^ *min\.insync\.replicas=\([0-9]*\) .*/\1/p' <<<"$output"
}

# Prints the lowest value in the files of this broker and of the others that run: lowest_minimum BROKER_LINES
lowest_minimum() {
    local lowest id host port values status
    lowest=$(rendered_minimum "$HEARSAY_CONFIG")

    while read -r _ id host port; do
        [ "$id" != "$ID" ] || continue

        status=0
        values=$(broker_minimum "$host" "$port" "$id") || status=$?
        case $status in
        0) if [ "${values#* }" -lt "$lowest" ]; then lowest=${values#* }; fi ;;
        1) ;;
        *) fail "cannot set min.insync.replicas, since the broker $id at $host port $port does not respond" ;;
        esac
    done < <(grep '^broker ' <<<"$1")

    echo "$lowest"
}

# Sets the cluster's default, and waits until this broker uses it: set_minimum VALUE
set_minimum() {
    local in_effect

    # If the operation ends here, the next check finds no record, and sets the default again.
    rm -f "$APPLIED_FILE"
    tool 20 configs --bootstrap-server "$ENDPOINT" --alter --entity-type brokers --entity-default \
        --add-config "min.insync.replicas=$1"

    for _ in {1..5}; do
        in_effect=$(minimum_in_effect) || exit
        [ "$in_effect" != "$1" ] || return 0
        sleep 0.5
    done
    fail "min.insync.replicas is ${in_effect:-unknown} on this broker, although the cluster's default was set to $1"
}

# Sets the default if this broker's value has changed since it last did: apply_minimum BROKER_LINES
apply_minimum() {
    local own wanted in_effect
    own=$(rendered_minimum "$HEARSAY_CONFIG")
    [ "$(cat "$APPLIED_FILE" 2>/dev/null)" != "$own" ] || return 0

    wanted=$(lowest_minimum "$1") || exit
    in_effect=$(minimum_in_effect) || exit

    # Each update makes Kafka forget which replicas are eligible as leaders, so none is made without need.
    [ "$in_effect" = "$wanted" ] || set_minimum "$wanted"
    echo "$own" >"$APPLIED_FILE"
}

# Lowers the default ahead of this broker's restart, if its next files do so.
lower_minimum_early() {
    local next in_effect
    next=$(rendered_minimum "$HEARSAY_NEXT_CONFIG")
    [ "$next" -lt "$(rendered_minimum "$HEARSAY_CONFIG")" ] || return 0

    in_effect=$(minimum_in_effect) || exit
    if [ "$next" -lt "${in_effect:-0}" ]; then set_minimum "$next"; fi
}
