#!/bin/sh
# Prints the packages whose unit tests run outside Linux. Neither they nor their tests use a daemon, a module or a store.
set -eu
linux='^dominion/(cmd|confd|internal/(fleettest/(box|pty|smalldisk)|minion|modules|overlord|process|provision|repotest/runner|store))(/|$)'
${GO:-go} list -e -test -f '{{.ImportPath}} {{join .Deps " "}}' ./... | awk -v linux="$linux" '
	$1 ~ /\.test$/ {
		sub(/\.test$/, "", $1)
		for (i = 1; i <= NF; i++) if ($i ~ linux) next
		print $1
	}'
