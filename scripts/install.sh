#!/bin/bash
# Installs Debian packages that are missing. Usage: scripts/install.sh PACKAGE...
set -euo pipefail
missing=()
for package in "$@"; do
    dpkg-query -W -f='${Status}' "$package" 2>/dev/null | grep -q "install ok installed" \
        || missing+=("$package")
done
[ ${#missing[@]} -eq 0 ] && exit 0
as_root=()
[ "$(id -u)" -eq 0 ] || as_root=(sudo)
echo "installing ${missing[*]}"
"${as_root[@]}" apt-get update -qq
DEBIAN_FRONTEND=noninteractive "${as_root[@]}" apt-get install -y -qq --no-install-recommends \
    "${missing[@]}" >/dev/null
# The tests start these programs themselves, so no service of a new package may keep running.
for package in "${missing[@]}"; do
    if [ -x "/etc/init.d/$package" ]; then
        { "${as_root[@]}" invoke-rc.d "$package" stop && "${as_root[@]}" update-rc.d "$package" disable; } \
            >/dev/null 2>&1 || echo "could not stop and disable the service $package" >&2
    fi
done
