package packages

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"dominion/module"
)

func TestParseSimulation(t *testing.T) {
	got := parseSimulation(`NOTE: This is only a simulation!
Inst base [1.0] (1.1 Debian:12.1/stable, Debian-Security:12/stable-security [amd64])
Inst app:i386 (2.0 localhost [i386]) [x:i386 ]
Remv old [3.0-1]
Purg older:amd64 [0:3]
Conf base (1.1 Debian:12.1/stable [amd64])
Inst broken
Inst broken (
`)
	want := []step{
		{"Inst", "base", "amd64", "1.0", "1.1", "Debian:12.1/stable, Debian-Security:12/stable-security"},
		{"Inst", "app", "i386", "", "2.0", "localhost"},
		{"Remv", "old", "", "3.0-1", "", ""},
		{"Purg", "older", "", "0:3", "", ""},
	}
	if d := cmp.Diff(want, got, cmp.AllowUnexported(step{})); d != "" {
		t.Errorf("-want +got:\n%s", d)
	}
}

func TestParseTable(t *testing.T) {
	got := parseTable(`Last metadata expiration check: 0:00:01 ago on Sat Nov 21 21:41:38 2026.
Dependencies resolved.
================================================================================
 Package                 Arch     Version           Repo       Size
================================================================================
Installing:
 kernel                  x86_64   1:6.1-2.el9       updates    1.2 M
 a-name-that-is-so-long-that-it-has-a-line-of-its-own
                         noarch   0:1.0-1           test       5.6 k
     replacing  old.noarch 0.9-1
Installing dependencies:
 dep                     noarch   2.0-1
                                                    test       5.4 k
Upgrading:
 up                      x86_64   3.0-1             test       5.4 k
Downgrading:
 down                    x86_64   0.3-1             test       5.4 k
Removing unused dependencies:
 gone                    noarch   1.0-1             @System      0  

Transaction Summary
================================================================================
Install  3 Packages
 trailing                noarch   1.0-1             x          1 k
`)
	want := []row{
		{Change: Change{"kernel", "x86_64", "", "1:6.1-2.el9", "", ""}},
		{Change: Change{"old", "noarch", "0.9-1", "", "", ""}},
		{Change: Change{"a-name-that-is-so-long-that-it-has-a-line-of-its-own", "noarch", "", "1.0-1", "", ""}},
		{Change: Change{"dep", "noarch", "", "2.0-1", "", ""}},
		{Change: Change{"up", "x86_64", "", "3.0-1", "", ""}, replaces: true},
		{Change: Change{"down", "x86_64", "", "0.3-1", "", ""}, replaces: true, older: true},
		{Change: Change{"gone", "noarch", "1.0-1", "", "", ""}},
	}
	if d := cmp.Diff(want, got, cmp.AllowUnexported(row{})); d != "" {
		t.Errorf("-want +got:\n%s", d)
	}
}

func TestParseLists(t *testing.T) {
	dpkg := parseDpkg("ii \ta\t1.0-1\tamd64\nrc \tb\t2\tall\niHR\tc\t3\tall\niU \td\t4\tall\nun \te\t\t\nhi \tf\t5\tall\nbroken\n")
	if d := cmp.Diff([]Package{{"a", "1.0-1", "amd64", "", false}, {"b", "2", "all", configFiles, false}, {"c", "3", "all", halfInstalled, false}, {"d", "4", "all", "unpacked", false}, {"f", "5", "all", "", true}}, dpkg); d != "" {
		t.Errorf("dpkg (-want +got):\n%s", d)
	}
	rpm := parseRPM("a\t1-1\tnoarch\ngpg-pubkey\tx-y\t(none)\nb\t2:1-1\tx86_64\nbroken\n")
	if d := cmp.Diff([]Package{{"a", "1-1", "noarch", "", false}, {"b", "2:1-1", "x86_64", "", false}}, rpm); d != "" {
		t.Errorf("rpm (-want +got):\n%s", d)
	}
}

