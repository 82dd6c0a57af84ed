# Three machines, each a container with its own systemd. The first argument of most functions is the number of a machine.

on() {
    command ssh "node-$1" "${@:2}"
}

pid_of() {
    pgrep --parent "$(<"/run/node-$1.pid")" --exact systemd
}

booted() {
    on "$1" systemctl is-active basic.target
}

# Runs a machine until it halts or reboots.
boot() (
    cgroup="$(mktemp --directory "/sys/fs/cgroup/node-$1.XXXXXX")"
    echo $BASHPID >"$cgroup/cgroup.procs"
    echo $BASHPID >"/run/node-$1.pid"
    SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 exec systemd-nspawn --quiet --boot --register=no --keep-unit --console=passive --link-journal=no \
        --resolv-conf=off --timezone=off --machine "node-$1" --directory "/disk/node-$1/root" \
        --network-namespace-path "/run/netns/node-$1" --bind /mnt/backups --bind /mnt/archive >/dev/null
)

power_on() {
    local reboots=133
    for _ in {1..10}; do
        boot "$1"
        (($? == reboots)) || break
    done &
}

power_off() {
    kill -KILL "$(pid_of "$1")"
    within 20 test ! -e "/proc/$(<"/run/node-$1.pid")"
}

make_disk() {
    local disk="/disk/node-$1"
    local root="$disk/root"
    # The disk is in memory, so that other programs cannot make it look slow or full.
    mount --mkdir -t tmpfs -o size=100g tmpfs "$disk"
    mkdir "$disk"/{upper,work,root}
    mount -t overlay overlay -o "lowerdir=/base,upperdir=$disk/upper,workdir=$disk/work" "$root"
    systemctl --quiet --root "$root" mask docker.service docker.socket containerd.service prometheus.service apt-daily.timer \
        apt-daily-upgrade.timer e2scrub_all.timer e2scrub_reap.service fstrim.timer console-getty.service systemd-sysctl.service
    echo "node-$1" >"$root/etc/hostname"
    cp /etc/hosts /etc/resolv.conf "$root/etc"
    : >"$root/etc/machine-id"
    systemd-machine-id-setup --root "$root"
    install programs/* tests/real-deploy/bin/sudo "$root/usr/local/bin"
    cp --archive deploy "$root/root"
}

make_link() {
    ip netns add "node-$1"
    ip link add "node-$1" type veth peer name eth0 netns "node-$1"
    ip link set "node-$1" master lan up
    ip -netns "node-$1" address add "10.77.0.1$1/24" dev eth0
    ip -netns "node-$1" link set eth0 up
    ip -netns "node-$1" link set lo up
}

make_machines() {
    local n
    # All machines and the operator share this storage. It is empty and belongs to root, like a new disk.
    mount --mkdir -t tmpfs -o size=100g,mode=755 tmpfs /mnt/backups
    mount --mkdir -t tmpfs -o size=100g,mode=755 tmpfs /mnt/archive
    for n in 1 2 3; do
        echo "10.77.0.1$n node-$n.example.org node-$n" >>/etc/hosts
    done
    for n in 1 2 3; do
        make_disk "$n"
        make_link "$n"
        power_on "$n"
        need "machine $n boots" within 120 booted "$n"
    done
}
