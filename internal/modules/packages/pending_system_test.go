//go:build system

package packages

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/box"
	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/night"
)

func appendTo(t *testing.T, file, text string) {
	t.Helper()
	old, _ := os.ReadFile(file)
	write(t, file, string(old)+text)
}

func TestFleetUnreachableMirror(t *testing.T) {
	eachManager(t, func(t *testing.T, name string, r repo) {
		if name == "dnf" {
			night.Only(t) // each start of dnf takes half a second
		}
		r.add(t, pkg{"one", "1", ""})
		mirror := freeport.Address(t, "tcp")
		appendTo(t, r.root+"/etc/apt/sources.list", "deb [trusted=yes] http://"+mirror+"/ ./\n")
		appendTo(t, r.dir+"/apt.conf", `Acquire::Retries "0";`)
		appendTo(t, r.dir+"/dnf.conf", "[down]\nname=down\nskip_if_unavailable=1\nbaseurl=http://"+mirror+"/\n")
		write(t, r.root+"/etc/zypp/repos.d/down.repo", "[down]\nautorefresh=1\nbaseurl=http://"+mirror+"/\n")
		failure := []string{"failed: ", "skip_unavailable=true", mirror}
		r.says(t, "pending", args{"refresh": true}, failure...)
		r.says(t, "upgrade", args{"refresh": true}, failure...)
		if name != "apt" { // These fetch lists without being told.
			r.says(t, "pending", args{"skip_unavailable": true}, `"warning":"some package lists could not be fetched`, mirror, succeeds)
		}
		r.says(t, "install", names("one").and("refresh").and("skip_unavailable"), `"changed":true`, `"warning":"some package lists could not be fetched`, mirror, succeeds)
	})
}

// A mirror that answers, but not with a list that apt may use, is an error too.
func TestFleetUnusableMirror(t *testing.T) {
	t.Parallel()
	needs(t, "gpg", "gpgconf")
	keys := t.TempDir()
	t.Cleanup(func() { do(t, "gpgconf", "--homedir", keys, "--kill", "gpg-agent") })
	gpg := func(args ...string) {
		do(t, append([]string{"gpg", "--homedir", keys, "--batch", "--passphrase", "", "--faked-system-time", "20200101T000000!"}, args...)...)
	}
	write(t, keys+"/Release", "Date: Wed, 01 Jan 2020 00:00:00 UTC\n")
	gpg("--quick-generate-key", "mirror@example.org", "ed25519", "sign", "1d")
	gpg("--output", keys+"/expired.gpg", "--export")
	gpg("--output", keys+"/InRelease", "--clearsign", keys+"/Release")
	for name, answer := range map[string]http.HandlerFunc{
		"expired key":    http.FileServer(http.Dir(keys)).ServeHTTP,
		"proxy refuses":  func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusProxyAuthRequired) },
		"proxy is down":  func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) },
		"proxy's log-in": func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "<html>Log in</html>") },
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(answer)
			defer server.Close()
			r, mirror := aptRepo(t), server.URL
			r.add(t, pkg{"one", "1", ""})
			appendTo(t, r.dir+"/apt.conf", `Acquire::Retries "0";`)
			if strings.HasPrefix(name, "proxy") {
				mirror = "http://" + freeport.Address(t, "tcp")
				appendTo(t, r.dir+"/apt.conf", `Acquire::http::Proxy "`+server.URL+`";`)
			}
			appendTo(t, r.root+"/etc/apt/sources.list", "deb [signed-by="+keys+"/expired.gpg] "+mirror+"/ ./\n")
			r.says(t, "pending", args{"refresh": true}, "failed: ", mirror)
		})
	}
}

func TestFleetOldLists(t *testing.T) {
	t.Parallel()
	r := aptRepo(t)
	r.add(t, pkg{"one", "1", ""})
	r.says(t, "pending", args{}, `"warning":"apt has no package lists`)
	r.wantNoUpdates(t, PendingIn{Refresh: true})
	r.says(t, "pending", args{"security": true}, "security state is unknown")
	if got, err := r.readUpdates(t.Context(), true); err == nil || !strings.Contains(err.Error(), "state is unknown") {
		t.Errorf("without a security suite, the section security is %v, %v; want it unknown", got, err)
	}
	old := time.Date(2020, 2, 3, 12, 0, 0, 0, time.UTC)
	lists, _ := filepath.Glob(r.root + "/var/lib/apt/lists/*Packages*")
	must(t, os.Chtimes(lists[0], old, old))
	r.says(t, "upgrade", args{"refresh": false}, `"lists_date":"2020-02-03"`+succeeds)
	r.says(t, "pending", args{}, `"updates":[],"lists_date":"2020-02-03"`, "apt has package lists from 2020-02-03")
	if got, err := r.readLists(t.Context()); err != nil || fmt.Sprint(got) != "map[date:2020-02-03]" {
		t.Errorf("readLists() = %v, %v", got, err)
	}
}

