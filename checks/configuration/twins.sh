#!/usr/bin/env bash
# The example's folder leaves what a playbook leaves on twin hosts. Plans, reloads, secrets, drift and rollbacks.
# programs: hearsay
# needs: docker apt:jq apt:strip=binutils apt:busybox=busybox-static apt:apt-ftparchive=apt-utils apt:curl apt:git
# needs: apt:ssh=openssh-client pip:ansible-core
# minutes: 12
# shellcheck source=checks/configuration/shop.sh
. "$(dirname "${BASH_SOURCE[0]}")/shop.sh"

data=/var/lib/hearsay/agent
password=first-$SRANDOM-$SRANDOM

# ---- set-up ----

commit() {
    git -C shop add --all
    git -C shop -c user.name=Hearsay -c user.email=root@localhost commit --quiet --allow-empty --message Change
}

import_inventory() {
    commit
    quietly hearsay host import shop/inventory
}

set_password() { quietly hearsay secret set stats-password <<<"$1"; }

# Brings the folder and the hosts to the example, whatever an earlier part has left. Notes that as `example`.
set_up_example() {
    git init --quiet shop
    rm -rf shop/*
    cp -r "$example"/* shop
    import_inventory
    set_password "$password"
    each run 'rm -rf /etc/shop /var/www/shop/robots.txt'
    begin_apply shop "${soak[@]}"
    ends 0 SUCCESSFUL
    shows h2 'nginx sends max-age=60'
    shows h3 'nginx sends max-age=60'
    note example
    note_unit_jobs
}

# Starts a host, and adds it to a group of the inventory: join HOST GROUP
join() {
    add_host "$1"
    enrol "$1"
    equip "$1"
    await_text ' connected ' hearsay host ls --on "$1"
    replace shop/inventory/hosts.ini "[$2]" "[$2]"$'\n'"$1"
    import_inventory
}

remove() {
    quietly hearsay host rm "$1"
    docker rm --force "$name-$1" >/dev/null
}

# The twins have the names of the hosts, in a network of their own. `on` calls them twin-h1 and so on.
start_twins() {
    at_exit remove_twins
    docker tag "$name" "$name-twin"
    docker network create "$name-twin" >/dev/null
    each start_twin
    connect_ansible "$name-twin"
}
start_twin() {
    name=$name-twin add_host "$1"
    eventually on "twin-$1" 'systemctl is-active ssh'
    equip "twin-$1"
}
remove_twins() { name=$name-twin remove_containers; }

# ---- observations ----

play_shop() {
    play --inventory shop/inventory "$repository/checks/configuration/shop.yml" \
        --extra-vars "{\"folder\": \"$work/shop\", \"secrets\": {\"stats-password\": \"$password\"}}"
}

equals_twin() { within 20 is_like_twin "$1"; }
is_like_twin() {
    local line='shop-state; state | grep -v ^hearsay-host'
    diff <(on "twin-$1" "$line") <(on "$1" "$line")
}

# Prints the hosts that answer through a balancer.
backends() { on "$1" 'for _ in 1 2 3 4 5 6 7 8; do curl -s http://localhost/; done' | grep -o 'on h[0-9]' | names; }
names() { cut -c 4- | sort -u | xargs; }

# Prints the status with which HAProxy answers a password.
stats_status() { on h1 "curl -s -o /dev/null -w '%{http_code}' -u admin:$1 http://localhost/stats"; }

api() {
    curl -fsS --noproxy '*' --header "Authorization: Bearer $(sed -n 's/^token = "\(.*\)"/\1/p' "$HEARSAY_LOGIN")" \
        "http://127.0.0.1:$((port + 1))/api/$1"
}

# The plan has exactly these differences, such as "h2 file /etc/motd", and changes nothing: plans DIFFERENCE...
plans() {
    note planned
    exits 4 plan shop --json
    is "$(printf '%s\n' "$@")" printed '[.groups[] | "\(.hosts[]) \(.differences[].thing)"] | unique[]'
    all_have planned
}

drifted() { api drift | jq -r '[.drifted[] | "\(.host) \(.thing)"] | unique[]'; }
behind() { api drift | jq -r '[.behind[].host] | sort | join(" ")'; }
is_settled() { exits 0 plan shop && exits 0 drift; }

# ---- checks ----

check_equal() {
    set_up_example
    start_twins
    play_shop
    is 'h1 h2 h3' changed_by_ansible
    each equals_twin
    shows h1 "'/etc/haproxy/haproxy.cfg' regular file 640 root:haproxy"
    shows h2 'memcached has 64 MiB'
    shows h3 'memcached has 128 MiB'
    await 'h2 h3' backends h1
    await 'h2 h3' backends twin-h1
    is 200 stats_status "$password"
    is 401 stats_status wrong

    # A group's variable reaches only the host that does not override it, and a host's variable reaches the balancer.
    replace shop/inventory/group_vars/cache.yml 64 96
    replace shop/inventory/host_vars/h3.yml 'weight: 2' 'weight: 3'
    import_inventory
    play_shop
    is 'h1 h2' changed_by_ansible
    applies 'h1 h2' shop
    each equals_twin
    remove_twins
}

check_again() {
    local inodes='stat --format "%i %z" /etc/motd /etc/nginx/conf.d/shop.conf /etc/memcached.conf' before
    set_up_example
    before=$(on h2 "$inodes")
    is_settled
    applies '' shop
    # A new commit alone is no change either.
    commit
    is_settled
    applies '' shop
    all_have example
    is '' unit_jobs
    is "$before" on h2 "$inodes"
    is_settled
}

check_variable() {
    local update
    set_up_example
    replace shop/web.toml 'page_seconds = 60' 'page_seconds = 90'
    commit
    plans 'h2 file /etc/nginx/conf.d/shop.conf' 'h3 file /etc/nginx/conf.d/shop.conf'
    is '["h2","h3"] ["h1"]' printed '"\(.groups[].hosts) \(.unchanged)"'
    exits 4 plan shop
    says '-    expires 60s;'
    says '+    expires 90s;'
    exits 0 plan shop --on h1

    applies 'h2 h3' shop
    update=$id
    shows h2 'nginx sends max-age=90'
    shows h3 'nginx sends max-age=90'
    is 'h2 nginx reload,h3 nginx reload' unit_jobs
    is "$(git -C shop rev-parse HEAD)" git -C shop rev-parse "$(shown .version)"
    is 'file /etc/nginx/conf.d/shop.conf: content differs' shown '.hosts[] | select(.host == "h2").changes[]'
    is_settled

    note_unit_jobs
    undo "$update"
    all_have example
    is 'h2 nginx reload,h3 nginx reload' unit_jobs
    exits 0 drift
    exits 4 plan shop

    git -C shop revert --no-commit HEAD
    replace shop/inventory/host_vars/h3.yml 128 256
    import_inventory
    note_unit_jobs
    plans 'h3 file /etc/memcached.conf'
    applies h3 shop
    shows h3 'memcached has 256 MiB'
    is 'h3 memcached restart,h3 memcached start' unit_jobs
    undo "$id"
    all_have example
}

# Both commands refuse the folder with a further file, and say why: refuses TEMPLATE 'LINE OF TOML' TEXT...
refuses() {
    local command text
    echo "$1" >shop/templates/more.j2
    printf 'on = "h3"\n%s\n' "$2" >shop/more.toml
    for command in plan apply; do
        exits 1 "$command" shop
        for text in "${@:3}"; do says "$text"; done
    done
}

check_mistakes() {
    local more='file."/etc/shop/more" = { template = "templates/more.j2" }'
    set_up_example
    # The other hosts would change if the mistake were found too late.
    replace shop/all.toml manages controls
    refuses '{{ no_such_variable }}' "$more" no_such_variable more.j2
    refuses '{{ shop_name | no_such_filter }}' "$more" no_such_filter more.j2
    refuses "{{ secrets['stats-password'] }}" "$more" more.j2
    refuses '' "${more/ \}/, secrets = [\"no-such-secret\"] \}}" no-such-secret
    refuses '' 'file."/etc/motd" = { content = "other" }' /etc/motd all.toml more.toml

    # Only an apply asks the repositories.
    printf '%s\n' 'on = "h3"' 'package.no-such-package = {}' >shop/more.toml
    exits 1 apply shop
    says no-such-package
    all_have example
    is '' unit_jobs
}

# Prints all that the server tells about its work.
dump_api() {
    local path job
    for path in updates jobs 'events?limit=1000' components drift hosts hosts/h1 secrets artifacts; do api "$path"; done
    for job in $(api updates | jq '.[].id'); do api "updates/$job" && hearsay update show "$job"; done
    for job in $(api 'jobs?limit=1000' | jq '.[].id'); do api "jobs/$job" && hearsay job log "$job"; done
}

# Prints a text, and the middle of its base64 at each of the three offsets.
spellings() {
    local padding
    echo "$1"
    for padding in '' x xx; do printf %s "$padding$1" | base64 --wrap 0 | sed -E 's/^.{4}(.*).{4}$/\1\n/'; done
}

check_secret() {
    local second=second-$SRANDOM-$SRANDOM update
    set_up_example
    : >said
    set_password "$second"
    plans 'h1 file /etc/haproxy/haproxy.cfg'
    cat update.log >>said
    exits 4 plan shop
    cat update.log >>said
    applies h1 shop
    update=$id
    cat update.log >>said
    await 200 stats_status "$second"
    is 'h1 haproxy reload' unit_jobs

    # The rollback brings back the old value, which the server no longer has.
    undo "$update"
    cat update.log >>said
    all_have example
    await 200 stats_status "$password"

    # HAProxy quotes the word that it does not know.
    replace shop/templates/haproxy.cfg.j2 'stats auth admin:' 'quoted-'
    begin_apply shop
    ends 1 ROLLED_BACK
    says "unknown keyword 'quoted-***'"
    cat update.log >>said
    all_have example

    # An error of a template may quote a value.
    echo "{{ secrets['stats-password'] + 1 }}" >shop/templates/haproxy.cfg.j2
    exits 1 plan shop
    cat update.log >>said

    # The old content keeps its secret when the new one has none, and when everybody may read it.
    cp "$example/templates/haproxy.cfg.j2" shop/templates
    replace shop/templates/haproxy.cfg.j2 "{{ secrets['stats-password'] }}" public
    replace shop/balancer.toml 'secrets = ["stats-password"]' ''
    exits 4 plan shop
    cat update.log >>said
    git -C shop checkout --quiet .
    run h1 'chmod 644 /etc/haproxy/haproxy.cfg'
    exits 4 plan shop
    cat update.log >>said
    applies h1 shop
    cat update.log >>said

    echo 'on = "h2"' >shop/password.toml
    echo 'file."/etc/shop/password" = { template = "password.j2", secrets = ["stats-password"] }' >>shop/password.toml
    echo "{{ secrets['stats-password'] }}" >shop/password.j2
    applies h2 shop
    shows h2 "'/etc/shop/password' regular file 600 root:root"

    dump_api >>said 2>&1
    { spellings "$password" && spellings "$second"; } >forbidden
    is '' grep -raoFf forbidden said server server.log
    each hides "$password" "$second"
}

# Neither the journal of a host nor a file that its other users can read has one of two texts.
hides() {
    is '' on "$1" "journalctl | grep -F -e $2 -e $3"
    is '' on "$1" "setpriv --reuid nobody --regid nogroup --clear-groups \
        grep -rlsF -D skip -e $2 -e $3 $data /etc /run /tmp /var/log /var/tmp"
}

check_drift() {
    local begin since update kept things=(
        'h1 file /etc/haproxy/haproxy.cfg' 'h2 file /var/www/shop/index.html' 'h2 unit memcached'
        'h3 package shop-tools' 'h3 unit nginx'
    )
    set_up_example
    echo 'package.shop-tools = {}' >>shop/all.toml
    commit
    applies 'h1 h2 h3' shop --every 2s
    note declared
    exits 0 drift

    begin=$(date +%s%3N)
    run h1 'chmod 600 /etc/haproxy/haproxy.cfg'
    run h2 'echo edited by hand >/var/www/shop/index.html && systemctl stop memcached'
    run h3 "systemctl disable nginx && $apt_get remove shop-tools"
    note drifted
    note_unit_jobs

    # Nobody has asked the hosts to look.
    await "$(printf '%s\n' "${things[@]}")" drifted
    exits 4 drift --json
    is true printed "all(.drifted[]; .configuration == \"shop\" and .since >= $begin and .since <= now * 1000)"
    since=$(printed '[.drifted[].since]')
    await_text component.drifted hearsay history --host h2

    # Several more looks neither repair anything nor move the times.
    sleep 6
    exits 4 drift --json
    is "$since" printed '[.drifted[].since]'
    exits 4 drift --on h2
    says /var/www/shop/index.html
    says_not haproxy
    plans "${things[@]}"
    all_have drifted
    is '' unit_jobs

    applies 'h1 h2 h3' shop
    update=$id
    all_have declared
    is_settled
    kept=$(on h2 "grep -rlx 'edited by hand' $data/components/shop/overwritten") || fail 'the edit is lost'
    [[ $kept == */var/www/shop/index.html ]] || fail "the edit is kept in $kept"
    hides h2 "'edited by hand'" "$password"

    undo "$update"
    all_have drifted
    applies 'h1 h2 h3' shop
    all_have declared

    # The copy outlasts later changes.
    echo 'package.shop-tools = { absent = true }' | cat "$example/all.toml" - >shop/all.toml
    applies 'h1 h2 h3' shop
    is 'edited by hand' on h2 "cat $kept"
}

