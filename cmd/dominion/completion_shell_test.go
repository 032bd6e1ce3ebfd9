package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/internal/minion"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/testing/fleettest"
)

// completionFleet starts an overlord, and puts a program "dominion" into a directory that asks it for completions and
// otherwise shows its arguments.
func completionFleet(t *testing.T) (bin string, f *fleettest.Fleet) {
	t.Helper()
	sources := t.TempDir()
	if err := os.WriteFile(filepath.Join(sources, "batch"), []byte("#!/bin/sh\n[ $1 = list ] && echo idle busy\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	f = fleettest.Start(t, settings.Config{Autosign: []settings.AutosignRule{{Names: "*"}}, Groups: settings.GroupsConfig{Dir: sources}})
	for _, n := range []string{"web1", "web12", "db1"} {
		f.Enrol(n, minion.Config{})
	}
	f.Await(3)
	for group, members := range map[string]string{"web": "web1,web12", "mixed": "web1,db1"} {
		if _, err := f.Conn.Fleet.SetGroup(t.Context(), &apipb.SetGroupRequest{Name: group, Members: members}); err != nil {
			t.Fatal(err)
		}
	}
	me, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	real, bin := t.TempDir(), t.TempDir()
	if err := os.Symlink(me, filepath.Join(real, "dominion")); err != nil {
		t.Fatal(err)
	}
	wrapper := fmt.Sprintf("#!/bin/sh\ncase $1 in __complete*|completion) exec %s/dominion \"$@\";; esac\nprintf 'ARGS'\nfor a in \"$@\"; do printf '<%%s>' \"$a\"; done\necho .\n", real)
	if err := os.WriteFile(filepath.Join(bin, "dominion"), []byte(wrapper), 0o755); err != nil {
		t.Fatal(err)
	}
	return bin, f
}

// The program answers quickly: a shell waits for it.
func TestCompletionIsQuick(t *testing.T) {
	bin, f := completionFleet(t)
	cmd := exec.CommandContext(t.Context(), filepath.Join(bin, "dominion"), "__complete", "call", "@web,d")
	cmd.Env = append(os.Environ(), "DOMINION_STATE="+f.State, "GORACE=atexit_sleep_ms=0")
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		t.Fatalf("%v: %s", err, exit.Stderr)
	}
	if got := strings.Split(string(out), "\n"); got[0] != "@web,db1" {
		t.Errorf("completes to %q; want @web,db1", out)
	}
}
