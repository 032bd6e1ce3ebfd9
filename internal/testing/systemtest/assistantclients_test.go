//go:build system

package systemtest_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	rt "dominion/internal/trust/roster/rostertest"
)

// ownPackagesScript starts a program with a package database of its own: DIRECTORY VERSION PROGRAM…. The package lib is
// installed in that version, and a mirror has version 2.
const ownPackagesScript = `dir=$1 version=$2; shift 2
mkdir -p "$dir"; cd "$dir"; mkdir -p deb/DEBIAN mirror dpkg/info dpkg/updates apt/lists/partial cache/archives/partial log/apt \
	etc/apt.conf.d etc/preferences.d; touch dpkg/status
mount --bind dpkg /var/lib/dpkg; mount --bind apt /var/lib/apt; mount --bind cache /var/cache/apt
mount --bind etc /etc/apt; mount --bind log /var/log
for v in $version 2; do
	printf 'Package: lib\nVersion: %s\nArchitecture: all\nMaintainer: x <x@example.org>\nDescription: a test\n' $v >deb/DEBIAN/control
	dpkg-deb -Znone -b deb mirror/lib_$v.deb
done
{ cat deb/DEBIAN/control; printf 'Filename: ./lib_2.deb\nSize: %s\nSHA256: %.64s\n' $(wc -c <mirror/lib_2.deb) "$(sha256sum mirror/lib_2.deb)"; } >mirror/Packages
echo "deb [trusted=yes] file:$PWD/mirror ./" >etc/sources.list
dpkg -i mirror/lib_$version.deb; apt-get update
cd ..; exec "$@"`

func (s *site) startMinionWithPackage(name, version string) {
	s.process(name, "unshare", "-m", "sh", "-ec", ownPackagesScript, "sh", filepath.Join(s.dir, name+"-root"), version,
		s.binary, "minion", "--state", filepath.Join(s.dir, name), "--name", name, "--overlord", s.address, "--pin", s.pin,
		"--config", s.write(name+".yaml", "inventory_skip: [ports, updates]\n"))
}

func TestFleetOfficialClientsUpgradeAnOldPackageAfterAnApproval(t *testing.T) {
	t.Parallel()
	needPrograms(t, "node", "npm", "apt-get", "unshare")
	modules := strings.TrimSpace(string(rt.Must(exec.Command("../../../tools/setup-web.sh").Output())))
	script := rt.Must(filepath.Abs("testdata/assistant.mjs"))

	// The first client has only the older revision.
	for kind, revision := range map[string]string{"sdk": "2025-11-25", "client": "2025-11-25", "client-auto": "2026-07-28"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			s := newAssistantSite(t)
			for name, version := range map[string]string{"web1": "1", "web2": "2", "web3": "1"} {
				s.startMinionWithPackage(name, version)
			}
			s.addRoster()
			s.await(3)
			s.bob.do("roster adopt *")

			c := s.bot.startToolClient("node", script, modules, kind, string(s.setup.Client))
			checkToolList(c, revision)
			const old = `"target": "*", "where": "pkg(\"lib\") < version(\"2\")"`
			c.call("read", `{"target": "*", "method": "agent.inventory"}`, `"answered":3`)
			c.call("machines", "{"+old+"}", `"connected":{"count":2,"machines":"web[1,3]"}`)
			c.call("methods", `{"search": "upgrade packages"}`, `"name":"package.upgrade"`, `"tool":"propose"`)
			asked := c.call("propose", "{"+old+`, "method": "package.upgrade", "args": {"names": ["lib"]},
				"reason": "lib 1 is outdated", "stages": {"canary": "1,100%"}}`, `"state":"waiting"`, "dominion approve")

			c.call("job", fmt.Sprintf(`{"id": %q, "wait": 1}`, asked.Job), `"state":"waiting"`)
			c.call("history", `{"target": "*", "pattern": "lib"}`, `"value":"1","count":2`)
			s.bob.do("approve --yes "+asked.Request).tells("web[1,3] (2)", "--canary 1,100%", "lib 1 is outdated")
			c.awaitJob(asked.Request, `"state":"done"`, `"stages":2`, `"answered":2`, `"from":"1","to":"2"`)

			c.call("read", `{"target": "*", "method": "agent.inventory"}`)
			c.call("history", `{"target": "*", "pattern": "lib"}`, `"value":"2","count":3`)
			c.call("history", `{"target": "web1", "section": "packages", "changes": true, "since": "1h"}`, asked.Job)
			c.fails("machines", "{"+old+"}", "no machine matches")

			asked = c.call("propose", `{"target": "web1", "method": "package.pending", "args": {"refresh": true},
				"reason": "the lists are old"}`, `"state":"waiting"`)
			s.bob.do("approve --yes " + asked.Request)
			c.awaitJob(asked.Request, `"answered":1`)
		})
	}
}

func checkToolList(c *toolClient, revision string) {
	var hello struct {
		Revision string
		Tools    []struct {
			Name        string
			Annotations struct{ ReadOnlyHint bool }
		}
	}
	c.receive(&hello)
	const want = "[{history {true}} {job {true}} {machines {true}} {methods {true}} {propose {false}} {read {true}}]"
	if got := fmt.Sprint(hello.Tools); hello.Revision != revision || got != want {
		c.t.Errorf("revision %s has the tools %s; want %s with %s", hello.Revision, got, revision, want)
	}
}
