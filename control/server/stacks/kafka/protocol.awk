# Decodes one of Kafka's responses from the decimal bytes that od prints. Exits with 1 unless it understands them all.
BEGIN {
    flexible = decoder == "cluster" || decoder == "quorum"
    if (number(4) != 1) exit 1
    tags()
    if (decoder == "metadata") metadata()
    if (decoder == "configs") configs()
    if (decoder == "broker_config") broker_config()
    if (decoder == "cluster") cluster()
    if (decoder == "quorum") quorum()
    tags()
    exit (field < NF || (getline) > 0)
}

# Prints "broker ID HOST PORT" for each registered broker that is not fenced, "cluster ID", and for each partition with
# a replica on the broker `id`, "partition TOPIC REPLICAS IN_SYNC". Without a leader, none counts as in sync.
function metadata(    n, m, i, node, host, topic, leader, replicas, is_here, in_sync) {
    for (n = count(); n > 0; n--) {
        node = number(4); host = text()
        print "broker", node, host, number(4)
        text() # rack
    }
    print "cluster", text()
    skip(4) # controller
    for (n = count(); n > 0; n--) {
        skip(2); topic = text(); skip(1) # error, name, is internal
        for (m = count(); m > 0; m--) {
            skip(6); leader = number(4) # error, index, leader
            replicas = count(); is_here = 0
            for (i = 0; i < replicas; i++) if (number(4) == id) is_here = 1
            in_sync = count(); skip(4 * in_sync)
            if (is_here) print "partition", topic, replicas, (leader < 0 ? 0 : in_sync)
        }
    }
}

# Prints "minimum TOPIC NUMBER" for each topic that still exists.
function configs(    n, m, topic, name, value) {
    skip(4) # throttle time
    for (n = count(); n > 0; n--) {
        skip(2); text(); skip(1); topic = text() # error, message, type, name
        for (m = count(); m > 0; m--) {
            name = text(); value = text(); skip(3) # is read-only, source, is sensitive
            if (count() != 0) exit 1 # synonyms
            if (name == "min.insync.replicas") print "minimum", topic, value
        }
    }
}

# Prints "IN_EFFECT IN_FILE" for the one setting that a broker was asked for. The synonyms of a setting are its values
# from all sources, of which STATIC_BROKER_CONFIG (4) is the file.
function broker_config(    n, in_effect, in_file, value) {
    skip(4) # throttle time
    if (count() != 1 || number(2) != 0) exit 1 # results, error
    text(); skip(1); text() # message, type, name

    if (count() != 1) exit 1
    text(); in_effect = text(); skip(3) # name, value, is read-only, source, is sensitive

    for (n = count(); n > 0; n--) {
        text(); value = text()
        if (number(1) == 4) in_file = value
    }
    if (in_effect !~ /^[0-9]+$/ || in_file !~ /^[0-9]+$/) exit 1
    print in_effect, in_file
}

# Prints "cluster ID", and "leader ID HOST PORT" if one is known. Until a controller has loaded the metadata log, it
# responds with UNSUPPORTED_VERSION (35), which gives "starting".
function cluster(    error, leader, n, node, host, port) {
    skip(4); error = number(2); text(); skip(1) # throttle time, error, message, endpoint type
    if (error == 35) { print "starting"; exit }
    if (error != 0) exit 1
    print "cluster", text()
    leader = number(4)
    for (n = count(); n > 0; n--) {
        node = number(4); host = text(); port = number(4); text(); tags() # with the rack
        if (node == leader) print "leader", node, host, port
    }
    skip(4) # authorised operations
}

# Prints "ID leader|follower|observer LAG TIME_OF_LAST_FETCH DIRECTORY_ID" for each node that fetches the metadata log.
# NOT_LEADER_OR_FOLLOWER (6) comes without any.
function quorum(    error, leader, n, m, node, directory, end, fetched) {
    if (number(2) != 0) exit 1
    text() # message
    if (count() != 1 || text() != "__cluster_metadata" || count() != 1 || number(4) != 0) exit 1
    error = number(2); text(); leader = number(4); skip(12) # error, message, leader, epoch, high watermark
    if (error != 0 && error != 6) exit 1
    for (n = count(); n > 0; n--) {
        node = number(4); directory[node] = uuid()
        end[node] = number(8); fetched[node] = number(8); skip(8); tags() # with the time at which it had caught up
    }
    for (n = count(); n > 0; n--) {
        node = number(4)
        print node, "observer", 0, 0, uuid()
        skip(24); tags() # An observer's progress does not matter.
    }
    tags(); tags() # of the partition, and of the topic
    for (n = count(); n > 0; n--) { # nodes with their listeners
        skip(4)
        for (m = count(); m > 0; m--) { text(); text(); skip(2); tags() }
        tags()
    }
    if (leader in end) for (node in fetched) {
        printf "%d %s ", node, (node + 0 == leader ? "leader" : "follower")
        printf "%.0f %.0f %s\n", end[leader] - end[node], fetched[node], directory[node]
    }
}

function byte() {
    while (field >= NF) {
        if ((getline) <= 0) exit 1
        field = 0
    }
    return $(++field) + 0
}

function skip(size) { while (size-- > 0) byte() }

# A signed integer, with the highest byte first.
function number(size,    value) {
    value = byte()
    if (value > 127) value -= 256
    while (--size > 0) value = value * 256 + byte()
    return value
}

function varint(    value, unit, part) {
    for (unit = 1; (part = byte()) > 127; unit *= 128) value += (part - 128) * unit
    return value + part * unit
}

# A UUID as Kafka writes it: its 128 bits in base64 for URLs, without padding.
function uuid(    i, bits, value, digit, word) {
    # Four more bits, which are zero, complete the last digit.
    for (i = 0; i <= 16; i++) {
        value = i < 16 ? value * 256 + byte() : value * 16
        for (bits += (i < 16 ? 8 : 4); bits >= 6; bits -= 6) {
            digit = int(value / 2 ^ (bits - 6))
            value -= digit * 2 ^ (bits - 6)
            word = word substr("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_", digit + 1, 1)
        }
    }
    return word
}

# The length of an array.
function count() { return flexible ? varint() - 1 : number(4) }

# A string, as one word. Null is empty.
function text(    size, code, word) {
    for (size = flexible ? varint() - 1 : number(2); size > 0; size--) {
        code = byte()
        word = word (code > 32 && code < 127 ? sprintf("%c", code) : "?")
    }
    return word
}

# Skips the optional fields at the end of a structure.
function tags(    n) {
    if (flexible) for (n = varint(); n > 0; n--) { varint(); skip(varint()) }
}
