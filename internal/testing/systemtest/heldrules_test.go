//go:build system

package systemtest_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"dominion/internal/testing/fleettest/program"
)
import "dominion/internal/minion/rules"

// restoreInPlace loses the overlord, and starts it from its backup.
func (s *site) restoreInPlace() {
	s.t.Helper()
	s.lose()
	s.restore().exits(0)
	s.up()
}

// awaitRules waits until an agent of the site has just these shared rules on its disk, and not stopped.
func (s *site) awaitRules(machine string, want ...string) {
	s.t.Helper()
	s.until(fmt.Sprint(machine, " has the rules ", want), func() bool {
		var given map[string][]rules.Signed
		text, _ := os.ReadFile(filepath.Join(s.dir, machine, "rules"))
		_ = json.Unmarshal(text, &given)

		var names []string
		for _, signed := range slices.Concat(slices.Collect(maps.Values(given))...) {
			d := rules.Opened{Signed: signed}
			noError(s.t, json.Unmarshal(signed.Body, &d.Document))
			for _, r := range d.ListRunning() {
				names = append(names, r.Name)
			}
		}
		slices.Sort(names)
		return slices.Equal(names, want)
	})
}

func TestFleetRulesStopDuringAHold(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	low := s.sub(s, "low")
	low.minion("low-1")
	s.await(2)
	for _, name := range []string{"bad", "gone", "good"} {
		s.root.do("rule set * " + name + " --when true --every 1s")
	}
	s.root.do("group set web m01")
	s.root.do("backup backup.tar.gz")
	s.root.do("rule remove * gone")
	s.login("eve").do("rule set web eves --when true")
	s.awaitRules("m01", "bad", "eves", "good")
	low.awaitRules("low-1", "bad", "good")

	s.restoreInPlace()
	s.await(2)
	s.root.do("rule remove * bad")
	s.awaitRules("m01", "eves", "good")
	low.awaitRules("low-1", "good")
	low.until("the rule's event is closed", func() bool { return low.openMachines("bad") == nil })
	s.root.change("cert revoke operator/eve")
	s.awaitRules("m01", "good")

	s.root.do("rule remove * gone")
	s.root.do("recover --confirm")
	s.awaitRules("m01", "good")
}
