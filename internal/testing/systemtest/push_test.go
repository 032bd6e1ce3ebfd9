//go:build system

package systemtest_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

// The promises of docs/daily/files.md about configuration files, sizes and names.
func TestFleetPush(t *testing.T) {
	t.Parallel()
	binary := program.Today(t)
	for name, test := range map[string]func(s *site){
		"Configuration": pushConfiguration, "Fields": pushFields,
		"WrongSizes": pushWrongSizes, "Names": pushNames,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(startSite(t, binary, 1))
		})
	}
}

// fileHas wants a file below the site's directory to have that content, and returns its mode.
func (s *site) fileHas(name, want string) fs.FileMode {
	s.t.Helper()
	got, err := os.ReadFile(filepath.Join(s.dir, name))
	info, statErr := os.Stat(filepath.Join(s.dir, name))
	if err != nil || statErr != nil || string(got) != want {
		s.t.Fatalf("%q has %q, %v; want %q", name, got, err, want)
	}
	return info.Mode()
}

func pushConfiguration(s *site) {
	s.writeOpen("motd", "hello\n")
	there := s.write("there", "old\n")
	s.root.run("call", "m01", "file.chmod", there, "0644").exits(0)
	push := func(flags ...string) *command {
		return s.root.run(append([]string{"copy", "motd", "m01:" + there}, flags...)...)
	}
	diffOf := func(c *command) string {
		var result struct{ Diff string }
		json.Unmarshal(c.exits(0).lines("m01")["m01"].Result, &result)
		return result.Diff
	}
	want := diffOf(s.root.run("call", "m01", "file.write", there, "content=@motd", "--dry-run", "-o", "jsonl"))
	push("--dry-run").exits(0).prints("there: content\n", "\n      -old\n      +hello\n")
	s.fileHas("there", "old\n")
	if got := diffOf(push("--diff", "-o", "jsonl")); got != want || s.fileHas("there", "hello\n") != 0o644 {
		s.t.Errorf("diff %q; want %q, and the old mode", got, want)
	}
	push("--owner=false").exits(0).prints("changed: false")
	push("--diff", "--mode", "640", fmt.Sprintf("--owner=%d:%d", os.Geteuid(), os.Getegid())).exits(0).prints("mode 0644 -> 0640")
	push("--diff", "--owner").exits(0).prints("mode 0640 -> 0644")
	push("--owner=nosuchuser").exits(3).tells("nosuchuser")
	push("--owner", "root:root").exits(0).prints("changed: false")
	push("--owner=").exits(2).tells("USER:GROUP")
	push("--mode", "u+x").exits(2).tells("octal")
}

func pushFields(s *site) {
	s.writeOpen("motd", "hello\n")
	s.root.run("call", "m01", "file.write", s.dir+"/x", "content=@motd").exits(0)
	s.fileHas("x", "hello\n")
	s.root.do("call m01 file.write --force --args", fmt.Sprintf(`{"path":%q,"content":"@motd"}`, s.dir+"/x"))
	s.fileHas("x", "@motd")
	s.root.run("call", "m01", "file.write", s.dir+"/x", "content=@-", "--hosts-from", "-").exits(2).tells("cannot both read standard input")
}

func pushWrongSizes(s *site) {
	for _, name := range []string{"/proc/version", "/sys/devices/system/cpu/possible"} {
		want, err := os.ReadFile(name)
		if err != nil {
			s.t.Fatal(err)
		}
		s.root.run("fetch", "m01:"+name, "got").exits(0)
		s.fileHas("got/m01"+name, string(want))
		s.root.run("copy", name, "m01:"+s.dir+"/copied").exits(0)
		s.fileHas("copied", string(want))
	}
	for range 2 { // the same size and time, and other bytes
		s.root.run("copy", "/proc/sys/kernel/random/uuid", "m01:"+s.dir+"/copied").exits(0).prints("changed: true")
	}
}

// latin1Tree makes the directory src, whose names are not UTF-8.
func (s *site) latin1Tree() {
	if err := errors.Join(os.MkdirAll(s.dir+"/src/\xff", 0o700), os.Symlink("\xff/caf\xe9", s.dir+"/src/link")); err != nil {
		s.t.Fatal(err)
	}
	s.write("src/\xff/caf\xe9", "coffee")
}

func pushNames(s *site) {
	s.latin1Tree()
	s.root.run("copy", "src", "m01:"+s.dir+"/tree", "--diff").exits(0).prints("tree/%FF/caf%E9: new")
	s.fileHas("tree/link", "coffee")
	s.root.run("copy", "src/\xff/caf\xe9", "m01:"+s.dir+"/").exits(0)
	for asked, file := range map[string]string{"/tree": "/tree/\xff/caf\xe9", "/caf\xe9": "/caf\xe9"} {
		s.root.run("fetch", "m01:"+s.dir+asked, "got").exits(0)
		s.fileHas("got/m01"+s.dir+file, "coffee")
	}
}

func TestFleetCopyAndFetchWorkWithTheLastRelease(t *testing.T) {
	t.Parallel()
	released, today := program.LastRelease(t), program.Today(t)
	for old, programs := range map[string][2]string{"agent": {today, released}, "overlord": {released, today}} {
		t.Run(old, func(t *testing.T) {
			t.Parallel()
			s := startSite(t, programs[0], 0)
			s.install(programs[1])
			s.minion("m01")
			s.await(1)
			s.latin1Tree()
			there := "m01:" + s.dir + "/there"
			for _, s.root.binary = range []string{released, today} {
				s.root.run("copy", s.write("motd", s.root.binary), there).exits(0)
				s.root.run("fetch", there, "got").exits(0)
				s.fileHas("got/m01"+s.dir+"/there", s.root.binary)
				s.root.run("fetch", "m01:"+s.dir+"/src", "got").exits(0)
			}
			s.root.run("copy", "src", "m01:"+s.dir+"/tree").exits(0)
			s.root.run("copy", s.write("motd", "new\n"), there, "--diff", "--dry-run").exits(0).prints("+new")
		})
	}
}