// Each package that apt list --upgradable has is in the answer.
func TestFleetKeptBack(t *testing.T) {
	t.Parallel()
	r := twoInstalled(t)
	// apt does not phase updates without a machine id, or where it suspects a chroot.
	appendTo(t, r.dir+"/apt.conf", `APT::Machine-ID "0123456789abcdef0123456789abcdef"; Dir::Bin::ischroot "/bin/false";`)
	r.addWith(t, pkg{"one", "2", ""}, extras{control: "Phased-Update-Percentage: 0\n"})
	r.add(t, pkg{"two", "2", "missing"})
	r.says(t, "pending", args{"refresh": true}, `"updates":[],"held":[{"name":"one"`, `"reason":"phased"},{"name":"two"`, `"reason":"dependencies"}]`)
	r.says(t, "upgrade", args{}, `"changed":false,"kept_back":["one","two"]`+succeeds)
}

// The dry run promises what the real run does.
func TestFleetDnfSkips(t *testing.T) {
	t.Parallel()
	night.Only(t) // dnf starts a dozen times
	r := dnfRepo(t)
	appendTo(t, r.dir+"/dnf.conf", "metadata_expire=6h\n") // Only a refresh finds the packages that are added below.
	for _, name := range []string{"broken", "excluded", "python3.12", "old.tool"} {
		r.add(t, pkg{name, "1", ""})
	}
	r.says(t, "install", names("broken", "excluded", "python3.12", "old.tool"), succeeds)
	r.says(t, "pending", args{"security": true}, "security state is unknown")
	r.add(t, pkg{"broken", "2", "missing"})
	r.add(t, pkg{"excluded", "2", ""})
	r.add(t, pkg{"python3.12", "2", ""})
	r.addWith(t, pkg{"tool", "2", ""}, extras{control: "Obsoletes: old.tool\n"})
	appendTo(t, r.dir+"/dnf.conf", "exclude=excluded\n")
	r.says(t, "pending", args{"refresh": true}, `"held":[{"name":"excluded","arch":"noarch","from":"1-1","to":"2-1","origin":"test","reason":"excluded"}]`,
		`{"name":"old.tool","arch":"noarch","from":"1-1","to":"2-1","origin":"test","replaced_by":"tool"}`)
	want := `"changes":[{"name":"old.tool","arch":"noarch","from":"1-1"},{"name":"python3.12","arch":"noarch","from":"1-1","to":"2-1"},` +
		`{"name":"tool","arch":"noarch","to":"2-1"}],"kept_back":["broken","excluded"]` + succeeds
	r.says(t, "upgrade", args{"dry_run": true}, want)
	r.says(t, "upgrade", args{}, want)
	r.dnf = append(r.dnf, "--exclude=excluded") // Unlike that of a repository, this covers installed packages.
	r.says(t, "remove", names("excluded"), "failed: ", "excluded")
	r.says(t, "remove", names("excluded").and("dry_run"), "failed: ", "excluded")
	r.says(t, "install", names("old.tool"), "failed: ", "old.tool")
	r.add(t, pkg{"other", "1", ""})
	r.says(t, "install", names("old.tool", "other").and("refresh"), "failed: ", "old.tool")
}

func TestFleetDnfKeepsRequestedDependency(t *testing.T) {
	t.Parallel()
	night.Only(t)
	r := dnfRepo(t)
	r.add(t, pkg{"ssl", "1", ""})
	r.add(t, pkg{"web", "1", "ssl"})
	r.says(t, "install", names("web"), succeeds)
	r.says(t, "install", names("ssl"), `"changed":true,"marked_manual":["ssl.noarch"]`+succeeds)
	r.says(t, "install", names("ssl"), `"changed":false`+succeeds)
	r.says(t, "remove", names("web"), succeeds)
	r.says(t, "installed", names("ssl"), `"all":true`)
}

