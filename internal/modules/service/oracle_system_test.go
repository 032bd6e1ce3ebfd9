//go:build system

package service

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// This file judges generated units by their processes and files. It never asks systemd.

// A trace is what a unit's programs have recorded.
type trace struct {
	// began and alive list the ids of its main processes. A oneshot unit counts as alive until it is torn down.
	began, alive []string
	// generation is that of the configuration that it has read last.
	generation string
}

func (c chain) readTraces() (traces []trace) {
	for i := range c.last() + 1 {
		var tr trace
		files, _ := filepath.Glob(c.dir(i) + "/began.*")
		for _, file := range files {
			pid := filepath.Ext(file)[1:]
			tr.began = append(tr.began, pid)
			if commandLine := readText("/proc/" + pid + "/cmdline"); commandLine != "" { // A zombie has none.
				tr.alive = append(tr.alive, pid)
			}
		}
		if pid := readText(c.dir(i) + "/set-up"); pid != "" {
			tr.alive = []string{pid}
		}
		tr.generation = readText(c.dir(i) + "/read")
		traces = append(traces, tr)
	}
	return traces
}

func readText(file string) string {
	text, _ := os.ReadFile(file) // A missing file is an answer.
	return strings.TrimSpace(string(text))
}

func (c chain) hasFile(i int, name string) bool {
	_, err := os.Stat(c.dir(i) + "/" + name)
	return err == nil
}

// poke does what makes a socket or path start the subject, and reports whether the socket is open.
func (c chain) poke() bool {
	dir := c.dir(c.index("subject"))
	_ = os.WriteFile(dir+"/poke", nil, 0o644) // The setup has written to this directory.
	conn, err := net.Dial("unix", dir+"/socket")
	if err == nil {
		conn.Close()
	}
	return err == nil
}

// listWishes returns the state that the caller expects of each unit: down, up, new, reloaded, or nothing. A unit that
// is only wanted gets "wanted".
func (c chain) listWishes(before []trace) []string {
	wishes := make([]string, c.last()+1)
	subject := c.index("subject")
	// spread gives a wish to the subject's neighbours in one direction.
	spread := func(wish string, step int, needsRunning bool) {
		for i := subject + step; i >= 0 && i <= c.last(); i += step {
			if needsRunning && len(before[i].alive) == 0 {
				return
			}
			wishes[i] = wish

			// systemd does not go on from a unit that is already as wished.
			if wish != "new" && wish != "reloaded" && isFulfilled(wish, before[i], before[i]) {
				return
			}
		}
	}
	spreadToDependents := func(wish string, needsRunning bool) {
		if c.has("relation", "PartOf", "wanted-part") {
			spread(wish, 1, needsRunning)
		}
		if c.has("relation", "Requires", "BindsTo") {
			spread(wish, -1, needsRunning)
		}
	}

	if c.has("verb", "start", "restart") && c.has("relation", "Requires", "BindsTo", "wanted-part") {
		spread("up", 1, false)
	}
	if c.has("verb", "start", "restart") && c.has("relation", "Wants", "Upholds") {
		spread("wanted", 1, false)
	}
	wish := map[string]string{"start": "up", "stop": "down", "restart": "new", "reload": "reloaded"}[c.scenario["verb"]]
	switch {
	case c.stopsSocket() && len(before[subject].alive) == 0:
		return wishes
	case wish == "down" || wish == "new":
		spreadToDependents(wish, wish == "new")
	case wish == "reloaded" && len(before[subject].alive) == 0 && c.get(subject, "type") != "target":
		if c.has("starter", "socket") { // It reads its configuration when a client comes.
			return wishes
		}
	case wish == "reloaded" && c.has("relation", "ReloadPropagatedFrom"):
		spread(wish, 1, true)
	}
	wishes[subject] = wish

	for i := range wishes {
		isSkipped := i != subject && wishes[i] == "up" && c.hasFile(i, "ignored")
		if isSkipped || c.get(i, "type") == "target" {
			wishes[i] = ""
		}
	}
	return wishes
}

// isFulfilled reports whether a unit's processes are as wished.
func isFulfilled(wish string, before, after trace) bool {
	isSame := slices.Equal(before.alive, after.alive)
	switch wish {
	case "down":
		return len(after.alive) == 0
	case "up", "wanted":
		return len(after.alive) == 1
	case "new":
		return len(after.alive) == 1 && !isSame
	case "reloaded":
		return len(after.alive) == 1 && (isSame || len(before.alive) == 0) && after.generation == "2"
	}
	return true
}

// findLie says why the call should not have succeeded, or returns "".
func (c chain) findLie(before, after []trace) string {
	for i, wish := range c.listWishes(before) {
		if wish != "wanted" && !isFulfilled(wish, before[i], after[i]) {
			return fmt.Sprintf("unit %d is not %s: before %v, after %v", i, wish, before[i], after[i])
		}
		if wish != "down" || len(before[i].alive) == 0 {
			continue
		}

		wasKilled := c.get(i, "type") != "oneshot" && !c.hasFile(i, "finished."+before[i].alive[0])
		if wasKilled || c.hasFile(i, "stop-failed") {
			return fmt.Sprintf("unit %d did not stop cleanly", i)
		}
	}
	return ""
}

// mustSucceed reports whether all units are healthy, so that the method may fail only where systemctl does.
func (c chain) mustSucceed(before []trace) bool {
	subject := c.index("subject")
	hasUpholder := c.has("verb", "stop") && c.has("relation", "Upholds") && subject > 0
	hasNoProcess := c.get(subject, "type") == "oneshot" || c.get(subject, "type") == "target"
	lacksPart := c.has("relation", "wanted-part") && subject < c.last() && len(before[subject+1].alive) == 0
	isStarting := c.get(subject, "state") == "activating"
	hasNothingToReload := c.has("verb", "reload") && (isStarting || (hasNoProcess && lacksPart))

	isHealthy := c.has("stop", "clean", "slow") && c.has("run", "good")
	return isHealthy && !hasUpholder && !hasNothingToReload
}
