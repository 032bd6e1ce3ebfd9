//go:build system

package funccmd

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"dominion/internal/testing/fleettest/oldsite"
)

// What is no certificate of the file's name teaches nothing.
func FuzzOldCert(f *testing.F) {
	if _, err := exec.LookPath("openssl"); err != nil {
		f.Skip("SKIPPED: openssl is not installed")
	}
	dir := f.TempDir()
	oldsite.New(f, dir)
	for _, c := range oldsite.Certs {
		if text, err := os.ReadFile(filepath.Join(dir, oldsite.Signed, c.CN+".cert")); err == nil {
			f.Add(text)
		}
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		o := newOldFunc()
		cert, err := parseCert(text)
		if err == nil {
			err = o.addCallerHashes("web01.example.org", "web01.example.org", cert)
		}
		if (err == nil) != (len(o.callers) > 0) {
			t.Fatalf("%v, and it is known as %v", err, o.callers)
		}
		for who := range o.callers {
			if !strings.HasPrefix(strings.NewReplacer("/", "", `\`, "").Replace(who), "web01.example.org-") {
				t.Fatalf("it is known as %q", who)
			}
		}
	})
}

// leftOut returns what is left out of a name, with the reasons.
func (o *oldFunc) leftOut(name string) string {
	var why []string
	for _, d := range o.left {
		if d.Name == name {
			why = append(why, d.Note)
		}
	}
	return strings.Join(why, "; ")
}

// Files that are not what they should be are named, and nothing outside of the tree is read.
func TestHostileOldFiles(t *testing.T) {
	if _, err := exec.LookPath("openssl"); err != nil {
		t.Skip("SKIPPED: openssl is not installed")
	}
	dir, outside := t.TempDir(), t.TempDir()
	s := oldsite.New(t, dir)
	do := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	at := func(parts ...string) string { return filepath.Join(append([]string{dir}, parts...)...) }
	good, err := os.ReadFile(at(oldsite.Signed, "db1.example.org.cert"))
	do(err)
	do(os.WriteFile(filepath.Join(outside, "out.cert"), good, 0o600))
	do(os.Symlink(filepath.Join(outside, "out.cert"), at(oldsite.Signed, "db8.cert")))
	do(os.Symlink("nowhere", at(oldsite.Signed, "db9.cert")))
	do(os.Mkdir(at(oldsite.Signed, "folder.cert"), 0o700))
	do(syscall.Mkfifo(at(oldsite.Signed, "fifo.cert"), 0o600))
	s.Write(filepath.Join(oldsite.Signed, "rubbish.cert"), "\x00\xff\x1b[2J")
	s.Write(filepath.Join(oldsite.Signed, "copy.cert"), string(good))
	s.Write(filepath.Join(oldsite.Signed, "DB1.example.org.cert"), string(good))
	s.Write(filepath.Join(oldsite.Signed, "\x1b[2J.cert"), string(good))
	s.Write(filepath.Join(oldsite.Signed, "huge.cert"), "")
	do(os.Truncate(at(oldsite.Signed, "huge.cert"), 1<<40))
	s.Write(filepath.Join(oldsite.Asked, "a b.csr"), "")
	do(os.Symlink("/etc/passwd", at(oldsite.ACLs, "link.acl")))
	do(os.Mkdir(at(oldsite.ACLs, "folder.acl"), 0o700))
	s.Write(filepath.Join(oldsite.ACLs, "many.acl"), strings.Repeat("* = test.ping\n", 10_001))
	s.Write(filepath.Join(oldsite.ACLs, "rubbish.acl"), strings.Repeat("\x00\n", 2*maxLeft))
	s.Write("var/lib/func/map", "dc1: {_x: {y: {}}}\n")

	o, err := readOldFunc(oldPlaces{root: dir})
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"db1.example.org", "db2.example.org", "dc2.example.org", "mail.example.org", "web01.example.org", "web02.example.org", "web03.example.org", "west1.example.org"}
	if d := cmp.Diff(want, o.machines); d != "" {
		t.Errorf("machines (-want +got):\n%s", d)
	}
	for name, why := range map[string]string{
		"db8": "path escapes from parent", "db9": "no such file", "folder": "it is not a regular file", "fifo": "it is not a regular file", "huge": "more than 8388608 bytes",
		"rubbish": "it does not contain a certificate", "copy": `it is the certificate of "db1.example.org"; if this machine exists, run: dominion token create --name copy`,
		"db1.example.org": "names are case-insensitive", "\x1b[2J": "enrol it under another name",
		"a b":      "its certificate request was never signed",
		"link.acl": "path escapes from parent", "folder.acl": "it is not a regular file", "many.acl": "split it",
		at("var/lib/func/map"): `"_x" is not a valid machine name`, "rubbish.acl: line 7": "bad line",
	} {
		if got := o.leftOut(name); !strings.Contains(got, why) {
			t.Errorf("%s is left out with %q; want %q", name, got, why)
		}
	}
	if last := o.left[len(o.left)-1]; len(o.left) != maxLeft+1 || last.What != "more" {
		t.Errorf("%d things are told, the last is %+v; want %d and how many more there are", len(o.left), last, maxLeft)
	}

	// So are whole parts.
	for name, spoil := range map[string]func(string) error{
		"it is not a regular file": func(f string) error { return syscall.Mkfifo(f, 0o600) },
		"path escapes from parent": func(f string) error { return os.Symlink("/etc/passwd", f) },
		"more than 8388608 bytes": func(f string) error {
			if err := os.WriteFile(f, nil, 0o600); err != nil {
				return err
			}
			return os.Truncate(f, 1<<40)
		},
	} {
		for _, file := range []string{"etc/func/groups", "etc/certmaster/certmaster.conf"} {
			do(os.RemoveAll(at(file)))
			do(spoil(at(file)))
		}
		o, err := readOldFunc(oldPlaces{root: dir})
		if err != nil {
			t.Fatal(err)
		}
		if got := o.leftOut(at("etc/func/groups")); got != name+"; specify its location with --groups" || len(o.machines) != len(want) {
			t.Errorf("%d machines; groups are left out with %q; want %q", len(o.machines), got, name)
		}
		if _, err := readOldFunc(oldPlaces{root: dir, groups: at("etc/func/groups")}); name != "path escapes from parent" && (err == nil || !strings.HasSuffix(err.Error(), name)) {
			t.Errorf("with --groups: %v; want %s", err, name)
		}
	}
	do(os.RemoveAll(at("var/lib/certmaster")))
	do(os.Symlink("/var/lib", at("var/lib/certmaster")))
	if o, err = readOldFunc(oldPlaces{root: dir}); err != nil {
		t.Fatal(err)
	}
	if got := o.leftOut(at(oldsite.Signed)); got != "path escapes from parent; specify its location with --certs" {
		t.Errorf("a directory that leads out is left out with %q", got)
	}
}

// What certmaster's configuration says counts, below the root that was given.
func TestOldConfiguration(t *testing.T) {
	if _, err := exec.LookPath("openssl"); err != nil {
		t.Skip("SKIPPED: openssl is not installed")
	}
	dir := t.TempDir()
	s := oldsite.New(t, dir)
	for from, to := range map[string]string{oldsite.Signed: "srv/signed", oldsite.Peers: "srv/second", oldsite.Asked: "srv/asked"} {
		if err := os.MkdirAll(filepath.Join(dir, "srv"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(filepath.Join(dir, from), filepath.Join(dir, to)); err != nil {
			t.Fatal(err)
		}
	}
	s.Write("etc/certmaster/certmaster.conf", "[main]\ncertroot = ../../srv/signed\ncsrroot: /srv/asked\npeering = no\n[ca:second]\ncertroot=/srv/second\n[other]\ncertroot=/srv\n")
	o, err := readOldFunc(oldPlaces{root: dir})
	if err != nil || len(o.machines) != 8 || o.leftOut("new[1,2].example.org") == "" {
		t.Errorf("machines %q, left out %v, %v", o.machines, o.left, err)
	}

	// Groups in a database come by the command that is told.
	if _, err := exec.LookPath("sqlite3"); err != nil {
		t.Skip("SKIPPED the rest: sqlite3 is not installed")
	}
	s.Write("etc/func/overlord.conf", "[main]\nbackend = sqlite\ngroup_db = /srv/the groups\n")
	db := filepath.Join(dir, "srv/the groups")
	tables := "CREATE TABLE groups (id INTEGER PRIMARY KEY, name TEXT UNIQUE); CREATE TABLE hosts (id INTEGER PRIMARY KEY, name TEXT UNIQUE, group_id INTEGER);" +
		"INSERT INTO groups VALUES (1, 'web'), (2, 'db'); INSERT INTO hosts VALUES (1, 'web01.example.org', 1), (2, 'db1.example.org', 2), (3, 'db2.example.org', 2)"
	if out, err := exec.Command("sqlite3", db, tables).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if o, err = readOldFunc(oldPlaces{root: dir}); err != nil || len(o.groups) != 0 {
		t.Fatalf("groups %v, %v", o.groups, err)
	}
	_, command, _ := strings.Cut(o.leftOut(db), "with --groups: ")
	sh := exec.Command("sh", "-c", command)
	sh.Dir = dir
	if out, err := sh.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", command, err, out)
	}
	o, err = readOldFunc(oldPlaces{root: dir, groups: filepath.Join(dir, "groups")})
	if err != nil {
		t.Fatal(err)
	}
	want := []oldGroup{{"db", []string{"db1.example.org", "db2.example.org"}}, {"web", []string{"web01.example.org"}}}
	if d := cmp.Diff(want, o.groups, cmp.AllowUnexported(oldGroup{})); d != "" {
		t.Errorf("groups (-want +got):\n%s", d)
	}
}