func TestParseUpgrades(t *testing.T) {
	have := parseRPM("a\t1-1\tnoarch\npython3.12\t2:1-1\tx86_64\nkernel\t5.14.0-427\tx86_64\nkernel\t5.14.0-70\tx86_64\n" +
		"old\t1-1\tnoarch\nolder\t1-1\tnoarch\nstays\t1-1\tnoarch\n")
	got := parseUpgrades(`Upgrades (available for reinstall, available for upgrade)
a.x86_64          0:2-1       main
a.src             2-1         source
python3.12.x86_64
                  2:2-1       main
kernel.x86_64     5.14.0-503  baseos
Security: kernel-core-5.14.0-427.x86_64 is an installed security update
Obsoleting Packages
new.noarch        1-1         main
    a.noarch      1-1         @main
a-successor-with-a-long-name.noarch
                  3-1         extra
    old.noarch    1-1         @main
    older.noarch
                  1-1         @main
kernel.x86_64     5.14.0-1    baseos
    stays.noarch  1-1         @main
`, have)
	want := []Update{
		{"a", "x86_64", "1-1", "2-1", "main", "", ""},
		{"python3.12", "x86_64", "2:1-1", "2:2-1", "main", "", ""},
		{"kernel", "x86_64", "5.14.0-427", "5.14.0-503", "baseos", "", ""},
		{"old", "noarch", "1-1", "3-1", "extra", "", "a-successor-with-a-long-name"},
		{"older", "noarch", "1-1", "3-1", "extra", "", "a-successor-with-a-long-name"},
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("-want +got:\n%s", d)
	}
}

// The table is written after the source of dnf5 5.2 and its users' reports. TestFleetDnf5 runs a newer one.
func TestDnf5Table(t *testing.T) {
	have := parseRPM("python3.12\t3.12.7-1\tx86_64\nkernel\t6.11.2-300\tx86_64\nkernel\t6.11.3-300\tx86_64\nold.tool\t1-1\tnoarch\ndoc\t1-1\tx86_64\nstuck\t1-1\tnoarch\n")
	rows := parseTable(`Package                  Arch   Version          Repository      Size
Removing:                                                             
 kernel                  x86_64 6.11.2-300       updates      0.0   B
Upgrading:
 python3.12              x86_64 0:3.12.8-1       updates     31.8 KiB
   replacing python3.12  x86_64 0:3.12.7-1       <unknown>   31.8 KiB
 doc                     noarch 2-1              updates      1.0 KiB
  replacing doc          x86_64 1-1              fedora       1.0 KiB
Installing:
 kernel                  x86_64 6.11.4-300       updates      0.0   B
 tool                    noarch 1:2-1            updates      1.0 MiB
   replacing old.tool    noarch 1-1              fedora       1.0 MiB
Installing weak dependencies:
 extra                   noarch 1-1              fedora       1.0 KiB
Changing reason:
 stuck                   noarch 1-1              fedora       1.0 KiB
   Dependency -> User
Installing groups:
 C Development Tools and Libraries
Skipping packages with broken dependencies:
 stuck                   noarch 2-1              updates      1.0 KiB

Transaction Summary:
 Installing:         3 packages
 Upgrading:          2 packages
`)
	want := []Change{
		{"doc", "noarch", "", "2-1", "", ""},
		{"doc", "x86_64", "1-1", "", "", ""},
		{"extra", "noarch", "", "1-1", "", ""},
		{"kernel", "x86_64", "6.11.2-300", "6.11.4-300", "", ""},
		{"old.tool", "noarch", "1-1", "", "", ""},
		{"python3.12", "x86_64", "3.12.7-1", "3.12.8-1", "", ""},
		{"tool", "noarch", "", "1:2-1", "", ""},
	}
	if d := cmp.Diff(want, Changed{}.with(difference(have, apply(rows, have)), nil).Changes); d != "" {
		t.Errorf("-want +got:\n%s", d)
	}
}

