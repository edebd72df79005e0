#!/bin/bash
# Installs system packages that are missing, by apt or dnf.
# Usage: scripts/install.sh [--list] [--build] [PACKAGE]...
# --list only prints the names of the missing packages.
# --build stands for the libraries that `swift build` needs. All other names are those of Debian.
# If another apt or dnf is running, the script waits for INSTALL_WAIT_SECONDS (600) at most.
set -euo pipefail
has() { command -v "$1" >/dev/null; }

# A build works without ccache, but with it, the next build is minutes shorter.
debian=(ccache libcrypt-dev libnghttp2-dev libsystemd-dev libyaml-dev pkg-config zlib1g-dev)
redhat=(libxcrypt-devel libnghttp2-devel systemd-devel libyaml-devel pkgconf-pkg-config zlib-devel)
only_lists=false
if [ "${1:-}" = --list ]; then shift && only_lists=true; fi
if [ "${1:-}" != --build ]; then
    debian=() redhat=()
else
    shift
    if has pkg-config && pkg-config --exists libcrypt libnghttp2 libsystemd yaml-0.1 zlib; then debian=() redhat=(); fi
    # BoringSSL needs the headers of the C++ library, which Swift itself does not.
    compgen -G '/usr/include/c++/*/memory' >/dev/null || debian+=(g++) redhat+=(gcc-c++)
fi
[[ " $*" != *" -"* ]] || { echo "usage: scripts/install.sh [--list] [--build] [PACKAGE]..." >&2 && exit 2; }

as_root() { if [ "$EUID" -eq 0 ]; then "$@"; else sudo "$@"; fi; }

# Ends the script unless it is to install the packages after $2, and may run the program $1 as root.
# $2 is the command for an administrator.
announce() {
    local program=$1 command=$2 reason="sudo is not installed"
    shift 2
    if $only_lists; then echo "$*" && exit 0; fi
    if [ "$EUID" -eq 0 ] || has sudo; then
        echo "installing $*"
        if [ "$EUID" -eq 0 ] || sudo --list "$program" >/dev/null; then return; fi
        reason="sudo has refused"
    fi
    echo "Packages are missing, which only root can install, and $reason." \
        "Run this command as root, or ask an administrator to, and then try again:" >&2
    echo "  $command $*" >&2
    exit 1
}

# Runs a package manager as root, and repeats it while another one holds a lock, as on a machine
# that has just booted. apt's own DPkg::Lock::Timeout covers neither its lists nor its downloads.
run_when_unlocked() {
    local limit=${INSTALL_WAIT_SECONDS:-600} start=$SECONDS has_waited=false errors status
    local locked='Could not get lock|already locked by|Failed to obtain rpm transaction lock'
    while true; do
        errors=$(LC_ALL=C as_root "$@" 2>&1 >/dev/null) && status=0 || status=$?
        [[ $status -ne 0 && $errors =~ $locked ]] || break
        if ((SECONDS - start >= limit)); then
            echo "$errors" >&2
            echo "another package manager is still running; try again when it has finished" >&2
            exit 1
        fi
        $has_waited || echo "another package manager is running; waiting up to $limit seconds" >&2
        has_waited=true
        sleep 2
    done
    [ -z "$errors" ] || echo "$errors" >&2
    return "$status"
}

install_by_apt() {
    local missing=() package service
    for package; do
        [[ " ${missing[*]} " != *" $package "* ]] || continue
        [[ $(dpkg-query -W -f='${Status}' "$package" 2>/dev/null) == *" ok installed" ]] ||
            missing+=("$package")
    done
    [ ${#missing[@]} -gt 0 ] || return 0
    announce env "apt-get update && apt-get install --no-install-recommends" "${missing[@]}"
    # A source that fails may not be one that has our packages.
    run_when_unlocked apt-get update -qq || echo "trying with the package lists that apt has" >&2
    run_when_unlocked env DEBIAN_FRONTEND=noninteractive \
        apt-get install -y -qq --no-install-recommends "${missing[@]}"
    # The tests start these programs themselves, so no service of a new package may keep running.
    for service in $(dpkg -L "${missing[@]}" | sed -n 's|^/etc/init.d/||p'); do
        { as_root invoke-rc.d "$service" stop && as_root update-rc.d "$service" disable; } \
            >/dev/null 2>&1 || echo "could not stop and disable the service $service" >&2
    done
}

if has apt-get; then
    install_by_apt "${debian[@]}" "$@"
elif [ $# -gt 0 ]; then
    echo "this command needs Debian or Ubuntu, with these packages: $*" >&2
    exit 1
elif [ ${#redhat[@]} -eq 0 ]; then
    exit 0
elif has dnf; then
    announce dnf "dnf install" "${redhat[@]}"
    # Without this option, dnf 4 would wait silently and without a limit.
    run_when_unlocked dnf install -y -q "${redhat[@]}" --setopt=exit_on_lock=true || {
        echo "on CentOS Stream, RHEL and their relatives, some of these packages are in a" \
            "repository that must be enabled first: dnf config-manager --set-enabled crb" >&2
        exit 1
    }
else
    echo "neither apt-get nor dnf is installed; install the equivalents of these packages of" \
        "Debian, and try again: ${debian[*]}" >&2
    exit 1
fi
