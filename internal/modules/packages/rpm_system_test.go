//go:build system

package packages

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestFleetAmazonLinuxSaysThatItIsFrozen(t *testing.T) {
	t.Parallel()
	r := dnfRepo(t)
	r.add(t, pkg{"glibc", "1", ""})
	r.add(t, pkg{"ssl", "1", ""})
	do(t, "cp", "-a", r.dir+"/repo", r.dir+"/9")
	r.addWith(t, pkg{"ssl", "2", ""}, extras{security: true})
	must(t, os.Symlink("repo", r.dir+"/latest"))
	config, err := os.ReadFile(r.dir + "/dnf.conf")
	must(t, err)
	write(t, r.dir+"/dnf.conf", strings.Replace(string(config), "/repo\n", "/$releasever\n", 1))

	// Other systems ignore the argument, so one order fits a mixed fleet.
	r.says(t, "install", args{"names": []string{"ssl"}, "releasever": "latest"}, `"to":"1-1"}]`+succeeds)

	write(t, r.root+"/etc/os-release", "NAME=\"Amazon Linux\"\nID=\"amzn\"\n")
	r.says(t, "pending", args{}, `"updates":[]`, "releasever=latest")
	r.says(t, "upgrade", args{}, `"changed":false`, "failed: ", "releasever=latest")
	r.says(t, "upgrade", args{"security": true, "releasever": "latest"}, `"from":"1-1","to":"2-1"}]`+succeeds)
	r.says(t, "upgrade", args{"releasever": "../x"}, "invalid: ")

	for release, want := range map[string]string{"2023.6.20241031": "yes", "latest": ""} {
		write(t, r.root+"/etc/dnf/vars/releasever", release+"\n")
		if got, err := r.readLists(t.Context()); err != nil || got["frozen"] != want || !isRecent(got["date"]) {
			t.Errorf("with %s, readLists() = %v, %v", release, got, err)
		}
	}
}

func TestFleetZypperTellsWhatItLeavesOut(t *testing.T) {
	t.Parallel()
	r := zypperRepo(t)
	for _, name := range []string{"glibc", "broken", "locked", "ssl", "old"} {
		r.add(t, pkg{name, "1", ""})
	}
	if _, err := r.readUpdates(t.Context(), false); err == nil || len(r.globLists(zypperLists...)) > 0 {
		t.Errorf("without lists, readUpdates() gives %v; want an error, and nothing fetched", err)
	}
	r.says(t, "install", names("broken", "locked", "ssl", "old"), succeeds)
	r.says(t, "pending", args{"security": true}, "security state is unknown")

	r.add(t, pkg{"broken", "2", "missing"})
	r.addWith(t, pkg{"new", "2", ""}, extras{control: "Obsoletes: old < 2\nProvides: old\n"})
	r.addWith(t, pkg{"locked", "2", ""}, extras{security: true})
	r.addWith(t, pkg{"ssl", "2", ""}, extras{security: true})
	r.add(t, pkg{"ssl", "3", "missing"}) // It must not keep the fix out.
	write(t, r.root+"/etc/zypp/locks", "type: package\nmatch_type: glob\nsolvable_name: lock*\n")
	r.says(t, "pending", args{"refresh": true}, `"to":"2-1","replaced_by":"new"},{"name":"ssl"`,
		`"reason":"dependencies"},{"name":"locked"`, `"reason":"hold"}]`+succeeds)

	unlock := r.lock(t) // The inventory needs no lock, and so takes none.
	got, err := r.readUpdates(t.Context(), false)
	if unlock(); err != nil || fmt.Sprint(got) != "map[broken:2-1 locked:2-1 old:2-1 ssl:2-1]" {
		t.Errorf("readUpdates() = %v, %v", got, err)
	}

	r.says(t, "upgrade", args{"security": true}, `"changes":[{"name":"ssl"`, `"kept_back":["locked"]`+succeeds)
	r.says(t, "upgrade", names("broken", "locked"), `"changed":false,"kept_back":["broken","locked"]`, "failed: ")
	r.says(t, "install", names("broken=2"), "failed: ", "nothing provides")
	r.says(t, "remove", names("locked"), "failed: ", "remove lock")
	const want = `"changes":[{"name":"new","arch":"noarch","to":"2-1"},{"name":"old","arch":"noarch","from":"1-1"}],` +
		`"kept_back":["broken","locked","ssl"]` + succeeds
	r.says(t, "upgrade", names("old").and("dry_run"), `"changes":[{"name":"new"`,
		`"from":"1-1"}],"warning":"this removes: old"`+succeeds)
	r.says(t, "upgrade", args{"dry_run": true}, want)
	r.says(t, "upgrade", args{}, want)

	write(t, r.root+"/etc/zypp/repos.d/test.repo", "[test]\nenabled = 0\nbaseurl=file://"+r.dir+"/repo\n")
	r.says(t, "pending", args{}, "failed: ", "no enabled repository")
}

func TestFleetZypperInstallsNothingFromASkippedRepository(t *testing.T) {
	t.Parallel()
	r, other := zypperRepo(t), t.TempDir()
	addToOther := addRPMs(other)
	write(t, r.root+"/etc/zypp/repos.d/other.repo", "[a/b]\nautorefresh=1\ngpgcheck=0\nbaseurl=file://"+other+"/repo\n")
	r.add(t, pkg{"one", "1", ""})
	addToOther(t, pkg{"two", "1", ""}, extras{})
	r.says(t, "install", names("one", "two"), succeeds)
	r.add(t, pkg{"one", "2", ""})
	addToOther(t, pkg{"two", "2", ""}, extras{})
	r.says(t, "pending", args{"refresh": true}, succeeds)
	if got, err := r.readUpdates(t.Context(), false); err != nil || len(got) != 2 {
		t.Errorf("readUpdates() = %v, %v", got, err)
	}

	must(t, os.RemoveAll(other+"/repo"))
	r.says(t, "upgrade", args{"skip_unavailable": true}, `"changes":[{"name":"one","arch":"noarch","from":"1-1","to":"2-1"}]`, succeeds)
}

func TestFleetRPMAloneListsPackages(t *testing.T) {
	t.Parallel()
	r := zypperRepo(t)
	r.add(t, pkg{"one", "1", ""})
	alone := r
	alone.only = "rpm"
	alone.says(t, "list", args{}, noManager) // rpm does not manage this machine.
	r.says(t, "install", names("one"), succeeds)

	alone.says(t, "list", args{}, `{"manager":"rpm","packages":[{"name":"one"`)
	alone.says(t, "remove", names("one"), noManager)
	if got, err := alone.readVersions(t.Context()); err != nil || fmt.Sprint(got) != "map[one:1-1]" {
		t.Errorf("readVersions() = %v, %v", got, err)
	}
}
