# Packs what scripts/package.sh has gathered; nothing is compiled here. It needs no macros beyond
# rpm's own, so that it builds on Debian too.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none

Name:           etcd-swift
Version:        %{package_version}
Release:        %{package_revision}
Summary:        Replicated key-value store that takes etcd's place
License:        LicenseRef-not-stated AND Apache-2.0 AND BSD-2-Clause AND LGPL-2.1-or-later AND MIT
URL:            https://etcd.io
Group:          System Environment/Daemons
Packager:       etcd-swift maintainers <maintainers@users.noreply.github.com>
# The program needs no library, and rpm 4.11 must understand what is required.
AutoReqProv:    no
Requires(pre):  shadow-utils
Requires(post): systemd
Requires(preun): systemd
Requires(postun): systemd

%description
A strongly consistent, highly available key-value store for shared
configuration, service discovery and coordination, replicated by Raft.

It speaks etcd's v2 HTTP API, v3 gRPC API and peer protocol on etcd's ports,
keeps etcd's data directory, and takes etcd's flags, variables and
configuration files.

%install
install -D -m 755 %{_sourcedir}/etcd-swift %{buildroot}/usr/bin/etcd-swift
install -d %{buildroot}/usr/lib/etcd-swift
ln -s ../../bin/etcd-swift %{buildroot}/usr/lib/etcd-swift/etcdutl
install -m 755 %{_sourcedir}/harden %{buildroot}/usr/lib/etcd-swift/harden
install -m 755 %{_sourcedir}/migrate %{buildroot}/usr/lib/etcd-swift/migrate
install -m 644 %{_sourcedir}/migrate-finish %{buildroot}/usr/lib/etcd-swift/migrate-finish
install -m 755 %{_sourcedir}/migrate-guard %{buildroot}/usr/lib/etcd-swift/migrate-guard
install -m 755 %{_sourcedir}/provide-directory %{buildroot}/usr/lib/etcd-swift/provide-directory
install -d %{buildroot}/usr/lib/systemd/system/etcd-swift.service.d
install -D -m 644 %{_sourcedir}/etcd-swift.conf %{buildroot}/etc/etcd-swift/etcd-swift.conf
install -D -m 644 %{_sourcedir}/etcd-swift.service %{buildroot}/usr/lib/systemd/system/etcd-swift.service
install -D -m 644 %{_sourcedir}/etcd-swift.sysusers %{buildroot}/usr/lib/sysusers.d/etcd-swift.conf
install -D -m 644 %{_sourcedir}/etcd-swift.tmpfiles %{buildroot}/usr/lib/tmpfiles.d/etcd-swift.conf
install -D -m 644 %{_sourcedir}/etcd-swift.1 %{buildroot}/usr/share/man/man1/etcd-swift.1
gzip -9n %{buildroot}/usr/share/man/man1/etcd-swift.1
install -D -m 644 %{_sourcedir}/completions/bash/etcd-swift %{buildroot}/usr/share/bash-completion/completions/etcd-swift
install -D -m 644 %{_sourcedir}/completions/zsh/_etcd-swift %{buildroot}/usr/share/zsh/site-functions/_etcd-swift
install -D -m 644 %{_sourcedir}/completions/fish/etcd-swift.fish %{buildroot}/usr/share/fish/vendor_completions.d/etcd-swift.fish
install -d %{buildroot}/usr/share/doc/etcd-swift/examples
cp -r --preserve=mode %{_sourcedir}/doc/* %{buildroot}/usr/share/doc/etcd-swift/
install -m 644 %{_sourcedir}/examples/* %{buildroot}/usr/share/doc/etcd-swift/examples/
install -D -m 644 %{_sourcedir}/copyright %{buildroot}/usr/share/licenses/etcd-swift/copyright
install -d -m 700 %{buildroot}/var/lib/etcd-swift

%pre
getent group etcd-swift >/dev/null || groupadd -r etcd-swift
getent passwd etcd-swift >/dev/null || \
    useradd -r -g etcd-swift -d /var/lib/etcd-swift -s /sbin/nologin -c "etcd-swift daemon" etcd-swift
exit 0

%post
/usr/lib/etcd-swift/harden >/usr/lib/systemd/system/etcd-swift.service.d/hardening.conf || :
# rpm keeps an edited configuration with its mode. That file and its old copies may hold secrets.
for file in /etc/etcd-swift/etcd-swift.conf*; do
    [ -f "$file" ] || continue
    case $(stat -Lc %%a "$file") in *[4-7]) chgrp etcd-swift "$file" && chmod g=r,o= "$file" ;; esac
done
if [ -d /run/systemd/system ]; then
    systemctl --system daemon-reload >/dev/null 2>&1 || :
fi

%preun
if [ "$1" -eq 0 ] && [ -d /run/systemd/system ]; then
    systemctl --no-reload disable etcd-swift.service >/dev/null 2>&1 || :
    systemctl stop etcd-swift.service >/dev/null 2>&1 || :
fi
if [ "$1" -eq 0 ]; then
    rm -f /etc/dnf/protected.d/etcd-swift-*.conf /etc/yum/protected.d/etcd-swift-*.conf
    # Without our program, the drop-in of "migrate switch" would keep etcd's service from starting.
    for drop_in in /etc/systemd/system/*.service.d/zz-etcd-swift.conf; do
        [ -e "$drop_in" ] || continue
        mv "$drop_in" "$drop_in.old"
        echo "$(basename "$(dirname "$drop_in")" .d) will run etcd again from its next start."
        echo "If its cluster version was raised, install etcd-swift again, and rename $drop_in.old back."
    done
fi

%postun
if [ "$1" -eq 0 ] && [ -n "$(ls -A /etc/etcd-swift 2>/dev/null)" ]; then
    echo "Keeping /etc/etcd-swift, whose keys and passwords may be root in the cluster."
    echo "Delete them with: rm -r /etc/etcd-swift"
fi
if [ -d /run/systemd/system ]; then
    systemctl --system daemon-reload >/dev/null 2>&1 || :
    # After an upgrade. Not waited for: a member is ready only with a majority of the cluster.
    [ "$1" -eq 0 ] || systemctl --no-block try-restart etcd-swift.service >/dev/null 2>&1 || :
    # A member that "migrate switch" has migrated runs our program in etcd's service.
    for drop_in in /etc/systemd/system/*.service.d/zz-etcd-swift.conf; do
        [ -e "$drop_in" ] || continue
        systemctl --no-block try-restart "$(basename "$(dirname "$drop_in")" .d)" >/dev/null 2>&1 || :
    done
fi

%files
%license /usr/share/licenses/etcd-swift/copyright
%doc /usr/share/doc/etcd-swift
/usr/bin/etcd-swift
/usr/lib/etcd-swift
/usr/lib/systemd/system/etcd-swift.service
%dir /usr/lib/systemd/system/etcd-swift.service.d
%ghost %attr(0644, root, root) /usr/lib/systemd/system/etcd-swift.service.d/hardening.conf
/usr/lib/sysusers.d/etcd-swift.conf
/usr/lib/tmpfiles.d/etcd-swift.conf
/usr/share/man/man1/etcd-swift.1.gz
/usr/share/bash-completion/completions/etcd-swift
/usr/share/zsh/site-functions/_etcd-swift
/usr/share/fish/vendor_completions.d/etcd-swift.fish
%dir /etc/etcd-swift
%config(noreplace) %attr(0640, root, etcd-swift) /etc/etcd-swift/etcd-swift.conf
%dir %attr(0700, etcd-swift, etcd-swift) /var/lib/etcd-swift

%changelog
* Thu Nov 26 2026 etcd-swift maintainers <maintainers@users.noreply.github.com> - 0.1.0-1
- First package.
