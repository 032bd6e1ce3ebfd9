//go:build bench

package fleettest_test

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/machine/inventory"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/budget"
	"dominion/internal/testing/fleettest/wait"
)

// mostGrowth is the goal for the cost of ten times the machines.
const mostGrowth = 15

// A cost is what one piece of work takes.
type cost struct {
	work                   string
	answer, memory         int64 // Both are in bytes.
	took, client, overlord time.Duration
}

func (c cost) sumCPU() time.Duration { return c.client + c.overlord }

// countMB counts a small answer as 1 MB, so that such work ranks by its whole cost.
func (c cost) countMB() float64 { return max(float64(c.answer)/1e6, 1) }

func (c cost) divideCPU() time.Duration { return time.Duration(float64(c.sumCPU()) / c.countMB()) }

// TestBenchEverything times each command in each format, the console's pages and the clients, and ranks them.
func TestBenchEverything(t *testing.T) {
	small := make(map[string]cost)
	t.Run("small", func(t *testing.T) {
		for _, c := range startUsedFleet(t, largestCrowd/10).measureEverything() {
			small[c.work] = c
		}
	})
	var large []cost
	t.Run("large", func(t *testing.T) {
		f := startUsedFleet(t, largestCrowd)
		f.inTenth = small
		large = f.measureEverything()
	})
	if t.Failed() {
		return
	}

	slices.SortFunc(large, func(a, b cost) int { return cmp.Compare(b.divideCPU(), a.divideCPU()) })
	var worstCPU, worstMemory float64
	for _, c := range large {
		cpuGrowth := float64(c.sumCPU()) / float64(small[c.work].sumCPU())
		memoryGrowth := float64(c.memory) / float64(small[c.work].memory)
		worstCPU = max(worstCPU, cpuGrowth)
		worstMemory = max(worstMemory, memoryGrowth)
		budget.Costs.Row(t, c.work, budget.FormatBytes(c.answer), budget.FormatTime(c.took),
			budget.FormatTime(c.client)+"; "+budget.FormatTime(c.overlord), budget.FormatTime(c.divideCPU()),
			budget.FormatBytes(c.memory), budget.FormatBytes(int64(float64(c.memory)/c.countMB())),
			fmt.Sprintf("%.1f; %.1f", cpuGrowth, memoryGrowth))
	}
	budget.Console.Number(t, "largest growth of CPU for ten times the machines", worstCPU, mostGrowth)
	budget.Console.Number(t, "largest growth of memory for ten times the machines", worstMemory, mostGrowth)
}

// usedFleet has facts, packages, labels, groups, rules, a schedule and a history.
type usedFleet struct {
	*scaleRig
	fill     *strings.Replacer // fill replaces the words in capitals of testdata/timed.txt.
	idleRate float64           // idleRate is the overlord's share of a core for heartbeats.
	inTenth  map[string]cost   // inTenth has the costs in a fleet of a tenth of the size, if there was one.
}

