//go:build system

package packaging_test

import (
	"regexp"
	"strconv"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/box"
)

const forbidServices = `printf '#!/bin/sh\nexit 101\n' | sudo install /dev/stdin /usr/sbin/policy-rc.d`

// The package obeys policy-rc.d, comes back after a removal, and says when it is not in use.
func TestPackageAndItsServices(t *testing.T) {
	t.Parallel()
	n := box.NewNetwork(t, "bookworm")
	server, web := add(t, n, "dc1", deb), add(t, n, "web1", deb)
	const install, units = "sudo dpkg -i " + deb, " dominion-overlord.service dominion-map.timer"
	web.run(server.line(install + "; sudo dominion setup overlord; sudo systemctl enable --now dominion-map.timer"))

	const invocation = "systemctl show -p InvocationID dominion-overlord"
	before := server.run(invocation)
	server.run(forbidServices+"; "+install+"; sudo rm /usr/sbin/policy-rc.d", "policy-rc.d forbids the restart")
	if after := server.run(invocation); after != before {
		t.Errorf("the overlord was restarted against policy-rc.d: %s, then %s", before, after)
	}

	const nothingLeft = "! systemctl list-units --state=active | grep dominion- && " +
		"! find /etc/systemd -type l | grep dominion"
	server.run("sudo systemctl stop dominion-map.timer; sudo dpkg -r dominion; " + nothingLeft)
	server.run(install+"; systemctl is-enabled"+units, "enabled\nenabled\n")
	server.await("sudo dominion ping web1")
	server.exits(3, "systemctl is-active dominion-map.timer")

	advice := web.run(install, "not in use: dominion-minion.service runs /usr/local/bin/dominion")
	web.run(regexp.MustCompile(`sudo ln .*`).FindString(advice))
	server.await("sudo dominion call web1 agent.program | grep 'path: /usr/bin/dominion'")
	web.run("sudo dpkg -P dominion; " + nothingLeft)
	web.exits(1, install+"; systemctl is-enabled dominion-minion", "disabled")
}

// probe is a hook that writes down what it may do.
const probe = `#!/bin/sh
may() { name=$1; shift; if "$@"; then echo "may $name"; else echo "cannot $name"; fi; }
{
	may 'write to /srv' touch /srv/by-hook
	may 'write to /etc' touch /etc/by-hook
	may 'keep the state of Perceus' touch /etc/perceus/by-hook
	may mount unshare -m true
	may 'change its user' sudo -u admin true
	may 'use systemd-run' systemd-run -q --wait touch /etc/by-unit
} >/srv/probe.new 2>/srv/probe.errors
mv /srv/probe.new /srv/probe
`

// Setup confines a new top overlord, wherever its state and its port are. It confines no other.
func TestSetupConfinesOnlyNewTopOverlords(t *testing.T) {
	t.Parallel()
	n := box.NewNetwork(t, "bookworm")
	top, sub := add(t, n, "dc1", deb), add(t, n, "site1", deb)
	const (
		state  = "'/root/100% mine'"
		dropIn = "/etc/systemd/system/dominion-overlord.service.d/confine.conf"
		asRoot = "sudo dominion --state " + state

		provisioning = `provision: {enabled: true, statedir: /etc/nodes, listen: ":80"}`
	)
	top.run("sudo dpkg -i " + deb + "; sudo mkdir /etc/perceus")
	top.run("sudo install -D /dev/stdin /etc/dominion/hooks.d/sign/post/probe <<'END'\n" + probe + "END")
	top.run("echo '" + provisioning + "' | sudo tee /etc/dominion/overlord.yaml")
	top.run(asRoot+" setup overlord --listen :443", "wrote "+dropIn)
	top.run(asRoot + " token create --role overlord --name site1 --to token")

	// This host has been a top overlord before.
	sub.run("sudo dpkg -i "+deb+"; sudo dominion setup overlord", "wrote "+dropIn)
	sub.run("sudo systemctl stop dominion-overlord; sudo rm -r /var/lib/dominion /etc/dominion/overlord.yaml")
	sub.Copy(top.Files+"/token", "token")
	sub.run("sudo dominion setup overlord --parent 192.0.2.1:443 --token-file token --pin " + top.run(asRoot+" pin"))
	top.await(asRoot + " ping site1 && test -e probe")
	top.run(asRoot + " run site1 -- unshare -m touch /etc/by-order")
	top.run("cat probe probe.errors",
		"may write to /srv", "cannot write to /etc", "cannot mount", "may change its user", "may use systemd-run",
		"may keep the state of Perceus")

	exposure := func() float64 {
		line := top.run("systemd-analyze security dominion-overlord | tail -n 1")
		figure, err := strconv.ParseFloat(regexp.MustCompile(`\d+\.\d`).FindString(line), 64)
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		return figure
	}
	confined := exposure()
	top.run("sudo rm "+dropIn+"; sudo systemctl daemon-reload; "+asRoot+" setup overlord", "nothing changed")
	t.Logf("figure: systemd-analyze security of the overlord: %.1f, and %.1f without the drop-in", confined, exposure())
	if confined > 5 {
		t.Errorf("the exposure is %.1f; want at most 5", confined)
	}
}

