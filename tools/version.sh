#!/bin/sh
# version.sh [--dirty] prints 1.2.3 at the tag v1.2.3, and 1.2.3+5.gCOMMIT at the fifth commit after it.
# With --dirty it adds .dirty if files have changed.
set -eu
# A checkout without tags counts from the last release that it has.
untagged() {
	for release in 0.3.0:77fadbc 0.2.0:428b84a 0.1.0:ae6d57e 0.0.0:; do
		commit=${release#*:}
		[ -z "$commit" ] || git merge-base --is-ancestor "$commit" HEAD 2>/dev/null || continue
		echo "v${release%:*}-$(git rev-list --count "${commit:+$commit..}HEAD")-g$(git rev-parse --short=7 HEAD)"
		return
	done
}
git rev-parse -q --verify HEAD >/dev/null
version=$({ git describe --tags --match 'v[0-9]*' --abbrev=7 2>/dev/null || untagged; } | sed -E 's/^v//; s/-([0-9]+)-g/+\1.g/; s/-/~/')
[ "${1:-}" != --dirty ] || git diff --quiet HEAD || version=$version.dirty
echo "$version"
