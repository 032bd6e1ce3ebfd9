#!/bin/sh
# fuzz.sh TIME runs each fuzz test of the module for that time, such as 60s.
# fuzz.sh share MINUTES runs a seventh of them, another on each day of the week, within that many minutes in all.
# FUZZDAY=0 to 6 chooses the share.
set -eu
mkdir -p .test
list=.test/fuzz.list
git ls-files '*_test.go' | xargs grep -H '^func Fuzz' | sed 's|^\(.*\)/[^/]*\.go:func \(Fuzz[A-Za-z0-9_]*\).*|./\1 \2|' |
	LC_ALL=C sort -u >"$list"
all=$(wc -l <"$list")
[ "$all" -gt 0 ] || { echo "fuzz: no fuzz test found" >&2; exit 1; }
each=$1 first=0 n=$all end='' day=''
if [ "$1" = share ]; then
	# Neighbours in the list stay together, so that few packages are built.
	day=${FUZZDAY:-$(date -u +%w)}
	first=$((day * all / 7)) end=$(($(date +%s) + $2 * 60))
	n=$(((day + 1) * all / 7 - first))
fi
# once PKG NAME runs one fuzz test. Go's fuzzer now and then reports its own
# deadline as a failure, without a failing input (golang/go: "context deadline
# exceeded" at the end of -fuzztime); that alone is tried again, twice.
once() {
	for try in 1 2 3; do
		if go test -tags system -vet=off -run '^$' -fuzz "^$2\$" -fuzztime "$each" -fuzzminimizetime 10x "$1" >.test/fuzz.log 2>&1; then
			return 0
		fi
		if ! grep -q '^    context deadline exceeded$' .test/fuzz.log || grep -q 'Failing input written' .test/fuzz.log; then
			return 1
		fi
		echo "fuzz: $1 $2: the fuzzer ran into its own deadline, attempt $try"
	done
	return 1
}
left=$n failed=0
tail -n "+$((first + 1))" "$list" | head -n "$n" >"$list.chosen"
while read -r pkg name; do
	if [ -n "$end" ]; then # Building takes from the time too, so the rest is divided anew.
		seconds=$(((end - $(date +%s)) / left - 5))
		each=$((seconds > 5 ? seconds : 5))s
	fi
	left=$((left - 1))
	echo "fuzz: $pkg $name, $each"
	if ! once "$pkg" "$name" </dev/null; then
		cat .test/fuzz.log
		echo "fuzz: === FAIL: $pkg $name" >>.test/summary
		failed=$((failed + 1))
	fi
done <"$list.chosen"
echo "fuzz: DONE $n of $all fuzz tests${day:+ (FUZZDAY=$day)}, $failed failures" | tee -a .test/summary
[ "$failed" = 0 ]
