package mount

import (
	"strings"

	"golang.org/x/sys/unix"

	"dominion/call"
	"dominion/internal/lazyregexp"
)

// options are the options of mount(8), split into kernel flags and text for the file system. program is
// set if one of them needs mount(8) itself.
type options struct {
	flags   uintptr
	data    []string
	program bool
}

// flag sets or clears bits.
type flag struct {
	set, clear uintptr
}

// flags are the options that every file system has (mount(8)).
var flags = map[string]flag{
	"ro": {set: unix.MS_RDONLY}, "rw": {clear: unix.MS_RDONLY},
	"nosuid": {set: unix.MS_NOSUID}, "suid": {clear: unix.MS_NOSUID},
	"nodev": {set: unix.MS_NODEV}, "dev": {clear: unix.MS_NODEV},
	"noexec": {set: unix.MS_NOEXEC}, "exec": {clear: unix.MS_NOEXEC},
	"sync": {set: unix.MS_SYNCHRONOUS}, "async": {clear: unix.MS_SYNCHRONOUS},
	"dirsync": {set: unix.MS_DIRSYNC},
	"noatime": {set: unix.MS_NOATIME}, "atime": {clear: unix.MS_NOATIME},
	"nodiratime": {set: unix.MS_NODIRATIME}, "diratime": {clear: unix.MS_NODIRATIME},
	"relatime": {set: unix.MS_RELATIME}, "norelatime": {clear: unix.MS_RELATIME},
	"strictatime": {set: unix.MS_STRICTATIME}, "nostrictatime": {clear: unix.MS_STRICTATIME},
	"lazytime": {set: unix.MS_LAZYTIME}, "nolazytime": {clear: unix.MS_LAZYTIME},
	"silent": {set: unix.MS_SILENT}, "loud": {clear: unix.MS_SILENT},
	"bind": {set: unix.MS_BIND}, "rbind": {set: unix.MS_BIND | unix.MS_REC},
	"remount": {set: unix.MS_REMOUNT},
	// These are meant for the programs that read fstab.
	"defaults": {}, "auto": {}, "noauto": {}, "nofail": {}, "_netdev": {}, "user": {set: unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC}, "nouser": {},
}

func parseOptions(text string) (options, error) {
	var o options
	for word := range strings.SplitSeq(text, ",") {
		key, _, _ := strings.Cut(word, "=")
		f, known := flags[word]
		switch {
		case word == "":
		case known:
			o.flags = o.flags&^f.clear | f.set
		case strings.HasPrefix(word, "x-"):
		case strings.HasPrefix(word, "X-"), key == "loop", key == "offset", key == "sizelimit", key == "helper", key == "encryption":
			o.program = true
		case isPropagation(word):
			return o, call.Errorf(call.Invalid, "option %q: how mounts spread is not set here", word)
		default:
			o.data = append(o.data, word)
		}
	}
	if o.flags&unix.MS_BIND != 0 && len(o.data) > 0 {
		return o, call.Errorf(call.Invalid, "option %.60q does not go with bind", masked(o.data[0]))
	}
	return o, nil
}

func isPropagation(word string) bool {
	switch strings.TrimPrefix(word, "r") {
	case "private", "shared", "slave", "unbindable":
		return true
	}
	return false
}

// Options that hold a secret. In the value, two commas stand for one.
var (
	secretOption = lazyregexp.New(`\b((?:pass|passwd|password2?|secret)=)(?:,,|[^,\t\n])*`)
	cifsPassword = lazyregexp.New(`,pass(?:word)?=([^,](?:,,|[^,])*)`)
)

// masked hides the secrets of the options in a text.
func masked(text string) string { return secretOption().ReplaceAllString(text, "${1}***") }

// withoutPassword moves the password of a Windows share from the options to the environment
// (mount.cifs(8)), because every user can see a program's arguments.
func (in mountIn) withoutPassword() (rest string, env []string) {
	guessed := (in.Type == "" || in.Type == "auto") && strings.HasPrefix(in.Source, "//")
	if in.Type != "cifs" && in.Type != "smb3" && !guessed {
		return in.Options, nil
	}
	for _, m := range cifsPassword().FindAllStringSubmatch(","+in.Options, -1) {
		env = []string{"PASSWD=" + strings.ReplaceAll(m[1], ",,", ",")}
	}
	return strings.TrimPrefix(cifsPassword().ReplaceAllString(","+in.Options, ""), ","), env
}
