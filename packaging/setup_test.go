//go:build system

package packaging_test

import (
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest/box"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/wait"
)

// Three commands make a fleet of fresh systems.
func TestFirstFleet(t *testing.T) {
	t.Parallel()
	for _, suite := range []string{"bookworm", "trixie"}[:night.Or(1, 2)] {
		t.Run(suite, func(t *testing.T) {
			n := box.NewNetwork(t, suite)
			server, web1, web2 := add(t, n, "dc1", deb), add(t, n, "web1"), add(t, n, "Web2")
			began := time.Now()
			line := server.line(setUpServer, "https://192.0.2.1:51235/install || ", ") | sudo sh")
			web1.run(line, "web1 has joined")
			web2.run(line, "web2 has joined")
			server.run("sudo dominion ping '*'", "web[1,2] (2): alive")
			t.Logf("figure: %s: from the package to the answer of two machines: %.1f s", suite, time.Since(began).Seconds())
			wait.Promise(t, "the first fleet", time.Since(began), time.Minute)

			all := func() string {
				return server.fingerprint() + web1.fingerprint() + server.run("sudo dominion token list")
			}
			before := all()
			server.run("sudo dominion setup overlord", "nothing changed", line)
			web1.run(line, "nothing changed")
			if after := all(); after != before {
				t.Errorf("the second run changed\n%s\ninto\n%s", before, after)
			}
			web1.exits(1, "echo "+tokenOf(line)+" | sudo grep -rlFf - /etc /var/lib/dominion /var/log /usr/local")

			web2.Kill()
			n.Boot(web2.Box)
			server.await("sudo dominion ping web2 --timeout 2s")

			// Another name makes the overlord renew its certificate.
			server.run("sudo cp /var/lib/dominion/overlord/tls.crt old; echo 'names: [dc1.example.org]' | sudo tee -a /etc/dominion/overlord.yaml; sudo dpkg -i " + deb)
			server.await("! sudo cmp old /var/lib/dominion/overlord/tls.crt && sudo dominion status")
			server.run(line+"; test ! -e /usr/local/bin/dominion; sudo dominion ping dc1", "dc1 has joined")
			server.run("sudo dominion run dc1 --shell -- 'dpkg -i /srv/"+deb+"'", "dominion-minion.service runs this upgrade")

			server.run("sudo apt-get purge -y dominion; sudo test -s /var/lib/dominion/overlord/ca/root.key; test -s /etc/dominion/overlord.yaml")
			server.exits(1, "systemctl list-units --state=running | grep dominion")
		})
	}
}

func tokenOf(line string) string { return regexp.MustCompile(`[0-9a-f]{64}`).FindString(line) }

