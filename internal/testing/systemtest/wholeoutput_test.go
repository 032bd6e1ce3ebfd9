//go:build system

package systemtest_test

import (
	"crypto/sha256"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/sys/await"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
)

// longOutput is a command that prints numbered lines of 100 bytes, each with its machine's name.
type longOutput struct{ lines int }

func (o longOutput) script() string {
	return fmt.Sprintf(`seq -f "$DOMINION_MACHINE,%%093.0f" %d`, o.lines)
}

func (o longOutput) digest(machine string) [sha256.Size]byte {
	sum := sha256.New()
	for i := range o.lines {
		fmt.Fprintf(sum, "%s,%093d\n", machine, i+1)
	}
	return [sha256.Size]byte(sum.Sum(nil))
}

// readOutputs returns the output of each machine, as a program would read it from a format.
func readOutputs(t *testing.T, format string, data []byte) map[string]string {
	type row struct {
		Machine string
		Result  struct{ Stdout string }
	}
	var doc struct{ Results []row }
	outputs := make(map[string]string)
	switch format {
	case "--raw":
		outputs[strings.SplitN(string(data), ",", 2)[0]] = string(data)
	case "--fold":
		for group := range strings.SplitSeq(strings.ReplaceAll(string(data), "\n    ", "\x00"), "\n") {
			if machine, lines, found := strings.Cut(group, ":\x00"); found {
				outputs[machine] = strings.ReplaceAll(lines, "\x00", "\n") + "\n"
			}
		}
	case "-ocsv":
		table, err := csv.NewReader(strings.NewReader(string(data))).ReadAll()
		noError(t, err)
		for _, cells := range table[1:] {
			outputs[cells[0]] = cells[slices.Index(table[0], "result.stdout")]
		}
	case "-ojsonl":
		list := strings.ReplaceAll(strings.TrimSpace(string(data)), "\n", ",")
		noError(t, json.Unmarshal([]byte("["+list+"]"), &doc.Results))
	default:
		noError(t, json.Unmarshal(data, &doc))
	}
	for _, r := range doc.Results {
		outputs[r.Machine] = r.Result.Stdout
	}
	return outputs
}

// wantWhole runs the command, calls meanwhile, and compares what arrives.
func (s *site) wantWhole(o longOutput, format string, machines []string, meanwhile func(*command)) {
	t := s.t
	t.Helper()
	out, err := os.Create(filepath.Join(s.dir, "output"))
	noError(t, err)
	defer out.Close()
	patient := *s.root
	patient.binary, patient.hang = "/usr/bin/time", 5*time.Minute
	c := patient.startTo(out, "-f", "%M", "-o", "kilobytes", s.binary, "run", strings.Join(machines, ","), format, "--",
		o.script())
	meanwhile(c)
	c.exits(0)

	outputs := readOutputs(t, format, []byte(fileText(t, out.Name())))
	for _, machine := range machines {
		if sha256.Sum256([]byte(outputs[machine])) != o.digest(machine) {
			t.Errorf("%s: %s has %d other bytes; %s", format, machine, len(outputs[machine]), c.err)
		}
	}
	var kilobytes int
	fmt.Sscan(fileText(t, filepath.Join(s.dir, "kilobytes")), &kilobytes)
	t.Logf("figure: %s of %d times %d MB: %.1f s, %d MB of memory", format, len(machines), o.lines/10_000,
		c.took.Seconds(), kilobytes/1000)
	if kilobytes == 0 || kilobytes > 100_000 {
		t.Errorf("%s: the client needs %d kB of memory", format, kilobytes)
	}
}

