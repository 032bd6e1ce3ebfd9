package nodescript

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// Rules say which scripts run, and what their failures mean.
type Rules uint8

// The sets of rules; the zero value is Documented.
const (
	Documented Rules = iota // every executable script of every folder, in the order of their names; a failure stops
	Perceus193              // as Perceus 1.9.3 did; a failure is ignored
)

// ErrWord is wrapped by the errors about words of a configuration.
var ErrWord = errors.New("unknown value")

// ParseRules reads "documented" or "perceus-1.9.3"; an empty word is Documented.
func ParseRules(s string) (Rules, error) {
	switch s {
	case "", "documented":
		return Documented, nil
	case "perceus-1.9.3":
		return Perceus193, nil
	}
	return 0, fmt.Errorf("rules %q: %w; use documented or perceus-1.9.3", s, ErrWord)
}

// String returns the word that ParseRules reads.
func (r Rules) String() string {
	if r == Perceus193 {
		return "perceus-1.9.3"
	}
	return "documented"
}

// OnFailure selects what happens after a script fails, is killed or times out.
type OnFailure uint8

// The values of OnFailure.
const (
	ByRules OnFailure = iota // Stop under Documented, Ignore under Perceus193
	Stop                     // the node gets a script that reports the failure, and nothing else
	Ignore                   // the script's output is kept, and the next one runs
)

// ParseOnFailure reads "stop" or "ignore"; an empty word is ByRules.
func ParseOnFailure(s string) (OnFailure, error) {
	switch s {
	case "":
		return ByRules, nil
	case "stop":
		return Stop, nil
	case "ignore":
		return Ignore, nil
	}
	return 0, fmt.Errorf("on failure %q: %w; use stop or ignore", s, ErrWord)
}

// String returns the word that ParseOnFailure reads.
func (o OnFailure) String() string { return [...]string{"", "stop", "ignore"}[o] }

// under resolves ByRules for a set of rules.
func (o OnFailure) under(r Rules) OnFailure {
	switch {
	case o != ByRules:
		return o
	case r == Perceus193:
		return Ignore
	}
	return Stop
}

// Limits of a request.
const (
	MaxState = 64  // bytes of a state
	maxField = 255 // bytes of a folder's name (NAME_MAX)
	maxValue = 4096
)

// ErrRequest is wrapped by every error about an invalid state or node.
var ErrRequest = errors.New("not a valid node script request")

// ParseState checks the name of a state, which is also a folder name. It has at most MaxState letters,
// digits, _ and -, and does not begin with -.
func ParseState(s string) (string, error) {
	if s == "" || len(s) > MaxState || s[0] == '-' {
		return "", fmt.Errorf("%w: %.80q is not a valid state name: it must be 1 to %d bytes long and begin with a "+
			"letter, digit or _", ErrRequest, s, MaxState)
	}
	for i := range len(s) {
		if c := s[i]; c != '_' && c != '-' && (c < '0' || c > '9') && (c|0x20 < 'a' || c|0x20 > 'z') {
			return "", fmt.Errorf("%w: %q is not a valid state name: it contains %q", ErrRequest, s, s[i:i+1])
		}
	}
	return s, nil
}

// Node describes the node that asks for a script.
type Node struct {
	Name    string // required; a machine's name (call.ParseName)
	ID      string // its MAC address, AA:BB:CC:DD:EE:FF
	Group   string // its primary group; empty: it has none
	VNFS    string // its capsule; empty: it has none
	Enabled bool
	Debug   int    // 0 to 9
	Addr    string // its address; under Perceus193 the scripts never see it
	// Master is the overlord's address as the node reached it. It is the default for VNFSMASTER.
	Master string
	IP     string            // IP is its configured address, or empty.
	Labels map[string]string // Labels has only those that its scripts may see.
	// Missing, if set, says why the scripts of its capsule cannot run. The node then gets only this failure.
	Missing string
}

