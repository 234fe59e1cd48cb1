# shellcheck shell=bash
# Hosts with systemd, test packages and the checks that apt.sh and dnf.sh share. Those set $kind and define:
#     pack NAME N.0 ['NAME LEAST'...]     packs the folder `tree` and the script `after`, if any, with dependencies
#     file_of NAME N                      prints the path of such a package
#     index                               makes the folder `public` a repository
#     $refresh, $install, $install_file   commands for a host, and optionally $set_up
#     $audit                              fails on a host with unmet dependencies
#     $manager                            the flag of `hearsay patch` that chooses the package manager, if any
#     $equals                             stands between a name and a version for $install
# and on each host the commands `installed NAME`, which prints the version, `changed NAME`, which prints files, and
# `requested`, which prints the names of the packages that are no mere dependencies.
# Version N is called N.0-1.
# shellcheck source=checks/lib/cluster.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/cluster.sh"
# shellcheck source=checks/lib/containers.sh
. "$repository/checks/lib/containers.sh"
declare kind manager audit refresh install install_file equals

# ---- packages ----

# Builds version N of a library: library NAME N [DEPENDENCY...]
library() {
    rm -rf tree after
    mkdir -p "tree/usr/share/$1"
    echo "$2" >"tree/usr/share/$1/version"
    pack "$1" "$2.0" "${@:3}"
}

# Builds version N of the service $app. Version 3 is unhealthy on h3. The line runs after the files are installed:
# service N [LINE [DEPENDENCY...]]
service() {
    rm -rf tree
    mkdir -p tree/{etc,usr/bin,usr/lib/systemd/system}
    # It differs in each version, or the package manager would have no conflict with an edit.
    echo "default of version $1" >"tree/etc/$app.conf"
    cat >"tree/usr/bin/$app" <<END
#!/bin/sh
if [ "\$1" = check ]; then
    [ "\$(cut -d ' ' -f 1 /run/$app/state)" = $1 ] && [ "$1 \$(uname -n)" != '3 h3' ]
    exit
fi
echo $1 >>/var/log/$app.starts
echo "$1 \$(cat /etc/$app.conf)" >/run/$app/state
exec sleep infinity
END
    chmod +x "tree/usr/bin/$app"
    printf '%s\n' '[Service]' "ExecStart=/usr/bin/$app" "RuntimeDirectory=$app" '[Install]' \
        'WantedBy=multi-user.target' >"tree/usr/lib/systemd/system/$app.service"
    printf '%s\n' 'set -e' "${2:-}" 'systemctl daemon-reload' "systemctl --quiet enable $app" \
        "systemctl restart $app" >after
    pack "$app" "$1.0" "${@:3}"
}

# Prints a line for a package that stops on a host until the file `go` exists. `held` has the package manager's pid.
gate() {
    echo "if [ \$(uname -n) = $1 ]; then echo \$PPID >/run/$app.held;" \
        "sh -c 'until [ -e /run/$app.go ]; do sleep 0.2; done'; fi"
}
at_gate() { await yes on "$1" "[ -s /run/$app.held ] && echo yes"; }

# The repository has exactly these files from now on, and the hosts have no others in their caches.
publish() {
    find public -mindepth 1 -delete
    cp "$@" public
    index
    each run "$refresh"
}
publish_all() { publish built/"$app"*; }

# Version 1 runs everywhere with edited configuration, and no update has installed it.
install_first() {
    each run "$install $app${equals}1.0-1 && echo edited >/etc/$app.conf && systemctl restart $app"
    each await_first
}
await_first() { await '1 edited' on "$1" "cat /run/$app/state"; }

# Sets $request to the arguments for an update to version N.
request() {
    request=("$app=$1.0-1" "--$kind" --service "$app" --check "$app check" "${pace[@]}" --ready 4s --soak 1s "${@:2}")
}

# All hosts have version N and run it. The edited configuration is in use, and no other file differs from the package.
all_run() {
    everywhere "$1.0-1, active, $1 edited, /etc/$app.conf" on \
        "echo \$(installed $app), \$(systemctl is-active $app), \$(cat /run/$app/state), \$(changed $app)"
}

