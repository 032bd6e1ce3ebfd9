//go:build system && night

package packaging_test

import (
	"os/exec"
	"testing"

	"dominion/internal/testing/fleettest/box"
)

// The rpm, Python's package, and the command for cloud-init.
func TestOtherWays(t *testing.T) {
	t.Parallel()
	n := box.NewNetwork(t, "bookworm", "python3", "rpm")
	server, web := add(t, n, "dc1", rpm(), "python3-dominion_*.deb"), add(t, n, "web1")
	server.run("sudo rpm -i --nodeps " + rpm() + "; sudo dpkg -i python3-*.deb; sudo dominion setup overlord")
	web.run(server.createUserData("", ""))
	server.run(`sudo python3 -c 'import func.overlord.client as c; print(c.Overlord("*").test.add(1, 2))'`, "{'web1': 3}")
	server.run("sudo rpm -U --force --nodeps " + rpm())
	server.await("sudo dominion ping web1")
	server.run("sudo dpkg -r python3-dominion; test ! -e /usr/lib/python3/dist-packages/func; sudo rpm -e dominion")
	server.exits(1, "systemctl list-units --state=running | grep dominion")
}

// Another folder, time, time zone and umask give the same packages.
func TestReproducible(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	here(t, "cd ..; umask 077; git clone -q . "+dir+"; git ls-files -zco --exclude-standard | xargs -0 cp --parents -t "+dir+
		"; TZ=Asia/Kolkata make -C "+dir+" packages; diff .test/dist/SHA256SUMS "+dir+"/dist/SHA256SUMS", "arm64.deb", "aarch64.rpm")
}

func TestLintianFindsNoError(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("lintian"); err != nil {
		t.Skipf("SKIPPED: %v; tools/setup.sh installs it at night size", err)
	}
	here(t, "lintian --fail-on error "+built(t, deb)+" "+built(t, "python3-dominion_*.deb"))
}