check_removed_service() {
    set_up_example
    run h3 "$apt_get remove memcached"
    note drifted
    exits 4 drift --json
    is true printed 'any(.drifted[]; .host == "h3" and .thing == "package memcached")'
    applies h3 shop
    all_have example
    undo "$id"
    all_have drifted
}

check_leaving() {
    set_up_example
    rm shop/cache.toml
    commit
    exits 4 plan shop
    says 'package memcached: has left the folder'
    applies 'h2 h3' shop
    exits 0 plan shop
    all_have example
    is '' unit_jobs
    run h2 'systemctl stop memcached'
    is_settled

    sed -i /robots.txt/d shop/web.toml
    commit
    applies 'h2 h3' shop
    is "$(<shop/files/robots.txt)" on h2 'cat /var/www/shop/robots.txt'
    run h2 'echo edited >/var/www/shop/robots.txt'
    is_settled

    undo "$id"
    exits 4 drift
    is 'h2 file /var/www/shop/robots.txt' drifted
}

check_absent() {
    local site=/etc/nginx/sites-enabled/default
    set_up_example
    run h2 "ln -s /etc/nginx/sites-available/default $site && systemctl restart nginx"
    run h2 'chown www-data /var/www/shop/robots.txt'
    note present
    replace shop/web.toml 'source = "files/robots.txt"' 'absent = true'
    printf '%s\n' 'on = "h3"' 'package.memcached = { absent = true }' >shop/cache.toml
    commit
    plans "h2 file $site" 'h2 file /var/www/shop/robots.txt' 'h3 file /var/www/shop/robots.txt' 'h3 package memcached'

    applies 'h2 h3' shop
    is 'index.html' on h2 'ls /var/www/shop'
    is '' on h2 'ls /etc/nginx/sites-enabled'
    is default on h2 'ls /etc/nginx/sites-available'
    is 'config-files inactive' on h3 "echo \$(dpkg-query -Wf '\${db:Status-Status}' memcached; echo; \
        systemctl is-active memcached)"
    is active on h2 'systemctl is-active memcached'
    is_settled

    undo "$id"
    all_have present
}

