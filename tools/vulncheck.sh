#!/bin/sh
# vulncheck.sh: looks for known vulnerabilities in what the programs call. GOVULNDB names another
# database, such as a mirror. One that cannot be reached is a skip, which the summary names.
set -eu
db=${GOVULNDB:-https://vuln.go.dev}
mkdir -p .test
if ! curl -fsS --max-time 20 -o /dev/null "$db/index/db.json"; then
	echo "vulncheck: SKIPPED: $db cannot be reached" | tee -a .test/summary
	exit
fi
go run golang.org/x/vuln/cmd/govulncheck@v1.10.0 -db "$db" ./cmd/...
echo "vulncheck: nothing found in $db" >>.test/summary
