package minion

import (
	"os"
	"strings"
	"testing"
)

func TestNextStartIsCheckedWithoutChanges(t *testing.T) {
	t.Parallel()
	s := newStation(t).enrolled()
	var next Config
	s.started.Load = func() (Config, error) { return next, nil }
	putFile(t, s.path("broken.yaml"), "[")
	missing := s.path("missing")

	for says, change := range map[string]func(){
		"enrol again as other":    func() { next.Name = "other" },
		"max_running":             func() { next.MaxRunning = -1 },
		"broken.yaml":             func() { next.Policy = s.path("broken.yaml") },
		"does not exist":          func() { next.Policy = missing },
		"enrolled under the root": func() { next.Pin = "sha256:" + strings.Repeat("0", 64) },
		"lose its identity":       func() { next.State = missing },
		"address already in use":  func() { next.Listen = s.addr },
		"proxy_login_file":        func() { next.Proxy, next.ProxyLoginFile = "http://"+s.addr, missing },
		"overlords: none answers": func() { next.Overlords = []string{deadEnd(t)} },
		"with the new settings":   func() { next.Proxy = "http://" + s.addr },
	} {
		next = s.conf
		change()
		wantError(t, s.checkNextStart(t.Context()), says)
	}
	if exists(missing) {
		t.Error("the check has created a state directory")
	}

	// The overlord is offline, which is no reason to refuse while its address stays.
	next = s.conf
	next.ModulesPush, next.Listen = true, "127.0.0.1:0"
	wantNil(t, s.checkNextStart(t.Context()))

	putFile(t, s.path(FileKey), "damaged")
	wantError(t, s.checkNextStart(t.Context()), FileKey)
	wantNil(t, os.Chmod(s.conf.State, 0o755))
	wantError(t, s.checkNextStart(t.Context()), "other users can read")
}
