//go:build system

package systemtest_test

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"dominion/client"
	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/partner"
	"dominion/internal/testing/fleettest/program"
)

func TestFleetTunnels(t *testing.T) {
	t.Parallel()
	binary := program.Today(t)
	for name, test := range map[string]func(*testing.T, string){
		"ConnectAndForward": testConnectAndForward, "Rights": testTunnelRights, "Limits": testTunnelLimits, "MachineKeys": testMachineKeys,
		"SSH": testSSH,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, binary)
		})
	}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// tcpServer serves each connection to a port on loopback, and returns the port.
func tcpServer(t *testing.T, serve func(*net.TCPConn)) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	t.Cleanup(func() { ln.Close() })
	go func() {
		for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
			go func() {
				defer c.Close()
				serve(c.(*net.TCPConn))
			}()
		}
	}()
	return strconv.Itoa(ln.Addr().(*net.TCPAddr).Port)
}

// echoServer greets, and then returns its input.
func echoServer(t *testing.T) string {
	return tcpServer(t, func(c *net.TCPConn) {
		io.WriteString(c, "hello\n")
		io.Copy(c, struct{ io.Reader }{c})
	})
}

// shell returns a user whose command is "-c", SCRIPT. The script finds the program as dominion.
func (u *user) shell() *user {
	sh := *u
	sh.binary, sh.env = "/bin/sh", append(u.env[:len(u.env):len(u.env)], "PATH="+filepath.Dir(u.binary)+":"+os.Getenv("PATH"))
	return &sh
}

// hold opens a tunnel to an echoServer, and keeps its input open.
func (u *user) hold(remote string, flags ...string) *command {
	u.t.Helper()
	fifo := filepath.Join(u.t.TempDir(), "input")
	noError(u.t, syscall.Mkfifo(fifo, 0o600))
	sh := u.shell()
	sh.hang = max(sh.hang, 5*hang) // The tunnel outlasts the test's other commands.
	c := sh.start("-c", "exec dominion connect "+remote+" "+strings.Join(flags, " ")+" <>"+fifo)
	c.awaitPrints("hello")
	return c
}

// forward starts dominion forward, and returns its local address.
func (u *user) forward(remote string, flags ...string) (*command, string) {
	u.t.Helper()
	c := u.start(append([]string{"forward", "0:" + remote, "-o", "jsonl"}, flags...)...)
	c.awaitPrints("\n")
	var row struct{ Listen string }
	noError(u.t, json.Unmarshal(c.out.Bytes(), &row))
	return c, row.Listen
}

// stream opens a stream from the test's own process.
func (s *site) stream(conn *client.Conn, machine, method string, args any) (*client.Stream, error) {
	c, err := conn.Target(machine, client.Options{})
	if err != nil {
		return nil, err
	}
	st, err := c.OpenStream(s.t.Context(), method, args, client.StreamOptions{Dir: filepath.Join(s.dir, "known")})
	if err == nil {
		s.t.Cleanup(func() { st.Close() })
	}
	return st, err
}

func testConnectAndForward(t *testing.T, binary string) {
	s := startSite(t, binary, 1)
	alice, echo := s.login("alice"), echoServer(t)
	alice.shell().run("-c", "echo ping | dominion connect M01.:"+
		echo+" --comment 'ticket 1'").exits(0).prints("hello\nping\n").tells("first connection to m01")
	s.root.run("audit", "list", "--machine", "m01").exits(0).prints("operator/alice", "tunnel.connect on m01", "port="+echo, "ticket 1")
	_, closed, _ := net.SplitHostPort(freeport.Address(t, "tcp"))
	alice.run("connect", "m01:"+closed).exits(1).silent().tells("nothing listens on port " + closed)
	alice.run("connect", "m09:"+echo).exits(1).tells("m09")
	alice.run("connect", "m*:"+echo).exits(2).tells("a single machine")
	alice.run("call", "m01", "tunnel.connect", "port="+echo).exits(3).tells("cannot be called directly")
	alice.hold("m01:" + tcpServer(t, func(c *net.TCPConn) { io.WriteString(c, "hello") })).exits(0)
	alice.run("connect", "m01:"+tcpServer(t, func(c *net.TCPConn) { io.ReadAll(c); c.SetLinger(0) })).exits(1).tells("has reset the connection")

	forward, local := alice.forward("m01:" + echo)
	wantEchoOnIPv6(t, local)
	wantOthersKeptOut(t, alice, forward, local, "m01:"+echo)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			data := make([]byte, 3<<20)
			rand.Read(data)
			c, err := net.Dial("tcp", local)
			if err != nil {
				t.Error(err)
				return
			}
			defer c.Close()
			go func() { c.Write(data); c.(*net.TCPConn).CloseWrite() }()
			if got, err := io.ReadAll(c); err != nil || !bytes.Equal(got, append([]byte("hello\n"), data...)) {
				t.Errorf("%d of %d bytes came back through forward: %v", len(got), len(data), err)
			}
		})
	}
	wg.Wait()
	alice.run("forward", local+":m01:"+echo).exits(1).tells("address already in use")
	alice.run("forward", "0:m09:"+echo).exits(4)
	forward.signal(syscall.SIGINT)
	forward.exits(130)

	// A server must not take an input that was cut for a whole one.
	ended := make(chan error, 1)
	cut := alice.hold("m01:" + tcpServer(t, func(c *net.TCPConn) { io.WriteString(c, "hello"); _, err := io.ReadAll(c); ended <- err }))
	cut.signal(syscall.SIGKILL)
	if err := <-ended; !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the server of a killed tunnel reads %v; want a reset", err)
	}
}