# Prints the pids of the service.
pids() { for host in "${hosts[@]}"; do on "$host" "systemctl show --value --property MainPID $app"; done; }

# ---- checks ----

check_versions() {
    library "$app-lib" 1
    service 1 '' "$app-lib 1.0"
    publish_all
    install_first
    library "$app-lib" 2
    library "$app-extra" 1
    service 2 '' "$app-lib 2.0"
    service 3 '' "$app-lib 2.0" "$app-extra 1.0"
    publish_all
    local first libraries="echo \$(installed $app-lib), \$(installed $app-extra)"

    request 2
    succeeds "${request[@]}"
    first=$id
    all_run 2
    everywhere '2.0-1, absent' on "$libraries"
    tracked "$app" 2.0-1

    request 3
    rolls_back "${request[@]}"
    everywhere 3 on "grep -m 1 3 /var/log/$app.starts"
    all_run 2
    everywhere '2.0-1, absent' on "$libraries"
    tracked "$app" 2.0-1

    roll_back "$first"
    all_run 1
    everywhere '1.0-1, absent' on "$libraries"
}

check_needed() {
    local update versions="echo \$(installed $app-lib), \$(installed $app-extra), \$(installed $app-spare)"
    library "$app-lib" 1
    service 1 '' "$app-lib 1.0"
    publish_all
    install_first
    library "$app-lib" 2
    library "$app-extra" 1 "$app-lib 2.0"
    library "$app-spare" 1
    library "$app-user" 1 "$app-extra 1.0"
    library "$app-plugin" 1 "$app 2.0"
    service 2 '' "$app-extra 1.0" "$app-spare 1.0"
    publish_all
    request 2
    succeeds "${request[@]}"
    update=$id
    run h1 "$install $app-user"
    run h2 "$install $app-plugin"
    begin rollback "$update"
    ends 1 INCONSISTENT
    says "$app-plugin"
    is '2.0-1 active' on h2 "echo \$(installed $app) \$(systemctl is-active $app)"
    each run "$audit"
    run h2 "${install/install/remove} $app-plugin"
    begin rollback "$update"
    ends 4 ROLLBACK_INCOMPLETE
    says "h1  not restored: $app-extra, $app-lib"
    all_run 1
    is '2.0-1, 1.0-1, absent' on h1 "$versions"
    is '1.0-1, absent, absent' on h2 "$versions"
    each run "$audit"
}

check_dropped() {
    library "$app-lib" 1
    service 1 '' "$app-lib 1.0"
    publish_all
    install_first
    library "$app-lib" 2
    service 3 '' "$app-lib 2.0"
    publish "$(file_of "$app" 3)" "$(file_of "$app-lib" 2)"
    local before
    before=$(pids)
    request 3
    refused --previous "${request[@]}"
    says "$app 1.0-1"
    says "$app-lib 1.0-1"
    is "$before" pids
    rolls_back "${request[@]}" --previous "$(file_of "$app-lib" 1)" --previous "$(file_of "$app" 1)"
    all_run 1
    everywhere 1.0-1 on "installed $app-lib"
}

check_file() {
    service 1
    publish_all
    install_first
    service 2
    service 3
    request 2 --file "$(file_of "$app" 2)"
    succeeds "${request[@]}"
    all_run 2
    # Only the last update has the file of version 2.
    request 3 --file "$(file_of "$app" 3)"
    rolls_back "${request[@]}"
    all_run 2
}

check_first() {
    library "$app-lib" 1
    service 3 '' "$app-lib 1.0"
    publish_all
    request 3
    rolls_back "${request[@]}"
    everywhere 3 on "grep -m 1 3 /var/log/$app.starts"
    everywhere 'absent, absent, 0' on \
        "echo \$(installed $app), \$(installed $app-lib), \$(systemctl show --value --property MainPID $app)"
}

