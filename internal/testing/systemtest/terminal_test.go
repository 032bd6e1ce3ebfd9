//go:build system

package systemtest_test

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"dominion/client"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/pty"
	"dominion/internal/testing/fleettest/wait"
)

func TestFleetTerminals(t *testing.T) {
	t.Parallel()
	binary := program.Today(t)
	for name, test := range map[string]func(*testing.T, string){
		"Shell": testShell, "RunOnTerminal": testRunOnTerminal, "Programs": testTerminalPrograms, "Fifty": testFiftyTerminals,
		"Recording": testRecording,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, binary)
		})
	}
}

// screen is a command on a terminal of its own.
type screen struct {
	*pty.Terminal
	t      *testing.T
	cmd    *exec.Cmd
	before *unix.Termios
	seen   int // bytes of the screen that earlier waits have consumed
}

func (u *user) onTerminal(args ...string) *screen {
	u.t.Helper()
	s := &screen{Terminal: pty.Open(u.t), t: u.t, cmd: exec.CommandContext(u.t.Context(), u.binary, args...)}
	s.before = s.modes()
	s.cmd.Env, s.cmd.Dir = append(u.env[:len(u.env):len(u.env)], "TERM=xterm-256color"), u.dir
	s.cmd.Stdin, s.cmd.Stdout, s.cmd.Stderr = s.TTY, s.TTY, s.TTY
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true, Pdeathsig: syscall.SIGKILL}
	noError(u.t, s.cmd.Start())
	u.t.Cleanup(func() {
		if s.cmd.Wait(); u.t.Failed() {
			text := s.Screen()
			u.t.Logf("the end of the screen: %q", text[max(0, len(text)-1500):])
		}
	})
	return s
}

func (s *screen) modes() *unix.Termios {
	modes, err := unix.IoctlGetTermios(int(s.TTY.Fd()), unix.TCGETS)
	noError(s.t, err)
	return modes
}

// shows waits for a text after the one that it saw last.
func (s *screen) shows(text string) *screen {
	s.t.Helper()
	wait.Until(s.t, fmt.Sprintf("the screen shows %q", text), func() bool {
		i := strings.Index(s.Screen()[s.seen:], text)
		if i >= 0 {
			s.seen += i + len(text)
		}
		return i >= 0
	})
	return s
}

func (s *screen) types(text string) *screen {
	s.Type(text)
	return s
}

// exits wants that exit status, and the terminal's modes restored.
func (s *screen) exits(status int) {
	s.t.Helper()
	late := time.AfterFunc(hang, func() { s.cmd.Process.Kill() })
	defer late.Stop()
	s.cmd.Wait()
	if got := s.cmd.ProcessState.ExitCode(); got != status || *s.modes() != *s.before {
		s.t.Errorf("exit status %d and modes %v; want %d and %v", got, s.modes(), status, s.before)
	}
}

// loginShell opens a shell with an empty home, and waits for its prompt.
func (u *user) loginShell(flags ...string) *screen {
	u.t.Helper()
	s := u.onTerminal(append([]string{"shell", "m01", "--env", "HOME=" + u.home, "--dir", u.home}, flags...)...)
	wait.Until(u.t, "the terminal is raw", func() bool { return s.modes().Lflag&unix.ICANON == 0 })
	return s.types("PS1=$((6*7))'> '\r").shows("42> ")
}

func testShell(t *testing.T, binary string) {
	s := startSite(t, binary, 1)
	alice := s.login("alice")
	sh := alice.loginShell()
	sh.types(`echo "${0%%[a-z]*} $TERM $(stty size) $(printf grüße | wc -m)"; printf '\033[31mred\n'` + "\r").shows("- xterm-256color 25 60 5").shows("\x1b[31mred")
	sh.types(`sh -c 'trap "stty size; exit" WINCH; echo wait$((1+1)); while sleep 0.1; do :; done'` + "\r").shows("wait2")
	noError(t, unix.IoctlSetWinsize(int(sh.TTY.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 40, Col: 132}))
	sh.shows("40 132").shows("42> ")
	sh.types(`sh -c 'echo wait$((1+2)); exec sleep 600'` + "\r").shows("wait3").types("\x03").shows("42> ").types("echo status $?\r").shows("status 130")

	var paste strings.Builder
	for paste.Len() < 1<<20 {
		paste.WriteString(strings.Repeat(rand.Text(), 3) + "\n")
	}
	sh.types("stty -echo; echo wait$((2+2)); sha256sum; stty echo\r").shows("wait4").types(paste.String() + "\x04").shows(fmt.Sprintf("%x", sha256.Sum256([]byte(paste.String()))))
	sh.shows("42> ").types("exit 3\r").exits(3)

	// The escape and a killed command both hang up the programs on the terminal, but not one under nohup.
	nap, naps := naps(t, 600)
	sh = alice.loginShell().types("nohup sleep " + nap + " >/dev/null 2>&1 & sleep " + nap + "\r")
	s.until("both sleep", func() bool { return len(naps()) == 2 })
	sh.types("~.").exits(255)
	s.until("only the one under nohup sleeps", func() bool { return len(naps()) == 1 })
	sh = alice.loginShell().types("sleep " + nap + "\r")
	s.until("both sleep", func() bool { return len(naps()) == 2 })
	noError(t, sh.cmd.Process.Kill())
	s.until("only the one under nohup sleeps", func() bool { return len(naps()) == 1 })

	sh = alice.loginShell()
	s.overlord.kill()
	sh.exits(255)
}