// wantOthersKeptOut checks that another user of this computer reaches a forwarded port only with --all-users.
func wantOthersKeptOut(t *testing.T, u *user, forward *command, local, remote string) {
	if os.Geteuid() != 0 {
		t.Log("SKIPPED forward for another user: it needs root")
		return
	}
	greetNobody := func(address string) string {
		cmd := exec.CommandContext(t.Context(), "bash", "-c", `head -n 1 <"/dev/tcp/${0/://}"`, address)
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
		cmd.Dir = "/"
		greeting, _ := cmd.Output() // A refusal is a reset.
		return string(greeting)
	}

	if got := greetNobody(local); got != "" {
		t.Errorf("another user reads %q through forward", got)
	}
	forward.awaitTells("refused a connection of the user with the id 65534")

	shared, address := u.forward(remote, "--all-users")
	if got := greetNobody(address); got != "hello\n" {
		t.Errorf("with --all-users, another user reads %q; want hello", got)
	}
	shared.signal(syscall.SIGINT)
	shared.exits(130)
}

// wantEchoOnIPv6 checks that a forwarded port of 127.0.0.1 is also on ::1, if this computer has that address.
func wantEchoOnIPv6(t *testing.T, local string) {
	probe, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		t.Logf("SKIPPED forward on ::1: %v", err)
		return
	}
	probe.Close()

	c, err := net.Dial("tcp", strings.Replace(local, "127.0.0.1", "[::1]", 1))
	noError(t, err)
	defer c.Close()
	noError(t, c.(*net.TCPConn).CloseWrite())
	if got, err := io.ReadAll(c); err != nil || string(got) != "hello\n" {
		t.Errorf("::1 answers %q, %v; want hello", got, err)
	}
}

func testTunnelRights(t *testing.T, binary string) {
	s := newSite(t, binary)
	const both = "- {operators: 'alice,ci*', methods: 'tunnel.*', targets: '*'}\n- {operators: bob, methods: 'tunnel.*', targets: m01}\n"
	s.up("--autosign", "m*", "--config", s.write("overlord.yaml", "policy: "+s.write("policy.yaml", both)))
	s.minion("m01")
	s.await(1)
	alice, bob, remote := s.login("alice"), s.login("bob"), "m01:"+echoServer(t)
	alice.run("shell", "m01").exits(255).tells("may not call terminal.open")
	s.login("ci.only.tunnel.connect").run("connect", remote).exits(0).prints("hello")

	hers, his := alice.hold(remote), bob.hold(remote)
	s.write("policy.yaml", strings.Replace(both, "targets: m01", "targets: m02", 1))
	s.overlord.signal(syscall.SIGHUP)
	his.exits(1)
	hers.goesOn()
	s.root.run("cert", "revoke", "--role", "operator", "alice").exits(0)
	hers.exits(1).tells("revoked")
	s.until("no job is open", func() bool {
		open, err := s.conn.Jobs(t.Context(), client.JobFilter{Open: true})
		return err == nil && len(open) == 0
	})
}

func testTunnelLimits(t *testing.T, binary string) {
	s := newSite(t, binary)
	s.up("--autosign", "m*", "--config", s.write("overlord.yaml", "streams: {per_operator: 1, window: 32K}"))
	s.minion("m01")
	s.await(1)
	remote := "m01:" + echoServer(t)
	s.root.shell().run("-c", "head -c 1000000 /dev/zero | dominion connect "+remote+" | wc -c").exits(0).prints("1000006")
	held := s.root.hold(remote)
	s.root.run("connect", remote).exits(1).tells("per_operator")
	s.login("alice").run("connect", remote).exits(0)
	s.overlord.stop()
	held.exits(1)

	s.write("overlord.yaml", "streams: {idle: 3s}")
	s.up()
	s.root.hold(remote).exits(1).tells("idle for 3s")
}

