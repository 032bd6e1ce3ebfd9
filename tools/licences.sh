#!/bin/sh
# licences.sh: prints the licences and notices of Go and of each module that the programs link.
# It fails if a module has none.
set -eu
format='{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}} {{.Dir}}{{end}}{{end}}'
modules=$(GOOS=linux go list -deps -f "$format" ./cmd/... && GOOS=darwin go list -deps -f "$format" ./cmd/dominion)
echo "Dominion's programs contain the following software."
printf 'Go %s %s\n%s\n' "$(go env GOVERSION | cut -d' ' -f1)" "$(go env GOROOT)" "$modules" | LC_ALL=C sort -u | while read -r name version dir; do
	files=$(find "$dir/" -maxdepth 1 -type f \( -iname '*licen[cs]e*' -o -iname 'copying*' -o -iname 'notice*' -o -iname patents \) ! -name '*.go' | LC_ALL=C sort)
	if [ -z "$files" ] && [ "$name" = Go ]; then # distributions move it; x/sys has the same text
		files=$(go list -m -f '{{.Dir}}' golang.org/x/sys)/LICENSE
	fi
	[ -n "$files" ] || { echo "licences: $name has no licence file in $dir" >&2; exit 1; }
	echo "$files" | while read -r file; do
		printf '\n==== %s %s: %s\n\n' "$name" "$version" "${file##*/}"
		cat "$file"
	done
done
