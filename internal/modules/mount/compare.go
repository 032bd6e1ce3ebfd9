package mount

import (
	"cmp"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"dominion/call"
	"dominion/internal/sys/mountinfo"
)

const (
	// restrictions are the flags that the option defaults, or an entry of fstab, turns off by not naming them.
	restrictions = unix.MS_RDONLY | unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC
	// mountFlags are the flags that the kernel shows for each mount, and superFlags those of its file system.
	mountFlags = restrictions | unix.MS_NOATIME | unix.MS_NODIRATIME | unix.MS_NOSYMFOLLOW
	superFlags = unix.MS_SYNCHRONOUS | unix.MS_LAZYTIME
	// atimeModes exclude each other.
	atimeModes = unix.MS_NOATIME | unix.MS_RELATIME | unix.MS_STRICTATIME
)

var (
	// readOnlyTypes are mounted with ro, whatever the options say.
	readOnlyTypes = strings.Fields("cramfs erofs iso9660 squashfs udf")
	// comparableOptions keep their values in the mount table. Others, such as rsize, are negotiated or renamed.
	comparableOptions = strings.Fields(`commit compress data errors gid lowerdir mode nr_inodes size subvol subvolid
		uid upperdir vers`)
)

// tmpfsDefaults are the options that tmpfs omits from the mount table. The size stands for half of the memory.
const tmpfsDefaults = "size=0,mode=1777,uid=0,gid=0,"

// hasFlags reports whether a mount has the flags that the options decide.
func hasFlags(m *mountinfo.Mount, o options) bool {
	compared := o.decided & (mountFlags | superFlags)
	switch {
	case o.flags&unix.MS_BIND != 0:
		compared &= mountFlags
	case slices.Contains(readOnlyTypes, m.Type):
		compared &^= unix.MS_RDONLY
	case strings.HasPrefix(m.Type, "fuse"): // Its programs add restrictions of their own.
		compared &= o.flags & restrictions
	}
	if o.flags&atimeModes != 0 && !strings.HasPrefix(m.Type, "fuse") && shownAtime(m) != chooseAtime(o.flags) {
		return false
	}
	if o.flags&unix.MS_STRICTATIME != 0 { // It overrides noatime.
		compared &^= unix.MS_NOATIME
	}

	actual := parseOptions(m.Options).flags | parseOptions(m.Super).flags
	return actual&compared == o.flags&compared
}

// chooseAtime returns the one of the atimeModes that the kernel takes from these flags.
func chooseAtime(set uintptr) string {
	switch {
	case set&unix.MS_STRICTATIME != 0:
		return "strictatime"
	case set&unix.MS_NOATIME != 0:
		return "noatime"
	}
	return "relatime"
}

// shownAtime returns the one of the atimeModes that a mount has. The mount table has no word for strictatime.
func shownAtime(m *mountinfo.Mount) string {
	return chooseAtime(cmp.Or(parseOptions(m.Options).flags&atimeModes, unix.MS_STRICTATIME))
}

// compareOptions returns a conflict if the mount table contradicts the options. Otherwise it returns the names of
// the file system's own options that the table neither confirms nor contradicts.
func compareOptions(m *mountinfo.Mount, o options) (unchecked string, _ error) {
	super := m.Super
	if m.Type == "tmpfs" {
		super = tmpfsDefaults + super
	}
	shown, wanted := parseValues(splitOptions(super)), parseValues(o.data)

	var unknown []string
	agrees := hasFlags(m, o)
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		value := wanted[name]
		actual, isShown := shown[name]
		_, showsOpposite := shown[oppositeOf(name)]
		isOpposed := showsOpposite && (value == "" || value == "1") // The kernel shows barrier=0 as nobarrier.
		switch {
		case isShown && isSameValue(actual, value):
		case isOpposed, isShown && slices.Contains(comparableOptions, name) && isNumber(actual) == isNumber(value):
			agrees = false
		default:
			unknown = append(unknown, name)
		}
	}

	if !agrees {
		return "", call.Errorf(call.Conflict, "%s is mounted with different options (%s; %s)",
			m.Point, m.Options, masked(m.Super))
	}
	return strings.Join(unknown, ", "), nil
}

// parseValues returns the values of options by name. A later option overrides an earlier one.
func parseValues(words []string) map[string]string {
	values := make(map[string]string)
	for _, word := range words {
		name, value, _ := strings.Cut(word, "=")
		delete(values, oppositeOf(name))
		values[name] = normalValue(name, mountinfo.Unescape(value))
	}
	return values
}

// isSameValue accepts the detail that the kernel adds, as in vers=4.2 and compress=zstd:3.
func isSameValue(actual, wanted string) bool {
	return wanted == "" || actual == wanted ||
		strings.HasPrefix(actual, wanted+".") || strings.HasPrefix(actual, wanted+":")
}

// isNumber is false for values that the kernel shows in another form, as in size=50% and uid=alice.
func isNumber(value string) bool { return strings.Trim(value, "0123456789.") == "" }

func oppositeOf(name string) string {
	switch name {
	case "soft":
		return "hard"
	case "hard":
		return "soft"
	}
	if positive, ok := strings.CutPrefix(name, "no"); ok {
		return positive
	}
	return "no" + name
}

// normalValue gives one spelling to 1m and 1024k, to 0755 and 755, and to /home and home.
func normalValue(name, value string) string {
	digits := strings.TrimRight(value, "kmgtKMGT")
	n, err := strconv.ParseInt(digits, 10, 64)
	if err != nil {
		return strings.Trim(value, "/")
	}

	n <<= 10 * max(0, strings.Index(" kmgt", strings.ToLower(value[len(digits):])))
	if page := int64(os.Getpagesize()); name == "size" {
		n = (n + page - 1) / page
	}
	return strconv.FormatInt(n, 10)
}
