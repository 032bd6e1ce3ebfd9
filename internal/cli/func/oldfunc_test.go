package funccmd

import (
	"crypto/x509"
	"encoding/asn1"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"

	"dominion/internal/fleettest/oldsite"
	"dominion/internal/func/funcd"
	"dominion/internal/pki"
	"dominion/target"
)

func TestReadINI(t *testing.T) {
	options, problems := readINI([]byte(`lost = 1
# comment
; comment
[main]
Plain = a = b
colon: c ; comment
list = a;b
  , c

	d
empty =
=nothing
word
[open
lost = 2
[]
[other] rest
x=1`))
	want := []iniOption{
		{"main", "plain", "a = b", 5}, {"main", "colon", "c", 6}, {"main", "list", "a;b\n, c\nd", 7}, {"main", "empty", "", 11}, {"other", "x", "1", 18},
	}
	if d := cmp.Diff(want, options); d != "" {
		t.Errorf("options (-want +got):\n%s", d)
	}
	var lines []int
	for _, p := range problems {
		lines = append(lines, p.Line)
	}
	if d := cmp.Diff([]int{1, 12, 13, 14, 15, 16}, lines); d != "" {
		t.Errorf("lines with problems (-want +got):\n%s", d)
	}
}

// testOld is an overlord whose machines had the hashes 111 and so on.
func testOld() *oldFunc {
	o := newOldFunc()
	o.machines = []string{"db-1", "web1.example.org", "web2.example.org"}
	o.callers = map[string]string{"db-1-333": "db-1", "web1.example.org-111": "web1.example.org", "web1.example.org-112": "web1.example.org", "web2.example.org-222": "web2.example.org"}
	return o
}

func TestOldIdentity(t *testing.T) {
	here := func(name string) string {
		hash, _ := funcd.HashOf(name)
		return hash
	}
	for _, test := range []struct{ old, now string }{
		{"web1.example.org-111", here("web1.example.org")},
		{"web1.example.org-112", here("web1.example.org")}, // as OpenSSL before 1.0 had it
		{"db-1-333", here("db-1")},
		{"*", "*"},
		{"web*", "web*"},
		{"new*-*", "new*-*"},
		{"*.example.org-*", "*.example.org-*"},
		// These mean nobody here.
		{"db-1", ""},
		{"web1.example.org-222", ""},
		{"web3.example.org-111", ""},
		{"web1.example.org", ""},
		{"web*-1234567890", ""},
		{"web*-12345678*", ""},
		{"web1.example.org-11*", ""},
		{"*2?*", ""},
		{"web?-123", ""},
		{"master-ca-key-1234567890", ""},
		{"master-ca-key-*", ""},
		{"*-ca-key*", ""},
		{"_-123", ""},
		{"operator/*", ""},
		{"*/*", ""},
		{"minion/db-1", ""},
	} {
		if now, why := testOld().identity(test.old); now != test.now || (now == "") != (why != "") {
			t.Errorf("identity(%q) = %q, %q; want %q", test.old, now, why, test.now)
		}
	}
}

// oldAllows is Func's rule, written down plainly: who is CN-HASH in lower case.
func oldAllows(acl, who, method string) bool {
	for line := range strings.Lines(acl) {
		identity, methods, ok := strings.Cut(line, "=")
		if !ok || line[0] == '#' || !funcd.Match(strings.ToLower(strings.TrimSpace(identity)), who) {
			continue
		}
		for m := range strings.FieldsFuncSeq(methods, func(r rune) bool { return r == ',' || unicode.IsSpace(r) }) {
			if funcd.Match(m, method) {
				return true
			}
		}
	}
	return false
}

// machineHere is how a machine's access lists see another one of the fleet.
func machineHere(t *testing.T, id pki.Identity) funcd.Peer {
	t.Helper()
	subject := pki.LeafSubject(id.Name)
	raw, err := asn1.Marshal(subject.ToRDNSequence())
	if err != nil {
		t.Fatal(err)
	}
	return funcd.NewPeer(pki.Verified{Identity: id, Leaf: &x509.Certificate{Subject: subject, RawSubject: raw}}, "")
}

