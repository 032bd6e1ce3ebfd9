#!/bin/sh
# Prints the packages with files that are not committed, or else those of the last commit.
set -eu
files=$(git diff --name-only HEAD && git ls-files --others --exclude-standard)
[ -n "$files" ] || files=$(git show --name-only --format= HEAD)
echo "$files" | while read -r file; do
	dir=$(dirname "${file%%testdata/*}x")
	while [ "$dir" != . ] && ! ls "$dir"/*.go >/dev/null 2>&1; do
		dir=$(dirname "$dir")
	done
	[ "$dir" = . ] || echo "./$dir"
	case $dir in internal/cli*) echo ./cmd/dominion ;; esac # its scripts test the commands
done | sort -u
