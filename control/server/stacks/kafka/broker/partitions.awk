# Turns the output of `kafka-topics.sh --describe` into lines "TOPIC NUMBER LEADER REPLICAS MINIMUM". Exits with 1
# unless it has understood all partitions.
BEGIN { FS = "\t" }

/^Topic: .*\tPartitionCount: [0-9]+\t.*\tConfigs:/ {
    missing += value("PartitionCount")
    # The tool leaves out only a default that nothing overrides.
    minimum = match($0, /[ ,]min\.insync\.replicas=[0-9]+/) ? substr($0, RSTART + 21, RLENGTH - 21) + 0 : 1
    topics++
    next
}

/^\tTopic: .*\tPartition: [0-9]+\tLeader: .*\tReplicas: [0-9]/ {
    missing--
    print value("Topic"), value("Partition"), value("Leader"), value("Replicas"), minimum
    next
}

NF { other++ }

END { exit (missing || (other && !topics)) }

# Returns the value of the field "NAME: VALUE" of this line.
function value(name,    i) {
    for (i = 1; i <= NF; i++) if (index($i, name ": ") == 1) return substr($i, length(name) + 3)
    return ""
}
