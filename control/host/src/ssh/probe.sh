# shellcheck shell=sh
# Prints what the host is, as lines NAME=VALUE. `probe.rs` reads them.
probe() {
    PATH=$PATH:/usr/local/sbin:/usr/sbin:/sbin
    for tool in cut date env flock grep mktemp setsid sleep sort timeout; do
        command -v "$tool" >/dev/null || echo "missing=$tool"
    done
    echo "machine=$(cat /etc/machine-id)"
    # Containers have the boot id of their machine, so the start of process 1 counts as well.
    echo "start=$(cat /proc/sys/kernel/random/boot_id) $(sed 's/.*) //' /proc/1/stat | cut -d' ' -f20)"
    grep '^PRETTY_NAME=' /etc/os-release
    echo "kernel=$(uname -r)"
    echo "architecture=$(uname -m)"
    echo "processors=$(nproc)"
    echo "load=$(cat /proc/loadavg)"
    echo "uptime=$(cat /proc/uptime)"
    echo "memory=$(grep '^MemTotal:' /proc/meminfo)"
    echo "disk=$(df -Pk / | tail -n 1)"
}
