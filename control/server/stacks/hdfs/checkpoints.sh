# shellcheck shell=bash
# Judges the namenode's edit log, which grows until a checkpoint merges it into the image of the file system.
# FIGURES is the output of namenode_figures.

# Prints the age in seconds beyond which a checkpoint is overdue. The namenode rejects a checkpoint that comes early, so
# almost two periods may pass between those that it accepts.
checkpoint_age_max() {
    local -A unit_seconds=([s]=1 [m]=60 [h]=3600 [d]=86400)
    local period=3600
    if [[ ${CHECKPOINT_PERIOD,,} =~ ^\ *([0-9]+)([smhd]?)\ *$ ]]; then
        period=$((10#${BASH_REMATCH[1]} * ${unit_seconds[${BASH_REMATCH[2]:-s}]}))
    fi

    # The secondary namenode looks once a minute whether a checkpoint is due.
    echo $((2 * period + 120))
}

# Prints the age of the last checkpoint in seconds: checkpoint_age FIGURES
checkpoint_age() {
    local milliseconds
    milliseconds=$(jmx_attribute LastCheckpointTime <<<"$1")
    echo $(($(date +%s) - ${milliseconds:-0} / 1000))
}

# Prints the number of edits since the last checkpoint: count_edits FIGURES
count_edits() {
    local edits
    edits=$(jmx_attribute TransactionsSinceLastCheckpoint <<<"$1")
    echo "${edits:-0}"
}

# Succeeds if edits have waited too long for a checkpoint: is_checkpoint_overdue FIGURES
is_checkpoint_overdue() {
    # Even an idle namenode logs the beginning and the end of a segment of its log.
    [ "$(count_edits "$1")" -gt 2 ] && [ "$(checkpoint_age "$1")" -gt "$(checkpoint_age_max)" ]
}

# Succeeds if there are more edits than Hadoop allows between two checkpoints: is_edit_log_long FIGURES
is_edit_log_long() {
    local limit=1000000
    if [[ $CHECKPOINT_EDITS =~ ^[0-9]+$ ]]; then limit=$CHECKPOINT_EDITS; fi
    [ "$(count_edits "$1")" -gt "$limit" ]
}

# Prints the age of the last checkpoint for people. It counts whole hours, so that a member's detail rarely changes:
# describe_checkpoint FIGURES
describe_checkpoint() {
    local hours
    hours=$(($(checkpoint_age "$1") / 3600))
    if [ "$hours" -gt 0 ]; then echo "last checkpoint $hours h ago"; else echo 'last checkpoint within the hour'; fi
}