func TestMistakes(t *testing.T) {
	t.Parallel()
	n := box.NewNetwork(t, "bookworm")
	server, web := add(t, n, "dc1", tarball), add(t, n, "localhost")
	server.exits(1, "tar -xf "+tarball+" --strip-components=1; bin/dominion setup overlord", "sudo dominion setup overlord")
	server.exits(2, "sudo bin/dominion setup overlord --address https://dc1/", "HOST:PORT")
	server.exits(1, "test ! -e /etc/dominion; sudo bin/dominion setup overlord --listen 192.0.2.99:1", "installed /usr/local/bin/dominion", "cannot assign requested address")
	server.exits(2, "sudo dominion setup overlord --listen :8443", "overlord.yaml:", "sets listen to a different value")
	line := server.line("sudo rm /etc/dominion/overlord.yaml; sudo dominion setup overlord --listen :8443", ":8443/install")
	server.exits(2, "sudo dominion setup overlord --name other", "cannot change its name")

	web.exits(1, regexp.MustCompile(`sha256//....`).ReplaceAllString(line, "sha256//AAAA"), "pinned public key")
	web.exits(1, strings.Replace(line, tokenOf(line), strings.Repeat("0", 64), 1), "403")
	web.exits(22, "curl -fsSk https://192.0.2.1:8443/install/dominion-linux-amd64", "403")
	web.exits(1, server.line("sudo dominion token create --install --ttl 1ms"), "expired", "token create --install")
	web.exits(1, server.line("sudo dominion token create --install --network 10.0.0.0/8"), "192.0.2.2")
	web.exits(1, strings.Replace(line, "sudo sh", "sh", 1), "must run as root")
	web.exits(1, strings.Replace(line, "sudo sh", "sudo linux32 sh", 1), "has no program for", "/usr/local/lib/dominion/dominion-linux-")
	web.run(`test -z "$(ls -A /usr/local/bin)"`)
	server.run("echo 'echo the other one' >other; sudo install -D other /usr/local/lib/dominion/dominion-linux-$(linux32 uname -m)")
	web.run(strings.Replace(line, "sudo sh", "sudo linux32 sh", 1), "the other one")

	web.exits(2, line, "--name web1")
	web.exits(1, server.line("sudo dominion token create --install --name 'db*'")+" -s -- --name web1", `"db*", not "web1"`)
	web.run("test ! -e /etc/dominion/minion.yaml")
	server.run(line+" -s -- --name web1", "web1 has joined")
	web.exits(3, line+" -s -- --name web1", "dominion cert pending")
	web.run(server.line("sudo dominion token create --install --name web1 --replace"), "web1 has joined")
	server.run("sudo dominion run web1 -- hostname", "localhost")
	web.exits(2, "sudo dominion setup minion --pin sha256:"+strings.Repeat("0", 64), "sets pin to a different value")
	web.exits(1, "sudo sed -i /^pin:/d /etc/dominion/minion.yaml; sudo dominion setup minion --pin sha256:"+strings.Repeat("0", 64), "pin")
	server.await("sudo dominion ping web1")
	server.run("sudo dominion cert revoke web1")
	web.await("systemctl status dominion-minion | grep 'Status: .no session'")
	web.exits(1, line, "revoked", "token create --install --replace --name web1")
	web.run(server.line("sudo dominion token create --install --replace --name web1"), "replaced the revoked key", "web1 has joined")
	web.run("sudo test -d /var/lib/dominion/minion/log.revoked")
	web.exits(2, "sudo dominion setup minion --name web2", "add --new-identity")

	for daemon, host := range map[string]machine{"overlord": server, "minion": web} {
		file, reload := "/var/lib/dominion/"+daemon+"/policy.yaml", "sudo systemctl reload dominion-"+daemon
		host.exits(1, "echo '- {target: x}' | sudo tee "+file+"; "+reload, "failed")
		host.exits(1, "sudo dominion reload", daemon+": not reloaded", `key "target" is unknown`)
		host.run("sudo rm " + file + "; " + reload)
	}

	other := add(t, n, "other")
	other.exits(1, "sudo mv /run/systemd/system /run/systemd/away; "+line, "systemd is not running on this machine",
		"\n  /usr/local/bin/dominion minion\n")
	other.run("stat -c %a /etc/dominion/minion.token; sudo setsid -f /usr/local/bin/dominion minion >log 2>&1", "600")
	server.await("sudo dominion ping other")
}

// The line works after a takeover: an old one while its host stands by, a new one without that host.
func TestLineAfterTakeover(t *testing.T) {
	t.Parallel()
	n := box.NewNetwork(t, "bookworm")
	first, second := add(t, n, "dc1", deb), add(t, n, "dc1b", deb)
	db := pgtest.New(t, "unix_socket_directories = '"+sockets(t, first)+","+sockets(t, second)+"'")
	u, err := url.Parse(db.Database())
	if err != nil {
		t.Fatal(err)
	}
	setUp := "sudo dpkg -i " + deb + "; sudo dominion setup overlord --store 'postgres://dominion@" + u.Path + "?host=/run/db&port=" + db.Port + "'"
	old := first.line(setUp)
	first.run("sudo dominion token create --role overlord --name dc1 --to token; stat -c %a token", "600")
	second.Copy(first.Files+"/token", "token")
	second.run(setUp+" --join 192.0.2.1 --token-file token --pin "+first.run("sudo dominion pin"), "stands by")
	both := first.line("sudo dominion token create --install", "https://192.0.2.1:51235/install https://192.0.2.2:51235/install")

	first.run("sudo systemctl stop dominion-overlord")
	second.await("sudo dominion status")
	add(t, n, "web1").run(both, "web1 has joined")
	first.run("sudo dominion setup overlord", "stands by")
	add(t, n, "web2").run(old, "web2 has joined")
	second.run("sudo dominion ping '*'; sudo systemctl stop dominion-overlord", "web[1,2] (2): alive")
	first.await("sudo dominion ping web1,web2")
}

// sockets returns a machine's /run/db, where the test's PostgreSQL may listen.
func sockets(t *testing.T, m machine) string {
	t.Helper()
	here(t, "mkdir -m 777 "+m.Run+"/db; chmod 711 "+m.Run+"/..")
	return m.Run + "/db"
}
