package removal

import (
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/machine/label"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
)

// describeState makes the state of a labelled name from words.
func describeState(words string) nameState {
	has := func(word string) bool { return strings.Contains(words, word) }
	s := nameState{
		work: new(apipb.RevokeCertResponse), labels: label.Set{"env": "prod"},
		hasOtherRole: has("overlord"), isBelow: has("below"), isAwaited: has("awaited"), hasLeft: has("left"),
		hadCerts: has("revoked"), isStray: has("stray"),
	}
	switch {
	case has("valid"):
		s.certs.Certs = []enrol.Cert{{Serial: "01"}}
	case !has("token"):
		s.certs.Err = call.Errorf(call.NotFound, "nothing")
	}
	if has("unlabelled") {
		s.labels = nil
	}
	if has("moved") {
		s.move = session.Move{Overlord: "west", IsBelow: has("down")}
	}
	return s
}

func describePlan(p namePlan) string {
	refusals := map[refusal]string{
		refusedUnknown: "unknown", refusedBelow: "below", refusedAwaited: "awaited", refusedGone: "gone",
	}
	words := []string{refusals[p.refusal]}
	add := func(is bool, word string) {
		if is {
			words = append(words, word)
		}
	}
	add(len(p.effects.Labels) > 0, "labels")
	add(p.deletesFacts, "facts")
	add(p.freesName, "name")
	add(len(p.effects.Moved) > 0, "moved")
	return strings.TrimSpace(strings.Join(words, " "))
}

func TestWhatEachCommandTakesFromAName(t *testing.T) {
	const all = "labels facts name"
	for _, tt := range []struct{ state, revoke, remove, removeTarget string }{
		{state: "valid", revoke: "labels", remove: all, removeTarget: all},
		{state: "valid below", remove: "facts", removeTarget: "facts"},
		{state: "valid moved", remove: all + " moved", removeTarget: all + " moved", revoke: "labels moved"},
		{state: "valid moved down", remove: "facts moved", removeTarget: "facts moved", revoke: "moved"},
		{state: "revoked", revoke: "unknown", remove: all, removeTarget: all},
		{state: "revoked unlabelled", revoke: "unknown", remove: "facts name", removeTarget: "gone"},
		{state: "revoked overlord", revoke: "unknown", remove: "unknown", removeTarget: "unknown"},
		{state: "revoked below", revoke: "below", remove: "below", removeTarget: "below"},
		{state: "token below", revoke: "below", remove: "below", removeTarget: "below"},
		{state: "token", revoke: "labels", remove: all, removeTarget: "unknown"},
		{state: "left", revoke: "unknown", remove: all, removeTarget: all},
		{state: "awaited unlabelled", revoke: "awaited", remove: "facts name", removeTarget: "facts name"},
		{state: "stray", revoke: "unknown", remove: all, removeTarget: all},
		{state: "about to enrol", revoke: "unknown", remove: "unknown", removeTarget: "unknown"},
	} {
		for _, c := range []struct {
			r    removalRequest
			want string
		}{
			{r: removalRequest{role: pki.Minion, isAlone: true}, want: tt.revoke},
			{r: removalRequest{role: pki.Minion, isAlone: true, isRemoval: true}, want: tt.remove},
			{r: removalRequest{role: pki.Minion, isRemoval: true}, want: tt.removeTarget},
		} {
			if got := describePlan(planRemoval(c.r, describeState(tt.state))); got != c.want {
				t.Errorf("planRemoval(%+v, %s) = %q; want %q", c.r, tt.state, got, c.want)
			}
		}
	}
}
