//go:build system

package service

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"dominion/internal/testing/fleettest/box"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/wait"
	"dominion/module"
)

const unitDir = "/run/systemd/system/"

// Each scenario runs twice: with the method, and on a twin of its units with systemctl.
func TestFleetSuccessIsTrueForGeneratedUnits(t *testing.T) {
	if !box.Inside() {
		b := box.New(t, nil)
		b.Copy("testdata/daemon.sh", "daemon")
		b.Copy("testdata/daemon.sh", "nginx")
		b.Do("sh", "-c", fmt.Sprintf("echo %d >/srv/seed", night.Seed(t)))
		b.DoTest(t.Name())
		return
	}

	seed, err := strconv.ParseUint(readText("/srv/seed"), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	var scenarios []scenario
	for _, text := range knownScenarios {
		scenarios = append(scenarios, parseScenario(text))
	}
	for i, s := range generateScenarios(rand.New(rand.NewPCG(seed, 0))) {
		if night.On() || i%20 == 0 {
			scenarios = append(scenarios, s)
		}
	}

	// On a busy machine, a program may die later than a short settle. A fault of the module shows at every pace.
	var faults []string
	for _, pace := range []time.Duration{300 * time.Millisecond, time.Second, 4 * time.Second} {
		t.Logf("%d scenarios with settle=%s", len(scenarios), pace)
		var suspects []scenario
		faults = nil
		for batch := range slices.Chunk(scenarios, 12) {
			for i, fault := range runBatch(t, batch, pace) {
				if fault != "" {
					t.Logf("%s: %s", batch[i], fault)
					suspects = append(suspects, batch[i])
					faults = append(faults, fault)
				}
			}
		}
		scenarios = suspects
	}
	for i, s := range scenarios {
		t.Errorf("%s: %s\n%v", s, faults[i], chain{scenario: s, prefix: "unit"}.formatFiles())
	}
}

// runBatch runs scenarios in parallel, and returns the fault of each, or "".
func runBatch(t *testing.T, batch []scenario, pace time.Duration) []string {
	prefix := fmt.Sprintf("g%x", rand.Uint32())
	trials := make([]trial, len(batch))
	for i, s := range batch {
		trials[i] = trial{
			t: t, pace: pace,
			own:  chain{scenario: s, prefix: fmt.Sprintf("%sm%d", prefix, i)},
			twin: chain{scenario: s, prefix: fmt.Sprintf("%ss%d", prefix, i)},
		}
		trials[i].install(trials[i].own)
		trials[i].install(trials[i].twin)
	}
	trySystemctl(t, "daemon-reload")

	faults := make([]string, len(batch))
	var running sync.WaitGroup
	for i, tr := range trials {
		running.Go(func() { faults[i] = tr.run() })
	}
	running.Wait()

	// The stop comes first, so that systemd does not restart what is killed.
	const remove = `rm -r /run/systemd/system/*$0* /run/generated; systemctl daemon-reload
		systemctl stop --no-block "$0*"
		find /sys/fs/cgroup -path "*/$0*" -name cgroup.procs -exec cat {} + | xargs -r kill -KILL
		systemctl reset-failed`
	if out, err := exec.Command("sh", "-c", remove, prefix).CombinedOutput(); err != nil {
		t.Fatalf("remove the units: %v\n%s", err, out)
	}
	return faults
}

// trySystemctl reports whether systemctl has succeeded. Many scenarios intend a failure.
func trySystemctl(t *testing.T, words ...string) bool {
	ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
	defer cancel()
	return exec.CommandContext(ctx, "systemctl", words...).Run() == nil
}

// A trial is one run of a scenario.
type trial struct {
	t         *testing.T
	own, twin chain
	// pace is the call's settle, and the time that units get for what they do by themselves.
	pace time.Duration
}

func (tr trial) check(err error) {
	if err != nil {
		tr.t.Errorf("%s: %v", tr.own.scenario, err)
	}
}

func (tr trial) write(c chain, i int, name, text string) {
	tr.check(os.WriteFile(filepath.Join(c.dir(i), name), []byte(text+"\n"), 0o644))
}

func (tr trial) install(c chain) {
	for name, text := range c.formatFiles() {
		tr.check(os.WriteFile(unitDir+name, []byte(text), 0o644))
	}
	if strings.HasPrefix(c.calledName(), "alias-") {
		tr.check(os.Symlink(c.unitName(c.index("subject")), unitDir+c.calledName()))
	}
	for i := range c.last() + 1 {
		tr.check(os.MkdirAll(c.dir(i), 0o755))
		tr.write(c, i, "configuration", "1")
		tr.write(c, i, "gate", "")
		if c.has("kill", "none") {
			tr.write(c, i, "stop-kills", "")
		}
	}
}

// prepare brings the units into their states, as far as their relations allow. An activating unit waits for release.
func (tr trial) prepare(c chain) (release func()) {
	if name := c.starterName(); name != "" {
		trySystemctl(tr.t, "start", name)
	}

	var gates []*os.File
	for i := c.last(); i >= 0; i-- {
		start := []string{"start", "--job-mode=ignore-dependencies", c.unitName(i)}
		switch c.get(i, "state") {
		case "active":
			trySystemctl(tr.t, start...)
		case "failed":
			tr.write(c, i, "crash", "")
			trySystemctl(tr.t, start...)
			time.Sleep(tr.pace)
			trySystemctl(tr.t, "kill", "--kill-who=main", "--signal=USR1", c.unitName(i))
			tr.check(os.Remove(c.dir(i) + "/crash"))
		case "activating":
			gate, err := os.Open(c.dir(i) + "/gate")
			tr.check(err)
			tr.check(unix.Flock(int(gate.Fd()), unix.LOCK_EX))
			gates = append(gates, gate)
			trySystemctl(tr.t, append(start, "--no-block")...)
		}
	}
	time.Sleep(2 * tr.pace)

	for i := range c.last() + 1 {
		tr.write(c, i, "configuration", "2")
	}
	tr.write(c, c.index("culprit"), c.scenario["run"], "")
	tr.write(c, c.index("culprit"), strings.Replace(c.scenario["stop"], "immortal", "deaf", 1), "")
	return func() {
		for _, gate := range gates {
			gate.Close()
		}
	}
}

// call sends the scenario's call, and returns the answer's key changed.
func (tr trial) call(in args) (bool, error) {
	ctx, cancel := context.WithTimeout(tr.t.Context(), wait.Patience)
	defer cancel()

	in["name"] = tr.own.calledName()
	in["settle"] = tr.pace.String()
	text, _ := json.Marshal(in)
	i := slices.IndexFunc(Module.Methods, func(m module.Method) bool { return m.Name() == tr.own.scenario["verb"] })
	out, err := Module.Methods[i].Run(ctx, nil, text)
	var answer struct{ Changed bool }
	_ = json.Unmarshal(out, &answer) // A failure may have no answer.
	return answer.Changed, err
}

// runTwin returns the traces before and after systemctl, and its verdict.
func (tr trial) runTwin() (before, after []trace, succeeds bool) {
	c := tr.twin
	release := tr.prepare(c)
	before = c.readTraces()
	time.AfterFunc(tr.pace, release)
	succeeds = trySystemctl(tr.t, c.scenario["verb"], c.calledName())
	time.Sleep(2 * tr.pace)
	return before, tr.readLater(c), succeeds
}

// readLater returns the traces after the starters have had their chance.
func (tr trial) readLater(c chain) []trace {
	if c.has("verb", "stop") {
		c.poke()
	}
	time.Sleep(2 * tr.pace)
	return c.readTraces()
}

// run returns the first property that the method violates, or "".
func (tr trial) run() string {
	var twinBefore, twinAfter []trace
	var twinSucceeds bool
	var twin sync.WaitGroup
	twin.Go(func() { twinBefore, twinAfter, twinSucceeds = tr.runTwin() })
	defer twin.Wait()

	c := tr.own
	release := tr.prepare(c)
	before := c.readTraces()
	in := args{}
	predicted, dryErr := tr.call(args{"dry_run": true})
	if dryErr != nil && strings.Contains(dryErr.Error(), "triggers=true") {
		if _, err := tr.call(args{}); err == nil {
			return "only the dry run is refused"
		}
		in["triggers"] = true
		predicted, dryErr = tr.call(args{"dry_run": true, "triggers": true})
	}
	if now := c.readTraces(); !reflect.DeepEqual(before, now) {
		return fmt.Sprintf("a dry run or a refusal has changed %v to %v", before, now)
	}

	time.AfterFunc(tr.pace, release)
	changed, err := tr.call(in)
	answered := c.readTraces()
	later := tr.readLater(c)
	twin.Wait()

	wishes := c.listWishes(before)
	for i, wish := range wishes {
		isByChance := c.has("run", "dying") && (wish != "down" || c.has("relation", "Upholds"))
		twinAchieves := isFulfilled(wish, twinBefore[i], twinAfter[i]) && !isByChance
		if twinAchieves && !isFulfilled(wish, before[i], later[i]) {
			return fmt.Sprintf("only systemctl makes unit %d %s; the method says: %v", i, wish, err)
		}
	}
	if err != nil && twinSucceeds && c.mustSucceed(before) {
		return "healthy units fail: " + err.Error()
	}
	if err != nil {
		return ""
	}

	for _, after := range [][]trace{answered, later} {
		if lie := c.findLie(before, after); lie != "" {
			return "the call succeeds, but " + lie
		}
	}
	if c.has("verb", "stop") && c.poke() {
		return "the call succeeds, but the socket is open"
	}
	if dryErr != nil || predicted != changed {
		return fmt.Sprintf("changed is %t, but the dry run says %t, %v", changed, predicted, dryErr)
	}
	for i, wish := range wishes {
		if !changed && wish != "" && !reflect.DeepEqual(before[i], answered[i]) {
			return fmt.Sprintf("changed is false, but unit %d went from %v to %v", i, before[i], answered[i])
		}
	}
	return ""
}
