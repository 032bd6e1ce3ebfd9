//go:build system

package packages

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"dominion/internal/testing/fleettest/box"
	"dominion/internal/testing/fleettest/night"
)

// build returns the file of a package that is in no repository.
func (r repo) build(t *testing.T, p pkg, x extras) string {
	other := repoMakers[r.only](t)
	other.addWith(t, p, x)
	debs, _ := filepath.Glob(other.dir + "/repo/*.deb")
	rpms, _ := filepath.Glob(other.dir + "/repo/*/*.rpm")
	return append(debs, rpms...)[0]
}

func TestFleetFilesAndHolds(t *testing.T) {
	eachManager(t, func(t *testing.T, name string, r repo) {
		r.add(t, pkg{"base", "1", ""})
		r.add(t, pkg{"old", "1", ""})
		one, two := r.build(t, pkg{"app", "1", "base"}, extras{}), r.build(t, pkg{"app", "2", "base"}, extras{})
		r.says(t, "install", names("old").and("refresh"), succeeds)
		checkFileInstalls(t, r, one, two)
		checkFileRefusals(t, r, two)

		if _, err := exec.LookPath("dnf5"); name == "dnf" && err != nil {
			r.says(t, "hold", names("app"), "failed: dnf needs its plugin versionlock")
			if !box.Inside() {
				checkHoldsWithPlugin(t)
				return
			}
			write(t, r.dir+"/locks", "")
			write(t, r.dir+"/plugins/versionlock.conf", "[main]\nenabled=1\nlocklist="+r.dir+"/locks\n")
			r.dnf = append(r.dnf, "--setopt=plugins=1", "--setopt=pluginconfpath="+r.dir+"/plugins")
		}
		checkHolds(t, r, two)
	})
}

// checkHoldsWithPlugin needs a machine of its own, because Debian's plugins of dnf 4 conflict with zypper.
func checkHoldsWithPlugin(t *testing.T) {
	t.Run("versionlock", func(t *testing.T) {
		night.Only(t)
		b := box.NewNetwork(t, "bookworm", "dnf-plugins-core", "rpm", "createrepo-c").Add("plugins")
		b.DoTest("TestFleetFilesAndHolds/dnf")
	})
}

func checkFileInstalls(t *testing.T, r repo, one, two string) {
	r.says(t, "install", names(one).and("dry_run"), `"changed":true,"changes":[{"name":"app"`, `"name":"base"`, succeeds)
	r.says(t, "installed", names("app"), `"all":false`)
	r.says(t, "install", names(one), `"changed":true,"changes":[{"name":"app"`, `"name":"base"`, succeeds)
	r.says(t, "install", names(one, "old"), `"changed":false`+succeeds)
	r.says(t, "install", names(two), `"from":"1`+r.rel+`","to":"2`, succeeds)
	r.says(t, "install", names(one), `"changed":false`, "downgrade")
	r.says(t, "install", names(one).and("downgrade"), `"from":"2`+r.rel+`","to":"1`, succeeds)

	control := "Obsoletes: old\n"
	if r.only == "apt" {
		control = "Conflicts: old\nReplaces: old\n"
	}
	successor := r.build(t, pkg{"new", "1", ""}, extras{control: control})
	r.says(t, "install", names(successor), `"warning":"this removes: old"`+succeeds)
	r.says(t, "install", names(r.build(t, pkg{"needy", "1", "missing"}, extras{})), `"changed":false`, "failed: ")
}

func checkFileRefusals(t *testing.T, r repo, file string) {
	dir, suffix := filepath.Dir(file), filepath.Ext(file)
	write(t, dir+"/list"+suffix, file+"\n")
	r.says(t, "install", names(dir+"/list"+suffix), `"changed":false`, "failed: read the package")
	r.says(t, "install", names(dir+"/absent"+suffix), "no such file")
	r.says(t, "install", names("app"+suffix), `"changed":false`, "failed: ")
	other := dir + map[string]string{".deb": "/other.rpm", ".rpm": "/other.deb"}[suffix]
	write(t, other, "")
	r.says(t, "install", names(other), "installs only "+suffix)

	for _, name := range []string{file, dir} {
		must(t, os.Chown(name, 1, 0))
		r.says(t, "install", names(file), "another user can change "+name+",")
		must(t, os.Chown(name, 0, 0))
		must(t, os.Chmod(name, 0o777))
		r.says(t, "install", names(file), "another user can change "+name+",")
		must(t, os.Chmod(name, 0o755))
	}
	must(t, os.Chmod(dir, os.ModeSticky|0o777))
	r.says(t, "install", names(file).and("dry_run"), `"changed":true`, succeeds)
}

func checkHolds(t *testing.T, r repo, newerApp string) {
	r.says(t, "hold", names("app", "typo"), `"changed":false`, "failed: not installed: typo")
	r.says(t, "hold", names("app").and("dry_run"), `"changed":true,"names":["app"]`+succeeds)
	r.says(t, "hold", names("app"), `"changed":true,"names":["app"]`+succeeds)
	r.says(t, "hold", names("app", "base"), `"changed":true,"names":["base"]`+succeeds)
	r.says(t, "hold", names("app", "base"), `"changed":false`+succeeds)

	r.add(t, pkg{"base", "2", ""})
	r.says(t, "upgrade", args{}, `"changed":false`, succeeds)
	r.says(t, "install", names(newerApp), `"changed":false`, "failed: ")

	r.says(t, "unhold", names("base", "dry_run"), "use dry_run=true")
	r.says(t, "unhold", names("base").and("dry_run"), `"changed":true,"names":["base"]`+succeeds)
	r.says(t, "unhold", names("base"), `"changed":true,"names":["base"]`+succeeds)
	r.says(t, "unhold", names("base", "typo"), `"changed":false,"warning":"not installed: typo"`+succeeds)
	r.says(t, "upgrade", args{}, `"changes":[{"name":"base"`, succeeds)
	if r.only == "zypper" {
		write(t, r.root+"/etc/zypp/locks", "type: package\nmatch_type: glob\nsolvable_name: ap*\n")
		r.says(t, "unhold", names("app"), `"changed":false`, "failed: zypper has another lock for app")
	}
}