// A script stands in for dnf5, and fails as its source does when another transaction runs.
func TestDnf5Lock(t *testing.T) {
	dir := t.TempDir()
	script := "#!/bin/sh\necho \"$*: Transaction failed: Failed to obtain rpm transaction lock. Another transaction is in progress.\" >&2; exit 1\n"
	if err := errors.Join(os.WriteFile(dir+"/dnf5", []byte(script), 0o755), os.Symlink("dnf5", dir+"/dnf")); err != nil {
		t.Fatal(err)
	}
	d := &dnfManager{dnf: dir + "/dnf", dialect: dialectOf(dir + "/dnf")}
	_, err := d.do(t.Context(), task{verb: "upgrade", security: true})
	if err == nil || !d.locked(err) || !strings.Contains(err.Error(), "exit 1: --assumeyes upgrade --security: ") {
		t.Errorf("do: %v; want the lock's error, and no option of dnf 4", err)
	}
}

func TestSecuritySources(t *testing.T) {
	got := parseSecuritySources(`Package files:
 100 /var/lib/dpkg/status
     release a=now
 500 http://debian.example/ buster/updates/main amd64 Packages
     release v=10,o=Debian,a=oldstable,n=buster,l=Debian-Security,c=main,b=amd64
     origin debian.example
 510 http://esm.example/ubuntu jammy-infra-security/main amd64 Packages
     release v=22.04,o=UbuntuESM,a=jammy-infra-security,n=jammy,l=UbuntuESM,c=main,b=amd64
 500 http://mirror.example/it-security/ubuntu jammy-updates/main amd64 Packages
     release v=22.04,o=Ubuntu,a=jammy-updates,n=jammy,l=Ubuntu,c=main,b=amd64
 500 file:/srv bookworm-security/main amd64 Packages
     release c=main
Pinned packages:
`)
	want := map[string]bool{
		"http://debian.example/ buster/updates/main amd64 Packages":          true,
		"http://esm.example/ubuntu jammy-infra-security/main amd64 Packages": true,
		"file:/srv bookworm-security/main amd64 Packages":                    true,
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("-want +got:\n%s", d)
	}
}

func TestDifference(t *testing.T) {
	got := Changed{}.with(difference(
		[]Package{{"same", "1", "all", "", false}, {"up", "1", "all", "", false}, {"gone", "1", "all", "", false}, {"kernel", "1", "x", "", false}, {"kernel", "2", "x", "", false}, {"both", "1", "x", "", false}, {"both", "1", "y", "", false}},
		[]Package{{"same", "1", "all", "", false}, {"up", "2", "all", "", false}, {"new", "1", "all", "", false}, {"kernel", "2", "x", "", false}, {"kernel", "3", "x", "", false}, {"both", "1", "x", "", false}},
	), nil)
	want := []Change{{"both", "y", "1", "", "", ""}, {"gone", "all", "1", "", "", ""}, {"kernel", "x", "1", "3", "", ""}, {"new", "all", "", "1", "", ""}, {"up", "all", "1", "2", "", ""}}
	if d := cmp.Diff(want, got.Changes); d != "" || !got.Changed {
		t.Errorf("-want +got:\n%s", d)
	}
}

func TestParsePolicy(t *testing.T) {
	got := parsePolicy("app:\n  Installed: 2.0\n  Version table:\n *** 2.0 500\nappxy:\nlib:i386:\n")
	if d := cmp.Diff(map[string]bool{"app": true, "appxy": true, "lib": true}, got); d != "" {
		t.Errorf("-want +got:\n%s", d)
	}
}

func TestZypperListsAChangeOfArchitectureOnce(t *testing.T) {
	const p = `<solvable type="package" name="a" edition="2-1" arch="noarch" edition-old="1-1" arch-old="x86_64"/>`
	stream, err := parseZypper("<stream><install-summary><to-upgrade>" + p + "</to-upgrade>" +
		"<to-change-arch>" + p + "</to-change-arch></install-summary></stream>")
	if rows := stream.listRows(); err != nil || len(rows) != 1 {
		t.Errorf("listRows() = %+v, %v; want one", rows, err)
	}
}

