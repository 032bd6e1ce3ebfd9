//go:build system

package modules_test

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func write(t *testing.T, file, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// offer puts a package into the repository pool. Its one file is below /opt.
func offer(t *testing.T, pool, name, version string) {
	t.Helper()
	dir := t.TempDir()
	control := fmt.Sprintf("Package: %s\nVersion: %s\nArchitecture: all\nMaintainer: x <x@example.org>\nDescription: a test\n", name, version)
	write(t, dir+"/DEBIAN/control", control)
	write(t, dir+"/opt/"+name+"/version", version)
	file := fmt.Sprintf("%s/%s_%x.deb", pool, name, version)
	if out, err := exec.Command("dpkg-deb", "--root-owner-group", "--build", dir, file).CombinedOutput(); err != nil {
		t.Fatalf("dpkg-deb: %v\n%s", err, out)
	}
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	index, _ := os.ReadFile(pool + "/Packages")
	write(t, pool+"/Packages", string(index)+fmt.Sprintf("%sFilename: ./%s\nSize: %d\nSHA256: %x\n\n", control, filepath.Base(file), len(b), sha256.Sum256(b)))
}

// aptMachine gives the test's thread one whose only packages are those of pool.
func aptMachine(t *testing.T) (pool string) {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skipf("SKIPPED %s: it needs root, to install packages", t.Name())
	}
	for _, tool := range []string{"apt-get", "dpkg-deb"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("SKIPPED %s: %v", t.Name(), err)
		}
	}
	dir := t.TempDir()
	root, pool := dir+"/root", dir+"/pool"
	for _, d := range []string{"var/lib/dpkg/updates", "var/lib/dpkg/info", "var/lib/dpkg/triggers", "var/lib/apt/lists/partial", "var/cache/apt/archives/partial", "var/log/apt", "opt", "etc/apt/apt.conf.d", "etc/apt/preferences.d"} {
		if err := os.MkdirAll(filepath.Join(root, d), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	write(t, root+"/var/lib/dpkg/status", "Package: seed\nStatus: install ok installed\nVersion: 0.1\nArchitecture: all\nMaintainer: x <x@example.org>\nDescription: a test\n\n")
	write(t, root+"/var/lib/dpkg/info/seed.list", "/.\n")
	write(t, root+"/etc/apt/sources.list", "deb [trusted=yes] file:"+pool+" ./\n")
	write(t, pool+"/Packages", "")
	write(t, root+"/etc/apt/apt.conf", `APT::Sandbox::User "root";`)
	isolate(t, root, "/etc/apt", "/var/lib/dpkg", "/var/lib/apt", "/var/cache/apt", "/var/log", "/opt")
	return pool
}

func TestFleetPackages(t *testing.T) {
	pool := aptMachine(t)
	offer(t, pool, "base", "1:1.0-2")
	offer(t, pool, "app", "2.0")
	m := newMachine(t)
	m.fails(t, "failed: func.minion.codes.FuncException: install requires at least one pkg", "yumcmd.install", "")
	m.gives(t, `"command: install base nosuch app\nNo install matched for nosuch\napp-2.0.all\n1:base-1.0-2.all\n"`, "yumcmd.install", "base nosuch app")
	m.gives(t, `["app 0 2.0  all", "base 1 1.0 2 all", "seed 0 0.1  all"]`, "rpms.inventory")
	m.gives(t, `[["base", 1, "1.0", "2", "all"]]`, "rpms.glob", "b*", false)
	m.gives(t, `{"func.minion.modules.rpms.inventory": ["base 1 1.0 2 all"]}`, "rpms.grep", "BASE")
	m.gives(t, `[]`, "yumcmd.check_update")
	m.gives(t, `"command: update\n"`, "yumcmd.update")

	offer(t, pool, "base", "1:1.1-1")
	m.gives(t, `["1:base-1.1-1.all"]`, "yumcmd.check_update", []string{"*"})
	m.gives(t, `[]`, "yumcmd.check_update", "app x*")
	status, err := os.ReadFile("/var/lib/dpkg/status")
	if err != nil {
		t.Fatal(err)
	}
	write(t, "/var/lib/dpkg/status", strings.NewReplacer(
		"base\nStatus: install", "base\nStatus: hold", "app\nStatus: install ok installed", "app\nStatus: install ok half-configured",
	).Replace(string(status)))
	m.gives(t, `{"installed": ["1:base-1.0-2.all", "seed-0.1.all"], "updates": ["1:base-1.1-1.all"]}`, "yumcmd.get_package_lists")
	m.gives(t, `[]`, "rpms.glob", "app")
	write(t, "/var/lib/dpkg/status", string(status))
	m.gives(t, `{"updates": ["1:base-1.1-1.all"]}`, "yumcmd.get_package_lists", "updates")
	m.gives(t, `"command: update b* x*\nNo update matched for x*\n1:base-1.1-1.all\n"`, "yumcmd.update", "b* x*")

	m.gives(t, `[]`, "rpms.verify")
	write(t, "/opt/app/version", "other")
	m.gives(t, `["app /opt/app/version content"]`, "rpms.verify")
	m.gives(t, `[["app", "/opt/app/version", "content"]]`, "rpms.verify", "a*", "False")

	m.fails(t, `failed: func.minion.codes.FuncException: invalid command "explode app": it must begin with install, update or remove`, "yumcmd.multiple", []string{"remove app", "explode app"})
	m.gives(t, `"command: remove app\napp-2.0.all\ncommand: install app\napp-2.0.all\n"`, "yumcmd.multiple", []string{"remove app", "install app"})
	m.gives(t, `"command: remove ap* base\napp-2.0.all\n1:base-1.1-1.all\n"`, "yumcmd.remove", []string{"ap*", "base"})
}