# Applies the folder with a declaration of shop-tools on h2.
declare_tools() {
    printf '%s\n' 'on = "h2"' "package.shop-tools = { $1 }" >shop/tools.toml
    commit
    applies "$2" shop
}

check_pinned() {
    set_up_example
    declare_tools 'version = "1.0"' h2
    is 1.0 version h2 shop-tools
    # Without a version, the installed one is enough.
    declare_tools '' ''
    is 1.0 version h2 shop-tools
    declare_tools 'version = "2.0"' h2
    is 2.0 version h2 shop-tools
    undo "$id"
    is 1.0 version h2 shop-tools

    declare_tools 'version = "1.0"' ''
    run h2 "$apt_get install shop-tools=2.0"
    exits 4 drift
    is 'h2 package shop-tools' drifted
    applies h2 shop
    is 1.0 version h2 shop-tools

    replace shop/tools.toml 1.0 3.0
    exits 1 apply shop
    says shop-tools
    says 3.0
    declare_tools 'absent = true' h2
    all_have example
}

check_first() {
    local host
    set_up_example
    join h4 web
    join h5 balancer
    for host in h4 h5; do on "$host" 'state; cat /etc/motd' >"$host.new"; done
    applies 'h4 h5' shop --on h4,h5
    await 'h2 h3 h4' backends h5

    undo "$id"
    for host in h4 h5; do
        within 20 is_new "$host"
        is '' on "$host" "dpkg --audit; grep -rlsE '$password|shop.example.org|The shop' /etc /var/www"
        is '' on "$host" 'ls -d /var/www/shop 2>/dev/null'
    done

    # What the removed packages have left does not stand in the way.
    applies 'h4 h5' shop --on h4,h5
    await 'h2 h3 h4' backends h5
    shows h4 'memcached has 64 MiB'
    remove h4
    remove h5
}
is_new() { on "$1" 'state; cat /etc/motd' | diff "$1.new" -; }

