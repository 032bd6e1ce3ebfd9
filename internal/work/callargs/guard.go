package callargs

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"dominion/internal/text/lazyregexp"
)

// The deadlines of a guarded change.
const (
	GuardCommandTime = 2 * time.Minute                // GuardCommandTime limits each run of validate or apply.
	GuardUnitTime    = 3*time.Minute + 10*time.Second // GuardUnitTime limits each reload or restart.
	GuardRegainTime  = time.Minute                    // GuardRegainTime limits the wait for a connection after an undo.
)

// Guard holds the arguments that make a change of files guarded: the machine ends with the new state in force, or with
// the old one. Older agents refuse them, so they are omitted when empty.
type Guard struct {
	Validate string   `json:"validate,omitempty" doc:"a line for /bin/sh that must exit with 0, or nothing changes. With %s it gets each new file before that has its name; without, it runs once the files are in place. The caller also needs the right to call command.run" max:"4096"`
	Reload   []string `json:"reload,omitempty" doc:"units to reload if a file has changed; after a failure the old files come back. The caller also needs the right to call service.reload" max:"16"`
	Restart  []string `json:"restart,omitempty" doc:"units to restart if a file has changed; after a failure the old files come back. The caller also needs the right to call service.restart" max:"16"`
	Apply    string   `json:"apply,omitempty" doc:"a line for /bin/sh that puts changed files into force, such as netplan apply; after a failure it runs again with the old files. The caller also needs the right to call command.run" max:"4096"`

	MustReconnect bool `json:"must_reconnect,omitempty" doc:"undo the change unless a new connection between the agent and an overlord opens within a minute. A client sets it for an action that changes the network or the firewall"`
}

// ReadGuard returns the guard in the arguments of a call. It is zero if the method takes none.
func ReadGuard(method string, args []byte) Guard {
	if method != MethodPut && !strings.HasPrefix(method, "file.") {
		return Guard{}
	}
	var g Guard
	_ = json.Unmarshal(args, &g) // The method's schema refuses what cannot be read.
	return g
}

// GetGuard returns the guard of an input that embeds it.
func (g Guard) GetGuard() Guard { return g }

// LimitUndo returns how long the undo may go on after a cancellation or a timeout.
func (g Guard) LimitUndo() time.Duration {
	if !g.IsGuarded() {
		return 0
	}
	return GuardCommandTime + GuardRegainTime + time.Duration(len(g.Reload)+len(g.Restart))*GuardUnitTime
}

// IsGuarded reports whether any of the arguments is given.
func (g Guard) IsGuarded() bool { return g.Validate != "" || g.HasActions() || g.MustReconnect }

// HasActions reports whether the change reloads, restarts or applies anything.
func (g Guard) HasActions() bool { return len(g.Reload) > 0 || len(g.Restart) > 0 || g.Apply != "" }

// GuardOut is a part of the output of the methods that take a Guard.
type GuardOut struct {
	Actions    []string `json:"actions,omitempty" doc:"the actions of a guarded change that ran, or would run, such as: reload nginx.service"`
	Stopped    []string `json:"left_stopped,omitempty" doc:"units of reload and restart that were not running, and stay stopped"`
	Undone     bool     `json:"undone,omitempty" doc:"the guarded change failed after its files were in place, and the old files and services are in force again"`
	LeftBehind []string `json:"left_behind,omitempty" doc:"new directories that the undo has left, because something else has put files there"`
	Log        string   `json:"log,omitempty" doc:"the last output of the command that failed, or the log of the unit that failed"`
	OldFiles   string   `json:"old_files,omitempty" doc:"the directory on the machine that keeps the old files, if the undo failed"`
}

// networkChange matches the usual commands that put addresses, routes or firewall rules into force.
var networkChange = lazyregexp.New(`\b(?:netplan (?:apply|try)|networkctl re|nmcli|ifreload|ifup|nft -f|` +
	`ip6?tables-restore|ufw reload|firewall-cmd --reload)`)

// networkUnits set a machine's addresses, routes or firewall rules.
var networkUnits = strings.Fields(`NetworkManager firewalld ip6tables iptables netfilter-persistent network networking
	nftables systemd-networkd ufw`)

// ChangesNetwork reports whether an action could cut the machine off.
func (g Guard) ChangesNetwork() bool {
	isNetworkUnit := func(unit string) bool { return slices.Contains(networkUnits, strings.TrimSuffix(unit, ".service")) }
	hasNetworkCommand := g.Apply != "" && networkChange().MatchString(g.Apply)
	return hasNetworkCommand || slices.ContainsFunc(slices.Concat(g.Reload, g.Restart), isNetworkUnit)
}