func startUsedFleet(t *testing.T, machines int) *usedFleet {
	t.Helper()
	f := &usedFleet{scaleRig: &scaleRig{t: t, tree: startLargeTree(t), machines: machines}}
	crowd := f.tree.Top.Simulation(0, machines)
	crowd.Outputs = true
	crowd.Facts = true
	crowd.Pretends = true
	storeInventories(t, f.tree.Top, machines)
	startEnrolledCrowd(t, f.tree.Top, crowd)

	formatLabels := func(perRack int) string {
		rows := []string{"name,rack,role"}
		for i := range machines {
			rows = append(rows, fmt.Sprintf("m%04d,r%d,role%d", i+1, i/perRack, i%10))
		}
		return strings.Join(rows, "\n")
	}
	dir := t.TempDir()
	for name, text := range map[string]string{
		"labels.csv": formatLabels(40),
		"moved.csv":  formatLabels(30),
		"app.conf":   "node {{ .name }} in {{ .labels.rack }}\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	all := fmt.Sprint("m* --yes-count ", machines)
	wait.Within(t, 5*time.Minute, "the overlord has all facts", func() bool {
		time.Sleep(budget.Size(3*time.Second, 0))
		return countWithFacts(t, f.tree.Top) == machines
	})
	f.run("label import "+dir+"/labels.csv --force", "")
	f.run("group set half m*[02468]", "")
	f.run("group set web m* --dynamic --where labels.role=='role1'", "")
	f.run("schedule set nightly "+all+" --cron @yearly -- uname", "")
	for range 3 {
		f.run("run "+all+" -- uname", "Linux")
	}
	out, _ := f.command("job list --limit 1 -o jsonl").Output() // An error leaves no id.
	job := regexp.MustCompile(`"job":"([\w-]+)"`).FindSubmatch(out)
	if job == nil {
		t.Fatalf("no job in: %s", out)
	}

	count := fmt.Sprint(machines)
	f.fill = strings.NewReplacer("ALL", all, "COUNT", count, "FILES", dir, "JOB", string(job[1]))
	f.idleRate = 1
	for range budget.Rounds(4) { // The first periods may still have work from the start.
		f.idleRate = min(f.idleRate, f.measureShare(budget.Size(3*time.Second, time.Second/10)))
	}
	return f
}

// measureShare returns the overlord's share of a core in the next period.
func (f *usedFleet) measureShare(period time.Duration) float64 {
	return float64(f.measureCPU(func() { time.Sleep(period) })) / float64(period)
}

// awaitQuiet waits for a few seconds at most, until the overlord has finished what the last command has begun.
func (f *usedFleet) awaitQuiet() {
	for range budget.Size(25, 0) {
		if f.measureShare(time.Second/5) < 2*f.idleRate+0.1 {
			return
		}
	}
}

func (f *usedFleet) measureEverything() (costs []cost) {
	timed := readTimedWork(f.t)
	f.checkAllCommandsAreListed(timed)
	for _, line := range timed["commands"] {
		for _, format := range []string{"text", "json", "jsonl", "csv"} {
			cmd := f.command("-o " + format + " " + f.fill.Replace(line))
			costs = append(costs, f.measureProgram("`"+line+"`, "+format, cmd, 3))
		}
	}
	for _, line := range timed["once"] {
		f.awaitQuiet()
		costs = append(costs, f.measureProgram("`"+line+"`", f.command(f.fill.Replace(line)), 1))
	}
	f.awaitQuiet()
	for _, line := range timed["python"] {
		costs = append(costs, f.measureProgram("Python: `"+line+"`", f.newPython(f.fill.Replace(line)), 3))
	}
	for _, line := range timed["func"] {
		costs = append(costs, f.measureProgram("`"+line+"`", f.newFuncCommand(line), 3))
	}
	f.measureInventory()
	f.useConsole(func(browser *http.Client, home string, pid int) {
		for _, path := range timed["pages"] {
			rounds := 1
			if path == "/changes" { // The console keeps what the other pages ask for.
				rounds = 3
			}
			costs = append(costs, f.measureCheapest(rounds, func() cost { return f.measurePage(browser, home, path, pid) }))
		}
	})
	return costs
}

// measureInventory reports the overlord's part alone, which a long output would mix with the heartbeats.
func (f *usedFleet) measureInventory() {
	conn, err := client.Dial(f.t.Context(), client.Endpoint{State: f.tree.Top.State})
	if err != nil {
		f.t.Fatal(err)
	}
	defer conn.Close()
	ask := &apipb.InventoryRequest{Sections: []string{inventory.Packages}, Grouped: true}
	cpu := budget.Repeat(3, func() time.Duration {
		return f.measureOverlord("", func() {
			if r, err := conn.Inventory.Inventory(f.t.Context(), ask); len(r.GetItems()) < 900 || len(r.GetNotes()) > 0 {
				f.t.Errorf("the inventory has %d items: %v, %v", len(r.GetItems()), r.GetNotes(), err)
			}
		}).overlord
	})
	budget.Overlord.Time(f.t, "CPU for all packages of "+formatMachines(f.machines), cpu, time.Second)

	if f.machines < largestCrowd {
		csv := f.measureProgram("", f.command("inventory m* packages -o csv"), 1)
		budget.Console.Time(f.t, "these packages as CSV", csv.took, 1500*time.Millisecond)
		budget.Console.Bytes(f.t, "memory for that", csv.memory, 200e6)
	}
}

// readTimedWork returns the lines of testdata/timed.txt by section.
func readTimedWork(t *testing.T) map[string][]string {
	t.Helper()
	text, err := os.ReadFile("testdata/timed.txt")
	if err != nil {
		t.Fatal(err)
	}
	timed, section := make(map[string][]string), ""
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if name, isHeading := strings.CutPrefix(line, "== "); isHeading {
			section = name
		} else if line != "" && line[0] != '#' {
			timed[section] = append(timed[section], line)
		}
	}
	return timed
}

