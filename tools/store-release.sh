#!/bin/sh
# store-release.sh RELEASE COMMIT [VERSION]: builds a release, and has it write the test data in
# internal/testing/systemtest/testdata/stored/RELEASE. Run it as root, after make setup.
set -eu
cd "$(dirname "$0")/.."
program=$PWD/bin/dominion-$2
tools/build-released.sh "$2" "$program" "${3:-$2}"
DOMINION_STORE_RELEASE=$1 DOMINION_STORE_PROGRAM=$program \
	go test -count=1 -tags system -run '^TestFleetUpgradeKeeps' ./internal/testing/systemtest
