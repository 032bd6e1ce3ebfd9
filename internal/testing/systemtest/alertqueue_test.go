//go:build system

package systemtest_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dominion/internal/overlord/shared/settings"
	"dominion/internal/testing/fleettest/inbox"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
	"dominion/target"
)

// openMachines returns the machines that have an open event of a name.
func (s *site) openMachines(name string) (machines []string) {
	for line := range strings.Lines(s.root.do("events --open --limit 0 -o jsonl").word()) {
		var e struct{ Name, Machine, Machines string }
		noError(s.t, json.Unmarshal([]byte(line), &e))
		if names, _ := target.Unfold(e.Machines); e.Name == name && len(names) > 0 {
			machines = append(machines, names...)
		} else if e.Name == name {
			machines = append(machines, e.Machine)
		}
	}
	time.Sleep(time.Second / 4) // The callers poll.
	return machines
}

// Only the environment's proxy reaches the chat. A name below .onion is never asked of a name server.
func TestFleetAlertsAndTestsTakeOneWay(t *testing.T) {
	t.Parallel()
	proxy, dir := inbox.NewWeb(t, nil), t.TempDir()
	s := newSite(t, program.Today(t))
	config := s.write("overlord.yaml", "hooks: {dir: "+dir+"}\n")
	hook, shell := "hook --config "+config, s.user("root", "DOMINION_STATE="+s.state, "HTTP_PROXY="+proxy.URL)
	s.up("--autosign", "m*", "--config", config)
	shell.do(hook + " add webhook http://chat.onion/secret --name chat")
	shell.ends(1, hook+" test chat").tells("webhook at chat.onion").lacks("secret")

	s.overlord.stop()
	s.env = append(s.env, "HTTP_PROXY="+proxy.URL)
	s.up()
	s.root.do(hook + " test chat").prints("sent a test")
	s.minion("m01")
	s.root.do("rule set * always --when true --every 1s")
	s.until("the alert arrives", func() bool { return proxy.Has("warning: m01: always") })

	noError(t, os.Chmod(dir+"/event/chat", 0o600))
	s.root.ends(1, hook+" test chat").tells("never runs")
	noError(t, os.Chmod(dir+"/event/chat", 0o700))
	noError(t, os.Chmod(dir+"/event", 0o770))
	s.root.ends(1, hook+" test chat").tells("hooks cannot run")
	if n := len(proxy.Posts()); n != 2 {
		t.Errorf("%d posts have arrived; want the test and the alert, once each", n)
	}
}

func TestFleetOperatorSetsDestinations(t *testing.T) {
	t.Parallel()
	web, s := inbox.NewWeb(t, nil), newSite(t, program.Today(t))
	rights := s.write("policy.yaml", "- {operators: alice, methods: overlord.alerts, targets: '*'}\n"+
		"- {operators: bob, methods: '*,overlord.*', targets: '*'}"+allRead)
	hooks := "hooks: {dir: " + t.TempDir() + ", allow_networks: [127.0.0.1/32]}\n"
	s.up("--autosign", "m*", "--config", s.write("overlord.yaml", hooks+"policy: "+rights+"\n"))
	s.root.do("status --strict").prints("no destination is configured")
	s.root.do("group set some m01")
	alice, bob := s.login("alice"), s.login("bob")
	add := "hook add teams @" + s.write("url", web.URL+"/swordfish\n") +
		" --name chat --group some --header X-Key:swordfish"
	bob.ends(1, add).tells("add overlord.alerts to the line's methods")
	alice.ends(2, "hook add mail ann@example.org --smtp 127.0.0.2").tells("loopback", "hooks.allow_networks")
	alice.do(add).prints("added teams at 127.0.0.1", "(all of @some)")
	alice.do("hook set chat --level critical").prints("(critical of @some)")
	alice.ends(2, "hook set chat --proxy "+web.URL).tells("specify them again: url, headers")
	alice.do("hook test chat").prints("sent a test")
	bob.do("hook list -o json").prints(`"set_by": "operator/alice"`).lacks("swordfish")
	s.root.ends(1, "hook add slack --name chat "+web.URL).tells("--stored")

	s.minion("m01")
	s.minion("m02")
	s.root.do("rule set * mild --when true --every 1s")
	s.root.do("rule set * grave --critical true --every 1s")
	s.until("the alert arrives", func() bool { return web.Has("critical: m01: grave") })
	if p := web.Posts()[1]; web.Has("m02") || web.Has("mild") || p.URL != "/swordfish" || p.Header.Get("X-Key") == "" {
		t.Errorf("the chat got %v", web.Posts())
	}
	bob.ends(1, "hook remove chat")
	alice.do("hook remove chat").prints("removed teams")
	s.root.do("audit list --action overlord.alerts").prints("operator/alice", "removed teams").lacks("swordfish")
	if strings.Contains(s.overlord.said(), "swordfish") {
		t.Error("the log has a secret")
	}
}