func TestFleetDnfPriorityHidesNoFix(t *testing.T) {
	t.Parallel()
	night.Only(t)
	r, own := dnfRepo(t), dnfRepo(t)
	own.add(t, pkg{"ssl", "1", ""})
	r.addWith(t, pkg{"ssl", "2", ""}, extras{security: true})
	appendTo(t, r.dir+"/dnf.conf", "[own]\nname=own\ngpgcheck=0\npriority=10\nbaseurl=file://"+own.dir+"/repo\n")
	r.says(t, "install", names("ssl"), `"to":"1-1"`, succeeds)
	r.says(t, "pending", args{"security": true}, `"updates":[],"held":[{"name":"ssl"`)
}

// At night, the tests of apt run with apt 3 too.
func TestFleetDebian13(t *testing.T) {
	night.Only(t)
	b := box.NewNetwork(t, "trixie").Add("trixie")
	for _, name := range []string{
		"Packages/apt", "Unfinished", "Held", "EndsEarly/apt", "EndsInDownload", "AfterCrash", "UnreachableMirror/apt",
		"OldLists", "KeptBack", "Security/apt", "ProvidedNames/apt", "UpgradeFetchesTheLists/apt",
		"UpgradeGoesOnWithoutAMirrorAndFails/apt",
	} {
		b.DoTest("TestFleet" + name)
	}
}

// At night, the tests of dnf run with dnf5 too. No stable release of Debian has it.
func TestFleetDnf5(t *testing.T) {
	night.Only(t)
	b := box.NewNetwork(t, "testing", "dnf5", "rpm", "createrepo-c").Add("testing")
	b.Do("ln", "-sf", "dnf5", "/usr/bin/dnf") // as on Fedora
	for _, name := range []string{
		"Packages/dnf", "EndsEarly/dnf", "UnreachableMirror/dnf", "Security/dnf", "DnfSkips", "ProvidedNames/dnf",
		"AmazonLinuxSaysThatItIsFrozen", "DnfKeepsRequestedDependency", "DnfPriorityHidesNoFix",
		"UpgradeFetchesTheLists/dnf", "UpgradeGoesOnWithoutAMirrorAndFails/dnf", "FilesAndHolds/dnf",
	} {
		b.DoTest("TestFleet" + name)
	}
}

func TestFleetSecurity(t *testing.T) {
	eachManager(t, func(t *testing.T, name string, r repo) {
		if name == "dnf" {
			night.Only(t) // each start of dnf takes half a second
		}
		r.add(t, pkg{"glibc", "1", ""})
		r.add(t, pkg{"ssl", "1", ""})
		r.add(t, pkg{"web", "1", "ssl"})
		r.says(t, "install", args{"names": []string{"web"}, "refresh": name == "apt"}, succeeds)
		r.addWith(t, pkg{"ssl", "2", ""}, extras{security: true})
		r.add(t, pkg{"ssl", "3", ""}) // it has the fix too, but nothing says so
		r.add(t, pkg{"web", "2", "ssl"})
		got, err := r.pending(t.Context(), nil, PendingIn{Refresh: true, Security: true})
		if err != nil || len(got.Updates) != 1 || got.Updates[0].Name != "ssl" || len(got.Held) > 0 || got.Warning != "" {
			t.Errorf("pending: %+v, %v; want ssl alone", got, err)
		}
		if got, err := r.readUpdates(t.Context(), true); err != nil || len(got) != 1 || got["ssl"] == "" {
			t.Errorf("the section security is %v, %v; want ssl alone", got, err)
		}
		change := `"changes":[{"name":"ssl","arch":"` + r.arch() + `","from":"1` + r.rel + `","to":"3` + r.rel + `"}]` + succeeds
		r.says(t, "upgrade", names("web").and("security"), `"changed":false`+succeeds)
		r.says(t, "upgrade", args{"security": true, "dry_run": true}, change)
		r.says(t, "upgrade", args{"security": true}, change)
		r.wantNoUpdates(t, PendingIn{Security: true})
		if got, err := r.readUpdates(t.Context(), true); err != nil || len(got) != 0 {
			t.Errorf("after the upgrade, the section security is %v, %v; want it empty", got, err)
		}
		if marks, _ := os.ReadFile(r.root + "/var/lib/apt/extended_states"); name == "apt" && !strings.Contains(string(marks), "Auto-Installed: 1") {
			t.Errorf("ssl is not marked as a dependency any more: %s", marks)
		}
	})
}