// daemons builds packages whose scripts enable and start units as those of debhelper do. The script of
// "slow" goes on only when the test lets it.
const daemons = `for p in old new slow; do
	mkdir -p $p/DEBIAN $p/lib/systemd/system $p/etc/init.d
	printf 'Package: %s\nVersion: 1\nArchitecture: all\nMaintainer: m\nDescription: d\n' $p >$p/DEBIAN/control
	(cd $p/lib/systemd/system
	printf '[Service]\nExecStart=sleep 999\n[Install]\nWantedBy=multi-user.target\n' >$p.service
	printf '[Timer]\nOnCalendar=yearly\n[Install]\nWantedBy=timers.target\n' >$p.timer
	printf '[Socket]\nListenStream=/run/%s\n[Install]\nWantedBy=sockets.target\n' $p >$p.socket)
	printf '#!/bin/sh\n### BEGIN INIT INFO\n# Default-Start: 2 3 4 5\n# Default-Stop: 0 1 6\n### END INIT INFO\n' |
		install /dev/stdin $p/etc/init.d/$p-sysv
	install /dev/stdin $p/DEBIAN/postinst <<END
#!/bin/sh -e
deb-systemd-helper enable $p.service $p.timer $p.socket
update-rc.d $p-sysv defaults
[ $p != slow ] || { touch /srv/begun; until [ -e /srv/go-on ]; do sleep 0.1; done; }
systemctl daemon-reload
deb-systemd-invoke start $p.socket $p.service $p.timer
END
	dpkg-deb -b $p
done`

// What make test-system installs neither runs nor starts at the next boot, even after an interruption.
func TestToolsLeaveNoServiceEnabled(t *testing.T) {
	t.Parallel()
	m := add(t, box.NewNetwork(t, "bookworm"), "dev")
	m.Copy("../tools/install-packages.sh", "install-packages.sh")
	m.run(daemons)
	m.run("sudo dpkg -i old.deb; " + strings.Replace(forbidServices, "101", "0", 1))
	const services = "find /etc/systemd /etc/rc?.d -type l ! -name 'K*' | sort; cat /usr/sbin/policy-rc.d*\n" +
		"systemctl list-units --plain --no-legend --state=active 'old*' 'new*' 'slow*' | cut -d' ' -f1"
	before := m.run(services, "wants/old.timer", "S01old-sysv", "\nold.service")

	m.run("sudo ./install-packages.sh ./new.deb")
	m.exits(100, "sudo ./install-packages.sh no-such-package", "no-such-package")
	m.exits(130, `sudo bash -c 'set -m; ./install-packages.sh ./slow.deb 2>told &
		until [ -e begun ]; do sleep 0.1; done; kill -INT -$!
		until grep -q finishing told; do sleep 0.1; done; touch go-on; wait $!'`)
	m.run("dpkg-query -W -f '${Status}, ' new slow", "install ok installed, install ok installed")
	if after := m.run(services); after != before {
		t.Errorf("the services were\n%s\nand are now\n%s", before, after)
	}
}

