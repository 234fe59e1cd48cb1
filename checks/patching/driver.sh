#!/usr/bin/env bash
# `hearsay update --driver` on two emulated machines.
# Each has Debian's kernel, BusyBox and kmod on a disk. QEMU runs in a network that contains only the server.
# programs: hearsay
# needs: namespaces apt:jq apt:strip=binutils apt:busybox=busybox-static apt:kmod apt:mke2fs=e2fsprogs apt:make
# minutes: 4
# shellcheck source=checks/lib/cluster.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/cluster.sh"

hosts=(h1 h2)
[ "$(uname -m)" = x86_64 ] || lacks 'an x86-64 machine'

# ---- tools, kernel and driver ----

# Leaves the kernel, its network drivers, and the test's driver as 1.ko, 2.ko and 3.ko.
build_kernel() {
    local release version headers
    update_lists
    release=$(apt-cache depends linux-image-cloud-amd64 | sed -n 's/.*Depends: linux-image-//p')
    mapfile -t headers < <(apt-cache depends "linux-headers-$release" | grep -oE 'linux-(kbuild-.*|headers-.*-common)')
    unpack . "linux-image-$release" "linux-headers-$release" "${headers[@]}"
    sed -i "s| /usr/src/| $PWD/usr/src/|" "usr/src/linux-headers-$release/Makefile"
    mkdir source modules
    cp "$repository/checks/patching/module.c" source/hsdemo.c
    for version in 1 2 3; do
        printf '%s\n' 'obj-m := hsdemo.o' "ccflags-y := -DVERSION='\"$version.0\"'" >source/Kbuild
        quietly make -C "usr/src/linux-headers-$release" "M=$PWD/source" CONFIG_DEBUG_INFO_BTF_MODULES= modules
        strip --strip-debug -o "$version.ko" source/hsdemo.ko
    done
    find . \( -path '*/drivers/virtio/*.ko*' -o -name 'virtio_net.ko*' -o -name '*failover.ko*' \) \
        -exec cp {} modules \;
    find . -path "*/modules/$release/modules.*" -exec cp {} modules \;
    mv "boot/vmlinuz-$release" vmlinuz
    echo "$release" >release
    rm -rf boot lib usr source
}

# ---- guests ----

# Copies a program and its libraries to the folder `root`: add_program FILE PATH
add_program() {
    local library
    install -D "$1" "root$2"
    for library in $(ldd "$1" | grep -o '/[^ ]*'); do install -D "$library" "root$library"; done
}

