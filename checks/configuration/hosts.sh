# shellcheck shell=bash
# Hosts with systemd that both Hearsay and Ansible can manage, and assertions about `plan` and `apply`.
# shellcheck source=checks/patching/stock.sh
. "$(dirname "${BASH_SOURCE[0]}")/../patching/stock.sh"

host_packages=procps,curl,python3,python3-apt,openssh-server

# ---- Ansible ----

# Lets Ansible reach containers by SSH, with open connections and pipelining. Host NAME is the container PREFIX-NAME:
# connect_ansible PREFIX
connect_ansible() {
    local host address
    ssh-keygen -q -t ed25519 -N '' -f key
    for host in "${hosts[@]}"; do
        docker exec --interactive "$1-$host" install -D /dev/stdin /root/.ssh/authorized_keys <key.pub
        address=$(docker inspect --format '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' "$1-$host")
        printf 'Host %s\nHostName %s\n' "$host" "$address"
    done >ssh_config
    printf '%s\n' 'Host *' 'User root' "IdentityFile $work/key" 'StrictHostKeyChecking no' 'LogLevel ERROR' \
        'UserKnownHostsFile /dev/null' 'ControlMaster auto' 'ControlPersist 1h' "ControlPath $work/ssh-%n" >>ssh_config
    printf '%s\n' '[defaults]' "forks = ${#hosts[@]}" 'gathering = explicit' 'interpreter_python = /usr/bin/python3' \
        '[ssh_connection]' 'pipelining = true' "ssh_args = -F $work/ssh_config" "control_path = $work/ssh-%%n" \
        >ansible.cfg
    export ANSIBLE_CONFIG=$work/ansible.cfg ANSIBLE_HOME=$work/ansible-home LC_ALL=C.UTF-8
    at_exit each disconnect_ansible
}

# `ssh` alone is a function that enters a container.
disconnect_ansible() { command ssh -F "$work/ssh_config" -O exit "$1" 2>/dev/null || true; }

# Runs a playbook, which must succeed: play ARGUMENT...
play() { ansible-playbook "$@" >ansible.log 2>&1 </dev/null || fail "ansible-playbook $*: $(tail -n 40 ansible.log)"; }

# Prints the hosts on which the last playbook has changed something, or would have.
changed_by_ansible() { awk '/ ok=[0-9]+ +changed=[1-9]/ { print $1 }' ansible.log | sort -V | xargs; }

# ---- Hearsay ----

# Starts an apply, for which `ends` waits: begin_apply FOLDER ARGUMENT...
begin_apply() {
    begin_as apply "$@"
    noun=update
}

# Runs a command of Hearsay that must exit with a code. `says` then refers to it: exits CODE ARGUMENT...
exits() {
    local status=0
    echo "hearsay ${*:2}" >update.log
    hearsay "${@:2}" >update.out 2>>update.log || status=$?
    cat update.out >>update.log
    [ "$status" = "$1" ] || fail "expected exit code $1, got $status: $(cat update.log)"
}

# Prints a part of the JSON that the last `exits` got: printed FILTER
printed() { jq -r "$1" update.out; }

# Prints the hosts that the last update has changed.
updated_hosts() { shown '[.hosts[] | select(.state == "updated" and (.unchanged | not)).host] | sort | join(" ")'; }
