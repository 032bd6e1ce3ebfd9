package simtest

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"dominion/internal/minion"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/testing/fleettest"
)

// site is an overlord, its machines and their users, below one directory.
type site struct {
	*fleettest.Fleet // Fleet is nil until start.

	t      *testing.T
	bubble *fleettest.Bubble
	dir    string
	top    *site // top is nil unless this is a sub-overlord.
	root   *user // root works on the overlord's host.

	config  settings.Config // config is for the first start.
	reloads chan os.Signal
}

// simulate runs a test with a site that has not started. Its overlord will admit the machines m*. The tests cannot run
// in parallel, because commands find their logins through the environment.
func simulate(t *testing.T, test func(t *testing.T, s *site)) {
	t.Helper()
	fleettest.Simulate(t, func(t *testing.T, b *fleettest.Bubble) { test(t, newSite(t, b, "overlord", "m*")) })
}

func newSite(t *testing.T, b *fleettest.Bubble, name, autosign string) *site {
	s := &site{t: t, bubble: b, dir: filepath.Join(b.Dir, name), reloads: make(chan os.Signal)}

	// Nothing of this host may run as a hook, or get into a backup. Commands read these keys from the file.
	file := s.write("overlord.yaml", fmt.Sprintf("hooks: {dir: %q}\ngroups: {dir: %q}\nmodules_dir: %q\n",
		s.makeDir("hooks"), s.makeDir("groups"), s.makeDir("modules")))
	cfg, err := settings.LoadConfig(file)
	noError(t, err)
	cfg.Name, cfg.State, cfg.File = name, s.path("overlord"), file
	cfg.Autosign = []settings.AutosignRule{{Names: autosign}}
	cfg.Reload, cfg.Reread = s.reloads, func() (settings.Config, error) { return *s.Settings(), nil }
	cfg.Hooks.Dir = "" // Checking a folder that exists would double the cost of idle time.
	s.config = cfg

	s.root = &user{site: s, host: b.Host(s.config.State), home: s.makeDir("home-root"), state: s.config.State}
	return s
}

// enableHooks makes the overlord read the hooks that commands add. Call it before start.
func (s *site) enableHooks() { s.config.Hooks.Dir = s.path("hooks") }

// start starts the overlord and n machines, m01 and on. It returns when all are connected.
func (s *site) start(n int) {
	s.t.Helper()
	s.Fleet = s.bubble.Start(s.config)
	for i := range n {
		s.minion(fmt.Sprintf("m%02d", i+1))
	}
	s.Await(n)
}

// sub starts an overlord below this one, which admits the machines NAME-*, and waits for its session.
func (s *site) sub(name string) *site {
	s.t.Helper()
	low := newSite(s.t, s.bubble, name, name+"-*")
	low.top = cmp.Or(s.top, s)
	low.config.Parent, low.config.Pin, low.config.Presence = s.Address, s.Pin, s.config.Presence
	low.config.Token = low.top.root.do("token create --role overlord --name " + name).word()
	low.start(0)
	s.Until(name+" is connected", func() bool {
		m := s.machine(name)
		return m.GetConnected() && m.Overlord
	})
	return low
}

func (s *site) restart() {
	s.Down()
	s.Up()
}

// agent is one run of a machine's agent.
type agent struct {
	*fleettest.Minion
	site *site
}

// minion starts the agent of a machine, or starts it again.
func (s *site) minion(name string) *agent { return s.minionWith(name, minion.Config{}) }

// minionWith is minion with settings. By default, the state directory has the machine's name.
func (s *site) minionWith(name string, cfg minion.Config) *agent {
	cfg.State = cmp.Or(cfg.State, s.path(name))
	return &agent{s.Enrol(name, cfg), s}
}

// away enrols a machine and stops its agent.
func (s *site) away(name string) {
	s.t.Helper()
	agent := s.minion(name)
	s.Until(name+" is connected", func() bool { return s.machine(name).GetConnected() })
	agent.stop()
	s.Until(name+" is away", func() bool { return !s.machine(name).GetConnected() })
}

// stop stops the agent in order, and wants no error.
func (a *agent) stop() {
	a.site.t.Helper()
	noError(a.site.t, a.Stop())
}

// awaitSaid waits until the machine's log has each text.
func (a *agent) awaitSaid(texts ...string) {
	a.site.t.Helper()
	for _, text := range texts {
		a.site.Until(a.Name+" logs "+text, func() bool { return strings.Contains(a.Host.Log(), text) })
	}
}

// saidOf reports whether the agent has logged a message about a job.
func (a *agent) saidOf(message, job string) bool {
	for line := range strings.Lines(a.Host.Log()) {
		if strings.Contains(line, message) && strings.Contains(line, job) {
			return true
		}
	}
	return false
}

// setPolicy puts a policy in force at an overlord that was started with the file policy.yaml.
func (s *site) setPolicy(lines string) {
	s.t.Helper()
	s.write("policy.yaml", lines)
	before := strings.Count(s.Host.Log(), "configuration reloaded")
	s.reloads <- syscall.SIGHUP
	s.Until("the policy is read", func() bool { return strings.Count(s.Host.Log(), "configuration reloaded") > before })
}

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }

// write makes a file of the site, and returns its path.
func (s *site) write(name, text string) string {
	s.t.Helper()
	noError(s.t, os.WriteFile(s.path(name), []byte(text), 0o600))
	return s.path(name)
}

func (s *site) makeDir(name string) string {
	s.t.Helper()
	noError(s.t, os.MkdirAll(s.path(name), 0o700))
	return s.path(name)
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
