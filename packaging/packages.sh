#!/bin/sh
# packages.sh DIST ARCH...: writes the packages of bin/linux-ARCH, bin/darwin-ARCH and clients/python into DIST.
# One commit gives the same bytes with the same tools. An empty MACOS leaves out the archives for macOS.
set -eu
umask 022
mkdir -p "$1"
dist=$(cd "$1" && pwd)
shift
python=${PYTHON:-/usr/bin/python3}
"$python" -I -c 'import build, setuptools, wheel' ||
	{ echo "packages: the wheel needs python3-build, python3-setuptools and python3-wheel" >&2; exit 1; }

if [ -e .git ]; then
	: "${SOURCE_DATE_EPOCH:=$(git log -1 --format=%ct)}"
else
	: "${SOURCE_DATE_EPOCH:=$(date -r VERSION +%s)}" # git archive gives each file the time of the commit.
fi
: "${PACKAGE_VERSION:=$(tools/version.sh)}"
: "${MAINTAINER:=The Dominion maintainers <maintainers@dominion.invalid>}" # Debian demands an address
export SOURCE_DATE_EPOCH PACKAGE_VERSION MAINTAINER ARCH TZ=UTC LC_ALL=C

tools/check-go.sh
nfpm=$(go tool -n -modfile=tools/nfpm/go.mod nfpm)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/out"
cp -R packaging "$work/"
cat LICENSE bin/THIRD-PARTY-LICENCES >"$work/copyright"
for name in dominion python3-dominion; do
	printf '%s (%s) unstable; urgency=medium\n\n  * See CHANGELOG.md in /usr/share/doc/dominion.\n\n -- %s  %s\n' \
		$name "$PACKAGE_VERSION" "$MAINTAINER" "$(date -R -d "@$SOURCE_DATE_EPOCH")" | gzip -9n >"$work/$name.changelog.gz"
done

# package CONFIG FORMAT
package() {
	find "$work" -exec touch -d "@$SOURCE_DATE_EPOCH" {} +
	(cd "$work" && "$nfpm" package -f "packaging/$1" -p "$2" -t out >/dev/null)
}

# stage NAME PREFIX ARCH...: lays out the files for $ARCH. The overlord serves the programs of the others.
stage() {
	dir=$work/$1
	rm -rf "$dir"
	packaging/stage.sh "$dir" "$2" "bin/linux-$ARCH"
	shift 2
	for other; do
		[ "$other" = "$ARCH" ] || install -D "bin/linux-$other/dominion" "$dir/lib/dominion/dominion-linux-$other"
	done
}

# archive NAME
archive() {
	tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" -czf "$work/out/$1.tar.gz" "$1"
}

for ARCH; do
	echo "packages: $PACKAGE_VERSION for $ARCH"
	stage usr /usr "$@"
	package nfpm.yaml deb
	package nfpm.yaml rpm
	name=dominion-$PACKAGE_VERSION-linux-$ARCH
	stage "$name" /usr/local "$@"
	archive "$name"
	[ -n "${MACOS-yes}" ] || continue
	mac=dominion-$PACKAGE_VERSION-darwin-$ARCH
	install -D -t "$work/$mac/bin" "bin/darwin-$ARCH/dominion"
	for other; do # dominion upgrade sends these
		install -D "bin/linux-$other/dominion" "$work/$mac/lib/dominion/dominion-linux-$other"
	done
	mv "$work/$name/share" "$work/$mac/"
	archive "$mac"
done

echo "packages: $PACKAGE_VERSION for Python"
(cd clients/python && find certmaster dominion func \( -name '*.py' -o -name py.typed \) -exec install -D -m 644 {} "$work/python/{}" \;)
install -m 644 LICENSE "$work/python/"
sed "s/^version = .*/version = \"$(echo "$PACKAGE_VERSION" | tr -d '~')\"/" clients/python/pyproject.toml >"$work/python/pyproject.toml"
"$python" -I -m build --wheel --no-isolation -o "$work/out" "$work/python" >"$work/log" 2>&1 || { cat "$work/log" >&2; exit 1; }
"$python" -I -m zipfile -e "$work"/out/*.whl "$work/modules"
package nfpm-python.yaml deb
# Systems with rpm have no folder that all their Pythons read, so each version gets a file that names ours.
for minor in $(seq 9 18); do
	mkdir -p "$work/path-files/python3.$minor/site-packages"
	echo ../../../share/python3-dominion >"$work/path-files/python3.$minor/site-packages/dominion.pth"
done
package nfpm-python.yaml rpm

cd "$work/out"
rm -f "$dist"/*dominion[-_]*.deb "$dist"/*dominion-*.rpm "$dist"/dominion-*.tar.gz "$dist"/dominion_client-*.whl
sha256sum -- * >"$dist/SHA256SUMS"
mv -- * "$dist/"
ls -1sh "$dist"