// Whatever an old access list holds, what comes out is one in which each line was granted
// before, or is a comment; and nobody may call what he could not.
func FuzzOldACL(f *testing.F) {
	f.Add("# x\nweb1.example.org-111 = test.add\nmaster-ca-key-1 = *\n* = a\nb\r\n\xff = c\n")
	f.Add("web*-2* = *\n*/* = *\n*-[12]* = test.*, command.run\n")
	f.Add("[a-z]*2.*-???? = test.ping\n\t#db* = *\nDB-1-333=test.*")
	f.Fuzz(func(t *testing.T, text string) {
		o := testOld()
		l := o.translate("x.acl", []byte(text))
		entries, err := funcd.ParseACL(l.text)
		if len(l.text) <= funcd.MaxACL && l.lines <= 10_000 && (err != nil || len(entries) != l.lines) {
			t.Fatalf("%q became %q: %d entries, %v; want %d", text, l.text, len(entries), err, l.lines)
		}
		if !utf8.Valid(l.text) || l.lines+len(o.left)+o.more > strings.Count(text, "\n")+1 {
			t.Fatalf("%q became %q", text, l.text)
		}
		rules := funcd.NewRules(entries...)
		for caller, name := range o.callers {
			peer := machineHere(t, pki.Identity{Role: pki.Minion, Name: name})
			for _, method := range []string{"test.add", "command.run"} {
				now, before := rules.Allow(peer, method), oldAllows(text, caller, method)
				if now && !before && !slices.ContainsFunc(slices.Collect(maps.Keys(o.callers)), func(c string) bool { return o.callers[c] == name && oldAllows(text, c, method) }) {
					t.Fatalf("%q became %q: %s may call %s, and could not", text, l.text, name, method)
				}
				if before && !now && len(o.left) == 0 {
					t.Fatalf("%q became %q: %s may not call %s any more, and nothing says so", text, l.text, name, method)
				}
			}
		}
		everybody := slices.ContainsFunc(entries, func(e funcd.Entry) bool { return e.Identity == "*" })
		if operator := machineHere(t, pki.Identity{Role: pki.Operator, Name: "db-1"}); rules.Names(operator) && !everybody {
			t.Fatalf("%q became %q, which names operators", text, l.text)
		}
	})
}

// Groups hold machines that had certificates, whatever the file says.
func FuzzOldGroups(f *testing.F) {
	f.Add([]byte("[web]\nhost = web1.example.org,web*\n more\n"))
	f.Add([]byte("[Web]\nhost: db-1;[a-z]*\n[web]\nHOST=?\n[a b]\nhost=*\nx"))
	f.Fuzz(func(t *testing.T, text []byte) {
		options, _ := readINI(text)
		for _, o := range options {
			if o.Section == "" || o.Key == "" || strings.ContainsAny(o.Section, "\n]") || o.Line < 1 {
				t.Fatalf("option %+v", o)
			}
		}
		o := testOld()
		o.parseGroups("groups", text)
		for i, g := range o.groups {
			if name, err := target.GroupName(g.name); err != nil || name != g.name || i > 0 && o.groups[i-1].name >= name {
				t.Fatalf("group %q, %v", g.name, err)
			}
			for _, m := range g.members {
				if !slices.Contains(o.machines, m) {
					t.Fatalf("group %s has %q", g.name, m)
				}
			}
		}
	})
}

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
		if err := o.addCallerHashes("web01.example.org", "web01.example.org", text); (err == nil) != (len(o.callers) > 0) {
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
		"rubbish": "it holds no certificate", "copy": `it is the certificate of "db1.example.org"; if there is such a machine: dominion token create --name copy`,
		"db1.example.org": "names ignore case here", "\x1b[2J": "enrol it by another name", "a b": "nobody had signed its request",
		"link.acl": "path escapes from parent", "folder.acl": "it is not a regular file", "many.acl": "split it",
		at("var/lib/func/map"): `"_x" is not a machine name`, "rubbish.acl: line 7": "bad line",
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
		if got := o.leftOut(at("etc/func/groups")); got != name+"; give its location with --groups" || len(o.machines) != len(want) {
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
	if got := o.leftOut(at(oldsite.Signed)); got != "path escapes from parent; give its location with --certs" {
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
