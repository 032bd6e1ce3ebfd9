//go:build system

package systemtest_test

import (
	"crypto/rand"
	"fmt"
	"io/fs"
	"net"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
)

const proxyPassword = "s3cret-of-the-proxy"

func portOf(address string) string { return address[strings.LastIndexByte(address, ':')+1:] }

// withHosts returns a program that runs its arguments with another /etc/hosts, so that no test asks a name server.
func (s *site) withHosts(name, hosts string) string {
	const script = "#!/bin/sh\nexec unshare -m sh -c 'mount --bind \"$0\" /etc/hosts && exec \"$@\"' %s \"$@\"\n"
	return s.executable("in-"+name, fmt.Appendf(nil, script, s.write(name+".hosts", hosts)))
}

// userIn returns a user whose commands run in a program of withHosts.
func (s *site) userIn(place, name string, env ...string) *user {
	u := s.user(name, env...)
	script := fmt.Appendf(nil, "#!/bin/sh\nexec %s %s \"$@\"\n", place, s.binary)
	u.binary = s.executable("bin-"+name+"/dominion", script)
	return u
}

func (s *site) awaitListener(d *daemon, address string) {
	s.t.Helper()
	s.until(d.name+" listens", func() bool {
		c, err := net.Dial("tcp", address)
		if err == nil {
			c.Close()
		} else if d.hasEnded() {
			s.t.Fatalf("%s ended: %s", d.name, d.tail())
		}
		return err == nil
	})
}

// tinyproxy starts a proxy that wants a login, allows only the overlord's port, and knows it as top.test.
func (s *site) tinyproxy(idle time.Duration) (d *daemon, url string) {
	at := freeport.Address(s.t, "tcp")
	const form = "Listen 127.0.0.1\nPort %s\nTimeout %.0f\nBasicAuth ann %s\nConnectPort %s\nLogLevel Connect\n"
	config := fmt.Sprintf(form, portOf(at), idle.Seconds(), proxyPassword, portOf(s.address))
	d = s.process("tinyproxy", s.withHosts("dmz", "127.0.0.1 top.test\n"),
		"tinyproxy", "-d", "-c", s.write("tinyproxy.conf", config))
	s.awaitListener(d, at)
	return d, "http://" + at
}

// dropAt makes a loopback address drop all packets, by a listener whose queue is full.
func dropAt(t *testing.T, address string) {
	t.Helper()
	at := netip.MustParseAddrPort(address)
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	noError(t, err)
	t.Cleanup(func() { syscall.Close(fd) })
	noError(t, syscall.Bind(fd, &syscall.SockaddrInet4{Addr: at.Addr().As4(), Port: int(at.Port())}))
	noError(t, syscall.Listen(fd, 0))
	only, err := net.Dial("tcp", address)
	noError(t, err)
	t.Cleanup(func() { only.Close() })
}

// idleAndQuiet returns the idle timeout of a proxy or balancer, and a longer time for a quiet terminal.
func idleAndQuiet() (idle, quiet time.Duration) {
	return night.Or(30*time.Second, 50*time.Second), night.Or(36*time.Second, 3*time.Minute)
}

// quietTerminal runs a script on a terminal of m01. Its input stays open, since the end of an input is typed
// again and again.
func (u *user) quietTerminal(script string) *command {
	fifo := filepath.Join(u.t.TempDir(), "input")
	noError(u.t, syscall.Mkfifo(fifo, 0o600))
	return u.shell().start("-c", `exec "$0" run -t m01 -- sh -c "$1" <>"$2"`, u.binary, script, fifo)
}

