// Package login gives a program what a login through ssh would: the user's limits and umask, the machine's
// environment, and the login user for the kernel's audit. The agent is linked statically and cannot load PAM, so this
// package reads the files of pam_limits(8), pam_env(8) and login.defs(5) itself.
package login

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strconv"
	"strings"
	"syscall"
)

// maxFile limits each file that is read, in bytes.
const maxFile = 1 << 20

// User is the user who logs in.
type User struct {
	Name   string
	UID    uint32
	GID    uint32
	Groups []uint32 // These are all of the user's groups, the primary one too.
	// GroupID returns the number of a group, if the machine knows the name. Required.
	GroupID func(name string) (gid uint32, found bool)
}

// Settings are what the machine's files say about a user's login.
type Settings struct {
	Env map[string]string `json:"-"`

	UID        uint32
	Umask      int
	Limits     []Limit
	Priority   *int // This is the nice value. With nil the program keeps the agent's.
	NoNewPrivs bool
	Warning    string // The user sees it before the program starts.
}

// Read returns the settings of a user. root is the machine's file system. A file that is missing says nothing.
func Read(root fs.FS, u User) (*Settings, error) {
	s := &Settings{UID: u.UID}
	environment, err := readFile(root, "etc/environment")
	if err != nil {
		return nil, err
	}
	definitions, err := readFile(root, "etc/login.defs")
	if err != nil {
		return nil, err
	}
	s.Env, s.Umask = parseEnvironment(environment), parseUmask(definitions)
	if dir := fmt.Sprint("run/user/", u.UID); ownsDirectory(root, dir, u.UID) {
		s.Env["XDG_RUNTIME_DIR"] = "/" + dir
	}
	return s, s.readLimits(root, u)
}

func ownsDirectory(root fs.FS, dir string, uid uint32) bool {
	info, err := fs.Stat(root, dir)
	if err != nil || !info.IsDir() {
		return false
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	return ok && st.Uid == uid
}

// readFile returns "" for a file that is missing, or closed to an agent that is not root.
func readFile(root fs.FS, name string) (string, error) {
	f, err := root.Open(name)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return "", nil
	}
	var b []byte
	if err == nil {
		defer f.Close() //nolint:errcheck // it was only read
		b, err = io.ReadAll(io.LimitReader(f, maxFile+1))
	}
	if err == nil && len(b) > maxFile {
		err = fmt.Errorf("the file is larger than %d bytes", maxFile)
	}
	if err != nil {
		return "", fmt.Errorf("read /%s: %w", name, err)
	}
	return string(b), nil
}

// parseEnvironment reads /etc/environment as pam_env(8) does. It expands nothing, and a # begins a comment even
// between quotes.
func parseEnvironment(text string) map[string]string {
	vars := make(map[string]string)
	for line := range strings.SplitSeq(strings.ReplaceAll(text, "\\\n", ""), "\n") {
		line, _, _ = strings.Cut(line, "#")
		name, value, ok := strings.Cut(strings.TrimPrefix(strings.TrimLeft(line, " \t"), "export "), "=")
		if !ok || name == "" || strings.ContainsFunc(name, isOutsideName) || strings.ContainsRune(value, 0) {
			continue
		}
		if strings.IndexAny(value, `"'`) == 0 {
			if value = value[1:]; strings.HasSuffix(value, `"`) || strings.HasSuffix(value, "'") {
				value = value[:len(value)-1]
			}
		}
		vars[name] = value
	}
	return vars
}

func isOutsideName(r rune) bool {
	return r != '_' && (r < '0' || r > '9') && (r < 'A' || r > 'Z') && (r < 'a' || r > 'z')
}

// parseUmask returns UMASK of login.defs(5), or its default.
func parseUmask(text string) int {
	umask := 0o022
	for line := range strings.Lines(text) {
		if f := strings.Fields(line); len(f) >= 2 && f[0] == "UMASK" {
			if n, err := strconv.ParseUint(f[1], 8, 9); err == nil {
				umask = int(n)
			}
		}
	}
	return umask
}
