package agent

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"dominion/call"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/module"
)

func TestRecentOutputIsOnlyForTheJobsOverlord(t *testing.T) {
	t.Parallel()
	m, hold := newMachine(t), filepath.Join(t.TempDir(), "hold")
	if err := os.WriteFile(hold, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	script := fmt.Sprintf(`{"script":"echo one two; while [ -e %s ]; do sleep .1; done"}`, hold)
	c := m.f.Call(t, Draft{Method: "command.shell", Args: script})
	job := Must[*call.Order](t)(call.ParseOrder(c.Order)).Job
	m.peer.Start(c)
	defer func() {
		os.Remove(hold)
		wait.Until(t, "the command has ended", func() bool { return m.agent.workers.find(job) == nil })
	}()
	ask := func(p *Peer) (out session.RecentOutput) {
		args := Must[[]byte](t)(json.Marshal(session.OutputArgs{Job: job.String(), Limit: 4}))
		if err := json.Unmarshal(Must[[]byte](t)(p.Own(session.MethodOutput, args)), &out); err != nil {
			t.Fatal(err)
		}
		return out
	}
	wait.Until(t, "the overlord gets the last bytes", func() bool {
		out := ask(m.peer)
		return string(out.Data[0]) == "two\n" && out.At[0] == 4
	})
	other := NewOverlord(t, m.f)
	other.Cert = m.f.Leaf(t, m.f.Root, pki.Identity{Role: pki.Overlord, Name: "dc2"}, m.f.Root.Cert)
	m.agent.AddOverlord("dc2")
	if err := other.Dial(ListenFor(t, m.f, m.agent)); err != nil {
		t.Fatal(err)
	}
	if out := ask(other.Peer()); out.Data[0] != nil || out.At[0] != 0 {
		t.Errorf("another overlord gets %+v; want nothing", out)
	}
}

func TestOnlyCommandsKeepRecentOutput(t *testing.T) {
	for method, want := range map[string]bool{"command.script": true, "copy.get": false, "site.backup": false} {
		w, env := &Work{verdict: verdict{order: &call.Order{Method: method}}}, new(module.Env)
		new(Agent).keepOutput(t.Context(), w, env)
		if (env.Stdout != nil) != want || (env.Stderr != nil) != want {
			t.Errorf("%s writes to %v and %v; want kept output: %t", method, env.Stdout, env.Stderr, want)
		}
	}
}