make_root() {
    local tool modules=root/lib/modules/$release
    mkdir -p root/{bin,sbin,dev,proc,sys,run,tmp,root,etc/modprobe.d,var/lib} "$modules/kernel"
    cp "$(command -v busybox)" root/bin
    for tool in $(busybox --list | grep -vxE 'busybox|depmod|(ins|rm|ls)mod|modinfo|modprobe'); do
        ln -s busybox "root/bin/$tool"
    done
    # BusyBox's shell would prefer its own modprobe to that of kmod.
    rm root/bin/sh
    add_program /bin/dash /bin/sh
    add_program "$(command -v kmod)" /bin/kmod
    for tool in depmod insmod rmmod lsmod modinfo modprobe; do ln -s ../bin/kmod "root/sbin/$tool"; done
    add_program "$program" /usr/bin/hearsay
    cp "$kernel"/modules/modules.* "$modules"
    cp "$kernel"/modules/*.ko* "$modules/kernel"
    cp "$kernel/1.ko" "$modules/kernel/hsdemo.ko"
    depmod --basedir root "$release"
    echo 'options hsdemo level=7' >root/etc/modprobe.d/hsdemo.conf
    echo 'root:x:0:0:root:/root:/bin/sh' >root/etc/passwd
    echo 'root:x:0:' >root/etc/group
    printf '%s\n' '::sysinit:/bin/sh /etc/boot' '::respawn:/bin/sh /etc/agent' >root/etc/inittab
}

make_disk() {
    cat >root/etc/boot <<END
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
mount -t tmpfs tmpfs /run
hostname $1
modprobe -a virtio_pci virtio_net hsdemo
ip link set lo up
ip link set eth0 up
ip address add 10.0.2.15/24 dev eth0
ip route add default via 10.0.2.2
echo "booted with \$(cat /sys/module/hsdemo/version)"
END
    echo "HEARSAY_SERVER=$(join_token "$1") exec hearsay agent --name $1 --bind 10.0.2.15" \
        "--advertise 10.9.0.${1#h} --data /var/lib/hearsay" >root/etc/agent
    tr -d - </proc/sys/kernel/random/uuid >root/etc/machine-id
    quietly mke2fs -t ext4 -d root "$1.disk" 1G
}

# The kernel has the drivers for NVMe and ext4 built in, so it needs no initial RAM disk.
power_on() {
    LD_LIBRARY_PATH=$qemu/usr/lib/x86_64-linux-gnu:$qemu/lib/x86_64-linux-gnu \
        QEMU_MODULE_DIR=$qemu/usr/lib/x86_64-linux-gnu/qemu "${inside[@]}" "$qemu/usr/bin/qemu-system-x86_64" \
        -L "$qemu/usr/share/qemu" -L "$qemu/usr/share/seabios" -accel tcg -m 384 -nodefaults -display none \
        -serial "file:$1.log" -kernel "$kernel/vmlinuz" \
        -append 'root=/dev/nvme0n1 rootwait rw init=/bin/init console=ttyS0 quiet mitigations=off cryptomgr.notests' \
        -drive "file=$1.disk,format=raw,if=none,id=disk" -device nvme,drive=disk,serial=1 \
        -netdev "user,id=net,ipv6=off,hostfwd=udp:10.9.0.${1#h}:7400-:7400" -device virtio-net-pci,netdev=net,romfile= &
    guests[$1]=$!
}

power_off() {
    kill -9 "${guests[$1]}"
    wait "${guests[$1]}" 2>/dev/null || true
}

# Runs a line of shell on hosts, and prints the output without their names: on HOSTS LINE
on() { hearsay exec --on "$1" --shell "$2" 2>&1 | sed -n 's/^h[0-9]  //p'; }

# Prints the last line of a guest's console with a text.
console() { grep -ao "$2 [0-9.]*" "$1.log" | tail -n 1; }

# All hosts have loaded version N with their configured option, and would load it at the next boot.
all_run() {
    everywhere "$1.0 7 $1.0" on \
        "echo \$(cat /sys/module/hsdemo/version /sys/module/hsdemo/parameters/level; modinfo -F version hsdemo)"
}

# Sets $request to the arguments for an update to version N. Version 3 is unhealthy on h2: request N [FILE [SOAK]]
request() {
    request=("$app=$1.0" --driver "${2:-$kernel/$1.ko}" "${pace[@]}" --ready 15s --soak "${3:-1s}"
        --check "[ \"\$(cat /sys/module/hsdemo/version) \$(hostname)\" != '3.0 h2' ]")
    [ "$app" = hsdemo ] || request+=(--module hsdemo)
}

after_check() {
    quietly hearsay exec --on all --shell \
        "rm -rf /lib/modules/$release/updates && depmod && rmmod hsdemo && modprobe hsdemo && sync"
}

# ---- checks ----

check_versions() {
    local first
    app=hsdemo
    request 2
    succeeds "${request[@]}"
    first=$id
    all_run 2
    tracked hsdemo 2.0

    request 3
    rolls_back "${request[@]}"
    everywhere 1 times_loaded 3.0
    all_run 2

    quietly hearsay reboot --on all
    everywhere 'booted with 2.0' console 'booted with'
    all_run 2

    roll_back "$first"
    all_run 1
}
times_loaded() { grep -ac "hsdemo loaded $2" "$1.log"; }

check_vermagic() {
    local before
    before=$(grep -ac 'hsdemo loaded' h1.log h2.log)
    LC_ALL=C sed 's/vermagic=[0-9]/vermagic=0/' "$kernel/2.ko" >other.ko
    LC_ALL=C sed 's/ modversions/ xxxxxxxxxxx/' other.ko >foreign.ko
    request 2 foreign.ko
    refused "$release" "${request[@]}"
    is "$before" grep -ac 'hsdemo loaded' h1.log h2.log
    all_run 1

    request 2 other.ko
    succeeds "${request[@]}"
    says 'versions of its symbols'
    all_run 2
}

check_rules() {
    quietly hearsay exec --on all --shell "printf '%s\\n' \
        'install hsdemo modprobe --ignore-install hsdemo && modprobe virtio_input && touch /run/installed' \
        >/etc/modprobe.d/rules.conf"
    request 2
    succeeds "${request[@]}"
    all_run 2
    everywhere yes on 'test -e /run/installed -a -d /sys/module/virtio_input && echo yes'
    quietly hearsay exec --on all --shell 'echo softdep hsdemo pre: virtio_balloon >/etc/modprobe.d/rules.conf'
    succeeds "${request[@]}" --force
    everywhere yes on 'rm /etc/modprobe.d/rules.conf && test -d /sys/module/virtio_balloon && echo yes'
}

check_in_use() {
    quietly hearsay exec --on h2 --shell 'exec 3</dev/hsdemo; sleep 600 >/dev/null 2>&1 & echo $! >/run/user.pid'
    request 2
    begin "${request[@]}"
    ends 1 'FAILED|ROLLED_BACK'
    says 'in use'
    all_run 1
    quietly hearsay exec --on h2 --shell "kill \$(cat /run/user.pid)"
}

check_power_cut() {
    request 2 '' 8s
    begin "${request[@]}"
    await 'hsdemo loaded 2.0' console h2 'hsdemo loaded'
    sleep 2
    power_off h2
    : >h2.log
    power_on h2
    await 'booted with 1.0' console h2 'booted with'
    ends 1 'ROLLED_BACK|ROLLING_BACK'
    await ROLLED_BACK shown .state
    all_are restored
    all_run 1
}

cached qemu unpack_with_dependencies . qemu-system-{x86,common,data} seabios
kernel=kernel-$(cksum <"$repository/checks/patching/module.c" | cut -d ' ' -f 1)
cached "$kernel" build_kernel
qemu=$cache/qemu
kernel=$cache/$kernel
release=$(cat "$kernel/release")
declare -A guests
isolate
for address in 1 2 254; do "${inside[@]}" ip address add "10.9.0.$address/32" dev lo; done
start_server 10.9.0.254
make_root
for host in "${hosts[@]}"; do
    make_disk "$host"
    power_on "$host"
done
all_connected
all_run 1
checks \
    versions '1 to 2 succeeds, 3 fails on h2 and all return to 2, a reboot loads 2, rollback brings back 1' \
    vermagic 'a driver for another kernel is refused before anything is unloaded, unless its symbols fit' \
    rules 'the install and softdep rules of modprobe apply to the new driver' \
    in_use 'a driver that is in use stays, and all hosts are old' \
    power_cut 'a host that loses power during the soak boots the old driver, and all hosts return to it'