// workThrough enrols a machine and an operator in a place, with flags that name the way, and does each kind of work.
func (s *upgradeSite) workThrough(place string, way ...string) {
	_, quiet := idleAndQuiet()
	s.add(s.binary, "exec "+place+" sh -c '"+supervised+`' sh "$@"`, way...)
	token := s.write("token", s.root.do("operator add alice").out.String())
	alice := s.userIn(place, "alice")
	alice.hang = hang + quiet
	alice.do("login alice --pin "+s.pin+" --token-file "+token, way...)
	s.await(1)

	// The tunnel and the machine's session are as quiet as the terminal.
	_, local := alice.forward("m01:" + echoServer(s.t))
	tunnel, err := net.Dial("tcp", local)
	noError(s.t, err)
	defer tunnel.Close()
	noError(s.t, tunnel.SetDeadline(time.Now().Add(alice.hang)))
	echoes := func(want string) {
		var got string
		if _, err := fmt.Fscanln(tunnel, &got); got != want {
			s.t.Errorf("the tunnel gives %q, %v; want %q", got, err, want)
		}
	}
	echoes("hello")
	session := s.machine("m01").SinceMs
	terminal := alice.quietTerminal(fmt.Sprintf("sleep %.0f; echo DONE", quiet.Seconds()))

	alice.do("run m01 -- echo ordered").prints("ordered")
	content := strings.Repeat(rand.Text(), 40_000)
	alice.do("copy " + s.write("source", content) + " m01:" + s.dir + "/copied")
	if string(readFile(s.t, s.dir+"/copied")) != content {
		s.t.Error("the copy differs from its source")
	}
	terminal.exits(0).prints("DONE")
	s.t.Logf("figure: the quiet terminal ended well after %s", terminal.took.Round(time.Second))
	fmt.Fprintln(tunnel, "again")
	echoes("again")
	if tunnel.Close(); s.machine("m01").SinceMs != session {
		s.t.Error("the machine's session was cut")
	}

	next := s.another("next")
	s.all(alice.run("upgrade", "m01", "-o", "json", "--program", next).exits(0), "answered", "")
	s.runs(next)
}

func TestFleetThroughProxy(t *testing.T) {
	t.Parallel()
	needPrograms(t, "tinyproxy", "unshare")
	s := newUpgradeSite(t, program.Today(t))
	idle, _ := idleAndQuiet()
	proxy, url := s.tinyproxy(idle)
	office := s.withHosts("office", "127.0.0.2 top.test\n") // Nothing listens there.
	top, login := "top.test:"+portOf(s.address), s.write("login", "ann:"+proxyPassword+"\n")
	s.workThrough(office, "--overlord", top, "--proxy", url, "--proxy-login-file", login)

	// While a new program hangs, only the watchdog's probes connect.
	requests := func() int { return strings.Count(proxy.said(), "CONNECT "+top) }
	hangs := s.wrapped("hangs", "touch begun; until [ -e go-on ]; do sleep 0.1; done; exit 2")
	failing := s.upgrade("m01", "--program", hangs)
	s.until("the trial has begun", func() bool { _, err := os.Stat(s.dir + "/begun"); return err == nil })
	before := requests()
	s.until("the watchdog probes through the proxy", func() bool { return requests() > before })
	s.write("go-on", "")
	s.all(failing.exits(3), "failed", "rolled back to the old program")

	config := s.write("site1.yaml", fmt.Sprintf("parent_proxy: %s\nparent_proxy_login_file: %s\n", url, login))
	token := s.write("site1.token", s.root.do("token create --role overlord --name site1").out.String())
	s.process("site1", office, s.binary, "overlord", "--state", s.dir+"/site1", "--name", "site1", "--config", config,
		"--listen", "127.0.0.1:0", "--parent", top, "--pin", s.pin, "--token-file", token)
	s.await(2)

	var holders []string
	noError(t, filepath.WalkDir(s.dir, func(path string, d fs.DirEntry, _ error) error {
		if info, err := os.Lstat(path); err != nil || !info.Mode().IsRegular() || info.Size() > 10<<20 {
			return nil
		}
		if b, _ := os.ReadFile(path); strings.Contains(string(b), proxyPassword) {
			holders = append(holders, strings.TrimPrefix(path, s.dir+"/"))
		}
		return nil
	}))
	if got := strings.Join(holders, " "); got != "home-alice/.config/dominion/alice/proxy.login login tinyproxy.conf" {
		t.Errorf("the password is in %s", got)
	}
}

