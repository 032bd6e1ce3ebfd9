//go:build system

package service

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
)

// checkStaleServices runs in the box, where /proc has the process ids that systemd reports.
func checkStaleServices(t *testing.T, m machine) {
	run := func(script string) {
		t.Helper()
		if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
	}
	check := func(want string) {
		t.Helper()
		got, err := m.stale(t.Context(), nil, struct{}{})
		var ours []string
		for _, s := range got.Services { // The box shares /usr with the host, where anything may have been upgraded.
			if strings.HasPrefix(s.Name, "uses-") {
				ours = append(ours, fmt.Sprint(s.Name, s.Files))
			}
		}
		if err != nil || strings.Join(ours, " ") != want {
			t.Errorf("stale() = %+v, %v; want %q", got, err, want)
		}
	}

	run(`cd /srv; cp /usr/bin/sleep program; cp /usr/lib/*/libm.so.6 'lib m.so'; cp 'lib m.so' /run/own.so; touch log
		ln -s 'lib m.so' link.so; mkfifo ready
		start() { name=$1; shift; systemd-run -q -p Type=exec -u uses-$name sh -c "$*"; cat ready; }
		start program 'echo >/srv/ready & exec /srv/program 1000'
		start library 'LD_PRELOAD=/srv/link.so sh -c "echo >/srv/ready; sleep 1000; :"; :'
		start own 'LD_PRELOAD=/run/own.so sh -c "echo >/srv/ready; sleep 1000; :" >/srv/log; :'
		until grep -qs /srv/program /proc/$(systemctl show -P MainPID uses-program)/maps; do sleep 0.1; done`)
	check("")
	run(`cd /srv; for f in program 'lib m.so'; do cp "$f" new; mv new "$f"; done; rm /run/own.so log`)
	check("uses-library.service[/srv/lib m.so] uses-program.service[/srv/program]")
	run(`systemctl restart uses-program; systemctl stop uses-library uses-own`)
	check("")
	run(`systemctl stop uses-program`)
}
