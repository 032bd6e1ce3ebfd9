package overlord

import (
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/trust/pki"
)

// A machine belongs to the fleet until it is removed, also after a restart, and is named with
// the reason why it cannot be reached.
func TestMachinesStayInTheFleet(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	o := opened(t)
	o.Life = t.Context()
	coretest.PutCert(t, o.Core, "minion/away", "1", 10*day, 0, "")
	coretest.PutCert(t, o.Core, "minion/here", "2", -10*day, 0, "")
	coretest.PutCert(t, o.Core, "minion/stolen", "3", 40*day, 0, "") // it had ended when the next one was revoked
	coretest.PutCert(t, o.Core, "minion/stolen", "4", -10*day, 20*day, "stolen")
	coretest.PutCert(t, o.Core, "minion/again", "5", -10*day, 20*day, "stolen")
	coretest.PutCert(t, o.Core, "minion/again", "6", 5*day, 0, "")
	coretest.PutCert(t, o.Core, "overlord/low", "7", 10*day, 0, "")
	coretest.PutCert(t, o.Core, "operator/alice", "8", -10*day, 0, "")
	if err := o.loadFleet(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got, want := o.Fleet.Names(), []string{"again", "away", "here", "low"}; !slices.Equal(got, want) {
		t.Errorf("the fleet is %q; want %q", got, want)
	}
	ended := time.Now().Add(-10 * day).UTC().Format(time.DateOnly)
	for name, want := range map[string]string{"away": ended, "low": ended, "here": "not connected since the overlord started"} {
		if why := o.Fleet.WhyAway(name); !strings.Contains(why, want) {
			t.Errorf("%s is not there because %q; want %q", name, why, want)
		}
	}
	if !o.Fleet.IsSub("low") {
		t.Error("low is no sub-overlord any more")
	}
	done, err := o.Registrar.Revoke(t.Context(), "operator/alice", pki.Identity{Role: pki.Minion, Name: "away"}, "", "sold")
	serials, number := done.Serials(), done.Number
	if _, there := o.Fleet.State("away"); err != nil || len(serials) != 1 || number != 0 || there {
		t.Errorf("Revoke = %q, %d, %v; the machine is still there: %v", serials, number, err, there)
	}
	_, err = o.Registrar.Revoke(t.Context(), "operator/alice", pki.Identity{Role: pki.Minion, Name: "away"}, "", "")
	if call.CodeOf(err) != call.NotFound {
		t.Errorf("to revoke it again: %v", err)
	}
}
