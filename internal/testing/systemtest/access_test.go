//go:build system

package systemtest_test

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

func TestFleetCopyLargerThanTheDisk(t *testing.T) {
	t.Parallel()
	for name, config := range map[string]string{"Default": "", "KeepFree": "blobs: {keep_free: 32M}"} {
		t.Run(name, func(t *testing.T) {
			s, _ := onSmallDisk(t, config)
			bob, to := s.login("bob"), "m01:"+filepath.Join(s.dir, "copied")
			refused := bob.run("copy", s.write("large", strings.Repeat("x", 70<<20)), to).exits(1)
			s.root.run("call", "m01", "test.ping").exits(0)
			refused.tells("dropped the file", "to avoid filling the disk")
			if left, _ := filepath.Glob(filepath.Join(s.state, "blobs", "*")); len(left) > 0 {
				t.Errorf("the upload is still there: %q", left)
			}
			bob.run("copy", s.write("small", "x"), to).exits(0)
		})
	}
}

func TestFleetJobsHaveShares(t *testing.T) {
	t.Parallel()
	s := newSite(t, program.Today(t))
	s.up("--autosign", "m*", "--config", s.write("overlord.yaml", "max_jobs: 10"))
	s.away("m01")
	eve, order := s.login("eve"), []string{"call", "m01", "test.ping", "--wait-for", "1h", "--async"}
	for range 5 {
		eve.run(order...).exits(0)
	}
	eve.run(order...).exits(1).tells("operator eve", "too many")
	s.login("bob").run(order...).exits(0)
}

// withPolicy starts an overlord with a policy, and returns what puts another one in force.
func withPolicy(t *testing.T, lines string) (s *site, change func(lines string)) {
	t.Helper()
	s = newSite(t, program.Today(t))
	s.up("--autosign", "m*", "--config", s.write("overlord.yaml", fmt.Sprintf("name: overlord\nstate: %s\npolicy: %s\n", s.state, s.write("policy.yaml", lines))))
	return s, s.setPolicy
}

func bobMay(targets string) string {
	return fmt.Sprintf("- {operators: bob, methods: 'command.*', targets: '%s'}\n", targets)
}

func TestFleetWithdrawnRight(t *testing.T) {
	t.Parallel()
	for name, withdraw := range map[string]func(s *site, change func(string)){
		"Policy": func(_ *site, change func(string)) { change(bobMay("m02")) },
		"Group":  func(s *site, _ func(string)) { s.root.run("group", "set", "web", "m02").exits(0) },
		"Restart": func(s *site, _ func(string)) {
			s.overlord.stop()
			s.write("policy.yaml", bobMay("m02"))
			s.up()
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, change := withPolicy(t, bobMay("@web"))
			s.away("m01")
			s.away("m02")
			s.root.run("group", "set", "web", "m0[1-2]").exits(0)
			l := s.ledger("ran")
			job := s.login("bob").waits("m0[1-2]", l)
			withdraw(s, change)
			s.minion("m01")
			s.minion("m02")
			s.root.run("job", "watch", job, "-o", "json").exits(3).prints("the policy no longer lets")
			l.once(1)
		})
	}
}

func TestFleetWithdrawnRightBelow(t *testing.T) {
	t.Parallel()
	top, change := withPolicy(t, bobMay("*"))
	low := top.sub(top, "low")
	low.away("low-1")
	top.root.run("map", "build").exits(0)
	l := top.ledger("ran")
	job := top.login("bob").waits("low-1", l, "--delegate")
	low.until("the order waits below", func() bool { return low.status().RunningJobs == 1 })
	change(bobMay("m*"))
	top.neverRan(job, l, "denied: the policy no longer lets")
}

func TestFleetPolicyGivesTheHostAway(t *testing.T) {
	t.Parallel()
	s, change := withPolicy(t, "- {operators: ann, methods: 'test.*', targets: '*'}\n"+bobMay("m*"))
	const warning = "policy line 2 lets bob become root on the host of an overlord (m01)"
	s.minion("m01")
	s.await(1)
	s.root.run("status").exits(0).prints(warning)
	s.login("bob").run("run", "m01", "--", "true").exits(0)
	s.overlord.stop()
	config := filepath.Join(s.dir, "overlord.yaml")
	s.root.run("config", "check", config).exits(0).tells(warning)
	before := len(s.overlord.said())
	s.up()
	if start, _, _ := strings.Cut(s.overlord.said()[before:], "overlord ready"); !strings.Contains(start, warning) || strings.Contains(start, "lets ann") {
		t.Errorf("the start says:\n%s", start)
	}
	change(bobMay("*!m01"))
	if out := s.root.run("status").exits(0).out.String(); strings.Contains(out, "POLICY") {
		t.Errorf("without the host in the policy:\n%s", out)
	}
	s.root.run("config", "check", config).exits(0).tells("if an agent runs there as ")
}

func TestFleetInheritedDescriptors(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	s.process("m01", "sh", "-c", `exec "$@" 7<"$0"`, s.write("private", ""),
		s.binary, "minion", "--state", filepath.Join(s.dir, "m01"), "--name", "m01", "--config", s.config, "--pin", s.pin, "--overlord", s.address)
	s.await(1)
	if out := s.root.run("run", "m01", "--", "ls", "-l", "/proc/self/fd").exits(0).prints("1 -> ").out.String(); strings.Contains(out, "private") {
		t.Errorf("the command has the starter's descriptor:\n%s", out)
	}
}

func TestFleetSecretLeavesTheStore(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	const secret = "correct-horse-battery"
	stored := func() bool {
		return bytes.Contains(slices.Concat(s.read("store.db-wal"), s.read("store.db")), []byte(secret))
	}
	s.root.do("run m01 -- true " + secret)
	s.until("the readable line has the secret", stored)
	s.root.do("audit redact " + s.newest())
	s.until("the secret is gone", func() bool { return !stored() })
}

func TestFleetFetchKeepsToTheUmask(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	from, to := filepath.Join(s.dir, "spool"), filepath.Join(s.dir, "fetched")
	if err := errors.Join(os.Mkdir(from, 0o700), os.Chmod(from, 0o777|fs.ModeSticky), os.Chmod(s.write("spool/f", "x"), 0o666)); err != nil {
		t.Fatal(err)
	}
	fetch := s.process("fetch", "sh", "-c", `umask 027; exec "$@"`, "sh", s.binary, "--state", s.state, "fetch", "m01:"+from, to)
	if code := fetch.code(); code != 0 {
		t.Fatalf("fetch ended with %d", code)
	}
	for name, want := range map[string]fs.FileMode{".": fs.ModeDir | fs.ModeSticky | 0o750, "f": 0o640} {
		info, err := os.Stat(filepath.Join(to, "m01", from, name))
		if err != nil {
			t.Fatal(err)
		}
		if info.Mode() != want {
			t.Errorf("%s has mode %s; want %s", name, info.Mode(), want)
		}
	}
}