# Version 1 runs, and the repository also has version N with a line for its installation: offer N [LINE]
offer() {
    service 1
    service "$@"
    publish_all
    install_first
    request "$1"
}

check_script() {
    # The service would be healthy, so only the script's failure can stop the update.
    offer 2 "if [ \$(uname -n) = h3 ]; then systemctl daemon-reload; systemctl restart $app; exit 1; fi"
    rolls_back "${request[@]}"
    all_run 1
}

# Runs a line on h2 in the middle of its installation.
interrupt() {
    offer 2 "$(gate h2)"
    begin "${request[@]}"
    at_gate h2
    run h2 "$1"
    ends 1 ROLLED_BACK
    is 'restored restored untouched' host_states
    all_run 1
    # The package's script would otherwise go on at any time.
    is 0 on h2 "pgrep -fc '/run/${app}[.]go'"
}
check_killed_tool() { interrupt "kill -9 \$(cat /run/$app.held)"; }
check_killed_step() { interrupt "kill -9 \$(pgrep -f 'step [i]nstall')"; }

check_lock() {
    offer 2
    # Its installation lasts until the update's has waited for 3 s, or at most 20 s.
    library "$app-other" 1
    printf '%s\n' "echo 1 >/run/$app.held" \
        "for i in \$(seq 17); do pgrep -f 'step install' && break; sleep 1; done" 'sleep 3' >after
    pack "$app-other" 1.0
    docker cp "$(file_of "$app-other" 1)" "$name-h1:/root/other"
    run h1 "$install_file /root/other" &
    local other=$!
    at_gate h1
    succeeds "${request[@]}"
    wait "$other"
    all_run 2
    is 1.0-1 on h1 "installed $app-other"
}

check_away() {
    offer 3 "$(gate h3)"
    begin "${request[@]}"
    at_gate h3
    docker stop "$name-h1" >/dev/null
    await 2 connected
    run h3 "touch /run/$app.go"
    ends 1 ROLLING_BACK
    is 'owed restored restored' host_states
    docker start "$name-h1" >/dev/null
    await ROLLED_BACK shown .state
    all_run 1
}

check_lists() {
    service 1
    publish_all
    install_first
    # The hosts' lists do not have version 2.
    service 2
    cp "$(file_of "$app" 2)" public
    index
    request 2
    succeeds "${request[@]}"
    all_run 2
    local before
    before=$(pids)
    succeeds "${request[@]}"
    is "$before" pids
    succeeds "${request[@]}" --force
    [ "$before" != "$(pids)" ] || fail '--force did not install the package again'
    request 1
    succeeds "${request[@]}"
    all_run 1
    request 4
    refused 4.0-1 "${request[@]}"
    request 2 --file "$(file_of "$app" 1)"
    refused "has the package $app 1.0-1" "${request[@]}"
}

check_offline() {
    offer 3 "$(gate h1)"
    begin "${request[@]}"
    at_gate h1
    find public -mindepth 1 -delete
    run h1 "touch /run/$app.go"
    ends 1 ROLLED_BACK
    everywhere 3 on "grep -m 1 3 /var/log/$app.starts"
    all_run 1
}

check_agent() {
    offer 3 'systemctl restart hearsay-host'
    begin "${request[@]}" --service hearsay-host
    ends 1 'ROLLED_BACK|ROLLING_BACK'
    await ROLLED_BACK shown .state
    is true shown '.reason | contains("h3: health check failed")'
    all_run 1
    all_connected
}

# h2 loses a dependency of the new version while h1 installs.
check_changed() {
    library "$app-lib" 1
    service 1
    service 2 "$(gate h1)" "$app-lib 1.0"
    publish_all
    install_first
    each run "$install $app-lib"
    local before
    before=$(on h2 "systemctl show --value --property MainPID $app")
    request 2
    begin "${request[@]}"
    at_gate h1
    run h2 "${install/install/remove} $app-lib"
    run h1 "touch /run/$app.go"
    ends 1 ROLLED_BACK
    says 'h2: the plan no longer fits'
    is "$before" on h2 "systemctl show --value --property MainPID $app"
    all_run 1
}

