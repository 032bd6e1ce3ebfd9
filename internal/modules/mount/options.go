package mount

import (
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"dominion/internal/text/lazyregexp"
)

// options are the options of mount(8), split into kernel flags and text for the file system. program is
// set if one of them needs mount(8) itself.
type options struct {
	flags   uintptr
	decided uintptr // the flags that the options set or clear
	data    []string
	program bool
	mkdir   bool // mount(8) creates the directory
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
	"remount":     {set: unix.MS_REMOUNT},
	"nosymfollow": {set: unix.MS_NOSYMFOLLOW}, "symfollow": {clear: unix.MS_NOSYMFOLLOW},
	"iversion": {set: unix.MS_I_VERSION}, "noiversion": {clear: unix.MS_I_VERSION},
	"mand": {set: unix.MS_MANDLOCK}, "nomand": {clear: unix.MS_MANDLOCK},
	// These are meant for the programs that read fstab. Some imply flags, for root too.
	"defaults": {}, "auto": {}, "noauto": {}, "nofail": {}, "_netdev": {},
	"user": {set: unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC}, "nouser": {},
	"users": {set: unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC}, "nousers": {},
	"owner": {set: unix.MS_NOSUID | unix.MS_NODEV}, "noowner": {},
	"group": {set: unix.MS_NOSUID | unix.MS_NODEV}, "nogroup": {},
}

// programOptions are the names of options that only mount(8) can carry out. It drops those of SELinux on a
// machine without SELinux.
var programOptions = []string{
	"loop", "offset", "sizelimit", "helper", "uhelper", "encryption", "user",
	"context", "fscontext", "defcontext", "rootcontext", "seclabel",
}

func isFlag(word string) bool {
	_, known := flags[word]
	return known
}

// splitOptions splits at commas, except in quotes and at the doubled commas of a password.
func splitOptions(text string) []string {
	var words []string
	start, quoted := 0, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c != '"' && c != ',':
		case isSecret(strings.TrimSpace(text[start:i])) && (c == '"' || strings.HasPrefix(text[i:], ",,")):
			if c == ',' {
				i++
			}
		case c == '"':
			quoted = !quoted
		case !quoted:
			words, start = append(words, text[start:i]), i+1
		}
	}
	return append(words, text[start:])
}

func parseOptions(text string) options {
	var o options
	for _, word := range splitOptions(text) {
		key, _, _ := strings.Cut(word, "=")
		f, known := flags[word]
		switch {
		case known:
			o.flags = o.flags&^f.clear | f.set
			o.decided |= f.set | f.clear
		case key == "X-mount.mkdir", key == "x-mount.mkdir":
			o.program, o.mkdir = true, true
		case word == "", key == "comment", strings.HasPrefix(word, "x-"):
		case strings.HasPrefix(word, "X-"), strings.HasPrefix(word, "verity."), slices.Contains(programOptions, key), isPropagation(word):
			o.program = true
		default:
			o.data = append(o.data, word)
		}
	}
	return o
}

// dataNames lists the file system's own options without their values, which may be secret.
func (o options) dataNames() string {
	names := make([]string, len(o.data))
	for i, word := range o.data {
		names[i], _, _ = strings.Cut(word, "=")
	}
	return strings.Join(names, ", ")
}

func isPropagation(word string) bool {
	switch strings.TrimPrefix(word, "r") {
	case "private", "shared", "slave", "unbindable":
		return true
	}
	return false
}

// Options that hold a secret. In the value, two commas stand for one. cifs also knows user=NAME%PASSWORD.
var (
	secretOption = lazyregexp.New(`\b((?:pass|passwd|password2?|secret)=|user(?:name)?=[^,%\s]*%)` +
		`(?:"[^"\t\n]*")?(?:,,|[^,\t\n])*`)
	cifsPassword = lazyregexp.New(`,pass(?:word)?=([^,](?:,,|[^,])*)`)
)

// isSecret reports whether a text begins with an option that holds a secret.
func isSecret(text string) bool {
	at := secretOption().FindStringIndex(text)
	return at != nil && at[0] == 0
}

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
