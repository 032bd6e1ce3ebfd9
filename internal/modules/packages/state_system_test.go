//go:build system

package packages

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

// says calls a method. Its answer, a blank and its error must contain the texts.
func (r repo) says(t *testing.T, method string, a args, texts ...string) {
	t.Helper()
	out, err := methods(t, r.machine)(method, a)
	for _, text := range texts {
		if got := fmt.Sprint(out, " ", err); !strings.Contains(got, text) {
			t.Errorf("%s %v = %s; want %s", method, a, got, text)
		}
	}
}

// setStatus rewrites a package's status in dpkg's database, as a crash would leave it.
func (r repo) setStatus(t *testing.T, name, status string) {
	t.Helper()
	file := r.root + "/var/lib/dpkg/status"
	text, err := os.ReadFile(file)
	must(t, err)
	write(t, file, regexp.MustCompile(`(Package: `+name+`\nStatus: ).*`).ReplaceAllString(string(text), "${1}"+status))
}

func names(n ...string) args { return args{"names": n} }

func (a args) and(flag string) args {
	a[flag] = true
	return a
}

const succeeds = "} <nil>"

func twoInstalled(t *testing.T) repo {
	t.Helper()
	r := aptRepo(t)
	r.add(t, pkg{"one", "1", ""})
	r.add(t, pkg{"two", "1", ""})
	r.says(t, "install", names("one", "two").and("refresh"), succeeds)
	return r
}

func TestFleetUnfinished(t *testing.T) {
	t.Parallel()
	r := twoInstalled(t)
	for state, status := range map[string]string{
		"unpacked": "ok unpacked", "half-configured": "ok half-configured",
		halfInstalled: "ok half-installed", reinstRequired: "reinstreq unpacked",
		"triggers-pending": "ok triggers-pending\nTriggers-Pending: x",
		"triggers-awaited": "ok triggers-awaited\nTriggers-Awaited: two",
	} {
		r.setStatus(t, "one", "install "+status)
		if state == "triggers-awaited" {
			r.setStatus(t, "two", "install ok triggers-pending\nTriggers-Pending: x")
		}
		r.says(t, "installed", names("one"), `"installed":false,"version":"1","state":"`+state+`"}],"all":false`)
		change := `{"name":"one","arch":"all","from":"1","to":"1","was":"` + state + `"}`
		r.says(t, "install", names("one").and("dry_run"), change, succeeds)
		r.says(t, "install", names("one"), change, succeeds)
	}

	r.setStatus(t, "two", "deinstall ok config-files")
	r.says(t, "installed", names("two"), `"installed":false,"state":"config-files"`)
	r.says(t, "list", args{"pattern": "two"}, `"packages":[]`)
	r.says(t, "remove", names("two"), `"changed":false`, succeeds)
	r.says(t, "remove", names("two").and("purge").and("dry_run"), `"was":"config-files"`, succeeds)
	r.says(t, "remove", names("two").and("purge"), `"was":"config-files"`, succeeds)

	script := r.root + "/var/lib/dpkg/info/one.postinst"
	must(t, os.WriteFile(script, []byte("#!/bin/sh\necho no licence >&2; exit 1\n"), 0o755))
	r.setStatus(t, "one", "install ok unpacked")
	r.says(t, "install", names("one"), "failed: package one is half-configured", "no licence")
	r.says(t, "install", names("two"), "failed: package one is half-configured")
	write(t, script, "#!/bin/sh\n")
	write(t, r.root+"/var/lib/dpkg/updates/0000", "") // dpkg was interrupted
	r.says(t, "upgrade", args{}, `"was":"half-configured"}`, succeeds)
	r.says(t, "installed", names("one", "two"), `"all":true`)
}

func TestFleetHeld(t *testing.T) {
	t.Parallel()
	r := twoInstalled(t)
	r.setStatus(t, "one", "hold ok installed")
	r.says(t, "upgrade", names("one"), `"changed":false`+succeeds)
	r.add(t, pkg{"one", "2", ""})
	r.add(t, pkg{"two", "2", ""})
	const advice = "failed: held packages were not changed: one; to release them, call package.unhold one"
	r.says(t, "pending", args{"refresh": true}, `"updates":[{"name":"two"`, `"held":[{"name":"one","arch":"all","from":"1","to":"2"`)
	for _, a := range []args{names("one", "two").and("dry_run"), names("one", "two")} {
		r.says(t, "upgrade", a, `"changes":[{"name":"two","arch":"all","from":"1","to":"2"}]`, advice)
	}
	r.says(t, "upgrade", args{}, `"changed":false,"held":["one"]`+succeeds)
	r.says(t, "install", names("one"), `"changed":false`+succeeds)
	r.says(t, "install", names("one=2"), advice)
	r.says(t, "remove", names("one"), advice)
	r.says(t, "installed", names("one"), `"installed":true,"version":"1","held":true`)
}

func TestFleetInventoryHasSourcesAndUnfinishedPackages(t *testing.T) {
	t.Parallel()
	r := twoInstalled(t)
	r.setStatus(t, "one", "install reinstreq half-installed\nSource: numbers (0.9-1)")

	if got, err := r.readSources(t.Context()); err != nil || fmt.Sprint(got) != "map[numbers:0.9-1(unfinished) two:1]" {
		t.Errorf("readSources() = %v, %v", got, err)
	}
	if got, err := r.readUnfinished(t.Context()); err != nil || fmt.Sprint(got) != "map[one:half-installed]" {
		t.Errorf("readUnfinished() = %v, %v", got, err)
	}
}

func TestFleetInventoryHasSourcesOfRPMs(t *testing.T) {
	t.Parallel()
	r := dnfRepo(t)
	r.add(t, pkg{"two-words", "1", ""})
	r.says(t, "install", names("two-words"), succeeds)

	if got, err := r.readSources(t.Context()); err != nil || fmt.Sprint(got) != "map[two-words:1-1]" {
		t.Errorf("readSources() = %v, %v", got, err)
	}
}