func testRunOnTerminal(t *testing.T, binary string) {
	s := startSite(t, binary, 2)
	s.root.run("run", "-t", "m01", "--shell", "--env", "A=b", "--", "test -t 0 -a $PWD = ~ && echo $A; exit 9").exits(9).prints("b\r\n")
	s.root.run("run", "-t", "m01", "--shell", "--", "kill -TERM $$").exits(143)
	s.root.run("run", "-t", "m01", "--", "seq", "50000").exits(0).prints("\r\n50000\r\n")
	s.root.shell().run("-c", "echo 'echo $((6*7))' | dominion shell m01 --env HOME").exits(0).prints("42")
	s.root.run("run", "-t", "m01", "--timeout", "3s", "--shell", "--", "trap '' HUP; exec sleep 600").exits(255).tells("time")
	s.root.run("run", "-t", "m01", "--", "nosuch").exits(255).tells("not found")
	s.root.run("shell", "m01", "--user", "nosuch").exits(255).tells(`user "nosuch" not found`)
	s.root.run("run", "-t", "m*", "--", "true").exits(2).tells("a single machine")
	s.root.run("run", "-t", "m01", "--async", "--", "true").exits(2).tells("cannot be used with --async")
	s.root.run("shell", "bob@m01").exits(2).tells("--user")
	if os.Getuid() == 0 {
		s.root.run("run", "-t", "m01", "--user", "nobody", "--shell", "--", "echo $(id -un) $(stat -c %U $(tty)) >/dev/tty").exits(0).prints("nobody nobody")
	}
}

// The agent has an /etc of its own, with a user who needs a password for sudo.
func testTerminalPrograms(t *testing.T, binary string) {
	night.Only(t)
	needPrograms(t, "vim", "top", "less", "tmux", "sudo", "unshare")
	s := startSite(t, binary, 0)
	s.process("m01", "unshare", "--mount", "sh", "-ec", `mount -t tmpfs tmpfs /run; mkdir /run/upper /run/work
		mount -t overlay overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/work /etc
		useradd -l -M -s /bin/bash -p "$(openssl passwd -6 sesame)" termtest
		printf 'Defaults !lecture, !syslog, !fqdn\ntermtest ALL=(ALL) ALL\n' >/etc/sudoers; exec "$@"`, "sh",
		binary, "minion", "--state", filepath.Join(s.dir, "m01"), "--name", "m01", "--config", s.config, "--pin", s.pin, "--overlord", s.address)
	s.await(1)
	sh := s.root.loginShell()
	sh.types("vim -u NONE -i NONE note\r").shows("[New").types("igrüße\x1b:wq\r").shows("42> ").types("cat note\r").shows("grüße\r\n")
	sh.types("top\r").shows("Tasks:").types("q").shows("42> ")
	sh.types("seq 500 | less\r").shows("24\r\n").types("G").shows("(END)").types("q").shows("42> ")
	const tmux = "tmux -S tmux.sock -f /dev/null "
	t.Cleanup(func() { exec.Command("tmux", "-S", s.root.home+"/tmux.sock", "kill-server").Run() })
	sh.types(tmux + "new 'echo inside$((1+1)); read x'\r").shows("inside2").types("\x02").types("c").shows("1:").types("\r~.").exits(255)
	s.root.loginShell().types(tmux + "attach -t :0\r").shows("inside2").types("\x02d").shows("detached")

	sudo := s.root.onTerminal("shell", "m01", "--user", "termtest", "--record").shows("$ ").types("sudo id\r").shows("password for termtest")
	sudo.types("sesame\r").shows("uid=0(root)").shows("$ ").types("exit\r").exits(0)
	if c := s.root.run("job", "replay", recordedJob(sudo.Screen())).exits(0).prints("uid=0(root)"); strings.Contains(c.out.String(), "sesame") {
		t.Error("the recording has the password")
	}
}