check_marks() {
    local marks="requested | grep '^$app' | sort | xargs"
    library "$app-lib" 1
    library "$app-user" 1 "$app-lib 1.0"
    publish_all
    each run "$install $app-user"
    library "$app-extra" 1
    library "$app-lib" 2 "$app-extra 1.0"
    publish_all
    succeeds "$app-lib=2.0-1" "--$kind" "${pace[@]}" --soak 0s
    everywhere "$app-lib $app-user" on "$marks"
    roll_back "$id"
    everywhere "$app-user" on "$marks"
    everywhere '1.0-1, absent' on "echo \$(installed $app-lib), \$(installed $app-extra)"
}

check_patch() {
    local update patch versions="echo \$(installed $app), \$(installed $app-lib), \$(installed $app-extra)"
    library "$app-lib" 1
    service 1
    publish_all
    install_first
    run h2 "$install $app-lib"
    service 2
    publish_all
    succeeds "$app=2.0-1" "--$kind" --service "$app" "${pace[@]}" --soak 0s --every 1s
    update=$id
    library "$app-extra" 1
    library "$app-lib" 2
    service 4 "$(gate h1)" "$app-extra 1.0"
    # Only the last update has the file of version 2.
    publish "$(file_of "$app" 4)" "$(file_of "$app-extra" 1)" built/"$app"-lib*
    is "$app 4.0-1 h1,h2,h3 $app-lib 2.0-1 h2" pending

    begin_as patch apply "$app*" ${manager:+"$manager"} "${pace[@]}" --soak 1s
    at_gate h1
    service 5
    # The package manager of h1 is busy.
    local -a all=("${hosts[@]}")
    hosts=(h2 h3) && publish_all && hosts=("${all[@]}")
    run h1 "touch /run/$app.go"
    ends 0 SUCCESSFUL
    patch=$id
    is '4.0-1, absent, 1.0-1' on h3 "$versions"
    is '4.0-1, 2.0-1, 1.0-1' on h2 "$versions"
    all_run 4
    sleep 3
    tracked "$app" 4.0-1
    has_text "patch $patch" hearsay update rollback "$update" >/dev/null ||
        fail 'the update was rolled back under a patch'

    patches 0 ROLLED_BACK rollback "$patch"
    is '2.0-1, 1.0-1, absent' on h2 "$versions"
    all_run 2
    tracked "$app" 2.0-1
    roll_back "$update"
    all_run 1
}

check_etc() {
    local files="cd /etc/$app.d && stat -c '%n %a' * | xargs && cat *"
    offer 2 "cd /etc/$app.d; echo new | tee edited later >added; chmod 644 edited; rm dropped"
    run h1 "mkdir /etc/$app.d && cd /etc/$app.d && umask 077 && echo old | tee edited later dropped"
    succeeds "$app=2.0-1" "--$kind" --service "$app" --on h1 --soak 0s
    run h1 "echo mine >/etc/$app.d/later"

    roll_back "$id"
    says "somebody has changed it after the update: /etc/$app.d/later"
    is "/etc/$app.d/later" shown '.hosts[0].different_files[].path'
    is $'dropped 600 edited 600 later 600\nold\nold\nmine' on h1 "$files"
    all_run 1
}

check_forecast() {
    local version lacking="[.packages[] | select(.no_old_file) | .name | select(startswith(\"$app\"))] | join(\" \")"
    for version in 1 2; do
        library "$app-gone" "$version"
        library "$app-kept" "$version"
    done
    publish_all
    run h1 "$install $app-gone${equals}1.0-1 $app-kept${equals}1.0-1"
    publish "$(file_of "$app-gone" 2)" built/"$app"-kept*

    hearsay patch ls ${manager:+"$manager"} --on h1 --json >pending.json
    is "$app-gone" jq -r "$lacking" pending.json
    await_text "--no-rollback: $app-gone 1.0-1" hearsay patch apply "$app*" ${manager:+"$manager"} --on h1 --dry-run
}

