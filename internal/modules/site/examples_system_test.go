//go:build system

package site

import (
	"bufio"
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

const inside = "DOMINION_INSIDE_EXAMPLES"

// inNetwork are tests of modules that change the network.
var inNetwork = []struct {
	name string
	test func(t *testing.T)
}{
	{"Iptables", inIptables},
	{"Bridge", inBridge},
	{"Vlan", inVlan},
	{"FuncIptables", inFuncIptables},
	{"FuncBridge", inFuncBridge},
	{"FuncVlan", inFuncVlan},
}

// TestFleetExamples runs each part of TestFleetExamplesInside in a network of its own.
func TestFleetExamples(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skipf("SKIPPED %s: it needs root, to make a network namespace", t.Name())
	}
	for _, tool := range []string{"unshare", "nsenter", "ip"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("SKIPPED %s: %v (Debian: util-linux, iproute2)", t.Name(), err)
		}
	}
	self, err := os.Executable()
	must(t, err)
	for _, x := range inNetwork {
		t.Run(x.name, func(t *testing.T) {
			t.Parallel()
			cmd := exec.CommandContext(t.Context(), "unshare", "--net", "--mount", "sh", "-c", `mount -t sysfs sysfs /sys && exec "$0" -test.v -test.run "$1"`,
				self, "^TestFleetExamplesInside$/^"+x.name+"$")
			cmd.Env = append(os.Environ(), inside+"=1")
			out, err := cmd.CombinedOutput()
			if _, why, ok := strings.Cut(string(out), "SKIPPED "); ok && err == nil {
				why, _, _ = strings.Cut(why, "\n")
				t.Skip("SKIPPED " + why)
			}
			if err != nil || !bytes.Contains(out, []byte("--- PASS: TestFleetExamplesInside/"+x.name)) {
				t.Fatalf("%v\n%s", err, out)
			}
		})
	}
}

func TestFleetExamplesInside(t *testing.T) {
	if os.Getenv(inside) == "" {
		return // it runs as a part of TestFleetExamples
	}
	ip(t, "link set lo up")
	for _, x := range inNetwork {
		t.Run(x.name, x.test)
	}
}

// ip runs ip(8), and gives what it prints.
func ip(t *testing.T, line string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "ip", strings.Fields(line)...).CombinedOutput()
	if err != nil {
		t.Fatalf("ip %s: %v %s", line, err, out)
	}
	return string(out)
}

// changes calls a method twice, after a dry run, and wants the first call to change
// something and the second nothing. It gives the first answer.
func changes(t *testing.T, s *Set, method, args string) map[string]any {
	t.Helper()
	var first map[string]any
	dry := strings.TrimSuffix(args, "}") + `,"dry_run":true}`
	if args == "{}" {
		dry = `{"dry_run":true}`
	}
	for i, step := range []struct {
		args string
		want bool
	}{{dry, true}, {args, true}, {args, false}} {
		out, failure := ask(t, s, method, step.args)
		if failure != "" || out["changed"] != step.want {
			t.Errorf("%s %s, call %d: %v %s; want changed=%t", method, step.args, i+1, out, failure, step.want)
		}
		if i == 1 {
			first = out
		}
	}
	return first
}

// neighbour is a machine at the other end of a cable: a process with a network of its own.
type neighbour struct {
	t   *testing.T
	pid string
}

func newNeighbour(t *testing.T) neighbour {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "unshare", "--net", "sh", "-c", "echo ready; exec cat")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() {
		in.Close()
		_ = cmd.Wait() // it ends with its input, or was killed with the test
	})
	_, err = bufio.NewReader(out).ReadString('\n')
	must(t, err)
	return neighbour{t, fmt.Sprint(cmd.Process.Pid)}
}

func (n neighbour) command(words ...string) *exec.Cmd {
	return exec.CommandContext(n.t.Context(), "nsenter", append([]string{"--net", "--target", n.pid}, words...)...)
}

// reaches reports whether the neighbour can open a TCP connection, and have an answer.
func (n neighbour) reaches(address string) bool {
	host, port, _ := net.SplitHostPort(address)
	return n.command("/usr/bin/python3", "-c", `
import socket, sys
with socket.create_connection((sys.argv[1], int(sys.argv[2])), 0.5) as c:
    c.settimeout(0.5)
    sys.exit(c.recv(2) != b"hi")`, host, port).Run() == nil
}

// greeter listens at an address as a process of its own, unlike the test, and says hi.
func greeter(t *testing.T, host string) (address string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "/usr/bin/python3", "-c", `
import socket, sys
l = socket.create_server((sys.argv[1], 0), family=socket.AF_INET6 if ":" in sys.argv[1] else socket.AF_INET)
print(l.getsockname()[1], flush=True)
while True:
    l.accept()[0].sendall(b"hi")`, host)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it has no end of its own
		_ = cmd.Wait()
	})
	line, err := bufio.NewReader(out).ReadString('\n')
	must(t, err)
	return net.JoinHostPort(host, strings.TrimSpace(line))
}
