#!/bin/sh
# build-released.sh COMMIT PROGRAM [VERSION]: unpacks a commit into .test/released-COMMIT and builds its program, which
# reports VERSION, or else the commit.
# In a checkout without that commit it builds nothing, and the tests that need it are skipped.
set -eu
commit=$1
program=$2
version=${3:-$commit}
source=.test/released-$commit
if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
	echo "build-released: this checkout lacks commit $commit; git fetch --unshallow brings it" >&2
	exit 0
fi
if [ ! -e "$source/.$commit" ]; then
	rm -rf "$source"
	mkdir -p "$source"
	git archive "$commit" | tar -x -C "$source"
	touch "$source/.$commit"
fi
# A release's go.mod may choose another toolchain, which would compile every dependency again.
GOROOT=$(go env GOROOT)
export GOROOT GOTOOLCHAIN=local GOGC=400
"$GOROOT/bin/go" build -C "$source" -buildvcs=false -ldflags "-s -w -X main.version=$version" \
	-o "$program" ./cmd/dominion