// newBrokenWeb returns a receiver that refuses all posts until down is cleared.
func newBrokenWeb(t *testing.T) (web *inbox.Web, down *atomic.Bool) {
	down = new(atomic.Bool)
	down.Store(true)
	return inbox.NewWeb(t, func(w http.ResponseWriter, _ *http.Request, _ string) bool {
		refuse := down.Load()
		if refuse {
			w.Header().Set("Retry-After", "1")
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		return refuse
	}), down
}

// The store cannot forget the alert that it delivers, nor keep the one about its disk.
func TestFleetAlertsOnAFullDisk(t *testing.T) {
	t.Parallel()
	web, down := newBrokenWeb(t)
	s, disk := onSmallDisk(t, "")
	s.root.do("hook add slack --stored " + web.URL)
	s.root.do("rule set * broken --when true --every 1s")
	s.root.sees("status", "1 waiting")
	fills := 0
	fill := func() bool {
		fills++
		fillDisk(t, fmt.Sprint(disk, "/fill", fills))
		return strings.Contains(s.root.run("token", "create", "--name", "x").err.String(), "is full")
	}
	s.until("the store takes no writes", fill)
	down.Store(false)
	s.until("the chat learns of the disk", func() bool {
		time.Sleep(time.Second)
		return fill() && web.Has("critical: overlord: overlord-store: other alerts may be missing: the disk")
	})
	if n := strings.Count(fmt.Sprint(web.Posts()), "m01: broken"); n != 1 {
		t.Errorf("the alert that waited came %d times", n)
	}
	s.root.do("hook remove slack")
}

func TestFleetHostsThatLoseTheirDatabasePageSomebody(t *testing.T) {
	t.Parallel()
	web, down := newBrokenWeb(t)
	p := newPair(t, program.Today(t), 1)
	first := p.hosts[0]
	first.root.do("hook add slack --stored " + web.URL)

	p.server.Stop("immediate")
	first.overlord.awaitSaid("cannot deliver the alert")
	down.Store(false)
	if code := first.overlord.code(); code != 1 || !web.Has("critical: overlord: overlord-store") {
		t.Fatalf("the active host exits with %d, and the chat has %q", code, web.Posts())
	}

	p.server.Start()
	p.connected()
	p.alice.do("run m01 -- true")
}

func TestFleetAlertsOutlastATakeover(t *testing.T) {
	t.Parallel()
	web, down := newBrokenWeb(t)
	p := newPair(t, program.Today(t), 1)
	p.hosts[0].root.do("hook add slack --stored " + web.URL)
	p.alice.do("rule set * broken --when true --every 1s")
	p.alice.sees("status", "waiting; slack at")
	p.hosts[0].overlord.kill()
	down.Store(false)
	wait.Until(t, "the other host delivers", func() bool { return web.Has("warning: m01: broken") })
}

func TestFleetHookAddWithoutAnOverlord(t *testing.T) {
	t.Parallel()
	web, s := inbox.NewWeb(t, nil), newSite(t, program.Today(t))
	config := s.write("overlord.yaml", "hooks: {dir: "+t.TempDir()+"}\n")
	s.up("--config", config)
	s.overlord.stop()
	s.root.do("hook add slack " + web.URL + " --config " + config).prints("added slack")
	s.root.do("hook test slack --config " + config).prints("sent a test").tells("sending the test from this command")

	for _, path := range []string{settings.DefaultConfig, settings.DefaultState} {
		if _, err := os.Stat(path); err == nil {
			t.Skipf("this host has an overlord: %s", path)
		}
	}
	s.user("nobody").ends(1, "hook add webhook "+web.URL).tells("this host has no overlord", "dominion login")
}
