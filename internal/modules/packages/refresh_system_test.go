//go:build system

package packages

import (
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"dominion/internal/testing/fleettest/night"
)

// addMirror serves the repository of another machine, and enables it. Its list does not expire by itself.
func (r repo) addMirror(t *testing.T, other repo) *httptest.Server {
	mirror := httptest.NewServer(http.FileServer(http.Dir(other.dir + "/repo")))
	t.Cleanup(mirror.Close)
	appendTo(t, r.root+"/etc/apt/sources.list", "deb [trusted=yes] "+mirror.URL+"/ ./\n")
	appendTo(t, r.dir+"/apt.conf", `Acquire::Retries "0";`)
	appendTo(t, r.dir+"/dnf.conf", "[mirror]\nname=mirror\nmetadata_expire=6h\nbaseurl="+mirror.URL+"/\n")
	write(t, r.root+"/etc/zypp/repos.d/mirror.repo", "[mirror]\nautorefresh=1\ngpgcheck=0\nbaseurl="+mirror.URL+"/\n")
	return mirror
}

// wantVersion reads the file that a package has installed.
func (r repo) wantVersion(t *testing.T, name, want string) {
	t.Helper()
	if got, err := os.ReadFile(r.root + "/usr/share/" + name + "/version"); string(got) != want {
		t.Errorf("%s has the version %q, %v; want %s", name, got, err, want)
	}
}

func TestFleetUpgradeFetchesTheLists(t *testing.T) {
	eachManager(t, func(t *testing.T, name string, r repo) {
		if name == "dnf" {
			night.Only(t) // Each start of dnf takes half a second.
		}
		// With file:, apt would link to the repository's list.
		write(t, r.root+"/etc/apt/sources.list", "deb [trusted=yes] copy:"+r.dir+"/repo ./\n")
		r.add(t, pkg{"one", "1", ""})
		r.says(t, "upgrade", args{"refresh": false}, "failed: "+name+" has no package lists")
		r.says(t, "install", names("one").and("refresh"), succeeds)
		r.add(t, pkg{"one", "2", ""})
		r.says(t, "pending", args{"refresh": true}, `"to":"2`)

		r.add(t, pkg{"one", "3", ""})
		r.says(t, "upgrade", args{"refresh": false}, `"lists_date":"20`, succeeds)
		r.wantVersion(t, "one", "2")

		appendTo(t, r.dir+"/dnf.conf", "metadata_expire=6h\n")
		r.says(t, "upgrade", names("one"), `"to":"3`+r.rel+`"}]`+succeeds)
		r.wantVersion(t, "one", "3")
	})
}

func TestFleetUpgradeGoesOnWithoutAMirrorAndFails(t *testing.T) {
	eachManager(t, func(t *testing.T, name string, r repo) {
		if name == "dnf" {
			night.Only(t)
		}
		vendor := repoMakers[name](t)
		mirror := r.addMirror(t, vendor)
		r.add(t, pkg{"one", "1", ""})
		vendor.add(t, pkg{"two", "1", ""})
		vendor.add(t, pkg{"two", "2", ""}) // The old list offers an update that cannot be downloaded.
		r.says(t, "install", names("one", "two=1"+r.rel).and("refresh"), succeeds)
		r.add(t, pkg{"one", "2", ""})
		mirror.Close()

		address := mirror.Listener.Addr().String()
		r.says(t, "upgrade", args{"refresh": true}, `"changed":false`, "failed: ", address)
		r.says(t, "upgrade", args{"dry_run": true}, `"changed":true`, "failed: ", address)
		r.wantVersion(t, "one", "1")
		r.says(t, "upgrade", args{}, `"changes":[{"name":"one"`, "failed: ", address, "skip_unavailable=true")
		r.wantVersion(t, "one", "2")
		r.says(t, "upgrade", names("one").and("skip_unavailable"), `"warning":"some package lists`, succeeds)
	})
}
