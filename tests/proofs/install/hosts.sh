#!/bin/sh
# Boots Debian test hosts with real systemd, as systemd-nspawn containers. Run it as root.
# It needs the Debian packages debootstrap, systemd-container and iproute2, but no running systemd.
#
#   hosts.sh DIR image SUITE [MIRROR]  Build the image once. MIRROR defaults to apt's own.
#   hosts.sh DIR up PYTHON WHEELS [N]  Boot N fresh hosts, by default three.
#   hosts.sh DIR run I COMMAND...      Run a command as root on host I.
#   hosts.sh DIR reboot I              Reboot host I, and wait until it has booted.
#   hosts.sh DIR down                  Power the hosts off, and delete them.
#
# SUITE is bookworm (Debian 12), or a later one such as trixie, which is installed without D-Bus.
# PYTHON is the prefix of a Python 3.15 outside /home, /root and /usr/local. The hosts see it at the same
# path, because Python may look for its time zones there. WHEELS is a directory that you fill with
#   pip wheel -w WHEELS -c constraints.txt -r requirements.txt
# Host I is called nodeI, and has the addresses 10.0.0.I and fd00::I. The hosts reach only each
# other, but `pip install` works for WHEELS, and `apt-get install` for the packages in CACHED.
# They all see DIR/shared as /shared, so put a clone of the repository there.
#
# The bridge, the network namespaces and the hosts' disks (overlays in memory) live in the namespaces
# of one `sleep` process, and disappear with it. Each host also gets a cgroup, which `down` removes.
set -eu
CACHED='dbus sudo redis-server nginx openssl'
[ $# -ge 2 ] || { sed -n '2,/^set/s/^# \{0,1\}//p' "$0" >&2; exit 2; }
mkdir -p "$1/shared"
dir=$(realpath "$1") action=$2
shift 2

hub() { nsenter --target "$(cat "$dir/hub.pid")" --mount --net "$@"; }

# Print this directory's cgroup in each hierarchy that systemd uses to track processes.
cgroups() {
    { findmnt -rno TARGET -t cgroup2; findmnt -rno TARGET -t cgroup -O name=systemd || :; } |
        sed "s|\$|/gossipnode-hosts-$(echo "$dir" | cksum | cut -d ' ' -f 1)|"
}

init_of() { pgrep --exact --parent "$(cat "$dir/node$1.pid")" systemd; }

run() {
    init=$(init_of "$1") || return
    shift
    nsenter --target "$init" --all env -i HOME=/root LANG=C.UTF-8 \
        PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin "$@"
}

await() {
    for _ in $(seq 300); do
        case $(run "$1" systemctl is-system-running 2> /dev/null) in running | degraded) return ;; esac
        sleep 0.3
    done
    echo "node$1 did not boot. See $dir/node$1.log." >&2
    exit 1
}

case $action in
image)
    # shellcheck disable=SC2016  # apt expands this field.
    mirror=${2:-$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1)}
    case $1 in bookworm) dbus=dbus ;; *) dbus= ;; esac
    unshare --mount debootstrap --variant=minbase "$1" "$dir/image" "${mirror:?Pass MIRROR.}"
    unshare --mount --pid --fork --mount-proc="$dir/image/proc" chroot "$dir/image" sh -ec "
        export DEBIAN_FRONTEND=noninteractive
        printf 'APT::Install-Recommends false;\nAPT::Get::Assume-Yes true;\n' > /etc/apt/apt.conf.d/hosts
        apt-get update; apt-get install systemd-sysv $dbus iproute2 procps git make curl; apt-get clean
        apt-get install --download-only $CACHED"
    printf '[global]\nno-index = true\nfind-links = /wheels\n' > "$dir/image/etc/pip.conf"
    printf '127.0.0.1 localhost\n::1 localhost\n' > "$dir/image/etc/hosts"
    : > "$dir/image/etc/machine-id"
    : > "$dir/image/etc/resolv.conf"
    ;;
up)
    python=$(realpath "$1") wheels=$(realpath "$2") count=${3:-3}
    [ ! -e "$dir/hub.pid" ] || { echo "The hosts are already up. Run 'down' first." >&2; exit 1; }
    setsid unshare --mount --net sleep infinity < /dev/null > /dev/null 2>&1 &
    echo $! > "$dir/hub.pid"
    # Only `sleep` is sure to be in the new namespaces.
    until [ "$(ps -o comm= $!)" = sleep ]; do kill -0 $!; sleep 0.1; done
    hub sh -ec 'mount -t tmpfs run /run; ip link add hosts up type bridge'
    for i in $(seq "$count"); do
        hub sh -ec "cd /run; mkdir -p node$i/root node$i/upper node$i/scratch
            mount -t overlay -o 'lowerdir=$dir/image,upperdir=node$i/upper,workdir=node$i/scratch' disk node$i/root
            cd node$i/root
            echo node$i > etc/hostname
            for j in \$(seq $count); do echo 10.0.0.\$j node\$j; done >> etc/hosts
            ln -s '$python/bin/python3.15' usr/local/bin/
            ip netns add node$i
            ip link add node$i up master hosts type veth peer eth0 netns node$i
            ip -n node$i address add 10.0.0.$i/24 dev eth0
            ip -n node$i address add fd00::$i/64 dev eth0 nodad
            ip -n node$i link set eth0 up; ip -n node$i link set lo up"
        hub setsid --fork sh "$(realpath "$0")" "$dir" boot "$i" "$python" "$wheels" \
            < /dev/null > "$dir/node$i.log" 2>&1
    done
    for i in $(seq "$count"); do await "$i"; done
    ;;
boot) # Used by `up`. systemd-nspawn exits with 133 when its container reboots.
    while :; do
        status=0
        (
            for group in $(cgroups); do mkdir -p "$group/node$1"; echo 0 > "$group/node$1/cgroup.procs"; done
            exec systemd-nspawn --boot --quiet --register=no --keep-unit --console=read-only \
                --directory "/run/node$1/root" --network-namespace-path "/run/netns/node$1" \
                --resolv-conf=off --link-journal=no --bind "$dir/shared:/shared" \
                --bind-ro "$2" --bind-ro "$3:/wheels"
        ) &
        echo $! > "$dir/node$1.pid"
        wait $! || status=$?
        for group in $(cgroups); do find "$group/node$1" -depth -type d -delete; done
        [ $status = 133 ] || { rm "$dir/node$1.pid"; exit $status; }
    done
    ;;
run) run "$@" ;;
reboot)
    old=$(init_of "$1")
    run "$1" systemctl reboot || :
    while kill -0 "$old" 2> /dev/null; do sleep 0.1; done
    await "$1"
    ;;
down)
    # SIGTERM makes systemd-nspawn power its container off.
    for file in "$dir"/node*.pid; do [ ! -e "$file" ] || kill "$(cat "$file")"; done
    for file in "$dir"/node*.pid; do while [ -e "$file" ]; do sleep 0.1; done; done
    [ ! -e "$dir/hub.pid" ] || kill "$(cat "$dir/hub.pid")"
    for group in $(cgroups); do [ ! -d "$group" ] || rmdir "$group"; done
    rm -f "$dir/hub.pid"
    ;;
*) echo "Unknown action: $action" >&2; exit 2 ;;
esac
