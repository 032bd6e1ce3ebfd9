#!/bin/bash
# progress.sh COMMAND...: runs a go build -v, and shows how far it is and how long it took.
set -euo pipefail
echo "Building. The first time takes about two minutes on two cores, later ones take seconds."
all=$("$1" list -deps ./cmd/dominion | wc -l)
"$@" 2>&1 | {
	n=0 told=0
	while IFS= read -r line; do
		if [[ $line == *[[:space:]]* ]]; then # a message, not the name of a package
			echo "$line"
		elif ((++n, SECONDS - told >= 5)); then
			told=$SECONDS
			echo "  $n of at most $all packages, $SECONDS s"
		fi
	done
}
echo "Built in $SECONDS s."
