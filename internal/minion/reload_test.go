package minion

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"dominion/internal/machine/event"
	"dominion/internal/minion/events"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/sys/reload"
	"dominion/internal/trust/policy"
)

// level returns the level of the newest event of a name.
func (s *station) level(name string) (level event.Level) {
	for _, e := range Must[[]event.Event](s.t)(events.FindSpool(s.agent).Read(0, 100)) {
		if e.Name == name {
			level = e.Level
		}
	}
	return level
}

func TestReloadReportsWhatIsNotInForce(t *testing.T) {
	t.Parallel()
	s := newStation(t)
	reread, failure := s.conf, error(nil)
	s.started.Reread = func() (Config, error) { return reread, failure }
	signals := make(chan os.Signal)
	Background(t, func(ctx context.Context) { s.reloads(ctx, signals) })
	policy := func(text string) func() { return func() { PutFile(t, s.path("policy.yaml"), text) } }
	for _, step := range []struct {
		change         func()
		mode           reload.Mode
		says           string
		policy, config event.Level
	}{
		{func() {}, reload.ReplacePolicy, "this option is for an overlord", event.OK, event.OK},
		{policy("["), reload.Plain, "has none and allows everything", event.Critical, event.OK},
		{policy("[]"), reload.Plain, "{Refused:[] Warnings:[]", event.OK, event.OK},
		{policy("["), reload.Plain, "the old one stays in use", event.Critical, event.OK},
		{func() { policy("[]")(); failure = ErrFault }, reload.Plain, ErrFault.Error(), event.OK, event.Warning},
		{func() { failure, reread.LogLevel = nil, "debug" }, reload.Plain, "{Refused:[] Warnings:[]", event.OK, event.OK},
		{func() { reread.MaxRunning = 3 }, reload.Plain, "max_running are not in force", event.OK, event.Warning},
	} {
		step.change()
		got := fmt.Sprintf("%+v", Must[reload.Outcome](t)(reload.Send(t.Context(), signals, step.mode)))
		policy, config := s.level(EventPolicy), s.level(EventConfig)
		if !strings.Contains(got, step.says) || policy != step.policy || config != step.config {
			t.Errorf("reload = %s with the events %v and %v; want %+v", got, policy, config, step)
		}
	}
}

func TestAgentStartsWithMisreadFilesAndSaysSo(t *testing.T) {
	t.Parallel()
	s := newStation(t)
	PutFile(t, s.path("policy.yaml"), "- {operators: root, methods: '*', targets: '*'}\n"+
		"- {operators: bob, methods: '*', targets: ! db1}\n")
	WantNil(t, s.restart())
	s.started.Misread = ErrFault
	s.reportFilesAtStart()

	allows := func(name string) bool { return s.agent.Policy().Allow(policy.Subject{Name: name}, "test.ping", "db1") }
	if !allows("root") || allows("bob") {
		t.Errorf("root is allowed: %v, and bob: %v; want only root", allows("root"), allows("bob"))
	}
	if s.level(EventPolicy) != event.Critical || s.level(EventConfig) != event.Warning {
		t.Errorf("the events are %v and %v; want critical and warning", s.level(EventPolicy), s.level(EventConfig))
	}
	if s.reloadPolicy(reload.Plain).Refused == nil {
		t.Error("a reload accepts the policy")
	}
}

func TestAgentLeavesOutEachRuleThatYAMLHasMisread(t *testing.T) {
	t.Parallel()
	path := t.TempDir() + "/minion.yaml"
	PutFile(t, path, `events:
  - name: first
    when: ! (memory.available_bytes > 1000)
  - {name: sound, when: "! (memory.available_bytes > 1000)"}
  - name: last
    when: ! (memory.available_bytes > 1000)
`)
	c, err := LoadConfig(path)
	if err != nil || c.Misread == nil || len(c.Events) != 1 || c.Events[0].Name.Value != "sound" {
		t.Errorf("got the rules %+v, with %v and %v; want only the sound one", c.Events, c.Misread, err)
	}
}

func TestClosedChannelIsNoReload(t *testing.T) {
	t.Parallel()
	s, signals := newStation(t), make(chan os.Signal)
	close(signals)
	s.reloads(t.Context(), signals)
	s.book.Want(t, "policy reloaded", 0)
}