check_newcomer() {
    set_up_example
    join h4 web
    exits 4 drift --json
    is 'h1 h4' behind
    is '' drifted
    all_have example

    # The server has the folder.
    mv shop moved
    begin sync shop --on all
    ends 0 SUCCESSFUL
    mv moved shop
    is 'h1 h4' updated_hosts
    is 'h1 haproxy reload' unit_jobs
    await 'h2 h3 h4' backends h1
    is "$(on h2 shop-state | grep -v index.html)" on h4 'shop-state | grep -v index.html'
    is_settled

    # A schedule does the same when a host has left.
    remove h4
    await h1 behind
    quietly hearsay schedule add catch-up --sync shop --on all --cron '*/10 * * * * *' --zone UTC
    await '' behind
    quietly hearsay schedule rm catch-up
    all_have example
}

start_shop
checks \
    equal "files, units and packages equal those of Ansible's twins, and requests pass through HAProxy" \
    again 'a second apply changes and reloads nothing' \
    variable 'a changed variable reloads only its unit, and so does the rollback' \
    mistakes 'a mistake in the folder is named before any host changes' \
    secret 'no output, log, database or readable file has the old or the new secret' \
    drift 'drift is reported with its time and stays; apply repairs it and keeps the edit; a rollback undoes that' \
    removed_service 'a removed service is installed and started again, and removed by the rollback' \
    leaving 'what leaves the folder stays on the hosts, and is no longer watched' \
    absent 'a file, a link and a package are removed, and return with the rollback' \
    pinned 'a version is installed, raised, rolled back and lowered' \
    first 'the rollback of a first apply removes its packages and files' \
    newcomer 'a new host and the balancer are behind until a sync'
