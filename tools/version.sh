#!/bin/sh
# version.sh [--dirty] prints the version of this source. The file VERSION has 1.2.3 in the commit of a release, and
# 1.2.3+ after it. Git supplies only the suffix:
#
#   1.2.3              the release
#   1.2.3+0            a later source without git, such as an archive
#   1.2.3+5.gCOMMIT    the fifth commit since VERSION got this number; a shallow clone counts those that it has
#
# Debian, rpm and Python sort these in this order. 1.2.3-rc1 is printed as 1.2.3~rc1, which sorts before them.
# With --dirty it adds .dirty if files have changed.
set -eu
cd "$(dirname "$0")/.."
named=$(cat VERSION)
number=${named%+}

count=0
commit=
dirty=
# Without a .git here, git would answer for a repository in which the source was unpacked.
if [ -e .git ] && git rev-parse -q --verify HEAD >/dev/null 2>&1; then
	first=$(git log -1 --no-show-signature --format=%H --pickaxe-regex -S"^${number}[+]?\$" -- VERSION)
	count=$(git rev-list --count "${first:-HEAD}..HEAD") # A number that is not committed yet has no commits.
	commit=.g$(git rev-parse --short=7 HEAD)
	[ "${1:-}" != --dirty ] || git diff --quiet HEAD || dirty=.dirty
fi

version=$(echo "$number" | sed 's/-/~/')
if [ "$named" != "$number" ] || [ "$count" != 0 ]; then
	version=$version+$count$commit
fi
echo "$version$dirty"
