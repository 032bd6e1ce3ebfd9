//go:build system && night

package packaging_test

import (
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/box"
	"dominion/internal/testing/fleettest/program"
)

// installRelease installs the last release and one of its units by hand.
func (m machine) installRelease(role, config string) {
	m.t.Helper()
	unit := "dominion-" + role + ".service"
	source := program.LastReleaseSource(m.t)
	m.Copy(program.LastRelease(m.t), "released")
	m.Copy(filepath.Join(source, "packaging/systemd", unit), unit)
	m.run("sudo install released /usr/local/bin/dominion; sudo install -m 644 " + unit + " /etc/systemd/system; sudo mkdir /etc/dominion\n" +
		"echo '" + config + "' | sudo tee /etc/dominion/" + role + ".yaml; sudo systemctl enable --now " + unit)
}

// An administrator follows docs/operate/upgrade.md from the release. Then agents from every kind of installation get
// another build, and one of them reboots during its trial.
func TestUpgradePage(t *testing.T) {
	t.Parallel()
	page := func(text string) string { return blockWith(t, "docs/operate/upgrade.md", text) }
	n := box.NewNetwork(t, "bookworm", "python3", "rpm")
	server, old := add(t, n, "dc1", tarball), add(t, n, "old")
	server.installRelease("overlord", `autosign: [{names: old}]`)
	server.await("sudo dominion status")
	old.installRelease("minion", `{overlords: [192.0.2.1], pin: "`+strings.TrimSpace(server.run("sudo dominion pin"))+`"}`)
	server.await("sudo dominion ping old")
	const leave = `sudo dominion run '*' --shell -- 'nohup sleep 7777 >/dev/null 2>&1 & echo $! >>/run/left'`
	const survived = `sudo dominion run '*' --shell -- 'for p in $(cat /run/left); do grep -q 7777 /proc/$p/cmdline || exit; done'`
	server.run(leave)
	job := strings.TrimSpace(server.run(`sudo dominion run old --async --timeout 1h --shell -- 'echo >>/run/ran; until [ -e /run/end ]; do sleep 0.2; done; wc -l /run/ran' 2>/dev/null`))

	server.run(page("tar -C"))
	server.await("sudo dominion ping old")
	server.run(page("audit verify"), " on 1: old")
	old.run("sudo touch /run/end")
	server.run("sudo dominion job watch "+job, "1 /run/ran")
	server.run(page("--canary"), "changed: true")
	server.run(survived)
	old.run("systemctl is-active dominion-minion; dominion help upgrade")

	line := server.line("sudo dominion token create --install")
	add(t, n, "deb", deb).run("sudo dpkg -i " + deb + "; " + line)
	add(t, n, "rpm", rpm()).run("sudo rpm -i --nodeps " + rpm() + "; " + line)
	add(t, n, "tar", tarball).run("sudo tar -C /usr/local --strip-components=1 --no-overwrite-dir -xf " + tarball + "; " + line)
	add(t, n, "line").run(line)
	server.run(leave + "; (cat /usr/local/bin/dominion; echo next) >next; sudo dominion upgrade '*' --program next --batch 2")
	sum := strings.Fields(server.run("sha256sum next"))[0]
	server.run(survived+"; sudo dominion call deb,rpm agent.program", "deb,rpm", "path: /usr/bin/dominion", sum)
	server.run("sudo dominion call old,tar,line agent.program", "line,old,tar", "path: /usr/local/bin/dominion", sum)

	server.run(`printf '#!/bin/sh\ncase $DOMINION_UPGRADE in trial*) [ -e /srv/tried ] || { touch /srv/tried; exec sleep 9999; } ;; esac\nexec /srv/next "$@"\n' >slow`)
	old.run("cp /usr/local/bin/dominion next")
	job = strings.TrimSpace(server.run("sudo dominion upgrade old --async --program " + runtime.GOARCH + "=slow 2>/dev/null"))
	old.await("test -e tried")
	old.Kill()
	n.Boot(old.Box)
	server.run("sudo dominion job watch "+job, "changed: true")
	server.run("sudo dominion audit verify --fleet")
}
