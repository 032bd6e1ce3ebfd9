//go:build system

package systemtest_test

import (
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
)

// machineOfAnn starts m01 with an /etc and a /run of its own, after a script. The user ann lives in /run/nfs/ann.
// As on NFS with root_squash, the agent may not look there.
func (s *site) machineOfAnn(script string) {
	needPrograms(s.t, "unshare", "setpriv")
	s.process("m01", "unshare", "--mount", "sh", "-ec", `mount -t tmpfs tmpfs /run; mkdir /run/upper /run/work
		mount -t overlay overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/work /etc
		printf 'ann:x:54321:54321::/run/nfs/ann:/bin/sh\n' >>/etc/passwd
		printf 'ann:x:54321:\ndba:x:54322:ann\n' >>/etc/group
		mkdir -p /run/nfs/ann/bin; printf '#!/bin/sh\necho job in $PWD\n' >/run/nfs/ann/bin/job
		chown -R ann: /run/nfs; chmod -R 700 /run/nfs
		`+script+`
		export TMPDIR=/run
		exec setpriv --bounding-set=-dac_override,-dac_read_search "$@"`, "sh", s.binary, "minion", "--name", "m01",
		"--state", filepath.Join(s.dir, "m01"), "--config", s.config, "--pin", s.pin, "--overlord", s.address)
	s.await(1)
}

func TestFleetPathsAreCheckedAsTheUser(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	s.machineOfAnn(`mkdir -m 700 /run/closed; mkdir /run/bin; install -m 700 /bin/false /run/bin/job`)
	asAnn := func(args ...string) *command {
		return s.root.run(append([]string{"run", "m01", "--user", "ann"}, args...)...)
	}
	asAnn("--dir", "/run/nfs/ann", "--", "bin/job").exits(0).prints("job in /run/nfs/ann")
	asAnn("--env", "PATH=/run/bin:/run/nfs/ann/bin", "--", "job").exits(0).prints("job in /run/nfs/ann")
	asAnn("-t", "--", "/run/nfs/ann/bin/job").exits(0).prints("job in /run/nfs/ann")
	asAnn("--dir", "/run/closed", "--", "true").exits(3).tells("working directory: /run/closed: permission denied")
	asAnn("--", "/run/nfs/ann/nosuch").exits(3).tells("no such file")
	s.root.shell().run("-c", "echo bin/job | dominion shell m01 --user ann").exits(0).prints("job in /run/nfs/ann")
	s.root.run("run", "m01", "--dir", "/run/closed", "--", "/run/bin/job").exits(3).tells("exit 1")

	again := s.write("again.sh", `[ -n "$AGAIN" ] || AGAIN=1 exec "$0"; echo again as $(id -un)`)
	s.root.run("script", again, "m01").exits(0).prints("again as root")
	s.root.run("script", again, "m01", "--user", "ann").exits(0).prints("again as ann")
}

func TestFleetLoginHasLimitsAndEnvironment(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	s.machineOfAnn(`mkdir -p /etc/security/limits.d; install -d -o ann /run/user/54321
		printf 'ann - nofile 4321\n* soft cpu 1\nann - priority 19\n' >/etc/security/limits.conf
		printf '@dba soft cpu 2\n* - nofile 99\nroot hard nofile 1999\n' >/etc/security/limits.d/zz.conf
		printf 'ann - as 200000\nann - data 20000\n' >/etc/security/limits.d/small.conf
		: >>/etc/debian_version
		printf 'PROXY="http://proxy:3128"\nOURS=machine\n' >/etc/environment; echo 'UMASK 027' >/etc/login.defs
		printf 'text' >/run/text; chmod 755 /run/text`)
	const (
		show = `echo $(id -Gn) $(ulimit -Sn) $(ulimit -Hn) $(ulimit -t) $(nice) $(umask) $PROXY $OURS $XDG_RUNTIME_DIR`
		want = "ann dba 4321 4321 120 19 0027 http://proxy:3128 operator /run/user/54321"
	)
	asAnn := []string{"m01", "--user", "ann", "--env", "OURS=operator"}
	for _, how := range []string{"-t", "--login", "-t --login"} {
		s.root.run(append(strings.Fields("run --shell "+how), append(asAnn, "--", show)...)...).exits(0).prints(want)
	}
	s.root.run(append([]string{"script", s.write("show.sh", show), "--login"}, asAnn...)...).exits(0).prints(want)
	s.root.run(append([]string{"run", "--shell"}, append(asAnn, "--", show)...)...).exits(0).lacks("4321", "proxy")
	s.root.run("run", "m01", "--login", "--shell", "--", "echo $(ulimit -Sn) $(ulimit -Hn)").exits(0).
		prints("1024 1999")
	s.root.run("run", "m01", "--login", "--raw", "--", "ls", "-m", "/proc/self/fd").exits(0).prints("0, 1, 2, 3\n")
	s.root.run("run", "m01", "--login", "--", "/run/text").exits(3).tells("a script must begin with #!")
	if _, err := os.Stat("/proc/self/loginuid"); err == nil {
		s.root.run("run", "-t", "m01", "--user", "ann", "--", "cat", "/proc/self/loginuid").exits(0).prints("54321")
	}

	s.install(program.LastRelease(t))
	s.root.onTerminal("run", "-t", "m01", "--shell", "--", "seq 30000; ulimit -Hn").shows("\n30000\r\n1999").exits(0)
}

func TestFleetTerminalHasOperatorsModes(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	term := s.root.shell().onTerminal("-c", `before=$(stty -g); stty erase ^H intr ^X susp undef -ixon tostop
		dominion run -t m01 --shell -- 'echo $(stty -a)'; stty $before`)
	term.shows("intr = ^X").shows("erase = ^H").shows("susp = <undef>").shows("-ixon").shows(" icanon").shows(" tostop")
	term.exits(0)
}

// slowLine relays connections to an address, and passes the answers on at a number of bytes a second.
func slowLine(t *testing.T, to string, rate int) string {
	return "127.0.0.1:" + tcpServer(t, func(near *net.TCPConn) {
		far, err := net.Dial("tcp", to)
		if err != nil {
			return
		}
		defer far.Close()
		go func() { io.Copy(far, near); far.Close() }()
		for buf := make([]byte, 4096); err == nil; {
			var n int
			n, err = far.Read(buf)
			near.Write(buf[:n])
			time.Sleep(time.Duration(n) * time.Second / time.Duration(rate))
		}
	})
}

func TestFleetCtrlCActsOnSlowLine(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	line := slowLine(t, s.address, 250_000)
	term := s.login("alice").onTerminal("run", "-t", "m01", "--context", "alice", "--overlord", line, "--", "yes")
	s.until("the line is full", func() bool { return len(term.Screen()) > 300_000 })
	term.types("\x03")
	before, began := len(term.Screen()), time.Now()
	term.exits(130)
	wait.Promise(t, "Ctrl-C ends a program behind a line of 2 Mbit/s", time.Since(began), time.Second)
	more := len(term.Screen()) - before
	t.Logf("%d bytes came after Ctrl-C", more)
	if more > 1<<20 {
		t.Error("that is too much")
	}
}
