//go:build system

package packages

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"dominion/module"
)

// pkg is a package of the test's repository.
type pkg struct{ name, version, needs string }

// extras are the rarer parts of a package.
type extras struct {
	script   string // runs after its files are in place
	control  string // more lines of the control file or the spec
	security bool   // it comes from the security suite, or has an advisory
	kernel   bool   // with rpm, its versions are installed side by side
}

var offered = []pkg{
	{"base", "1.0", ""},
	{"app", "2.0", "base"},
	{"appxy", "1.0", ""},
	{"g++x", "1.0", ""},
	{"a-package-with-quite-a-long-name-that-does-not-fit-in-any-column", "1.0", "base"},
}

var newerBase = pkg{"base", "1.1", ""}

// repo is a repository, and an empty machine that installs from it.
type repo struct {
	machine
	addWith func(t *testing.T, p pkg, x extras) // to the repository
	dir     string                              // has the repository and the configuration
	lock    func(t *testing.T) (unlock func())
	rel     string // what the manager adds to a version
}

func (r repo) add(t *testing.T, p pkg) { r.addWith(t, p, extras{}) }

// arch returns the architecture of the test's packages.
func (r repo) arch() string {
	if r.only == "apt" {
		return "all"
	}
	return "noarch"
}

// isRecent reports whether a day is today, or yesterday for a test that has run through midnight.
func isRecent(day string) bool {
	date, err := time.Parse(time.DateOnly, day)
	return err == nil && time.Since(date) < 48*time.Hour
}

// wantNoUpdates checks that pending finds nothing, warns of nothing, and says how old the lists are.
func (r repo) wantNoUpdates(t *testing.T, in PendingIn) {
	t.Helper()
	got, err := r.pending(t.Context(), nil, in)
	if err != nil || got.Manager != r.only || len(got.Updates)+len(got.Held)+len(got.Warning) > 0 || !isRecent(got.ListsDate) {
		t.Errorf("pending(%+v) = %+v, %v; want no updates, from recent lists", in, got, err)
	}
}

