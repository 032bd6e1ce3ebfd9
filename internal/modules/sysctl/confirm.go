package sysctl

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"dominion/call"
)

// parseNumbers reads a value as the kernel reads a list of numbers. It returns nil for any other value.
func parseNumbers(value string) (numbers []int64) {
	for word := range strings.FieldsSeq(value) {
		n, err := strconv.ParseInt(word, 0, 64)
		if err != nil {
			return nil
		}
		numbers = append(numbers, n)
	}
	return numbers
}

// hasValue reports whether the kernel's value is the wanted one. A shorter list sets only the first numbers.
func hasValue(actual, wanted string) bool {
	have, want := parseNumbers(actual), parseNumbers(wanted)
	if want != nil && len(want) <= len(have) {
		return slices.Equal(have[:len(want)], want)
	}
	return slices.Equal(strings.Fields(actual), strings.Fields(wanted))
}

// wasRoundedUp reports whether the kernel has raised a number no further than to the next tick of its clock, or to the
// next power of two.
func wasRoundedUp(actual, written string) bool {
	const longestTick = 10 // milliseconds

	have, want := parseNumbers(actual), parseNumbers(written)
	if len(have) != 1 || len(want) != 1 || want[0] <= 0 {
		return false
	}
	excess := have[0] - want[0]
	return excess > 0 && excess < max(longestTick, want[0])
}

// wasAltered reports whether the kernel has limited a number or cut a text. It may also respell a value: the ports
// 1,2,3 become 1-3, and a mask gets leading zeros.
func wasAltered(actual, written string) bool {
	if hasValue(actual, written) || strings.TrimLeft(actual, "0,") == strings.TrimLeft(written, "0") {
		return false
	}
	return parseNumbers(written) != nil || strings.HasPrefix(written, actual)
}

// refuseOverride returns a conflict if a file that the boot reads after ours gives the parameter another value.
func (k kernel) refuseOverride(name, value string) error {
	later := make(map[string]string)
	// A file hides those of the same name in the directories before it (sysctl.d(5)).
	for _, dir := range []string{"/usr/lib/sysctl.d", "/usr/local/lib/sysctl.d", filepath.Dir(k.kept)} {
		files, _ := filepath.Glob(dir + "/*.conf") // The pattern is valid.
		for _, file := range files {
			if base := filepath.Base(file); base > filepath.Base(k.kept) {
				later[base] = file
			}
		}
	}

	var conflict error
	for _, base := range slices.Sorted(maps.Keys(later)) {
		text, _ := os.ReadFile(later[base]) // The boot skips an unreadable file too.
		if bytes.Equal(text, edit(text, name, &value)) {
			conflict = nil
		} else if !bytes.Equal(text, edit(text, name, nil)) {
			conflict = call.Errorf(call.Conflict, "%s would override %s at boot; remove the setting from that file",
				later[base], show(name))
		}
	}
	return conflict
}
