# shellcheck shell=bash
# Functions for the scripts of the stacks hdfs and yarn.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env"

# Sets the variables of Hadoop's scripts.
use_hadoop() {
    local package
    HADOOP_HOME=$(find_home bin/hadoop)
    JAVA_HOME=${JAVA_HOME:-$(dirname "$(dirname "$(readlink -f "$(command -v java)")")")}
    export HADOOP_HOME JAVA_HOME HADOOP_CONF_DIR=$HEARSAY_CONFIG HADOOP_LOG_DIR=$HEARSAY_ROOT/logs
    export HADOOP_PID_DIR=$HEARSAY_ROOT HADOOP_OPTS="-Dhearsay.storage=$HEARSAY_STORAGE -Dhearsay.root=$HEARSAY_ROOT"
    # From Java 16 on, Hadoop's libraries may reflect only on opened packages. Java 8 would refuse these options as
    # arguments, but does not read this variable. YARN passes it on to its containers.
    for package in java.{io,lang,lang.reflect,math,net,text,util,util.concurrent,util.zip} sun.security.{util,x509}; do
        JDK_JAVA_OPTIONS="--add-opens=java.base/$package=ALL-UNNAMED${JDK_JAVA_OPTIONS:+ $JDK_JAVA_OPTIONS}"
    done
    export JDK_JAVA_OPTIONS
}

# Installs Java, and refuses a heap with which it would not start, before anything stops.
install_hadoop() (
    need_java
    need_user
    use_hadoop

    # Hadoop's scripts take a bare number as megabytes.
    heap=$HADOOP_HEAPSIZE_MAX
    if [[ $heap =~ ^[0-9]+$ ]]; then heap+=m; fi
    check_heap "$JAVA_HOME/bin/java" "$heap"
)

# Runs one of Hadoop's commands, with 124 as its exit code after its time: hadoop_tool SECONDS hdfs dfs -ls /
hadoop_tool() (
    use_hadoop
    HADOOP_HEAPSIZE_MAX=256m timeout "$1" "$HADOOP_HOME/bin/$2" "${@:3}" 2>&1 | sed '/Picked up JDK_JAVA_OPTIONS/d'
)

# Prints the body of a daemon's page. Without one it exits, and says why: http_get DAEMON ADDRESS PORT PATH
http_get() {
    local place="$1 at $2 port $3" response code reason status=0

    # A datanode refuses a request without Host, even in HTTP/1.0.
    response=$(ask "$2" "$3" "GET $4 HTTP/1.0\r\nHost: localhost\r\nAccept: application/json\r\n\r\n") || status=$?
    [ "$status" != 124 ] || timed_out "no response in time from $place"
    [[ $response == HTTP/* ]] || fail "no response from $place"

    read -r _ code reason <<<"${response%%$'\r'*}"
    [ "$code" = 200 ] || fail "HTTP $code${reason:+ $reason} from $place"

    echo "${response#*$'\r\n\r\n'}"
}

# Prints an attribute from a page of JMX on standard input, which has one on each line: jmx_attribute NAME
jmx_attribute() {
    sed -n "s/^ *\"$1\" *: *\(.*\)/\1/p" | sed 's/,$//; s/^"//; s/"$//'
}

# Prints an attribute of one of Hadoop's JMX beans: jmx DAEMON ADDRESS PORT BEAN ATTRIBUTE
jmx() {
    http_get "$1" "$2" "$3" "/jmx?get=Hadoop:$4::$5" | jmx_attribute "$5"
}

# Prints the first value of a key, without its quotes, from compact JSON on standard input: json_value KEY
json_value() {
    grep -oE "\"$1\" *: *(\"[^\"]*\"|[^,}]*)" | sed -n '1{s/^[^:]*: *//; s/"//g; p}' || true
}
