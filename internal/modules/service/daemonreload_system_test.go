//go:build system

package service

import (
	"os/exec"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/box"
	"dominion/internal/testing/fleettest/wait"
)

func TestFleetEditedUnits(t *testing.T) {
	if !box.Inside() {
		box.EachDebian(t, func(_ *testing.T, b *box.Box) { b.DoTest("TestFleetEditedUnits") })
		return
	}
	do := at(t, machine{bus: here.bus, systemd: here.systemd})
	// step runs a script, then a method, and checks whether systemd read its files again.
	step := func(script, method, name string, reloads bool) {
		t.Helper()
		shell(t, script)
		if got, err := do(method, args{"name": name}); err != nil || (got["daemon_reload"] == true) != reloads {
			t.Fatalf("after %q: %s %s = %v, %v; want daemon_reload %t", script, method, name, got, err, reloads)
		}
	}
	step("unit 1 >$lib/a-w.service; unit 4 >/srv/old; touch -d 2001-01-01 /srv/old", "start", "a-w", true)
	step(":", "restart", "a-w", false)
	for _, edit := range []struct{ script, want string }{
		{"unit 2 >$lib/a-w.service", "2"},
		{"unit 3 >a-w.service", "3"},             // overrides the loaded file
		{"cp -p /srv/old a-w.service", "4"},      // has an older time
		{"dropin 5 a-w.service.d", "5"},          // a new directory
		{"rm -r a-w.service.d a-w.service", "2"}, // back to the first file
		{"dropin 6 a-.service.d", "6"},
	} {
		shell(t, edit.script)
		status, _ := do("status", args{"name": "a-w"})
		dry, _ := do("restart", args{"name": "a-w", "dry_run": true})
		if status["needs_daemon_reload"] != true || dry["daemon_reload"] != true {
			t.Errorf("after %q: status %v, dry run %v; want both to announce a daemon-reload", edit.script, status, dry)
		}
		step(":", "restart", "a-w", true)
		runs(t, "a-w", edit.want)
	}
	step("rm -r a-.service.d; (unit 2; echo ExecReload=touch /srv/reloaded) >a-w.service", "reload", "a-w", true)
	step("test -e /srv/reloaded; printf '[Install]\\nWantedBy=multi-user.target\\n' >>a-w.service", "enable", "a-w", true)
	step("unit 7 >a-w.service", "stop", "a-w", false)
	step(":", "start", "a-w", true)
	runs(t, "a-w", "7")

	step("unit 1 >t@.service; printf '[Timer]\\nOnActiveSec=1d\\n' >t@.timer", "start", "t@x.timer", true)
	step("dropin 8 t@.service.d", "restart", "t@x.timer", true)
	step(":", "start", "t@x", false)
	runs(t, "t@x", "8")

	step("echo 'none /srv/m tmpfs size=1m 0 0' >/etc/fstab", "start", "srv-m.mount", true)
	step("sed -i s/1m/2m/ /etc/fstab", "restart", "srv-m.mount", true)
	shell(t, "grep -q '/srv/m .*size=2048k' /proc/mounts")
	if done, err := DaemonReload(t.Context()); err != nil || !done {
		t.Errorf("DaemonReload = %t, %v", done, err)
	}
	removedUnit(t, do)
}

// removedUnit checks that a masked or removed unit is not restarted, and can still be stopped.
func removedUnit(t *testing.T, do func(string, any) (map[string]any, error)) {
	shell(t, "unit 9 >$lib/gone.service; systemctl daemon-reload; systemctl start gone; ln -s /dev/null gone.service")
	if got, err := do("restart", args{"name": "gone"}); err == nil || !strings.Contains(err.Error(), "it is masked") {
		t.Errorf("restart of a masked unit = %v, %v", got, err)
	}
	shell(t, "rm gone.service $lib/gone.service")
	for _, dry := range []bool{true, false} {
		if got, err := do("restart", args{"name": "gone", "dry_run": dry}); err == nil || !strings.Contains(err.Error(), "has been removed") {
			t.Errorf("restart of a removed unit, dry_run=%t: %v, %v", dry, got, err)
		}
	}
	if got, err := do("list", args{"pattern": "gone"}); err != nil || len(got["units"].([]any)) != 1 {
		t.Errorf("list = %v, %v; want the removed unit", got, err)
	}
	if got, err := do("stop", args{"name": "gone"}); err != nil || got["changed"] != true || got["active"] != "inactive" {
		t.Errorf("stop of a removed unit = %v, %v", got, err)
	}
	if got, err := do("start",
		args{"name": "gone"}); err == nil || !strings.Contains(err.Error(), "unit gone.service not found") {
		t.Errorf("start of a removed unit = %v, %v", got, err)
	}
}

// shell runs a script in /etc/systemd/system. The services that it writes sleep for a number of days.
func shell(t *testing.T, script string) string {
	t.Helper()
	const prelude = `cd /etc/systemd/system; lib=/lib/systemd/system
unit() { printf '[Unit]\nStartLimitIntervalSec=0\n[Service]\nExecStart=sleep %sd\n' $1; }
dropin() { mkdir $2; printf '[Service]\nExecStart=\nExecStart=sleep %sd\n' $1 >$2/x.conf; }
`
	out, err := exec.Command("sh", "-ec", prelude+script).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

// runs waits until a service's process sleeps for so many days.
func runs(t *testing.T, name, days string) {
	t.Helper()
	wait.Until(t, name+" runs sleep "+days+"d", func() bool {
		return strings.HasSuffix(shell(t, "cat /proc/$(systemctl show -P MainPID "+name+")/cmdline"), "sleep\x00"+days+"d\x00")
	})
	if got := shell(t, "systemctl show -P NeedDaemonReload "+name); got != "no\n" {
		t.Errorf("NeedDaemonReload of %s is %s", name, got)
	}
}
