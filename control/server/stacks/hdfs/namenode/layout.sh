# shellcheck shell=bash disable=SC2030,SC2031,SC2034,SC2062
# Decides whether the namenode's storage is converted for another release of Hadoop. Layout versions are negative, and
# fall with newer releases.
#
# A conversion is never a part of a rolling change. If a later member failed, the rollback would bring back a package
# that cannot read the storage, and Hadoop's own rollback discards all writes since the conversion. So it needs a
# stopped service and the setting upgrade_layout. That names one layout, so it does not allow the next conversion too.

# Prints the path of the storage's VERSION, if it is formatted. An interrupted conversion has moved that aside.
version_file() {
    local file
    for file in "$HEARSAY_STORAGE"/name/{current,previous.tmp}/VERSION; do
        if [ -f "$file" ]; then
            echo "$file"
            return
        fi
    done
}

# Prints the layout of the package, if it tells that: package_layout VERSION_FILE
# It works on a copy. Hadoop's script refuses a second namenode with one pid folder, and root must leave no files.
package_layout() (
    copy=$(mktemp -d)
    trap 'rm -rf "$copy"' EXIT
    mkdir -p "$copy/name/current"
    cp "$1" "$copy/name/current/VERSION"
    touch "$copy/exclude"
    HEARSAY_STORAGE=$copy HEARSAY_ROOT=$copy
    use_hadoop
    # A package that is too old for the storage names its layout in an exception.
    { HADOOP_HEAPSIZE_MAX=256m "$HADOOP_HOME/bin/hdfs" namenode -metadataVersion 2>&1 || true; } |
        sed -n 's/^Software format version: \(-[0-9]\+\).*/\1/p; s/.*Expecting = \(-[0-9]\+\).*/\1/p' | tail -n 1
)

is_running() {
    grep -qsxzF -f - /proc/[0-9]*/cmdline <<<"-Dhearsay.storage=$HEARSAY_STORAGE"
}

# Prints the namenode's option for a conversion if one is due. Fails if the package cannot start on the storage.
# An argument says that the namenode still runs: start_option [running]
start_option() {
    local file stored wanted
    file=$(version_file)
    [ -n "$file" ] || return 0
    stored=$(sed -n 's/^layoutVersion=\(-[0-9]\+\).*/\1/p' "$file")
    wanted=$(package_layout "$file")
    if [ -z "$stored" ] || [ -z "$wanted" ]; then
        # Without the option, a namenode refuses another layout and changes nothing.
        echo 'warning: cannot compare the layouts of the storage and the package, so nothing is converted' >&2
    elif [ "$wanted" -gt "$stored" ]; then
        fail "this package is too old for the namenode's storage (layout $wanted, not $stored): use a newer one"
    elif [ "$wanted" = "$stored" ]; then
        return 0
    elif [ -e "$HEARSAY_STORAGE/name/previous" ]; then
        fail "the last conversion of the namenode's storage is not final: with the former package running, run" \
            "\`hdfs dfsadmin -finalizeUpgrade\` first"
    elif [ "$UPGRADE_LAYOUT" != "$wanted" ] || [ -n "${1:-}" ]; then
        fail "this package must convert the namenode's storage from layout $stored to $wanted, which no rollback" \
            "undoes: run \`hearsay service stop $HEARSAY_SERVICE\`, then \`set\` with the package and" \
            "upgrade_layout=$wanted, then \`start\`"
    else
        echo -upgrade
    fi
}
