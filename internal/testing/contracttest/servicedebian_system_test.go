//go:build system

package contracttest

import (
	"testing"

	"dominion/internal/testing/fleettest/box"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
)

// serviceCycle takes the unit $1 through all verbs. $2 is its program, and $3 is a command that it must answer.
// $4 is its socket, and $5 is the reason why it cannot be reloaded.
const serviceCycle = `
	send() { dominion call m1 "$@" --yes-count=1 >answer 2>&1 || { cat answer; return 1; }; }
	quietly() { send "$@"; not grep warning answer; }
	main_pid() { pgrep -ox "$1"; }

	quietly service.start "$1"; eval "$3"
	quietly service.start "$1"; grep -q 'changed: false' answer

	old=$(main_pid "$2")
	quietly service.restart "$1"; eval "$3"; not prints "$old" main_pid "$2"

	old=$(main_pid "$2")
	if [ -z "$5" ]; then
		quietly service.reload "$1"; prints "$old" main_pid "$2"
	else
		not send service.reload "$1"; grep -q "$5" answer
	fi
	eval "$3"

	old=$(main_pid "$2")
	if [ -z "$4" ]; then
		quietly service.stop "$1"
	else
		not send service.stop "$1" triggers=false; grep -q "$4" answer; prints "$old" main_pid "$2"
		quietly $(grep -o 'service.stop .*=true' answer)
	fi
	not main_pid "$2"; not eval "$3"; not main_pid "$2"
	quietly service.stop "$1"; grep -q 'changed: false' answer

	quietly service.start "$1"; eval "$3"`

func TestFleetDebianServicesFollowEveryVerb(t *testing.T) {
	night.Only(t)
	network := box.NewNetwork(t, "bookworm",
		"cron", "docker.io", "nginx", "openssh-server", "postgresql", "procps", "rsyslog")
	network.Disabled = []string{
		"containerd.service", "cron.service", "docker.service", "docker.socket", "nginx.service", "postgresql.service",
		"rsyslog.service",
	}
	m := machine{box: network.Add("m1")}
	m.box.Copy(program.Today(t), "dominion")
	m.box.Do("mkdir", "/opt/row")
	m.mustRun(t, "the fleet's setup", setUpFleet)

	const (
		// The box may not change the kernel. The limit allows three starts a minute.
		confineDocker = `
			echo 'DOCKER_OPTS="--bridge=none --iptables=false --ip-forward=false -s vfs"' >/etc/default/docker
			sed -i /^StartLimit/d /lib/systemd/system/docker.service`
		useSocket = `systemctl stop ssh; systemctl start ssh.socket`
		scanKey   = `ssh-keyscan -T 60 -t ed25519 127.0.0.1 | grep -q ssh-ed25519`
	)
	for _, s := range []struct{ unit, given, program, answers, socket, noReload string }{
		{unit: "nginx", program: "nginx", answers: `curl -sf 127.0.0.1`},
		{unit: "postgresql", program: "postgres", answers: `pg_isready`},
		{unit: "cron", program: "cron", answers: `pgrep -x cron`, noReload: "restart it instead"},
		{unit: "ssh", program: "sshd", answers: scanKey},
		{
			unit: "ssh", given: useSocket, program: "sshd", answers: scanKey, socket: "ssh.socket",
			noReload: "Cannot bind any address", // Behind its socket, the sshd of Debian 12 dies of a reload.
		},
		{unit: "docker", given: confineDocker, program: "dockerd", answers: `docker ps`, socket: "docker.socket"},
		{
			unit: "rsyslog", program: "rsyslogd", answers: `logger x && pgrep -x rsyslogd`, socket: "syslog.socket",
			noReload: "restart it instead",
		},
	} {
		t.Run(s.unit, func(t *testing.T) {
			m.mustRun(t, "given", s.given)
			m.mustRun(t, "the cycle", serviceCycle, s.unit, s.program, s.answers, s.socket, s.noReload)
		})
	}
}