func TestPackageRestartsAnAgentOnlyAfterItsJobs(t *testing.T) {
	t.Parallel()
	const (
		install = "sudo dpkg -i " + deb
		work    = " --shell -- 'mv /run/ready /run/began && until rm /run/end; do sleep 0.2; done && touch /run/whole'"
		isNew   = "sudo test /usr/bin/dominion -ef /proc/$(systemctl show -P MainPID dominion-minion)/exe"
	)
	m := add(t, box.NewNetwork(t, "bookworm"), "dc1", deb)
	m.run(m.line(install + "; sudo dominion setup overlord"))

	for _, start := range []string{"run dc1 --async --timeout 1h", "schedule set held dc1 --every 10s"} {
		m.await("sudo dominion run dc1 -- true")
		m.run("sudo touch /run/ready; sudo dominion " + start + work)
		m.await("sudo rm /run/began")

		m.run(install, "dominion-minion.service restarts when its jobs have ended")
		m.await("sudo dominion run dc1 -- true") // An agent that is stopping refuses it.
		m.exits(1, isNew)

		m.run("sudo touch /run/end")
		m.await(isNew)
		m.run("sudo rm /run/whole")
	}
}

// A service is a unit of the package on one machine.
type service struct {
	machine
	unit string
}

func (s service) readPID() string {
	s.t.Helper()
	return strings.TrimSpace(s.run("systemctl show -P MainPID " + s.unit))
}

// awaitRestart waits until the service runs the installed program.
func (s service) awaitRestart() {
	s.t.Helper()
	s.await("sudo test /usr/bin/dominion -ef /proc/$(systemctl show -P MainPID " + s.unit + ")/exe")
	s.await("sudo dominion run dc1 -- true")
}

// wantOldProcess waits for all that the package has started. The service must then still answer, and say why.
func (s service) wantOldProcess(pid, reason string) {
	s.t.Helper()
	s.await("! systemctl list-units --state=running | grep 'after its jobs' && ! systemctl list-jobs | grep dominion")
	if now := s.readPID(); now != pid {
		s.t.Fatalf("%s was restarted: its process was %s, and is %s", s.unit, pid, now)
	}
	s.await("sudo dominion ping dc1")
	s.await("sudo systemctl status -l " + s.unit + " | grep 'keeps running the old program.*" + reason + "'")
}

func TestPackageRestartsOnlyWhatWouldStart(t *testing.T) {
	t.Parallel()
	const install = "sudo dpkg -i " + deb
	for _, role := range []string{"minion", "overlord"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			s := service{add(t, box.NewNetwork(t, "bookworm"), "dc1", deb), "dominion-" + role}
			s.run(s.line(install + "; sudo dominion setup overlord"))
			config := "/etc/dominion/" + role + ".yaml"
			policy := "/var/lib/dominion/" + role + "/policy.yaml"
			s.run("sudo cp " + config + " good.yaml")
			pid := s.readPID()

			s.run("echo 'max_workers: 4' | sudo tee -a " + config)
			told := s.run(install)
			s.wantOldProcess(pid, "max_workers")
			if !regexp.MustCompile("warning: " + s.unit + ".*max_workers.*systemctl restart").MatchString(told) {
				t.Errorf("dpkg does not warn:\n%s", told)
			}

			s.run("sudo cp good.yaml " + config + "; echo '- {metods: x}' | sudo tee " + policy + "; " + install)
			s.wantOldProcess(pid, "metods")

			// The unit's new command avoids the broken file.
			s.run("sudo rm " + policy + "; echo 'max_workers: 4' | sudo tee -a " + config)
			s.addDropIn("ExecStart=\nExecStart=/usr/bin/dominion " + role + " --config /srv/good.yaml")
			if told := s.run(install); strings.Contains(told, "warning") {
				t.Fatalf("dpkg warns of a service that would start:\n%s", told)
			}
			s.awaitRestart()
		})
	}
}

