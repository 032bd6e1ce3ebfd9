package provision

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dominion/internal/provision/wire"
)

func TestOnlyANewBootWithItsOwnAgentIsAReimage(t *testing.T) {
	at := func(minute int64) time.Time { return time.Unix(60*minute, 0) }
	left := Departure{At: at(10), LastBoot: at(1), VNFS: "v2"}
	oldBoot := Nonce{Created: at(1), Used: at(2), Outcome: wire.Finished}
	const back, waits = "true <nil>", "false <nil>"
	for name, c := range map[string]struct {
		change func(*Status)
		want   string
	}{
		"back":                  {func(*Status) {}, back},
		"not down yet":          {func(s *Status) { s.Nonce, s.AgentBirth = oldBoot, at(2) }, waits},
		"boot withdrawn":        {func(s *Status) { s.Nonce, s.AgentBirth = Nonce{}, time.Time{} }, waits},
		"enrolled, but offline": {func(s *Status) { s.AgentBirth = time.Time{} }, waits},
		"old session lingers":   {func(s *Status) { s.AgentBirth = at(2) }, waits},
		"another token":         {func(s *Status) { s.Nonce.Used = time.Time{} }, "did not boot from the network"},
		"no boot":               {func(s *Status) { s.Nonce = oldBoot }, "did not boot from the network"},
		"another kernel":        {func(s *Status) { s.Booted.Kernel = "v1" }, "after its boot had started"},
		"another image":         {func(s *Status) { s.Booted.Image = "v1" }, "after its boot had started"},
		"rescued with the old image": {func(s *Status) {
			s.Node.VNFS, s.Booted = "v1", Booted{Kernel: "v1", Image: "v1"}
		}, "was changed"},
		"failed with an agent": {func(s *Status) {
			s.Nonce.Outcome, s.Node.FailureReason = wire.Failed, "full"
		}, "full"},
		"in its second attempt": {func(s *Status) {
			s.Nonce, s.AgentBirth = Nonce{Created: at(12)}, time.Time{}
			s.Node.Failures, s.Node.FailureReason = 1, "panic"
		}, "boot failed: panic"},
	} {
		s := Status{
			Node: Node{VNFS: "v2"}, Booted: Booted{Kernel: "v2", Image: "v2"}, AgentBirth: at(13),
			Nonce: Nonce{Created: at(11), Used: at(12), Outcome: wire.Finished},
		}
		c.change(&s)
		if isBack, err := s.JudgeRestart(left); !strings.Contains(fmt.Sprint(isBack, err), c.want) {
			t.Errorf("%s: JudgeRestart = %t, %v; want %s", name, isBack, err, c.want)
		}
	}
}

func TestNodeThatBootsFromItsDiskIsNotDiskless(t *testing.T) {
	now := time.Now()
	for name, s := range map[string]Status{
		"enrolled by hand": {Node: Node{Boot: BootProvision}, AgentBirth: now},
		"installed":        {Node: Node{Boot: BootLocal}, Nonce: Nonce{Used: now}, AgentBirth: now},
	} {
		if s.IsDiskless() {
			t.Errorf("a node that was %s counts as diskless", name)
		}
	}
}

func TestOnlyAGoodBootAfterTheOrderFulfilsIt(t *testing.T) {
	at := func(minute int64) time.Time { return time.Unix(60*minute, 0) }
	for name, change := range map[string]func(*Status){
		"it fulfils":            func(*Status) {},
		"the boot began before": func(s *Status) { s.Nonce.Created = at(9) },
		"offline":               func(s *Status) { s.AgentBirth = time.Time{} },
		"the old agent":         func(s *Status) { s.AgentBirth = at(2) },
		"another token":         func(s *Status) { s.Nonce.Used = time.Time{} },
		"another capsule":       func(s *Status) { s.Node.VNFS = "v3" },
		"another kernel":        func(s *Status) { s.Booted.Kernel = "v1" },
		"its script has failed": func(s *Status) { s.Nonce.Outcome = wire.Failed },
		"no node":               func(s *Status) { *s = Status{AgentBirth: at(13)} },
	} {
		s := Status{
			Node: Node{VNFS: "v2"}, Booted: Booted{Kernel: "v2", Image: "v2"}, AgentBirth: at(13),
			Nonce: Nonce{Created: at(11), Used: at(12), Outcome: wire.Finished},
		}
		change(&s)
		if got := s.IsReimagedSince(at(10)); got != (name == "it fulfils") {
			t.Errorf("%s: IsReimagedSince = %t", name, got)
		}
	}
}