func testFiftyTerminals(t *testing.T, binary string) {
	s := startSite(t, binary, 2)
	var all []*client.Stream
	for i := range 50 {
		st, err := s.stream(s.conn, fmt.Sprintf("m%02d", i%2+1), "terminal.open", map[string]any{"argv": []string{"cat"}})
		noError(t, err)
		all = append(all, st)
	}
	s.root.run("run", "m*", "--", "true").exits(0)
	began := time.Now()
	s.overlord.stop()
	wait.Promise(t, "an overlord with 50 terminals stops", time.Since(began), time.Second)
	if strings.Contains(s.overlord.said(), "end of the grace") {
		t.Error("the overlord waited until the end of its grace")
	}
	for _, st := range all {
		if _, err := io.ReadAll(st); err == nil {
			t.Fatal("a terminal that was cut ends as if in order")
		}
	}
}

// recordedJob finds the job's id in the note about a recording.
func recordedJob(told string) string {
	return regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f-]{27}`).FindString(told)
}

func testRecording(t *testing.T, binary string) {
	s := startSite(t, binary, 1)
	m02 := s.minion("m02", "--config", s.write("always.yaml", "terminal: {record: always, keep_size: 40K}"))
	s.minion("m03", "--config", s.write("never.yaml", "terminal: {record: never}"))
	s.await(3)
	term := s.root.onTerminal("run", "-t", "m02", "--shell", "--", `stty -echo; echo ready; read x; printf '\033[1mgrüße%s\033]52;c;eA==\a\n' ${#x}`)
	term.shows("m02 records this terminal").shows("ready").types("sesame\r").exits(0)
	job := recordedJob(term.Screen())
	s.root.run("job", "replay", job).exits(0).prints("ready\r\n\x1b[1mgrüße6\r\n")
	s.root.onTerminal("job", "replay", job, "--speed", "10").shows("grüße6\r").exits(0)
	s.root.run("job", "replay", job, "--to", "saved.cast").exits(0).silent()
	saved, err := os.ReadFile(filepath.Join(s.dir, "saved.cast"))
	noError(t, err)
	if !strings.HasPrefix(string(saved), `{"version":2,"width":60,"height":25,`) || strings.Contains(string(saved), "sesame") {
		t.Errorf("the recording lacks its header, or has the keys that were typed:\n%s", saved)
	}
	s.root.run("job", "results", job, "-o", "json").exits(0).prints(fmt.Sprintf("%x", sha256.Sum256(saved)), "size_bytes", "started", "ended")
	if night.On() {
		needPrograms(t, "asciinema")
		player := *s.root
		player.binary = "asciinema"
		player.onTerminal("play", "saved.cast").shows("grüße6")
	}

	file := filepath.Join(s.dir, "m02", "recordings", job+".cast")
	noError(t, os.WriteFile(file, []byte(strings.Replace(string(saved), "ready", "reedy", 1)), 0o600))
	s.root.run("job", "replay", job).exits(1).silent().tells("was changed")
	noError(t, os.Remove(file))
	s.root.run("job", "replay", job, "--to", "saved.cast").exits(1).tells("has no recording")
	if kept, _ := os.ReadFile(filepath.Join(s.dir, "saved.cast")); string(kept) != string(saved) {
		t.Error("a replay that failed has changed the file of --to")
	}
	s.root.run("run", "-t", "m02", "--", "yes").exits(255).tells("keep_size")
	s.root.run("shell", "m03", "--record").exits(255).tells("terminal recording is disabled")
	s.root.run("run", "-t", "m01", "--", "true").exits(0)
	var last []client.JobInfo
	s.until("the job is closed", func() bool {
		last, _ = s.conn.Jobs(t.Context(), client.JobFilter{Limit: 1})
		return !last[0].Open()
	})
	s.root.run("job", "replay", last[0].ID.String()).exits(1).tells("was not recorded")
	m02.stop()
	s.await(2)
	s.root.run("job", "replay", job).exits(1).tells("m02, which is offline", "--to FILE")
}
