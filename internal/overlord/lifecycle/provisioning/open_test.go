package provisioning

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dominion/internal/overlord/shared/settings"
	"dominion/internal/provision"
)

func TestProvisioningStaysOffWithBadSettings(t *testing.T) {
	t.Parallel()
	s := newIdleScene(t)
	s.configure()
	s.putFile("file", "")
	good := s.Config.Provision
	s.must(os.Symlink(s.Dir.Path(), good.Statedir+"/link"))
	for want, change := range map[string]func(*settings.ProvisionConfig){
		"the overlord's keys":  func(c *settings.ProvisionConfig) { c.Statedir += "/link" },
		"create the directory": func(c *settings.ProvisionConfig) { c.Statedir += "/file" },
		"newest":               func(c *settings.ProvisionConfig) { c.Rules = "newest" },
		"panic":                func(c *settings.ProvisionConfig) { c.OnFailure = "panic" },
		"must be absolute":     func(c *settings.ProvisionConfig) { c.Shell = "bash" },
		"rule 1 is empty":      func(c *settings.ProvisionConfig) { c.Approve = settings.ApproveRules{{}} },
		"states":               func(c *settings.ProvisionConfig) { c.States = []string{"a/b"} },
	} {
		s.Config.Provision = good
		change(&s.Config.Provision)
		if err := s.Open(); !strings.Contains(fmt.Sprint(err), want) || s.prov != nil {
			t.Fatalf("Open = %v; want an error with %q", err, want)
		}
	}
}

func TestReloadChecksApprovalRulesOnlyIfProvisioningIsOn(t *testing.T) {
	t.Parallel()
	s, bad := newIdleScene(t), settings.ProvisionConfig{Approve: settings.ApproveRules{{}}}
	s.must(s.SetApprovalRules(bad))
	s.configure()
	s.must(s.Open())
	if err := s.SetApprovalRules(bad); !strings.Contains(fmt.Sprint(err), "rule 1 is empty") {
		t.Errorf("an empty rule: %v", err)
	}
}

func (s *scene) listen() net.Listener {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	s.must(err)
	s.t.Cleanup(func() { ln.Close() })
	return ln
}

func TestPortIsNotOpenedIfItIsTakenOrItsAddressCannotBeWritten(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	main := s.listen()
	for file, listen := range map[string]func() (net.Listener, error){
		fileBootAddress:   func() (net.Listener, error) { return s.ListenBoot(main) },
		fileLegacyAddress: s.ListenLegacy,
	} {
		s.must(os.Mkdir(filepath.Join(s.Dir.Path(), file), 0o700))
		for address, want := range map[string]string{main.Addr().String(): "listen for", "127.0.0.1:0": file} {
			s.prov.cfg.Listen, s.prov.cfg.LegacyListen = address, address
			if ln, err := listen(); ln != nil || !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%s at %s: %v; want an error with %q", file, address, err, want)
			}
		}
	}
}

// watchedPort accepts one connection, and tells what the server does with it.
type watchedPort struct {
	net.Listener
	read   func()
	closed atomic.Bool
}

type watchedConn struct {
	net.Conn
	port *watchedPort
}

func (p *watchedPort) Accept() (net.Conn, error) {
	conn, err := p.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return watchedConn{conn, p}, nil
}

func (c watchedConn) Read(b []byte) (int, error) {
	c.port.read()
	return c.Conn.Read(b)
}

func (c watchedConn) Close() error {
	c.port.closed.Store(true)
	return c.Conn.Close()
}

func TestSilentFirmwareIsCutOffAfterTheGracePeriod(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.Config.Grace = settings.Duration(time.Millisecond)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	port := &watchedPort{Listener: s.listen(), read: stop}
	conn, err := net.Dial("tcp", port.Addr().String())
	s.must(err)
	defer conn.Close()
	if err := s.ServeBoot(ctx, port); err != nil || !port.closed.Load() {
		t.Errorf("ServeBoot = %v, and the connection is closed: %t", err, port.closed.Load())
	}
}

func TestFirmwareGetsAScriptEvenIfNoneCanBeWritten(t *testing.T) {
	t.Parallel()
	if got := string(writeIPXE(provision.BootScript{})); !strings.HasPrefix(got, "#!ipxe\necho dominion: no script") {
		t.Errorf("the script is %q", got)
	}
}

func TestOldProtocolHasNoPortUnlessItIsConfigured(t *testing.T) {
	t.Parallel()
	if ln, err := newIdleScene(t).ListenLegacy(); ln != nil || err != nil {
		t.Errorf("ListenLegacy = %v, %v; want no port", ln, err)
	}
}
