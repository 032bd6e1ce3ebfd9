//go:build system

package boot_test

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/wait"
)

// newNodeLab returns a lab with a running overlord, and the example scripts.
func newNodeLab(t *testing.T) *lab {
	t.Helper()
	l := newLab(t)
	l.run("env", "CGO_ENABLED=0", "go", "build", "-o", filepath.Join(l.dir, "logind"), "./testdata/logind")
	l.installScripts()
	l.overlord()
	return l
}

// makeImage returns the folder of a new system. testdata/image.sh describes the further arguments.
func (l *lab) makeImage(name string, kernel ...string) string {
	l.t.Helper()
	dir := filepath.Join(l.dir, name)
	l.run("testdata/image.sh", append([]string{dir, filepath.Join(l.dir, "logind")}, kernel...)...)
	return dir
}

// importImages makes capsules for nodes in namespaces. That with the name v1 has the kernel 6.1.0-v1.
func (l *lab) importImages(names ...string) {
	l.t.Helper()
	for _, name := range names {
		l.dominion("vnfs", "import", l.makeImage(name, "6.1.0-"+name), "--kernel-args", "capsule="+name)
	}
}

func macOf(n int) string { return fmt.Sprintf("52:54:00:00:00:%02x", n) }

// switchOn starts a node in namespaces.
func (l *lab) switchOn(n int) {
	l.t.Helper()
	files := fmt.Sprintf("%s:%d", master, l.port+2)
	l.start(fmt.Sprint("node", n),
		exec.CommandContext(l.t.Context(), "testdata/node.sh", fmt.Sprint(n), files, l.binary))
}

// bootNodes adds c001 and so on, and waits until they run v1.
func (l *lab) bootNodes(count int, switchOn func(n int)) {
	l.t.Helper()
	for n := 1; n <= count; n++ {
		l.dominion("node", "add", fmt.Sprintf("%s=10.77.0.%d", macOf(n), 100+n), fmt.Sprintf("c%03d", n),
			"--vnfs", "v1")
		switchOn(n)
		if n%10 == 0 || n == count {
			l.awaitRunning(slices.Repeat([]string{"v1"}, n)...)
		}
	}
}

func (l *lab) awaitRunning(want ...string) {
	l.t.Helper()
	wait.Within(l.t, bootTime, fmt.Sprint("the nodes run ", want), func() bool {
		time.Sleep(200 * time.Millisecond) // The nodes need the processor.
		return slices.EqualFunc(l.nodes(), want, func(n node, capsule string) bool { return n.Running == capsule })
	})
}

// awaitStopped waits until a node has given up after its failed boots.
func (l *lab) awaitStopped(name string) {
	l.t.Helper()
	wait.Within(l.t, 3*bootTime, name+" stops", func() bool {
		time.Sleep(200 * time.Millisecond)
		return strings.Contains(l.dominion("node", "list", name), "stopped after 3 failed boots")
	})
}

// readGuideLine returns what follows "sudo dominion" in the guide's first command that has a text.
func (l *lab) readGuideLine(text string) string {
	l.t.Helper()
	line := l.run("grep", "-m", "1", "^    sudo dominion .*"+text, "../../../docs/provision/reimage.md")
	return strings.TrimPrefix(strings.TrimSpace(line), "sudo dominion ")
}

// goBack rescues the nodes as the guide does.
func (l *lab) goBack(capsule string) {
	l.t.Helper()
	l.says(0, "node set c* vnfs="+capsule)
	l.says(0, "node retry c*")
}

func (l *lab) killOverlord() {
	_ = l.daemon.Process.Kill()
	_ = l.daemon.Wait()
}

// says runs a command, whose words contain no blanks, and checks its exit status and its output.
func (l *lab) says(status int, line string, texts ...string) string {
	l.t.Helper()
	cmd := exec.CommandContext(l.t.Context(), l.binary, strings.Fields(line)...)
	cmd.Env = append(cmd.Environ(), "HOME="+l.dir, "XDG_CONFIG_HOME=")
	if !strings.Contains(line, "--context") {
		cmd.Env = append(cmd.Env, "DOMINION_STATE="+l.state)
	}
	out, _ := cmd.CombinedOutput()
	isMissing := func(text string) bool { return !strings.Contains(string(out), text) }
	if got := cmd.ProcessState.ExitCode(); got != status || slices.ContainsFunc(texts, isMissing) {
		l.t.Fatalf("dominion %s exits with %d; want %d and %q:\n%s", line, got, status, texts, out)
	}
	l.t.Logf("dominion %s\n%s", line, out)
	return string(out)
}

// startJob gives an order without waiting, and returns its job.
func (l *lab) startJob(line string) string {
	l.t.Helper()
	out := l.says(0, line+" --async -o jsonl")
	var doc struct{ Job string }
	if err := json.NewDecoder(strings.NewReader(out[strings.IndexByte(out, '{'):])).Decode(&doc); err != nil {
		l.t.Fatal(err)
	}
	return doc.Job
}

// wantStarts counts on the console of a node in namespaces how often a system has started.
func (l *lab) wantStarts(n, want int) {
	l.t.Helper()
	if got := strings.Count(l.run("cat", fmt.Sprintf("%s/node%d.log", l.dir, n)), "of the new system"); got != want {
		l.t.Errorf("node %d has started %d times; want %d", n, got, want)
	}
}

func (l *lab) awaitConsole(n int, text string) {
	l.t.Helper()
	l.prints(vm{serial: fmt.Sprintf("%s/node%d.log", l.dir, n)}, text)
}
