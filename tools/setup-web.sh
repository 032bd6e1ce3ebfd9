#!/bin/sh
# setup-web.sh: installs the packages of tools/web into the cache, once for each lock file, and prints their folder.
# Without npm it prints nothing. The program needs none of them.
set -eu
web=$(dirname "$0")/web
dir=${XDG_CACHE_HOME:-$HOME/.cache}/dominion/web
command -v npm >/dev/null || exit 0
mkdir -p "$dir"
exec 9>"$dir/lock"
flock 9
if ! cmp -s "$web/package-lock.json" "$dir/installed"; then
	cp "$web/package.json" "$web/package-lock.json" "$dir"
	(cd "$dir" && npm ci --ignore-scripts --no-audit --no-fund --loglevel=error >&2)
	cp "$web/package-lock.json" "$dir/installed"
fi
echo "$dir/node_modules"
