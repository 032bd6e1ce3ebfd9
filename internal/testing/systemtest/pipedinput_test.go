//go:build system

package systemtest_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/program"
)

func TestFleetRedirectedInputIsSentAndThatOfALoopIsNot(t *testing.T) {
	t.Parallel()
	needPrograms(t, "sudo", "cron", "bash", "dash", "python3")
	s := startSite(t, program.Today(t), 1)
	s.write("lines", "one\ntwo\n")
	s.write("ssh_config", s.sshd()+" HostName 127.0.0.1\n StrictHostKeyChecking accept-new\n")
	order := fmt.Sprintf("%s --state %s run m01 ", s.binary, s.state)
	conf := s.write("conf", "old\n")
	expand := strings.NewReplacer(
		"COUNT", order+"-- wc -l", "MARK", order+"-- touch "+s.dir+"/ran", "TEE", order+"-- tee "+conf, "ECHO", order+"-- echo ran", "ORDER", order,
	).Replace

	for _, shell := range []string{"bash", "dash"} {
		run := func(line string) *command {
			return s.root.shell().run("-c", `exec "$0" "$1"`, shell, s.write("line.sh", expand(line)+"\nexit $?\n"))
		}
		for _, line := range []string{
			"cat lines | COUNT", "cat lines | sudo COUNT", "(sleep 1; cat lines) | sudo timeout 60 COUNT", "COUNT <lines",
			"sudo COUNT <lines", `ssh -F ssh_config host "sleep 0.5; exec COUNT" <lines`,
		} {
			run(line).exits(0).prints("m01: 2").neverTells("input")
		}
		if hereDocument := run("COUNT <<END\none\ntwo\nEND"); shell == "bash" {
			hereDocument.exits(0).prints("m01: 2")
		} else { // dash makes it its own input, as for a loop.
			hereDocument.exits(2).tells("--stdin -")
		}
		for _, line := range []string{"true | MARK", "sleep 1 | TEE"} {
			run(line).exits(2).tells("standard input is empty", "</dev/null")
		}
		run("wrap() { TEE; }; sleep 1 | wrap").exits(2).tells("--stdin -", "</dev/null")
		run("head -c 500000 /dev/zero | MARK").exits(2).tells("send it as a file", " copy")

		for _, line := range []string{
			"ECHO", "echo new | ECHO </dev/null", `sleep 1 | ssh -F ssh_config host "ECHO"`,
			"cat lines | while read word; do ECHO; done", "while read word; do sudo ECHO; done <lines",
			"while read word; do ECHO; done <<END\none\ntwo\nEND", `printf 'ECHO\ntrue\n' | sh`,
			`python3 -c 'import subprocess as s; exit(s.Popen("ECHO".split(), stdin=s.PIPE).wait())'`,
			`python3 -c 'import subprocess as s; exit(s.Popen("ECHO; true", shell=True, stdin=s.PIPE).wait())'`,
			"echo ran | ORDER --stdin - -- cat", "echo m01 | ORDER --hosts-from - -- echo ran",
		} {
			run(line).exits(0).prints("ran").neverTells("input")
		}
	}
	s.root.onTerminal("run", "m01", "--", "echo", "ran").shows("ran").exits(0)
	if text, _ := os.ReadFile(conf); string(text) != "old\n" || fleettest.Exists(s.dir+"/ran") {
		t.Fatalf("a refused command has run; the file has %q", text)
	}

	table := s.write("crontab", expand("@reboot root MARK\n"))
	const isolated = `for d in /run /etc/cron.d /var/spool/cron; do mount -t tmpfs tmpfs $d; done
		mkdir /var/spool/cron/crontabs; mount --bind "$0" /etc/crontab; exec cron -f`
	s.process("cron", "unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-ec", isolated, table)
	s.until("cron has given its order", func() bool { return fleettest.Exists(s.dir + "/ran") })
}
