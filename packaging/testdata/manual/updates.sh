#!/bin/sh
# updates.sh PACKAGE OLD NEW [reboot]: installs an empty package, and offers its new version as a security update.
set -eu
repo=/srv/debian-security
lists=$repo/dists/bookworm-security
arch=$(dpkg --print-architecture)
mkdir -p /srv/package/DEBIAN "$lists/main/binary-$arch"
cd /srv
for version in "$2" "$3"; do
	printf 'Package: %s\nVersion: %s\nArchitecture: all\nMaintainer: nobody\nDescription: empty\n' "$1" "$version" >package/DEBIAN/control
	dpkg-deb -b package "$repo/$version.deb"
	[ -z "${4:-}" ] || printf '#!/bin/sh\ntouch /run/reboot-required\necho %s >/run/reboot-required.pkgs\n' "$1" | install /dev/fd/0 package/DEBIAN/postinst
done
dpkg -i "$repo/$2.deb"
digest() { sha256sum <"$1" | cut -d ' ' -f 1; }
index=main/binary-$arch/Packages
{
	cat package/DEBIAN/control
	printf 'Filename: %s\nSHA256: %s\nSize: %s\n' "$3.deb" "$(digest "$repo/$3.deb")" "$(wc -c <"$repo/$3.deb")"
	# The C library shows that the suite is the distribution's own.
	printf '\nPackage: libc6\nVersion: 1\nArchitecture: %s\nFilename: libc6.deb\nSize: 1\n' "$arch"
} >"$lists/$index"
{
	printf 'Suite: stable-security\nCodename: bookworm-security\nDate: %s\nArchitectures: %s\nComponents: main\n' "$(date -Ru)" "$arch"
	printf 'SHA256:\n %s %s %s\n' "$(digest "$lists/$index")" "$(wc -c <"$lists/$index")" "$index"
} >"$lists/Release"
echo "deb [trusted=yes] file:$repo bookworm-security main" >/etc/apt/sources.list
