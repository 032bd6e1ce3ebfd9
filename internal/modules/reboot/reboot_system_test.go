//go:build system

package reboot

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"dominion/internal/sys/turn"
	"dominion/internal/testing/fleettest/box"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/wait"
)

// On systemd 252 the test lowers the version from which root obeys; at night it runs on 257 too.
func TestFleetInhibitor(t *testing.T) {
	t.Parallel()
	for _, suite := range []string{"bookworm", "trixie"}[:night.Or(1, 2)] {
		t.Run(suite, func(t *testing.T) {
			b := box.NewNetwork(t, suite).Add("web")
			m := at(t, "x")
			m.bus, m.rootObeysSince = b.Run+"/dbus/system_bus_socket", here.rootObeysSince
			put(t, m.root+"/run/reboot-required", "")
			status := func() Status {
				t.Helper()
				s, err := m.status(t.Context(), nil, struct{}{})
				if err != nil {
					t.Fatal(err)
				}
				return s
			}
			b.Do("sh", "-ec", `systemd-run systemd-inhibit --what=idle sleep 601; systemd-run systemd-inhibit --mode=delay --what=shutdown sleep 602
systemd-run systemd-inhibit --what=sleep:shutdown --why=backup sleep 600`)
			wait.Until(t, "sleep blocks", func() bool { return len(status().Inhibitors) == 1 })
			if suite == "bookworm" {
				if got, err := m.now(t.Context(), nil, NowIn{Delay: time.Hour}); err != nil || len(got.Overrides) != 1 || status().Planned != "reboot" {
					t.Errorf("before 257: %+v, %v", got, err)
				}
				checkRoutineRebootWaits(t, m)
				m.rootObeysSince = 252
			}
			_, err := m.now(t.Context(), nil, NowIn{IfWanted: true})
			if !strings.Contains(fmt.Sprint(err), "blocked by") {
				t.Errorf("a routine reboot that systemd blocks: %v", err)
			}
			for _, dry := range []bool{true, false} {
				_, err := m.now(t.Context(), nil, NowIn{DryRun: dry})
				if got := fmt.Sprint(err); !strings.Contains(got, `blocked by "sleep 600"`) || !strings.Contains(got, "backup") || !strings.Contains(got, "force=true") {
					t.Errorf("blocked: %v", err)
				}
			}
			for _, delay := range []time.Duration{2 * time.Hour, 3 * time.Hour} {
				got, err := m.now(t.Context(), nil, NowIn{Delay: delay, Force: true, Message: "$HOME %n 'soon'"})
				if s := status(); err != nil || s.Planned != "reboot" || !s.At.Equal(*got.At) {
					t.Fatalf("forced: %+v, %v; then %+v", got, err, s)
				}
			}
			if got, err := m.cancel(t.Context(), nil, CancelIn{}); err != nil || !got.Changed || status().Planned != "" {
				t.Errorf("cancelled: %+v, %v; then %+v", got, err, status())
			}
			if _, err := m.now(t.Context(), nil, NowIn{Force: true}); err != nil {
				t.Fatal(err)
			}
			select {
			case <-b.Ended():
			case <-time.After(wait.Patience):
				t.Fatal("the machine does not go down")
			}
		})
	}
}

// checkRoutineRebootWaits needs a machine whose restart "sleep 600" blocks, with a systemd that lets root pass.
func checkRoutineRebootWaits(t *testing.T, m machine) {
	t.Helper()
	dry, err := m.now(t.Context(), nil, NowIn{IfWanted: true, DryRun: true})
	if err != nil || len(dry.WaitsFor) != 1 || len(dry.Overrides) != 0 {
		t.Errorf("a routine dry run = %+v, %v; want it to wait for the inhibitor", dry, err)
	}

	var table turn.Table
	ctx, own := enterCall(t, &table)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	own.OnWait = func(string) { stop() }
	_, err = m.now(ctx, nil, NowIn{IfWanted: true})
	if !strings.Contains(fmt.Sprint(err), `still waited for "sleep 600"`) {
		t.Errorf("a routine reboot = %v; want it to wait for the inhibitor", err)
	}

	own.RestoreRestart(time.Now().Add(time.Minute))
	ctx, _ = enterCall(t, &table)
	dry, err = m.now(ctx, nil, NowIn{IfWanted: true, DryRun: true})
	if err != nil || len(dry.WaitsFor) != 0 || len(dry.Overrides) != 1 {
		t.Errorf("with a restart that is due, a routine dry run = %+v, %v; want it to share that one", dry, err)
	}
}

func TestFleetWantedByRPM(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("rpmbuild"); err != nil || os.Getuid() != 0 {
		t.Skipf("SKIPPED %s: it needs root and rpmbuild", t.Name())
	}
	m := machine{root: t.TempDir()}
	put(t, m.root+"/etc/dnf/plugins/needs-restarting.d/site.conf", "driver\n")
	for _, test := range [][2]string{
		{"kernel-tools", "false []"},
		{"kernel-core", "true [kernel-core]"},
		{"driver", "true [driver kernel-core]"},
		{"kernel6.12\nProvides: kernel", "true [driver kernel-core kernel6.12]"},
		{"ucode\nProvides: installhint(reboot-needed)", "true [driver kernel-core kernel6.12 ucode]"},
	} {
		dir := t.TempDir()
		put(t, dir+"/x.spec", "Name: "+test[0]+"\nVersion: 1\nRelease: 1\nSummary: x\nLicense: x\nBuildArch: noarch\n%description\n%files\n")
		cmd := exec.Command("sh", "-ec", `rpmbuild -bb --quiet --define "_topdir $1" "$1/x.spec"; rpm --root "$0" -i "$1"/RPMS/*/*.rpm`, m.root, dir)
		cmd.Env = []string{"PATH=/usr/bin:/bin"} // Debian's rpm finds its database by HOME
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		if wanted, names, err := m.wanted(t.Context(), nil); err != nil || fmt.Sprint(wanted, names) != test[1] {
			t.Errorf("after %s: %v %s, %v; want %s", test[0], wanted, names, err, test[1])
		}
	}
	if got, err := m.newRPMs(t.Context(), nil, time.Now()); got != nil || err != nil {
		t.Errorf("after the next boot: %s, %v", got, err)
	}
}
