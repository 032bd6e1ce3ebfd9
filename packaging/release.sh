#!/bin/sh
# release.sh DIST OUT: copies the packages of DIST into the new folder OUT, and makes that a signed repository for apt
# and dnf, with SBOMs and signed checksums. KEY names a key of GnuPG, and URL the place where OUT will be served.
# release.sh --check: fails if a release of this checkout would lack something. It runs before the long build.
set -eu
umask 022

fail() {
	echo "release: $*; see docs/develop/release.md" >&2
	exit 1
}

check_source() {
	[ -n "${MAINTAINER:-}" ] || fail "MAINTAINER='NAME <ADDRESS>' is missing"
	[ -e .git ] || return 0
	changes=$(git status --porcelain --untracked-files=normal)
	[ -z "$changes" ] || fail "the checkout has changes that are not committed"
}

check_tools() {
	PATH=$PATH:$(tools/conda-tool.sh syft 1.44.0)
	for tool in gpg apt-ftparchive rpmsign rpmkeys createrepo_c syft; do
		command -v $tool >/dev/null || fail "$tool is not installed"
	done
}

find_fingerprint() {
	found=$(gpg --with-colons --list-secret-keys -- "$KEY" | awk -F: 'last == "sec" { print $10 } { last = $1 }')
	[ "$(echo "$found" | wc -w)" = 1 ] || fail "KEY='$KEY' must name exactly one secret key"
	echo "$found"
}

sign() {
	gpg --local-user "$fingerprint" --digest-algo SHA256 --armor "$@"
}

# copy_packages takes only what the build has listed, so that no stray or changed file gets a signature.
copy_packages() {
	cp "$dist/SHA256SUMS" SHA256SUMS.build
	while read -r _ file; do cp "$dist/$file" .; done <SHA256SUMS.build
	sha256sum --check --strict --quiet SHA256SUMS.build
}

write_sboms() {
	for archive in *.tar.gz; do
		name=${archive%.tar.gz}
		version=${name#dominion-}
		SYFT_CHECK_FOR_APP_UPDATE=false syft scan "file:$archive" \
			--source-name "$name" --source-version "${version%-*-*}" \
			--override-default-catalogers go-module-binary-cataloger,file -o spdx-json >"$name.spdx.json"
	done
}

write_apt_repository() {
	apt-ftparchive packages . >Packages
	sed -i 's|^Filename: \./|Filename: |' Packages # An object store would take ./ as part of the name.
	apt-ftparchive -o APT::FTPArchive::Release::Origin=Dominion release . >"$work/Release"
	sign --clearsign -o InRelease "$work/Release"
	echo "deb [signed-by=/usr/share/keyrings/dominion.asc] $url/ /" >dominion.list
}

write_dnf_repository() {
	rpmsign --define "__gpg $(command -v gpg)" --define "_gpg_name $fingerprint" --define '_gpg_digest_algo sha256' \
		--addsign ./*.rpm >/dev/null
	# rpm cannot verify every kind of key that GnuPG signs with.
	rpmkeys --dbpath "$work/rpm" --import dominion.asc
	rpmkeys --dbpath "$work/rpm" --define '_pkgverify_level all' --checksig ./*.rpm
	createrepo_c --quiet --no-database .
	sign --detach-sign repodata/repomd.xml
	printf '%s\n' '[dominion]' name=Dominion "baseurl=$url" gpgcheck=1 repo_gpgcheck=1 "gpgkey=$url/dominion.asc" \
		>dominion.repo
}

write_checksums() {
	sha256sum -- *dominion* SHA256SUMS.build >SHA256SUMS
	sign --detach-sign SHA256SUMS
}

[ -n "${KEY:-}" ] || fail "KEY=FINGERPRINT is missing"
case ${URL:-} in
http://?* | https://?*) url=${URL%/} ;;
*) fail "URL must begin with https:// or http://" ;;
esac
[ "$1" != --check ] || check_source
check_tools
fingerprint=$(find_fingerprint)
[ "$1" != --check ] || exit 0

dist=$(realpath "$1") out=$(realpath "$2")
[ ! -e "$out" ] || fail "$out exists already"
work=$(mktemp -d "$out.XXXXXX")
trap 'rm -rf "$work"' EXIT
trap 'exit 130' HUP INT TERM
mkdir "$work/out"
cd "$work/out"

copy_packages
gpg --armor --export-options export-minimal --export "$fingerprint" >dominion.asc
write_sboms
write_apt_repository
write_dnf_repository
write_checksums
chmod -R a+rX .
mv -T "$work/out" "$out"
echo "release: signed with $fingerprint; serve $out at $url"