func testMachineKeys(t *testing.T, binary string) {
	s := startSite(t, binary, 0)
	agent, remote := s.minion("m01"), "m01:"+echoServer(t)
	s.await(1)
	alice, bob, first := s.login("alice"), s.login("bob"), s.machine("m01").Fingerprint
	for _, u := range []*user{alice, bob} {
		u.run("connect", remote).exits(0).tells("first connection", first, "in the audit log of overlord/overlord")
	}
	if c := alice.run("connect", remote).exits(0); c.err.String() != "" {
		t.Errorf("the second contact tells %q", c.err)
	}
	files, _ := filepath.Glob(bob.home + "/.config/dominion/known_machines/*/m01")
	noError(t, os.WriteFile(files[0], []byte(first+"\n"), 0o600))

	agent.stop()
	noError(t, os.RemoveAll(filepath.Join(s.dir, "m01")))
	s.await(0)
	_, token := s.token("m01.token", "--name", "m01", "--replace")
	s.minion("m01", "--token-file", token)
	s.await(1)
	alice.run("connect", remote).exits(0).tells("WARNING: the key of m01 has changed", first, s.machine("m01").Fingerprint)
	bob.run("connect", remote).exits(1).silent().tells("you have pinned " + first)
	alice.run("audit", "verify").exits(0)
}

func needPrograms(t *testing.T, programs ...string) {
	t.Helper()
	for _, p := range programs {
		if _, err := exec.LookPath(p); err != nil {
			t.Skipf("SKIPPED: %s is not installed; tools/setup.sh installs it", p)
		}
	}
	if os.Getuid() != 0 {
		t.Skip("SKIPPED: it needs root")
	}
}

// sshd starts OpenSSH's server on loopback, in namespaces that end with the test. It returns the lines of
// ssh_config that log in there.
func (s *site) sshd() (login string) {
	t := s.t
	t.Helper()
	needPrograms(t, partner.SSHD(), "ssh", "ssh-keygen", "unshare")
	address := freeport.Address(t, "tcp")
	_, port, _ := net.SplitHostPort(address)
	s.root.shell().run("-c", "for k in host user; do ssh-keygen -q -t ed25519 -N '' -f $k.key; done").exits(0)
	config := s.write("sshd_config", fmt.Sprintf("ListenAddress %s\nHostKey %[2]s/host.key\nAuthorizedKeysFile %[2]s/user.key.pub\nStrictModes no\nPidFile none\n"+
		"PasswordAuthentication no\nMaxStartups 100\nSetEnv HOME=%s\nSubsystem sftp internal-sftp\n", address, s.dir, s.user("sshd").home))
	s.process("sshd", "unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c",
		`mount -t tmpfs tmpfs /run && mount -t tmpfs tmpfs /var/log && mkdir /run/sshd && exec "$0" -D -e -f "$1"`,
		partner.SSHD(), config).awaitSaid("Server listening")
	return fmt.Sprintf("Host *\n Port %s\n IdentityFile %[2]s/user.key\n IdentitiesOnly yes\n UserKnownHostsFile %[2]s/known_hosts\n BatchMode yes\n", port, s.dir)
}

// Real ssh, scp, rsync and git reach a machine by its name.
func testSSH(t *testing.T, binary string) {
	needPrograms(t, "scp", "rsync", "git")
	s := startSite(t, binary, 1)
	alice := s.login("alice")
	// HostName leads nowhere else if the ProxyCommand is ever missing.
	s.write("ssh_config", "Host short\n HostName m01\n"+alice.run("ssh-config").exits(0).out.String()+s.sshd()+
		" HostName 127.0.0.1\n")
	alice.shell().run("-c", `set -e
		export RSYNC_RSH="ssh -F $PWD/ssh_config" GIT_SSH_COMMAND="ssh -F $PWD/ssh_config"
		mkdir -p tree/sub; head -c 2000000 /dev/urandom >tree/sub/data; ln -s sub/data tree/link
		ssh -F ssh_config m01 'cat; exit 7' <tree/link >back || echo status $?; cmp back tree/link
		ssh -F ssh_config -o StrictHostKeyChecking=accept-new short true
		ssh -F ssh_config M01 true
		scp -q -F ssh_config tree/link m01:$PWD/copied; cmp copied tree/link
		rsync -a tree/ m01:$PWD/synced/; diff -r --no-dereference tree synced
		git -C tree init -q; git -C tree add .; git -C tree -c user.name=a -c user.email=a@example.org commit -qm one
		git clone -q m01:$PWD/tree cloned; cmp cloned/link tree/link`).exits(0).prints("status 7")
	var jobs []client.JobInfo
	s.until("the six tunnels have ended", func() bool {
		jobs, _ = s.conn.Jobs(t.Context(), client.JobFilter{Operator: "alice"})
		return len(jobs) == 6 && !jobs[0].Open()
	})
	for _, j := range jobs {
		if j.Counts.Failed > 0 {
			t.Errorf("job %s of an ssh that ended well has failed: %s", j.ID, s.root.run("job", "results", j.ID.String()).err)
		}
	}
}
