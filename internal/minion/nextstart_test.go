package minion

import (
	"os"
	"strings"
	"testing"

	"dominion/internal/minion/agent"
	. "dominion/internal/minion/miniontest"
)

func TestNextStartIsCheckedWithoutChanges(t *testing.T) {
	t.Parallel()
	s := newStation(t).enrolled()
	var next Config
	s.started.Load = func(func(string) string) (Config, error) { return next, nil }
	PutFile(t, s.path("broken.yaml"), "[")
	missing := s.path("missing")

	for says, change := range map[string]func(){
		"enrol again as other":                func() { next.Name = "other" },
		"max_running":                         func() { next.MaxRunning = -1 },
		"broken.yaml":                         func() { next.Policy = s.path("broken.yaml") },
		"does not exist":                      func() { next.Policy = missing },
		"enrolled with the pin":               func() { next.Pin = "sha256:" + strings.Repeat("0", 64) },
		"lose its identity":                   func() { next.State = missing },
		"address already in use":              func() { next.Listen = s.addr },
		"proxy_login_file":                    func() { next.Proxy, next.ProxyLoginFile = "http://"+s.addr, missing },
		"overlords: no overlord is reachable": func() { next.Overlords = []string{DeadEnd(t)} },
		"with the new settings":               func() { next.Proxy = "http://" + s.addr },
	} {
		next = s.conf
		change()
		WantError(t, s.checkNextStart(t.Context()), says)
	}
	if Exists(missing) {
		t.Error("the check has created a state directory")
	}

	// The overlord is offline, which is no reason to refuse while its address stays.
	next = s.conf
	next.ModulesPush, next.Listen = true, "127.0.0.1:0"
	WantNil(t, s.checkNextStart(t.Context()))

	PutFile(t, s.path(agent.FileKey.Name), "damaged")
	WantError(t, s.checkNextStart(t.Context()), agent.FileKey.Name)
	WantNil(t, os.Chmod(s.conf.State, 0o755))
	WantError(t, s.checkNextStart(t.Context()), "other users can read")
}
