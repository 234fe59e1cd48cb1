# shellcheck shell=sh disable=SC2154,SC2015
# The action `file`. `actions.rs` defines $dir, $to, $mode, $owner, $check and $dry_run, and $size if the content is no
# short text. The file `content` is in $dir. Without a $mode, a new file gets $new_mode, and an old one must have none of
# the permissions $forbidden.

fail() {
    printf 'hearsay: %s\n' "$1"
    exit 1
}

# Prints the mode and the owner of a file.
attributes() { stat -c '%a %u:%g' "$1"; }

# Gives a file the wanted owner and mode.
adapt() {
    { [ -z "$owner" ] || chown -- "$owner" "$1"; } && { [ -z "$mode" ] || chmod "$mode" "$1"; }
}

# Exits as diff does.
compare_sizes() {
    [ "$old" ] || { echo "a new file of $size bytes"; return 1; }
    cmp -s "$path" "$dir/content"
    set -- $?
    [ "$1" != 1 ] || echo "the content differs: $(stat -c %s "$path") bytes become $size bytes"
    return "$1"
}

# In the background, so that a signal is handled at once.
run_check() {
    [ "$check" ] || return 0
    (cd / && exec sh -c "$check") &
    wait $!
}

# Gives the file another name if it has neither the new nor the old content.
keep_written() {
    [ -f "$path" ] && [ ! -e "$work.bak" ] && ! cmp -s "$path" "$dir/content" && ! cmp -s "$path" "$work/old" &&
        { ln "$path" "$work.bak" 2>/dev/null || mv "$path" "$work.bak"; } &&
        printf 'hearsay: warning: what was written during the check is in %s\n' "$work.bak"
}

# Brings back what was there, unless the new file is final.
clean_up() {
    [ -z "$unchecked" ] || keep_written
    if [ "$unchecked" ] && [ -e "$work/old" ]; then
        mv -f "$work/old" "$path" || fail "cannot bring back $to from $work/old"
    elif [ "$unchecked" ]; then
        rm -f "$path"
    fi
    rm -rf "$work"
}

[ -e "$to" ] || [ ! -L "$to" ] || fail "$to is a symbolic link to nothing: remove it, or name another path"
[ -d "${to%/*}/" ] || fail "there is no folder ${to%/*}: create it first"
[ -f "$to" ] || [ ! -e "$to" ] || fail "$to is no regular file: name another path"
# The dot protects line ends at the end of the name.
path=$(readlink -f "$to" && echo .) || fail "cannot find $to"
path=${path%??}
given_mode=$mode old='' created='new file, ' unchecked=''
[ ! -e "$path" ] || old=$(attributes "$path") created=''
[ "$old" ] || mode=${mode:-$new_mode}
[ "$mode" ] || [ $((0${old% *} & 0$forbidden)) = 0 ] || cmp -s "$path" "$dir/content" ||
    fail "$to has the mode ${old% *}, so more users could read it than its source: choose with --mode $new_mode or \
--mode ${old% *}"
# Numbers, so that they can be compared.
user=${owner%%:*} group=${owner#"${owner%%:*}"} ids=${old#* }
uid=$(if [ "$user" ]; then id -u -- "$user" 2>/dev/null || echo "$user"; else echo "${ids%:*}"; fi)
gid=$(if [ "$group" ]; then getent group "${group#:}" | cut -d: -f3 | grep . || echo "${group#:}"
else echo "${ids#*:}"; fi)
wanted="${mode:-${old% *}} $uid:$gid"

if [ "$dry_run" ]; then
    from=$path label=$to
    [ "$old" ] || from=/dev/null label=/dev/null
    if [ "$size" ]; then compare_sizes; else diff -u -L "$label" -L "$to" "$from" "$dir/content"; fi
    differs=$?
    [ "$differs" -lt 2 ] || fail "cannot compare $to"
    [ "$old" ] || { echo "would create (mode $mode)"; exit; }
    [ "${old% *}" = "${wanted% *}" ] || echo "mode ${old% *} becomes $mode"
    [ "$ids" = "$uid:$gid" ] || echo "owner $ids becomes $uid:$gid"
    [ "$differs$old" != "0$wanted" ] || echo 'no change'
    exit
fi

if [ "$old" = "$wanted" ] && cmp -s "$path" "$dir/content"; then
    run_check || fail "the check ended with exit code $?: $to is as before"
    echo "unchanged (mode ${old% *})"
    exit
fi

# Only this user can enter the folder, so nobody opens the new file before it has its mode.
work=$(mktemp -d "${path%/*}/.hearsay-XXXXXX") || fail "cannot write $to"
trap clean_up EXIT
trap 'trap "" HUP INT PIPE TERM; exit 1' HUP INT PIPE TERM
if [ "$old" ]; then
    { ln "$path" "$work/old" 2>/dev/null || cp -a "$path" "$work/old"; } && cp -a "$path" "$work/new" &&
        [ "$(attributes "$work/new")" = "$old" ] && chmod u+w "$work/new" ||
            fail "cannot write $to with its owner and mode"
    mode=${mode:-${old% *}}
    # A set-id bit does not pass to another user or group by itself.
    [ "$ids" = "$uid:$gid" ] || [ "$given_mode" ] || mode=$(printf %o $((0$mode & 01777)))
fi
cat "$dir/content" >"$work/new" && adapt "$work/new" && sync "$work/new" || fail "cannot write $to"
unchecked=$check
mv -f "$work/new" "$path" || { unchecked=''; fail "cannot write $to"; }
run_check || { code=$?; keep_written; fail "the check ended with exit code $code: $to is as before"; }
unchecked=''
sync "${path%/*}/" || fail "$to has the new content, but may lose it again"
echo "changed (${created}mode $mode)"
