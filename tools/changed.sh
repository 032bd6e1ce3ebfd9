#!/bin/sh
# Prints the packages whose unit tests a change can break. The change is what is not committed, or else the last
# commit. Each line is one run of go test. The first has the changed packages; the others have those that import
# them: neighbours in the tree first, and among those the most direct importers. Lines are short because
# go test -failfast still builds all of its packages.
set -eu
git rev-parse -q --verify HEAD >/dev/null 2>&1 || { echo "make quick needs a git checkout; run make test" >&2; exit 1; }
files=$(git diff --name-only --no-renames HEAD && git ls-files --others --exclude-standard)
[ -n "$files" ] || git rev-parse -q --verify HEAD^ >/dev/null || files=go.mod # In a shallow clone everything is new.
[ -n "$files" ] || files=$(git show --name-only --no-renames --format= --first-parent HEAD)
module=$(${GO:-go} list -m)
packages=$(${GO:-go} list -e -f 'package {{.ImportPath}} {{join .Imports " "}}
tested {{.ImportPath}} {{join .TestImports " "}} {{join .XTestImports " "}}' ./...)

# changes prints "code DIR" for a package whose importers can break, and "tests DIR" if only its own tests can.
changes() {
	while read -r file; do
		dir=$(dirname "${file%%testdata/*}x")
		case $file in
		*testdata/* | *_test.go | *.md) kind=tests ;;
		*.go) echo "code $dir" && continue ;; # The package may have been removed.
		*) kind=code ;;                       # The file may be embedded.
		esac
		while [ "$dir" != . ] && ! ls "$dir"/*.go >/dev/null 2>&1; do
			dir=$(dirname "$dir")
		done
		[ "$dir" = . ] || echo "$kind $dir"
		case $file in
		go.mod | go.sum) echo everything ;;
		'' | *.go | internal/* | cmd/*) ;;
		*) git grep -lF "../${file%%/*}" -- '*_test.go' | sed 's,\(.*\)/.*,tests \1,' ;; # These read pages or examples.
		esac
	done
}

{ echo "$packages" && echo "$files" | changes; } | awk -v module="$module" '
	# shared counts the folders that two paths have in common.
	function shared(a, b,    x, y, n) {
		split(a, x, "/"); split(b, y, "/")
		for (n = 1; (n in x) && x[n] == y[n]; n++) {}
		return n - 1
	}
	# importsAt reports whether a list names a package at this distance from the change.
	function importsAt(list, d,    names, i) {
		for (i = split(list, names, " "); i > 2; i--) if ((names[i] in distance) && distance[names[i]] == d) return 1
		return 0
	}
	$1 == "package" { imports[$2] = $0 }
	$1 == "tested" { testImports[$2] = $0 }
	$1 == "code" { distance[module "/" $2] = 0 }
	$1 == "code" || $1 == "tests" { changed[module "/" $2] = 1; rank[module "/" $2] = 0 }
	$1 == "everything" { everything = 1 }
	END {
		d = 0
		do {
			found = 0
			for (p in imports) {
				if (!(p in distance) && importsAt(imports[p], d)) { distance[p] = d + 1; found = 1 }
				# The tests of a package are not part of those who import it.
				if (!(p in rank) && (everything || importsAt(imports[p], d) || importsAt(testImports[p], d))) rank[p] = d + 1
			}
			d++
		} while (found)
		for (p in imports) if (p in rank) {
			near = 0
			for (c in changed) if (shared(p, c) > near) near = shared(p, c)
			print (rank[p] > 0), near, rank[p], "." substr(p, length(module) + 1)
		}
	}' | LC_ALL=C sort -k1,1n -k2,2nr -k3,3n -k4 | awk '
	$1 > 0 && others++ % 6 == 0 { print line; line = "" }
	{ line = line (line == "" ? "" : " ") $4 }
	END { print line }'