func needs(t *testing.T, tools ...string) {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skipf("SKIPPED %s: it needs root, to install packages into a directory", t.Name())
	}
	for _, tool := range tools {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("SKIPPED %s: %v", t.Name(), err)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(t *testing.T, file, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

func do(t *testing.T, argv ...string) string {
	t.Helper()
	out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("%q: %v\n%s", argv, err, out)
	}
	return string(out)
}

// aptRepo is one of files, without signatures.
func aptRepo(t *testing.T) repo {
	needs(t, "apt-get", "dpkg-deb")
	dir := t.TempDir()
	root, pool := dir+"/root", dir+"/repo"
	for _, d := range []string{"var/lib/dpkg/updates", "var/lib/dpkg/info", "var/lib/dpkg/triggers", "var/lib/apt/lists/partial", "var/cache/apt/archives/partial", "etc/apt/apt.conf.d", "etc/apt/preferences.d", "etc/apt/trusted.gpg.d", "etc/apt/sources.list.d", "var/log/apt"} {
		if err := os.MkdirAll(filepath.Join(root, d), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	write(t, root+"/var/lib/dpkg/status", "")
	write(t, root+"/etc/apt/sources.list", "deb [trusted=yes] file:"+pool+" ./\n")
	write(t, dir+"/apt.conf", fmt.Sprintf(`Dir "%[1]s"; Dir::State::status "%[1]s/var/lib/dpkg/status"; Dir::Bin::dpkg "/usr/bin/dpkg"; Dir::Bin::methods "/usr/lib/apt/methods";
Dir::Etc::parts "%[1]s/etc/apt/apt.conf.d"; Dir::Etc::main "apt.conf"; Dir::Log "%[1]s/var/log/apt"; APT::Sandbox::User "root";`, root))
	return repo{
		dir:     dir,
		machine: machine{root: root, only: "apt", env: []string{"APT_CONFIG=" + dir + "/apt.conf", "DPKG_ROOT=" + root, "DPKG_FORCE=script-chrootless,unsafe-io,downgrade"}},
		addWith: func(t *testing.T, p pkg, x extras) {
			d, pool := t.TempDir(), pool
			if x.security {
				pool = dir + "/fixes"
				write(t, root+"/etc/apt/sources.list.d/fixes.list", "deb [trusted=yes] file:"+pool+" ./\n")
			}
			control := fmt.Sprintf("Package: %s\nVersion: %s\nArchitecture: all\nMaintainer: x <x@example.org>\nDescription: a test\n", p.name, p.version)
			if p.needs != "" {
				control += "Depends: " + p.needs + "\n"
			}
			control += x.control
			write(t, d+"/DEBIAN/control", control)
			if x.script != "" {
				must(t, os.WriteFile(d+"/DEBIAN/postinst", []byte("#!/bin/sh\n"+x.script+"\n"), 0o755))
			}
			write(t, d+"/usr/share/"+p.name+"/version", p.version)
			file := fmt.Sprintf("%s/%s_%s_all.deb", pool, p.name, p.version)
			if err := os.MkdirAll(pool, 0o755); err != nil {
				t.Fatal(err)
			}
			do(t, "dpkg-deb", "--root-owner-group", "--build", d, file)
			b, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			index, _ := os.ReadFile(pool + "/Packages")
			write(t, pool+"/Packages", string(index)+fmt.Sprintf("%sFilename: ./%s\nSize: %d\nSHA256: %x\n\n", control, filepath.Base(file), len(b), sha256.Sum256(b)))
			if index, _ := os.ReadFile(pool + "/Packages"); x.security {
				write(t, pool+"/Release", fmt.Sprintf("Label: Debian-Security\nDate: Thu, 01 Jan 2026 00:00:00 UTC\nSHA256:\n %x %d Packages\n", sha256.Sum256(index), len(index)))
			}
		},
		lock: func(t *testing.T) func() { return lockFile(t, root+"/var/lib/dpkg/lock-frontend") },
	}
}

// lockFile takes the lock that a package manager has created.
func lockFile(t *testing.T, file string) (unlock func()) {
	t.Helper()
	f, err := os.OpenFile(file, os.O_RDWR, 0)
	must(t, err)
	must(t, unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}))
	return func() { f.Close() }
}

// addRPMs returns repo.addWith for the folder repo in dir. It uses createrepo_c.
func addRPMs(dir string) func(*testing.T, pkg, extras) {
	pool, advisories := dir+"/repo", ""
	return func(t *testing.T, p pkg, x extras) {
		spec := t.TempDir() + "/x.spec"
		text := fmt.Sprintf("Name: %s\nVersion: %s\nRelease: 1\nSummary: a test\nLicense: x\nBuildArch: noarch\n", p.name, p.version)
		if p.needs != "" {
			text += "Requires: " + p.needs + "\n"
		}
		text += x.control
		folder := p.name
		if x.kernel {
			text += "Provides: multiversion(kernel), installonlypkg(kernel)\n"
			folder += p.version
		}
		write(t, spec, text+fmt.Sprintf("%%description\na test\n%%install\nmkdir -p %%{buildroot}/usr/share/%[1]s\nprintf %[2]s > %%{buildroot}/usr/share/%[1]s/version\n%%files\n/usr/share/%[1]s/version\n", folder, p.version)+"%post -p <lua>\n"+x.script+"\n")
		do(t, "rpmbuild", "-bb", "--quiet", "--define", "_topdir "+dir+"/build", "--define", "_rpmdir "+pool, spec)
		do(t, "createrepo_c", "-q", pool)
		if x.security {
			advisories += fmt.Sprintf(`<update type="security" version="1"><id>FIX-%[1]s</id><pkglist><collection><package name="%[1]s" version="%[2]s" release="1" epoch="0" arch="noarch"/></collection></pkglist></update>`, p.name, p.version)
		}
		if advisories != "" {
			write(t, dir+"/updateinfo.xml", "<updates>"+advisories+"</updates>")
			do(t, "modifyrepo_c", dir+"/updateinfo.xml", pool+"/repodata")
		}
	}
}

// holdPIDFile writes the id of a running process into a file, which is how dnf 4 and zypper take their locks.
func holdPIDFile(t *testing.T, file string) (unlock func()) {
	other := exec.Command("sleep", "100")
	must(t, other.Start())
	write(t, file, fmt.Sprint(other.Process.Pid))
	return func() {
		_ = other.Process.Signal(syscall.SIGKILL)
		_ = other.Wait()
		_ = os.Remove(file)
	}
}

func zypperRepo(t *testing.T) repo {
	needs(t, "zypper", "rpm", "rpmbuild", "createrepo_c")
	dir := t.TempDir()
	root := []string{"--root", dir + "/root"}
	write(t, dir+"/root/etc/zypp/repos.d/test.repo", "[test]\nautorefresh=1\ngpgcheck=0\nbaseurl=file://"+dir+"/repo\n")
	write(t, dir+"/root/etc/zypp/multiversion.d/kernel", "provides:multiversion(kernel)\n")
	env := []string{"ZYPP_LOGFILE=" + dir + "/log"}
	return repo{
		rel: "-1", dir: dir, addWith: addRPMs(dir),
		machine: machine{root: dir + "/root", only: "zypper", zypper: root, rpm: root, env: env},
		lock:    func(t *testing.T) func() { return holdPIDFile(t, dir+"/root/run/zypp.pid") },
	}
}

func dnfRepo(t *testing.T) repo {
	needs(t, "dnf", "rpm", "rpmbuild", "createrepo_c")
	dir := t.TempDir()
	write(t, dir+"/dnf.conf", fmt.Sprintf("[main]\nreposdir=%[1]s/none\nlogdir=%[1]s/log\nplugins=0\ngpgcheck=0\nbest=0\nmodule_platform_id=platform:el9\n[test]\nname=test\nbaseurl=file://%[1]s/repo\nmetadata_expire=1\nskip_if_unavailable=1\n", dir))
	return repo{
		rel:     "-1",
		dir:     dir,
		machine: machine{root: dir + "/root", only: "dnf", dnf: []string{"--config", dir + "/dnf.conf", "--installroot", dir + "/root", "--releasever", "9"}, rpm: []string{"--root", dir + "/root"}},
		addWith: addRPMs(dir),
		lock: func(t *testing.T) func() {
			if _, err := exec.LookPath("dnf5"); err == nil {
				return lockFile(t, dir+"/root"+dnf5Lock)
			}
			return holdPIDFile(t, dir+"/root/var/lib/dnf/rpmdb_lock.pid")
		},
	}
}

func methods(t *testing.T, m machine) func(name string, in any) (string, error) {
	t.Helper()
	table := map[string]module.Method{}
	for _, x := range []module.Method{
		module.Func("list", "x", module.Read, m.list, module.MethodOptions{}),
		module.Func("installed", "x", module.Read, m.installed, module.MethodOptions{}),
		module.Func("pending", "x", module.Read, m.pending, module.MethodOptions{}),
		module.Func("verify", "x", module.Read, m.verify, module.MethodOptions{}),
		module.Func("install", "x", module.Change, m.install, module.MethodOptions{}),
		module.Func("upgrade", "x", module.Change, m.upgrade, module.MethodOptions{}),
		module.Func("hold", "x", module.Change, m.hold, module.MethodOptions{}),
		module.Func("unhold", "x", module.Change, m.unhold, module.MethodOptions{}),
		module.Func("remove", "x", module.Destroy, m.remove, module.MethodOptions{}),
	} {
		table[x.Name()] = x
	}
	return func(name string, in any) (string, error) {
		t.Helper()
		b, _ := json.Marshal(in)
		out, err := table[name].Run(t.Context(), nil, b)
		return string(out), err
	}
}

type args map[string]any

var repoMakers = map[string]func(*testing.T) repo{"apt": aptRepo, "dnf": dnfRepo, "zypper": zypperRepo}

// eachManager runs a test with apt, dnf and zypper, side by side.
func eachManager(t *testing.T, test func(t *testing.T, name string, r repo)) {
	t.Parallel()
	for name, newRepo := range repoMakers {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, name, newRepo(t))
		})
	}
}

