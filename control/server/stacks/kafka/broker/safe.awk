# Prints why the broker `id` cannot stop, if it cannot. Reads the output of `kafka-topics.sh --describe`, and then lines
# "minimum TOPIC NUMBER" from other brokers. The exit code is that for safe.sh: 1 for "not now", and 78 for "never".
BEGIN { FS = "\t" }

/^Topic: .*\tPartitionCount: [0-9]+\t.*\tConfigs:/ {
    topic = value("Topic")
    missing[topic] += value("PartitionCount")
    # The tool leaves out only a default that nothing overrides.
    minimum[topic] = match($0, /[ ,]min\.insync\.replicas=[0-9]+/) ? substr($0, RSTART + 21, RLENGTH - 21) + 0 : 1
    topics++
    next
}

/^\tTopic: .*\tReplicas: [0-9].*\tIsr:/ && value("Topic") == topic {
    missing[topic]--
    # The replicas that a reassignment adds are not missed yet.
    replicas = split(value("Replicas"), list, ",") - split(value("Adding Replicas"), list, ",")
    if (value("Adding Replicas") != "") reassigning++
    in_sync = split(value("Isr"), list, ",")
    if (value("Leader") == "none") offline++
    if (in_sync < replicas) behind++
    if (index("," value("Isr") ",", "," id ",") && (!(topic in fewest) || in_sync < fewest[topic]))
        fewest[topic] = in_sync
    next
}

/^minimum / {
    split($0, list, " ")
    if (!(list[2] in minimum)) missing[list[2]] = 1
    if (list[3] + 0 > minimum[list[2]]) minimum[list[2]] = list[3] + 0
    next
}

NF { other = $0 }

END {
    if (!topics && other != "") refuse("kafka-topics.sh described no topic, and printed: " other)
    for (topic in missing) if (missing[topic]) refuse("kafka-topics.sh did not describe all partitions of " topic)
    if (offline) refuse(offline (offline == 1 ? " partition is" : " partitions are") " offline")
    if (behind) refuse(behind (behind == 1 ? " partition is" : " partitions are") " under-replicated")
    for (topic in fewest) if (fewest[topic] <= minimum[topic] && (!tight++ || topic < first)) first = topic
    if (!tight) exit
    cause = "writes to " tight (tight == 1 ? " topic" : " topics") " would fail, since " first " has "
    remedy = "add replicas with kafka-reassign-partitions.sh"
    if (fewest[first] == 1) print cause "a partition on this broker alone: " remedy
    else print cause fewest[first] " replicas and min.insync.replicas=" minimum[first] ": lower that, or " remedy

    # All replicas are in sync, so only a reassignment can bring more.
    exit (reassigning ? 1 : 78)
}

# Returns the value of the field "NAME: VALUE" of this line.
function value(name,    i) {
    for (i = 1; i <= NF; i++) if (index($i, name ": ") == 1) return substr($i, length(name) + 3)
    return ""
}

function refuse(reason) {
    print reason
    exit 1
}