func TestFleetProxyMistakes(t *testing.T) {
	t.Parallel()
	needPrograms(t, "tinyproxy", "unshare")
	s := startSite(t, program.Today(t), 0)
	_, url := s.tinyproxy(hang)
	office, top := s.withHosts("office", "127.0.0.2 top.test\n"), "top.test:"+portOf(s.address)
	right, open := s.write("login", "ann:"+proxyPassword), s.write("open", "ann:"+proxyPassword)
	noError(t, os.Chmod(open, 0o644))
	secret := strings.Replace(url, "//", "//ann:"+proxyPassword+"@", 1)
	for i, c := range []struct{ flags, want string }{
		{"--overlord " + top, "requires authentication (407"},
		{"--overlord " + top + " --proxy-login-file " + s.write("wrong", "ann:wrong"), "rejected the credentials"},
		{"--overlord top.test:22 --proxy-login-file " + right, "refused to connect to top.test:22 (403"},
		{"--overlord " + top + " --proxy-login-file " + open, "is readable by all users"},
		{"--overlord " + top + " --proxy " + secret, "credentials in the URL could be read by other users"},
	} {
		name := "m" + strconv.Itoa(i)
		d := s.process(name, append([]string{
			office, s.binary, "minion", "--state", s.dir + "/" + name, "--name", name,
			"--config", s.write(name+".yaml", "proxy: "+url), "--pin", s.pin,
		}, strings.Fields(c.flags)...)...)
		d.awaitSaid(c.want)
		if d.kill(); strings.Contains(d.said(), proxyPassword) {
			t.Errorf("with %s the agent shows the password: %s", c.flags, d.said())
		}
	}

	// The environment's proxy serves where packets are dropped, unless the host is exempt.
	dropAt(t, "127.0.0.2:"+portOf(s.address))
	s.process("m9", "env", "https_proxy="+secret, office, s.binary, "minion", "--state", s.dir+"/m9", "--name", "m9",
		"--config", s.config, "--pin", s.pin, "--overlord", top)
	token := s.write("token", s.root.do("operator add bob").out.String())
	bob := s.userIn(office, "bob", "HTTPS_PROXY="+secret)
	bob.do("login bob --overlord " + top + " --pin " + s.pin + " --token-file " + token)
	s.await(1)
	bob.do("run -t m9 -- echo through").prints("through")
	exempt := s.userIn(office, "bob", "HTTPS_PROXY="+secret, "NO_PROXY=.test")
	exempt.run("status").exits(1).tells("127.0.0.2", "no answer within 10s")
}

