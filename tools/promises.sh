#!/bin/sh
# promises.sh JSON...: finds the tests that called wait.Promise in the records of earlier runs,
# and runs them one after the other, with their limits in force.
set -eu
list=.test/promises.list
# Deeper subtests may build on each other, so a name is cut after its second part. The parts of
# TestFleetTree do too.
sed -n 's|.*"Package":"\([^"]*\)","Test":"\([A-Za-z0-9]*\(/[A-Z][A-Za-z0-9]*\)\{0,1\}\)["/].*: promise: .*|\1 \2|p' "$@" |
	sed 's|TestFleetTree/.*|TestFleetTree|' | sort -u >"$list"
[ -s "$list" ] || { echo "promises: $* name no test; run make test test-system" >&2; exit 1; }
tests=$(cut -d' ' -f2 "$list" | sed 's|/|$/^|; s|.*|^&$|' | paste -sd'|')
status=0
DOMINION_ALONE=1 DOMINION_NIGHT=1 tools/testrun.sh night-promises -tags system -p 1 -parallel 1 -run "$tests" $(cut -d' ' -f1 "$list" | uniq) || status=$?
sed -n 's/.*: \(promise: .*\)\\n".*/\1/p' .test/night-promises.json
exit $status
