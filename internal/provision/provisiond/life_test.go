package provisiond

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/provision/bmc/bmctest"
	"dominion/internal/provision/nodescript"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/wait"
)

// rack is a real overlord with the node n1, which this package's program provisions.
type rack struct {
	*world
	*fleettest.Fleet
	boots int
}

const rackMACs = "52:54:00:00:00:00,52:54:00:00:00:01,52:54:00:00:00:02,52:54:00:00:00:03"

// newRack gives the node the shell functions of 00-init, without its mounts, and then the file $DIR/script.
func newRack(t *testing.T) *rack {
	files, standard := t.TempDir(), t.TempDir()
	if _, err := nodescript.Install(standard, false); err != nil {
		t.Fatal(err)
	}
	script := filepath.Join(files, "nodescripts/init/all/10-a")
	text := fmt.Sprintf("#!/bin/sh\ngrep -E '^(say|report_boot|fail|installed)\\(\\)' %s/nodescripts/init/all/00-init\necho 'sync() { :; }; . $DIR/script'\n", standard)
	if err := os.MkdirAll(filepath.Dir(script), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(script, []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
	r := &rack{world: &world{t: t, dir: t.TempDir()}}
	r.Fleet = fleettest.Start(t, settings.Config{Provision: settings.ProvisionConfig{Enabled: true, Statedir: files, Listen: "127.0.0.1:0"}})
	if _, err := r.Conn.Nodes.AddNode(t.Context(), &apipb.AddNodeRequest{Name: "n1", Hwaddr: rackMACs}); err != nil {
		t.Fatal(err)
	}
	return r
}

// start boots the node by its next card, since one card has to wait between boots. It returns the kernel's
// command line.
func (r *rack) start(script string) string {
	r.write(filepath.Join(r.dir, "script"), []byte(script))
	card := strings.Split(rackMACs, ",")[r.boots]
	r.boots++
	return firmware(r.t, "http://"+strings.TrimSpace(r.read(filepath.Join(r.State, "boot_address")))+"/boot/ipxe?mac="+card)
}

func (r *rack) node() *apipb.Node {
	resp, err := r.Conn.Nodes.Nodes(r.t.Context(), &apipb.NodesRequest{})
	if err != nil {
		r.t.Fatal(err)
	}
	return resp.Nodes[0]
}

func TestThreeFailuresStopANode(t *testing.T) {
	r := newRack(t)
	want := func(boots uint32, reason string) {
		t.Helper()
		if n := r.node(); n.FailedBoots != boots || n.FailedReason != reason || n.Stopped != (boots == 3) || n.Boot != "provision" {
			t.Fatalf("the node is %v; want %d failures, %q", n, boots, reason)
		}
	}
	r.boot(r.start("installed; exit 7"), "-", "init")
	want(1, "the script ended with status 7")
	r.boot(r.start("fail cannot unpack it"), "-", "init")
	want(2, "cannot unpack it")
	cmdline := r.start("true")
	r.boot(cmdline, "-", "init")
	want(0, "")
	r.boot(cmdline, reportOption, "failed", "there is no system") // as the initramfs does
	want(3, "there is no system")
}

func TestHangingNodeIsCycledAndProvisionedAgain(t *testing.T) {
	cycleHangingNode(t, bmctest.Redfish(t, nil))
}

func cycleHangingNode(t *testing.T, b *bmctest.BMC) {
	r := newRack(t)
	login := &apipb.BMCChange{Url: &b.URL, Pin: &b.Pin, User: new(bmctest.User), Password: new(bmctest.Password)}
	if _, err := r.Conn.Nodes.SetNodes(t.Context(), &apipb.SetNodesRequest{Target: "n1", Bmc: login}); err != nil {
		t.Fatal(err)
	}
	dead := r.hang(b)
	resp, err := r.Conn.NodeControl.Power(t.Context(), &apipb.PowerRequest{Target: "n1", Action: "cycle", Confirmed: 1})
	if err != nil || resp.Nodes[0].Power != "on" || b.Changes() != "off on" {
		t.Fatalf("Power(cycle) = %v, %v, after the changes %q", resp, err, b.Changes())
	}
	<-dead
	cmdline := r.start("export DOMINION_INSTALLED=$DIR/installed; installed")
	if n := r.node(); n.FailedBoots != 1 || !strings.Contains(n.FailedReason, "restarted before") {
		t.Errorf("after the cycle, the node is %v", n)
	}
	o := r.boot(cmdline, "-v", "-", "init")
	if n := r.node(); o.exit != 0 || n.Boot != "local" || n.InstalledMs == 0 || n.FailedBoots != 0 || !r.exists("installed") {
		t.Errorf("exit status %d, %s; the node is %v", o.exit, o.errors, n)
	}
}

// hang boots the node with a script that never ends. The node dies when its BMC cuts the power.
func (r *rack) hang(b *bmctest.BMC) (dead <-chan struct{}) {
	tmp := r.t.TempDir()
	r.write(filepath.Join(tmp, "cmdline"), []byte(r.start(": >$DIR/hangs; while [ -e $DIR/hangs ]; do sleep 0.1; done")))
	out := r.create(filepath.Join(tmp, "out"))
	p := &program{
		Invocation: Invocation{Args: []string{"-", "init"}, Environ: append(os.Environ(), "DIR="+r.dir), Stdout: out, Stderr: out},
		cmdline:    filepath.Join(tmp, "cmdline"), hwaddrs: func() ([]string, error) { return nil, nil }, executable: os.Executable,
	}
	power, cut := context.WithCancel(r.t.Context())
	done := make(chan struct{})
	go func() {
		defer cut()
		for tick := time.Tick(20 * time.Millisecond); power.Err() == nil && b.Changes() == ""; {
			<-tick
		}
	}()
	go func() {
		defer close(done)
		defer out.Close()
		p.main(power)
	}()
	r.t.Cleanup(func() { <-done })
	wait.Until(r.t, "the script hangs", func() bool { return r.exists("hangs") })
	return done
}