func TestFleetThroughBalancer(t *testing.T) {
	t.Parallel()
	needPrograms(t, "/usr/sbin/haproxy", "unshare")
	s := &upgradeSite{site: newSite(t, program.Today(t)), agents: make(map[string]*daemon)}
	s.up("--config", s.write("overlord.yaml",
		`{proxy_protocol_from: [127.0.0.5], autosign: [{names: "m*", networks: [127.0.0.1/32]}]}`))
	web := httptest.NewTLSServer(nil)
	defer web.Close()
	at := freeport.Address(t, "tcp")
	idle, _ := idleAndQuiet()
	config := fmt.Sprintf(`defaults
  mode tcp
  timeout connect 60s
  timeout client %[1]d
  timeout server %[1]d
frontend shared
  bind %[2]s
  tcp-request inspect-delay 60s
  tcp-request content accept if { req.ssl_hello_type 1 }
  use_backend top.test if !{ req.ssl_sni -m found }
  use_backend %%[req.ssl_sni]
  default_backend web
backend top.test
  server top %[3]s source 127.0.0.5 send-proxy-v2
backend v1.test
  server top %[3]s source 127.0.0.5 send-proxy
backend unlisted.test
  server top %[3]s source 127.0.0.6 send-proxy-v2
backend bare.test
  server top %[3]s source 127.0.0.5
backend web
  server web %[4]s
`, idle.Milliseconds(), at, s.address, web.Listener.Addr())
	s.awaitListener(s.process("haproxy", "/usr/sbin/haproxy", "-db", "-f", s.write("haproxy.cfg", config)), at)
	office := s.withHosts("office", "127.0.0.1 top.test v1.test unlisted.test bare.test web.test\n")
	s.workThrough(office, "--overlord", "top.test:"+portOf(at))

	agent := func(name, host string) *daemon {
		return s.process(name, office, s.binary, "minion", "--state", s.dir+"/"+name, "--name", name,
			"--config", s.config, "--pin", s.pin, "--overlord", host+":"+portOf(at))
	}
	agent("m02", "v1.test")
	agent("m06", "127.0.0.1") // It sends no host name.
	s.await(3)
	for _, name := range []string{"m01", "m02", "m06"} {
		if got := s.machine(name).Address; !strings.HasPrefix(got, "127.0.0.1:") {
			t.Errorf("%s has the address %s; want its own, 127.0.0.1", name, got)
		}
	}
	agent("m03", "unlisted.test").awaitSaid("check its log and the overlord's")
	s.overlord.awaitSaid("proxy_protocol_from does not list its address", "127.0.0.6")
	agent("m04", "bare.test")
	s.overlord.awaitSaid("so it needs a PROXY header")
	agent("m05", "web.test").awaitSaid("the certificate is not Dominion's", "Acme Co")
}

func TestFleetNameWithDeadAddress(t *testing.T) {
	t.Parallel()
	needPrograms(t, "unshare")
	s := newSite(t, program.Today(t))
	port := portOf(freeport.Address(t, "tcp"))
	s.address = "127.0.0.3:" + port // The resolver sorts it behind the others.
	s.up("--autosign", "m*")
	dropAt(t, "127.0.0.1:"+port)
	silent, err := net.Listen("tcp", "127.0.0.2:"+port) // The kernel accepts, and nobody answers.
	noError(t, err)
	defer silent.Close()
	place := s.withHosts("office", "127.0.0.1 top.test\n127.0.0.2 top.test\n127.0.0.3 top.test\n")
	agent := func(overlord string) *daemon {
		return s.process("m01", place, s.binary, "minion", "--state", s.dir+"/m01", "--name", "m01",
			"--config", s.config, "--pin", s.pin, "--overlord", overlord)
	}
	first := agent("top.test:" + port)
	s.await(1)
	first.stop()

	before := len(first.said())
	moved := agent(freeport.Address(t, "tcp"))
	s.until("the agent tries again", func() bool { return strings.Contains(moved.said()[before:], "trying again") })
	if said := moved.said()[before:]; strings.Contains(said, "not enrolled") {
		t.Errorf("an enrolled agent logs: %s", said)
	}
}

// Heartbeats do not keep a stream from being idle.
func TestFleetStreamHeartbeats(t *testing.T) {
	t.Parallel()
	today, released := program.Today(t), program.LastRelease(t)
	for name, programs := range map[string][2]string{
		"Today": {today, today}, "OldOverlord": {released, today}, "OldOperator": {today, released},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, programs[0])
			s.up("--autosign", "m*", "--config", s.write("overlord.yaml", "streams: {idle: 20s}"))
			s.minion("m01")
			alice := s.user("alice", "DOMINION_TOKEN="+strings.TrimSpace(s.root.do("operator add alice").out.String()))
			alice.binary = programs[1]
			alice.do("login alice --overlord " + s.address + " --pin " + s.pin)
			s.await(1)
			alice.quietTerminal("echo begun; sleep 9999").exits(255).prints("begun").tells("idle for 20s")
		})
	}
}