// check refuses values that could name another folder, or that an environment cannot hold.
func (n Node) check() error {
	for _, f := range []struct {
		what, value string
		required    bool
	}{{"name", n.Name, true}, {"group", n.Group, false}, {"VNFS", n.VNFS, false}} {
		switch {
		case f.value == "" && f.required:
			return fmt.Errorf("%w: the node's %s is empty", ErrRequest, f.what)
		case len(f.value) > maxField:
			return fmt.Errorf("%w: the node's %s is too long: %d bytes (the limit is %d)",
				ErrRequest, f.what, len(f.value), maxField)
		case bare(f.value) == ".", bare(f.value) == "..", strings.ContainsFunc(f.value, func(r rune) bool { return r == '/' || r < 0x20 || r == 0x7f }):
			return fmt.Errorf("%w: the node's %s %q cannot be used as a directory name", ErrRequest, f.what, f.value)
		}
	}
	for _, v := range []string{n.ID, n.Addr, n.Master} {
		if err := checkValue(v); err != nil {
			return err
		}
	}
	if n.Debug < 0 || n.Debug > 9 {
		return fmt.Errorf("%w: debug %d: use 0 to 9", ErrRequest, n.Debug)
	}
	return nil
}

func checkRequest(n Node, state string) error {
	if _, err := ParseState(state); err != nil {
		return err
	}
	return n.check()
}

// bare removes spaces from a name, as Perceus does to find its folder. Node.check refuses other white
// space.
func bare(s string) string { return strings.ReplaceAll(s, " ", "") }

// checkValue refuses what a program's environment could not hold.
func checkValue(v string) error {
	if len(v) > maxValue || strings.ContainsRune(v, 0) {
		return fmt.Errorf("%w: the value %.40q contains a NUL byte, or is longer than %d bytes",
			ErrRequest, v, maxValue)
	}
	return nil
}

// as returns the node as scripts see it under the rules. Perceus treats a field of "0" as empty.
func (n Node) as(r Rules) Node {
	if r == Perceus193 {
		n.Addr = ""
		for _, f := range []*string{&n.Group, &n.VNFS} {
			if *f == "0" {
				*f = ""
			}
		}
	}
	return n
}

// folders returns the folders that apply to the node, relative to the state's folder. Scripts of the same
// name run, or replace each other, in this order.
func (n Node) folders(r Rules) []string {
	if r == Perceus193 {
		// An empty field selects the parent folder, and so the files directly in it.
		n = n.as(r)
		return []string{"vnfs/" + bare(n.VNFS), "all", "group/" + bare(n.Group), "node/" + bare(n.Name)}
	}
	folders := []string{"all"}
	for _, f := range [][2]string{{"vnfs/", n.VNFS}, {"group/", n.Group}, {"node/", n.Name}} {
		if f[1] != "" {
			folders = append(folders, f[0]+f[1])
		}
	}
	return folders
}

// Transfer describes how nodes get files. It is the vnfs part of the configuration.
type Transfer struct {
	Method string // VNFSMETHOD: http or nfs
	Master string // VNFSMASTER; empty: the node's Master
	Prefix string // VNFSPREFIX
}

// labelPrefix begins the variable of a label.
const labelPrefix = "LABEL_"

// scriptPath begins the PATH of every node script.
const scriptPath = "/bin:/usr/bin:/sbin:/usr/sbin"

// environment returns a script's whole environment.
func (c Config) environment(n Node, state, statedir string) []string {
	n, t := n.as(c.Rules), c.Transfer
	enabled, debug, master := "", "", t.Master
	if n.Enabled {
		enabled = "1"
	}
	if n.Debug > 0 {
		debug = fmt.Sprint(n.Debug)
	}
	master = cmp.Or(master, n.Master)
	env := []string{
		"PATH=" + scriptPath,
		"STATE=" + state, "NODENAME=" + n.Name, "VNFS=" + n.VNFS, "ENABLED=" + enabled, "DEBUG=" + debug,
		"GROUPNAME=" + n.Group, "NODEID=" + strings.ToUpper(n.ID), "IPADDR=" + n.Addr, "STATEDIR=" + statedir,
		"VNFSMETHOD=" + t.Method, "VNFSMASTER=" + master, "VNFSPREFIX=" + t.Prefix,
	}
	for key, value := range n.Labels {
		env = append(env, labelPrefix+key+"="+value)
	}
	if c.Rules == Perceus193 {
		return env
	}

	if self, err := os.Executable(); err == nil && c.OverlordState != "" {
		env[0] += ":" + filepath.Dir(self)
		env = append(env, "DOMINION_STATE="+c.OverlordState)
	}
	return append(env, "NODEIP="+n.IP)
}
