//go:build system

package systemtest_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/wire/session"
)

// busyPause is the longest that one answer of Busy may delay a call.
const busyPause = 2 * time.Second

// Every daemon answers Busy to the first call of each session method on each session. The scenes check what users see,
// because the daemons' log cannot tell a repetition from an unrelated call. A new method needs a line in a scene,
// unless it is called when a session starts.
func TestFleetBusyPeerLosesNothing(t *testing.T) {
	t.Parallel()
	binary, logs := program.Faults(t), t.TempDir()
	scenes := map[string]func(*busyTree){
		"State":     (*busyTree).deliverState,
		"Questions": (*busyTree).askAndFetch,
		"Jobs":      (*busyTree).interruptJobs,
		"Machine":   (*busyTree).serveMachine,
		"Identity":  (*busyTree).changeIdentities,
		"Routes":    (*busyTree).addSecondRoute,
		"Restore":   (*busyTree).restoreOverlords,
	}

	// The scenes mostly wait, so they all run at once; t.Parallel would allow one for each core.
	var running sync.WaitGroup
	for name, play := range scenes {
		running.Go(func() {
			t.Run(name, func(t *testing.T) {
				b := startBusyTree(t, binary, filepath.Join(logs, name))
				play(b)
				b.awaitRepetitions()
			})
		})
	}
	running.Wait()

	played := glob(t, filepath.Join(logs, "*"), 1)
	isComplete := len(played) == len(scenes) && !t.Failed() // The flag -run may have chosen fewer.
	longest := findLongestPauses(readBusyCalls(t, played...))
	for _, method := range session.ListMethods() {
		row := methodRow{method.Direction, method.Name}
		pause, isRepeated := longest[row]
		switch {
		case isRepeated:
			wait.Promise(t, row.String()+" is repeated", pause, busyPause)
		case isComplete:
			t.Errorf("%s was refused and repeated in no scene", row)
		}
	}
}

// methodRow names a row of the table of session methods.
type methodRow struct {
	direction session.Direction
	name      string
}

func (r methodRow) String() string {
	if r.direction == session.Up {
		return r.name + " (up)"
	}
	return r.name + " (down)"
}

// busyCall is a call that was answered with Busy. internal/wire/session/faults.go describes the fields.
type busyCall struct {
	row     methodRow
	state   string
	pause   time.Duration
	process int
	peer    string
}

// readBusyCalls returns the last state of each refused call.
func readBusyCalls(t *testing.T, logs ...string) []busyCall {
	t.Helper()
	calls := map[string]busyCall{}
	for _, log := range logs {
		for line := range strings.Lines(fileText(t, log)) {
			if !strings.HasSuffix(line, "\n") {
				break // A daemon is writing it.
			}

			var c busyCall
			var link string
			_, err := fmt.Sscan(line, &c.state, &c.pause, &c.process, &link, &c.peer, &c.row.direction, &c.row.name)
			noError(t, err)
			c.pause *= time.Millisecond
			calls[fmt.Sprintln(c.process, link, c.row)] = c
		}
	}
	return slices.Collect(maps.Values(calls))
}

func findLongestPauses(calls []busyCall) map[methodRow]time.Duration {
	longest := map[methodRow]time.Duration{}
	for _, c := range calls {
		if c.state == "repeated" {
			longest[c.row] = max(longest[c.row], c.pause)
		}
	}
	return longest
}

// isAwaited reports whether the peer has yet to repeat the call. A query about a job or its recent output needs no
// repetition if the result arrives meanwhile; the scenes check that users get the answers.
func (c busyCall) isAwaited() bool {
	isAboutJob := slices.Contains([]string{session.MethodJob, session.MethodOutput, session.MethodOutputs}, c.row.name)
	return c.state == "refused" && !isAboutJob && fleettest.Exists(fmt.Sprint("/proc/", c.process))
}

// busyTree is an overlord, its sub-overlord low, and the machine low-1 below that.
type busyTree struct {
	t        *testing.T
	top, low *site
	agent    *daemon
	log      string
}

func startBusyTree(t *testing.T, binary, log string) *busyTree {
	t.Helper()
	noError(t, os.WriteFile(log, nil, 0o600))
	top := newSite(t, binary, "DOMINION_FAULTS_BUSY="+log)
	top.up("--autosign", "m*", "--config", top.write("overlord.yaml", provisioning))

	_, token := top.token("low.sub", "--role", "overlord", "--name", "low")
	low, flags := top.below("low", "--token-file", token)
	low.up(append(flags, "--config", low.write("overlord.yaml", provisioning))...)
	b := &busyTree{t: t, top: top, low: low, agent: low.minion("low-1"), log: log}

	top.await(1)
	low.await(1)
	top.root.do("map build")
	return b
}

// awaitRepetitions waits until every refused call has come again. A scene calls it before it ends a session, which
// would excuse them.
func (b *busyTree) awaitRepetitions() {
	b.t.Helper()
	var awaited []busyCall
	defer func() {
		for _, c := range awaited {
			b.t.Errorf(wait.TimedOut+"%s has not repeated %s", c.peer, c.row)
		}
	}()

	wait.Until(b.t, "all refused calls are repeated", func() bool {
		awaited = slices.DeleteFunc(readBusyCalls(b.t, b.log), func(c busyCall) bool { return !c.isAwaited() })
		return len(awaited) == 0
	})
}