func (f *usedFleet) checkAllCommandsAreListed(timed map[string][]string) {
	help, err := f.command("help --all").Output()
	if err != nil {
		f.t.Fatal(err)
	}
	lines := slices.Concat(timed["commands"], timed["once"])
	untimed := strings.Split(strings.Join(timed["not timed"], " "), ", ")
	for _, row := range regexp.MustCompile(`(?m)^  ([a-z-]+(?: [a-z-]+)*)  +[A-Z]`).FindAllSubmatch(help, -1) {
		command := string(row[1]) + " "
		isTimed := slices.ContainsFunc(lines, func(line string) bool { return strings.HasPrefix(line+" ", command) })
		isExempt := slices.ContainsFunc(untimed, func(name string) bool { return strings.HasPrefix(command, name+" ") })
		if !isTimed && !isExempt {
			f.t.Errorf("testdata/timed.txt lacks the command %s", command)
		}
	}
}

func (f *usedFleet) newPython(call string) *exec.Cmd {
	ours := f.command("")
	script := "import dominion; print(dominion.Client()." + call + ")"
	cmd := exec.CommandContext(f.t.Context(), "/usr/bin/python3", "-B", "-c", script)
	cmd.Env = slices.Concat(ours.Env, []string{
		"PYTHONPATH=../../../clients/python", "DOMINION_PROGRAM=" + ours.Path, "PATH=" + os.Getenv("PATH"),
	})
	return cmd
}

func (f *usedFleet) newFuncCommand(line string) *exec.Cmd {
	cmd := f.command("")
	cmd.Args = strings.Fields(f.fill.Replace(line))
	return cmd
}

// measureCheapest repeats work that is quick or seems to grow too fast, and returns its cheapest run. One run can include
// a collection of the overlord's whole heap.
func (f *usedFleet) measureCheapest(rounds int, measure func() cost) cost {
	began := time.Now()
	cheapest := measure()
	for range budget.Rounds(rounds) - 1 {
		small, isKnown := f.inTenth[cheapest.work]
		hasGrownTooFast := isKnown && cheapest.sumCPU() > mostGrowth*small.sumCPU()
		if time.Since(began) >= time.Second/4 && !hasGrownTooFast {
			break
		}
		if c := measure(); c.sumCPU() < cheapest.sumCPU() {
			cheapest = c
		}
	}
	return cheapest
}

func (f *usedFleet) measureProgram(work string, cmd *exec.Cmd, rounds int) cost {
	return f.measureCheapest(rounds, func() cost {
		var answer countingWriter
		var problems bytes.Buffer
		run := exec.CommandContext(f.t.Context(), cmd.Path)
		run.Args = cmd.Args
		run.Env = cmd.Env
		run.Stdout = &answer
		run.Stderr = &problems
		budget.ResetPeakMemory(f.t)
		c := f.measureOverlord(work, func() {
			if err := run.Run(); err != nil {
				f.t.Errorf("%s: %v: %.500s", work, err, &problems)
			}
		})
		c.answer = int64(answer)
		c.client = run.ProcessState.UserTime() + run.ProcessState.SystemTime()
		c.memory = run.ProcessState.SysUsage().(*syscall.Rusage).Maxrss << 10
		return c
	})
}

func (f *usedFleet) measurePage(browser *http.Client, home, path string, pid int) cost {
	var page string
	before := fleettest.CPU(f.t, pid)
	c := f.measureOverlord("the page `"+path+"`", func() { page = fetchPage(f.t, browser, home+f.fill.Replace(path[1:])) })
	c.answer = int64(len(page))
	c.client = fleettest.CPU(f.t, pid) - before
	c.memory = fleettest.RSS(f.t, pid)
	return c
}

// measureOverlord returns the time of some work, and the overlord's CPU beyond that of the heartbeats.
func (f *usedFleet) measureOverlord(work string, do func()) cost {
	c := cost{work: work}
	cpu := f.measureCPU(func() { c.took = budget.Timed(do) })
	c.overlord = max(cpu-time.Duration(f.idleRate*float64(c.took)), 0)
	return c
}

type countingWriter int64

func (n *countingWriter) Write(b []byte) (int, error) {
	*n += countingWriter(len(b))
	return io.Discard.Write(b)
}