check_no_process() {
    library "$app" 1
    publish_all
    printf '%s\n' '[Service]' Type=forking RemainAfterExit=yes GuessMainPID=no "ExecStart=/bin/sh -c 'false &'" |
        docker exec --interactive "$name-h1" sh -c "cat >/etc/systemd/system/$app.service && systemctl daemon-reload"

    succeeds "$app=1.0-1" "--$kind" --service "$app" --on h1 --soak 1s
    says "$app.service is active, but has no process"

    run h1 "sed -i 's/false/sleep infinity/' /etc/systemd/system/$app.service && systemctl daemon-reload"
    succeeds "$app=1.0-1" "--$kind" --service "$app" --on h1 --soak 1s --force
    says_not 'has no process'
}

pending() {
    hearsay patch ls ${manager:+"$manager"} --on all --json |
        jq -r --arg app "$app" '[.packages[] | select(.name | startswith($app))
            | .name, .new, (.hosts | join(","))] | join(" ")'
}

# Adds the hosts and runs these checks and further ones: package_checks [NAME TEXT]...
# Applies a folder with these lines, and expects an outcome: applies_lines CODE STATE LINE...
applies_lines() {
    mkdir -p "$app"
    printf '%s\n' 'on = "all"' "${@:3}" >"$app/all.toml"
    begin_as apply "$app" "${pace[@]}" --ready 4s --soak 0s
    noun=update
    ends "$1" "$2"
}

check_declared() {
    local state="echo \$(installed $app), \$(installed $app-lib), \$(installed $app-spare)"
    library "$app-lib" 1
    library "$app-spare" 1
    service 1 '' "$app-lib 1.0"
    service 2 '' "$app-lib 1.0"
    publish_all
    each run "$install $app-spare"

    local common=("package.$app-spare.absent = true" "unit.$app.running = true")
    common+=("file.'/etc/$app.conf' = { content = 'edited', restart = '$app' }")
    applies_lines 1 ROLLED_BACK "package.$app.version = '1.0-1'" "${common[@]}" "health = '[ \$(uname -n) != h3 ]'"
    everywhere 'absent, absent, 1.0-1' on "$state"

    applies_lines 0 SUCCESSFUL "package.$app.version = '1.0-1'" "${common[@]}"
    everywhere '1.0-1, 1.0-1, absent' on "$state"
    all_run 1
    quietly hearsay plan "$app"

    applies_lines 0 SUCCESSFUL "package.$app.version = '2.0-1'" "${common[@]}"
    all_run 2
    roll_back "$id"
    all_run 1
}

package_checks() {
    each enrol
    all_connected
    checks \
        versions '1 to 2 succeeds, 3 fails on h3 and all return to 2, rollback brings back 1; dependencies follow' \
        needed 'a rollback keeps what later packages need, or refuses before any change' \
        dropped 'without the old packages nothing stops, and --previous supplies them' \
        file 'packages from --file are installed and restored' \
        first 'a failed first installation is removed with its dependency' \
        script "a failure of the package's script rolls all hosts back" \
        killed_tool 'all hosts are old after kill -9 of the package manager' \
        killed_step 'all hosts are old after kill -9 of the step' \
        lock "the update waits for the package manager's lock" \
        away 'a host that is stopped while it owes restores on its return' \
        lists 'stale lists are refreshed; the same version is only checked, or forced; an older one is installed' \
        offline 'installing and restoring need no repository' \
        agent 'steps go on while the update stops and restarts the agent' \
        changed 'a plan that has changed since preparing fails before the service stops' \
        marks "the update's package counts as requested and its dependencies do not, until the rollback" \
        patch 'a patch keeps the versions of its start, and a tracked component follows it there and back' \
        etc "a rollback undoes what the package's script did to /etc, and names the file that was edited since" \
        forecast 'the list and a dry run name the package whose installed version no repository has' \
        declared 'a configuration installs, raises and removes packages, and is rolled back' \
        no_process 'a unit whose daemon exits at once gives a warning' \
        "$@"
}