func TestFleetLongOutputsArriveByteForByte(t *testing.T) {
	t.Parallel()
	needPrograms(t, "/usr/bin/time")
	top := newSite(t, program.Today(t))
	top.up("--autosign", "top-*")
	low := top.sub(top, "low")
	var machines []string
	for i := range night.Or(1, 10) {
		machines = append(machines, fmt.Sprint("top-", i), fmt.Sprint("low-", i))
		top.minion(machines[2*i])
		low.minion(machines[2*i+1])
	}
	top.await(1 + len(machines)/2)
	low.await(len(machines) / 2)
	top.settle()

	large, many := longOutput{night.Or(100_000, 1_000_000)}, longOutput{night.Or(10_000, 50_000)}
	killOverlord := func(c *command) {
		for !hasBytes(filepath.Join(top.dir, "output"), c.cmd.Process.Pid) && !await.Closed(c.done) {
			time.Sleep(time.Millisecond)
		}
		top.overlord.kill()
		top.up("--autosign", "top-*")
		low.answers()
		top.root.sees("ping low-0", "alive")
		top.await(1 + len(machines)/2)
	}
	for _, format := range []string{"--raw", "--fold", "-ojson", "-ojsonl", "-ocsv"} {
		top.wantWhole(large, format, []string{"top-0"}, func(*command) {})
		if format != "--raw" {
			top.wantWhole(many, format, machines, func(*command) {})
		}
		if night.Or(format == "--raw" || format == "--fold", true) {
			top.wantWhole(large, format, []string{"low-0"}, killOverlord)
		}
	}

	// The command ends although nobody reads.
	done := filepath.Join(top.dir, "done")
	line := fmt.Sprintf(`dominion run top-0 -- '%s; touch %s' | { until [ -e %[2]s ]; do sleep 0.1; done; wc -l; }`,
		many.script(), done)
	top.root.shell().run("-c", line).exits(0).prints(fmt.Sprint(many.lines + 1))
}

// hasBytes reports whether the client below a parent process has begun to write its output or its temporary file.
func hasBytes(output string, parent int) bool {
	children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", parent))
	files, _ := filepath.Glob("/proc/" + strings.TrimSpace(string(children)) + "/fd/*")
	return slices.ContainsFunc(files, func(file string) bool {
		name, _ := os.Readlink(file)
		info, err := os.Stat(file)
		return err == nil && info.Size() > 0 && (name == output || strings.Contains(name, "dominion-output-"))
	})
}

func TestFleetWholeOutputNeedsTheRightToItsResult(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	ann, bob := s.login("ann"), s.login("bob")
	o := longOutput{10_000}
	digest := fmt.Sprintf("%x", o.digest("m01"))
	read := func(u *user, job string) error {
		req := &apipb.ReadOutputRequest{Job: job, Machine: "m01", Sha256: digest, Size: uint64(o.lines) * 98}
		pages, err := u.dial().History.ReadOutput(t.Context(), req)
		noError(t, err)
		defer pages.Close()
		pages.Receive()
		return pages.Err()
	}

	private := ann.do("run m01 --private -o json --", o.script()).account("m01").Job
	noError(t, read(ann, private))
	if err := read(bob, private); call.CodeOf(err) != call.Denied {
		t.Errorf("another operator reads a private output with the error %v", err)
	}

	c, err := bob.dial().Target("m01", client.Options{})
	noError(t, err)
	job, err := c.Call(t.Context(), "command.shell", map[string]string{"script": o.script()})
	noError(t, err)
	defer job.Close()
	results, err := job.ByMachine()
	var result struct{ Stdout string }
	if err != nil || json.Unmarshal(results["m01"].Output, &result) != nil ||
		sha256.Sum256([]byte(result.Stdout)) != o.digest("m01") {
		t.Errorf("a Go program gets %d other bytes, error %v", len(result.Stdout), err)
	}
	noError(t, read(ann, job.ID.String()))
	s.root.do("audit redact", job.ID.String())
	if err := read(bob, job.ID.String()); call.CodeOf(err) != call.NotFound {
		t.Errorf("a redacted output is read with the error %v", err)
	}
}

func TestFleetOrderNamesTheAccountBehindSudo(t *testing.T) {
	t.Parallel()
	if !fleettest.Exists("/proc/self/loginuid") {
		t.Skip("the kernel keeps no login uid")
	}
	s := startSite(t, program.Today(t), 1)
	s.root.shell().run("-c", "echo $(id -u daemon) >/proc/self/loginuid && dominion run m01 -- true").exits(0)
	s.root.do("job show -o json", s.newest()).prints(`"login": "daemon"`, `"operator": "root"`)
	s.root.do("audit list --action order").prints("daemon")
}