// FuzzParse: whatever a manager writes, nothing breaks, and no package has an
// empty name.
func FuzzParse(f *testing.F) {
	f.Add("Inst base [1.0] (1.1 x [amd64])\nRemv a [1]\n")
	f.Add("Installing:\n a b c d e\n    f\n     replacing x.y 1\n")
	f.Add("ii \ta\tb\tc\n")
	f.Add("Conflicts : [1]\n    a.noarch < 2-1\n")
	f.Add(`<stream><install-summary><to-remove><solvable type="package" name="a"/></to-remove></install-summary></stream>`)
	f.Add("S.5.. c /a\nmissing /b\n")
	f.Fuzz(func(t *testing.T, out string) {
		for _, b := range parseVerify(out, "x") {
			if len(b.Problems) == 0 || b.File == "" {
				t.Errorf("%+v", b)
			}
		}
		for _, s := range parseSimulation(out) {
			if s.verb == "" {
				t.Errorf("%+v", s)
			}
		}
		for _, r := range parseTable(out) {
			if r.Name == "" {
				t.Errorf("%+v", r)
			}
		}
		for _, p := range slices.Concat(parseDpkg(out), parseRPM(out), parseSourceRPMs(out)) {
			if p.Name == "" {
				t.Errorf("%+v", p)
			}
		}
		parseUpgrades(out, nil)
		parseProvisions(out, []string{"c"})
		parseFixes(out)
		parseEnabledRepos(out)
		stream, _ := parseZypper(out)
		for _, r := range stream.listRows() {
			if r.Name == "" {
				t.Errorf("%+v", r)
			}
		}
		parsePolicy(out)
		parseUpgradable(out)
		parseOwnSources(out, out)
		parseVersionTables(out)
	})
}

// apt-get takes a hyphen at the end of a word for "remove it".
func TestInstallOnlyInstalls(t *testing.T) {
	table, err := module.NewTable([]module.Module{Module})
	if err != nil {
		t.Fatal(err)
	}
	install, _ := table.Lookup("package.install")
	for name, ok := range map[string]bool{
		"tzdata": true, "g++": true, "tzdata=2025b-0+deb12u2": true, "kernel=6.1~rc1^git": true, "x=1": true, "x=1:2": true,
		"libc6:amd64": true, "libc6:hurd-i386=1:2": true, "libc6:amd64-": false, "libc6:": false,
		"tzdata-": false, "tzdata=2025b-0+deb12u2-": false, "tzdata=-": false, "x=1--": false, "x=1:": false,
	} {
		if err := install.Validate([]byte(`{"names":["` + name + `"]}`)); (err == nil) != ok {
			t.Errorf("install %s: %v; want it taken: %v", name, err, ok)
		}
	}
}

func TestParseVerify(t *testing.T) {
	got := parseVerify("S.5....T.  c /etc/a b.conf\n??5??????   /usr/bin/x\nmissing   d /usr/share/doc/x (Permission denied)\nUnsatisfied dependencies for x-1:\n.........    /fine\n\n..5\n", "x")
	want := []Broken{
		{"x", "/etc/a b.conf", []string{"size", "content", "time"}, true},
		{"x", "/usr/bin/x", []string{"content"}, false},
		{"x", "/usr/share/doc/x", []string{"missing"}, false},
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("-want +got:\n%s", d)
	}
}

func TestSourceRPMGetsTheEpochOfItsPackage(t *testing.T) {
	got := parseSourceRPMs("util-linux-2.37-1.el9.src.rpm\t\tx86_64\n(none)\t\t(none)\nopenssl-3.0-2.src.rpm\t1:\ti686\n")
	want := map[string]string{"util-linux": "2.37-1.el9", "openssl": "1:3.0-2"}
	if d := cmp.Diff(want, inventory(got).collectVersions()); d != "" {
		t.Error(d)
	}
}
