package mount

import (
	"strings"

	"dominion/internal/sys/mountinfo"
)

// keepFlags adds the flags that a remount would drop although the options do not ask for that. It leaves exactly one
// of the atimeModes, the last one named, because the kernel ranks them regardless of their order.
func keepFlags(there *mountinfo.Mount, in *mountIn, o *options) {
	var words []string
	keep := func(shown string, mask uintptr) {
		for _, word := range splitOptions(shown) {
			if flags[word].set&mask&^o.decided != 0 {
				words = append(words, word)
			}
		}
	}
	keep(there.Options, mountFlags&^atimeModes)
	keep(there.Super, superFlags)

	mode := shownAtime(there)
	for _, word := range splitOptions(in.Options) {
		switch f := flags[word]; {
		case f.set&atimeModes != 0:
			mode = word
		case f.clear == flags[mode].set:
			mode = "relatime"
		default:
			words = append(words, word)
		}
	}

	in.Options = strings.Join(append(words, mode), ",")
	o.flags = parseOptions(in.Options).flags
}