func (s service) addDropIn(settings string) {
	s.t.Helper()
	path := "/etc/systemd/system/" + s.unit + ".service.d/test.conf"
	s.run("sudo install -D -m 644 /dev/stdin " + path + " <<'END'\n[Service]\n" + settings + "\nEND")
}

// Root would refuse the policy of another user.
func TestPackageChecksAsTheUserOfTheService(t *testing.T) {
	t.Parallel()
	const install = "sudo dpkg -i " + deb
	s := service{add(t, box.NewNetwork(t, "bookworm"), "dc1", deb), "dominion-minion"}
	s.run(s.line(install + "; sudo dominion setup overlord"))
	s.addDropIn("User=daemon\nSupplementaryGroups=tape\nEnvironment=FLAGS=--log-level=info\n" +
		"ExecStart=\nExecStart=/usr/bin/dominion minion $FLAGS")
	s.run(`sudo systemctl stop dominion-minion; sudo chown -R daemon /var/lib/dominion/minion
		sudo chmod 755 /var/lib/dominion; cd /etc/dominion; sudo chgrp tape minion.yaml; sudo chmod 640 minion.yaml
		echo '- {operators: "*", methods: "*", targets: "*"}' | sudo install -o daemon -m 600 /dev/stdin own.yaml
		echo 'policy: /etc/dominion/own.yaml' | sudo tee -a minion.yaml
		sudo systemctl daemon-reload; sudo systemctl start dominion-minion`)
	s.awaitRestart()

	if told := s.run(install); strings.Contains(told, "warning") {
		t.Fatalf("dpkg warns of a service that would start:\n%s", told)
	}
	s.awaitRestart()

	pid := s.readPID()
	s.run("sudo chown root /etc/dominion/own.yaml; " + install)
	s.wantOldProcess(pid, "permission denied")
}

func TestPostponedRestartChecksWhatTheJobsHaveLeft(t *testing.T) {
	t.Parallel()
	const (
		install = "sudo dpkg -i " + deb
		config  = " /etc/dominion/minion.yaml"
		work    = "sudo dominion run dc1 --async --timeout 1h --shell -- " +
			"'touch /run/began; until rm /run/end; do sleep 0.2; done'"
	)
	s := service{add(t, box.NewNetwork(t, "bookworm"), "dc1", deb), "dominion-minion"}
	s.run(s.line(install + "; sudo dominion setup overlord"))
	pid := s.readPID()

	s.run(work)
	s.await("sudo rm /run/began")
	s.run(install, "restarts when its jobs have ended")
	s.run("echo 'max_workers: 4' | sudo tee -a" + config + "; sudo touch /run/end")
	s.wantOldProcess(pid, "max_workers")
	s.await("sudo dominion events | grep max_workers") // Whoever upgrades a fleet reads no machine's journal.

	s.run(work)
	s.await("sudo rm /run/began")
	s.run(install, "restarts when its jobs have ended", "max_workers", "only if that is fixed")
	s.run("sudo sed -i /max_workers/d" + config + "; sudo touch /run/end")
	s.awaitRestart()

	// A downgrade brings a program that lacks the check.
	const older = `printf '#!/bin/sh\n[ "$2" != check ] || exit 2\nexec /srv/older "$@"\n'`
	s.run(work)
	s.await("sudo rm /run/began")
	s.run(install, "restarts when its jobs have ended")
	s.run("cp /usr/bin/dominion older; " + older + " | sudo install /dev/stdin /usr/bin/dominion.new")
	s.run("sudo mv /usr/bin/dominion.new /usr/bin/dominion; sudo touch /run/end")
	s.await("sudo test older -ef /proc/$(systemctl show -P MainPID dominion-minion)/exe")
}
