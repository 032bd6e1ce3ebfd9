#!/bin/sh
# stage.sh DIR PREFIX PROGRAMS: lays out in DIR what belongs below PREFIX. PROGRAMS is the folder with
# the programs for the target; bin/dominion, which runs here, writes the man pages and the completion.
set -eu
umask 022
dir=$1 prefix=$2 programs=$3
doc=$dir/share/doc/dominion

# put FILE: writes standard input there.
put() {
	mkdir -p "${1%/*}"
	cat >"$1"
}

install -D -t "$dir/bin" "$programs/dominion" "$programs/provisiond"
for unit in packaging/systemd/*; do
	sed "s|/usr/local/bin/|$prefix/bin/|" "$unit" | put "$dir/lib/systemd/system/${unit##*/}"
done
bin/dominion completion bash | put "$dir/share/bash-completion/completions/dominion"
bin/dominion completion zsh | put "$dir/share/zsh/site-functions/_dominion"
bin/dominion completion fish | put "$dir/share/fish/vendor_completions.d/dominion.fish"
bin/dominion man "$dir/share/man/man1"
# Pages under the names of older programs would clash with the packages of those.
find "$dir/share/man/man1" -type f ! -name 'dominion*' -delete
gzip -9n "$dir"/share/man/man1/*
install -D -m 644 -t "$doc" README.md CHANGELOG.md SECURITY.md LICENSE bin/THIRD-PARTY-LICENCES
install -D -m 644 -t "$doc/examples" packaging/etc/*
find docs examples contrib -name __pycache__ -prune -o -type f -print | while read -r file; do
	put "$doc/$file" <"$file"
	[ ! -x "$file" ] || chmod 755 "$doc/$file"
done
# The manual links to these pages for contributors.
find CONTRIBUTING.md confd/DESIGN.md internal/*/*.md internal/*/*/*.md internal/overlord/*/*/*.md |
	while read -r page; do put "$doc/$page" <"$page"; done