func TestFleetPackages(t *testing.T) {
	eachManager(t, func(t *testing.T, name string, r repo) {
		for _, p := range offered {
			r.add(t, p)
		}
		everything(t, name, r)
	})
}

func everything(t *testing.T, name string, r repo) {
	arch := r.arch()
	long := offered[4].name
	call := methods(t, r.machine)
	change := func(name, from, to string) string {
		s := fmt.Sprintf(`{"name":"%s","arch":"%s"`, name, arch)
		if from != "" {
			s += fmt.Sprintf(`,"from":"%s%s"`, from, r.rel)
		}
		if to != "" {
			s += fmt.Sprintf(`,"to":"%s%s"`, to, r.rel)
		}
		return s + "}"
	}
	changed := func(changes ...string) string {
		return fmt.Sprintf(`{"manager":"%s","changed":true,"changes":[%s]}`, name, strings.Join(changes, ","))
	}
	same := fmt.Sprintf(`{"manager":"%s","changed":false}`, name)
	check := func(what, method string, a args, want, wantErr string) {
		t.Helper()
		got, err := call(method, a)
		if name == "apt" && a["dry_run"] == true && method == "remove" { // apt does not tell the architecture of what it removes
			want = strings.ReplaceAll(want, `"arch":"all",`, "")
		}
		if got != want || wantErr == "" && err != nil || wantErr != "" && (err == nil || !strings.Contains(err.Error(), wantErr)) {
			t.Errorf("%s: %s, %v\nwant %s, %q", what, got, err, want, wantErr)
		}
	}
	check("nothing there", "list", args{}, fmt.Sprintf(`{"manager":"%s","packages":[]}`, name), "")
	check("dry", "install", args{"names": []string{"app", long}, "refresh": true, "dry_run": true}, changed(change(long, "", "1.0"), change("app", "", "2.0"), change("base", "", "1.0")), "")
	check("still nothing", "installed", args{"names": []string{"app"}}, `{"packages":[{"name":"app","installed":false}],"all":false}`, "")
	check("install", "install", args{"names": []string{"app:" + arch + "=2.0" + r.rel, long, "g++x:" + arch}}, changed(change(long, "", "1.0"), change("app", "", "2.0"), change("base", "", "1.0"), change("g++x", "", "1.0")), "")
	check("again", "install", args{"names": []string{"app", "app:" + arch, "app=2.0" + r.rel}}, same, "")
	check("unknown", "install", args{"names": []string{"nosuch"}}, same, "nosuch")
	check("no expression", "install", args{"names": []string{"app.y"}}, same, "app.y")
	check("no option", "install", args{"names": []string{"--help"}}, "", "invalid: ")
	check("no removal", "install", args{"names": []string{"app-"}}, "", "invalid: ")
	check("installed", "installed", args{"names": []string{"base", "appxy"}}, fmt.Sprintf(`{"packages":[{"name":"base","installed":true,"version":"1.0%s"},{"name":"appxy","installed":false}],"all":false}`, r.rel), "")
	check("list", "list", args{"pattern": "b*"}, fmt.Sprintf(`{"manager":"%s","packages":[{"name":"base","version":"1.0%s","arch":"%s"}]}`, name, r.rel, arch), "")
	check("all is well", "verify", args{}, fmt.Sprintf(`{"manager":"%s","packages":4,"files":[]}`, name), "")
	write(t, r.root+"/usr/share/base/version", "9.9")
	if got, err := call("verify", args{"pattern": "ba*"}); err != nil || !strings.Contains(got, `"packages":1,"files":[{"package":"base","file":"/usr/share/base/version","problems":["content"`) {
		t.Errorf("changed: %s, %v", got, err)
	}
	must(t, os.Remove(r.root+"/usr/share/base/version"))
	check("missing", "verify", args{}, fmt.Sprintf(`{"manager":"%s","packages":4,"files":[{"package":"base","file":"/usr/share/base/version","problems":["missing"],"config":false}]}`, name), "")
	r.wantNoUpdates(t, PendingIn{})
	check("nothing to upgrade", "upgrade", args{}, same, "")
	r.add(t, newerBase)
	<-time.After(1100 * time.Millisecond) // dnf's lists expire after a second
	got, err := call("pending", args{"refresh": true})
	if want := fmt.Sprintf(`{"name":"base","arch":"%s","from":"1.0%s","to":"1.1%s","origin":"`, arch, r.rel, r.rel); err != nil || !strings.Contains(got, want) {
		t.Errorf("pending: %s, %v; want %s", got, err, want)
	}
	check("dry upgrade of another", "upgrade", args{"names": []string{"app", "appxy"}, "dry_run": true},
		strings.TrimSuffix(same, "}")+`,"warning":"not installed: appxy"}`, "")
	check("dry upgrade", "upgrade", args{"names": []string{"base:" + arch}, "dry_run": true}, changed(change("base", "1.0", "1.1")), "")
	check("dry upgrade of all", "upgrade", args{"dry_run": true}, changed(change("base", "1.0", "1.1")), "")
	check("upgrade", "upgrade", args{}, changed(change("base", "1.0", "1.1")), "")
	check("older", "install", args{"names": []string{"base=1.0" + r.rel}}, same, "downgrade")
	check("dry older", "install", args{"names": []string{"base=1.0" + r.rel}, "dry_run": true, "downgrade": true}, changed(change("base", "1.1", "1.0")), "")
	check("older if allowed", "install", args{"names": []string{"base=1.0" + r.rel}, "downgrade": true}, changed(change("base", "1.1", "1.0")), "")
	check("dry remove", "remove", args{"names": []string{"base:" + arch, "nosuch", "g++x:s390x"}, "dry_run": true}, changed(change(long, "1.0", ""), change("app", "2.0", ""), change("base", "1.0", "")), "")
	locks(t, call, r, changed(change(long, "1.0", ""), change("app", "2.0", ""), change("base", "1.0", "")), same)
	check("remove again", "remove", args{"names": []string{"base"}, "purge": true}, same, "")
}

// locks: a lock of somebody else's is waited for, and not for ever.
func locks(t *testing.T, call func(string, any) (string, error), r repo, changed, same string) {
	t.Helper()
	unlock := r.lock(t)
	got, err := call("remove", args{"names": []string{"base"}, "lock_wait": "600ms"})
	if got != same || err == nil || !strings.Contains(err.Error(), "another program has held the package manager's "+
		"lock for 600ms") {
		t.Errorf("locked: %s, %v", got, err)
	}
	timer := time.AfterFunc(time.Second, unlock)
	defer timer.Stop()
	if got, err = call("remove", args{"names": []string{"base"}, "lock_wait": "30s", "purge": true}); err != nil || got != changed {
		t.Errorf("unlocked meanwhile: %s, %v; want %s", got, err, changed)
	}
}
