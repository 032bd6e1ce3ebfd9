//go:build system

package packaging_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"dominion/internal/testing/fleettest/box"
	"dominion/internal/testing/fleettest/clock"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/wire/enrol"
)

// cloud is an overlord and its instances. Their programs share a clock that the test can move.
type cloud struct {
	t       *testing.T
	network *box.Network
	clock   *clock.Clock
	server  machine
}

func startCloud(t *testing.T) *cloud {
	c := &cloud{t: t, network: box.NewNetwork(t, "bookworm"), clock: clock.New(t, 1)}
	_, file, _ := strings.Cut(c.clock.Env(), "=")
	c.network.Shared = []string{filepath.Dir(file)}
	c.server = c.boot("dc1")
	c.server.Copy(program.Clock(t), "dominion")
	c.server.run("sudo ./dominion setup overlord")
	return c
}

func (c *cloud) boot(name string) machine {
	m := add(c.t, c.network, name)
	_, file, _ := strings.Cut(c.clock.Env(), "=")
	m.Do("sh", "-ec", `echo "$0" >>/etc/environment; echo 'Defaults env_file=/etc/environment' >/etc/sudoers.d/clock
		mkdir /etc/systemd/system/dominion-.service.d; cd /etc/systemd/system/dominion-.service.d
		printf '[Service]\nEnvironment=%s\nBindPaths=%s\n' "$0" "$1" >clock.conf; systemctl daemon-reload`,
		c.clock.Env(), file)
	return m
}

// createUserData returns commands that do what cloud-init does: root's sh runs a file with the entries of runcmd.
func (m machine) createUserData(flags, appended string) string {
	text := m.run("sudo dominion token create --cloud-init " + flags + " 2>/dev/null")
	var data struct{ Runcmd []string }
	if err := yaml.Unmarshal([]byte(strings.TrimSpace(text)+appended), &data); err != nil {
		m.t.Fatal(err)
	}
	return "cat >runcmd <<'RUNCMD'\n" + strings.Join(data.Runcmd, "\n") + "\nRUNCMD\nsudo sh runcmd"
}

// hurryUntil lets the time pass faster until a command succeeds on the server.
func (c *cloud) hurryUntil(command string) {
	c.t.Helper()
	for began := time.Now(); c.server.run("("+command+") &>/dev/null || echo no; sleep 0.3") != ""; {
		if time.Since(began) > 3*wait.Patience {
			c.t.Fatalf("%s%s\n%s", wait.TimedOut, command, c.server.run("sudo dominion cert pending || true"))
		}
		c.clock.Pass(2 * time.Second)
	}
}

// wantCopiesOfToken checks the modes and paths of the files that have the token of some user data.
func (m machine) wantCopiesOfToken(userData, want string) {
	m.t.Helper()
	got := m.run("echo " + tokenOf(userData) + " | sudo grep -rlsFf - /etc /var /run /usr/local /srv/bundle | " +
		"sudo xargs -r stat -c '%a %n'")
	if strings.TrimSpace(got) != want {
		m.t.Errorf("the token is in %q; want %q", got, want)
	}
}

const keptToken = "600 /var/lib/dominion/minion/token"

func TestUserDataOfAQuickReplacementGetsTheName(t *testing.T) {
	t.Parallel()
	c := startCloud(t)
	userData := c.server.createUserData("--name 'web*' --ephemeral 15m", "")
	first, second := c.boot("web7"), c.boot("web7")
	first.run(userData, "web7 has joined")
	const readKey = "sudo sha256sum /var/lib/dominion/minion/minion.key"
	firstKey := first.run("sudo systemctl stop dominion-minion; " + readKey)

	second.run("touch second; " + userData + " || test $? = 3")
	c.hurryUntil("sudo dominion run web7 -- test -e /srv/second")

	first.run("sudo systemctl start dominion-minion")
	c.hurryUntil("sudo dominion cert pending | grep 'this key was replaced'")
	first.run(readKey, firstKey)

	secondKey := second.run(readKey)
	c.server.run("sudo dominion run web7 -- test -e /srv/second; sudo dominion cert revoke web7")
	second.exits(1, userData, "this key was revoked")
	second.run(readKey, secondKey)
	second.run("sudo systemctl stop dominion-minion dominion-install; sudo dominion minion reset")
	second.wantCopiesOfToken(userData, "")
}

func TestUserDataOutlastsAnOutageAndAHold(t *testing.T) {
	t.Parallel()
	c := startCloud(t)
	ephemeral := c.server.createUserData("--name 'web*' --ephemeral 15m", "")
	ordinary := c.server.createUserData("--name 'db*'", ` -s -- --name "db-$(hostname)"`)
	web1, web2, db := c.boot("web1"), c.boot("web2"), c.boot("a")
	c.server.run("sudo dominion backup dominion.tar.gz; sudo systemctl stop dominion-overlord")

	web1.exits(1, ephemeral, "not installed yet")
	db.exits(1, ordinary, "not installed yet")
	db.wantCopiesOfToken(ordinary, "600 /run/dominion-install/install.sh")
	web1.Kill()
	c.network.Boot(web1.Box)

	c.server.run("sudo dominion restore dominion.tar.gz --replace; sudo systemctl start dominion-overlord")
	db.await("sudo journalctl -u dominion-install | grep 'restored from a backup'")
	// User data that is only the install line runs only once.
	download, _, _ := strings.Cut(ephemeral[strings.Index(ephemeral, "(printf 'Auth"):], " | sh -s")
	web2.exits(3, "retries=5; "+download+" | sudo sh", "restored from a backup", "will keep trying to enrol")

	c.server.run("sudo dominion recover --confirm" + formatKeep(ephemeral) + formatKeep(ordinary))
	c.server.await("sudo dominion run web1,web2,db-a -- true && sudo dominion ping '*' | grep -F '(3)'")
	for _, m := range []machine{web1, db} {
		m.await("! systemctl is-active dominion-install")
		m.exits(1, "find /etc/systemd | grep dominion-install")
	}
	db.wantCopiesOfToken(ordinary, "")
	web1.run("sudo dominion status --bundle b.tar.gz || true; mkdir bundle; sudo tar -C bundle -xf b.tar.gz")
	web1.wantCopiesOfToken(ephemeral, keptToken)
}

func formatKeep(userData string) string { return " --keep " + enrol.TokenID(tokenOf(userData)) }

func TestUserDataBringsBackAnInstanceWithAnExpiredCertificate(t *testing.T) {
	t.Parallel()
	c := startCloud(t)
	web1 := c.boot("web1")
	web1.run(c.server.createUserData("--name 'web*' --ephemeral 10s", "") + "; sudo systemctl stop dominion-minion")
	web1.Kill()
	c.hurryUntil("sudo dominion audit list | grep minion.retire")

	c.clock.Pass(60 * time.Hour)
	c.network.Boot(web1.Box)
	c.hurryUntil("sudo dominion run web1 -- true")
	web1.await("sudo journalctl -u dominion-minion | grep 'certificate expired'")
}
