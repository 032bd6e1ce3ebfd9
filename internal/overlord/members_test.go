package overlord

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"dominion/call"
	"dominion/internal/enrol"
	"dominion/internal/pki"
)

// put stores a certificate that ended so long ago; revoked so long ago, for a reason, if there is one.
func (k *storage) put(t *testing.T, id, serial string, ended, revoked time.Duration, reason string) {
	t.Helper()
	who, err := pki.ParseIdentity(id)
	if err != nil {
		t.Fatal(err)
	}
	now := time.UnixMilli(time.Now().UnixMilli())
	c := enrol.Cert{Identity: who, Serial: serial, Fingerprint: "sha256:" + serial, NotBefore: now.Add(-ended - pki.MinionLife), NotAfter: now.Add(-ended), Reason: reason}
	if reason != "" {
		c.Revoked = now.Add(-revoked)
	}
	err = k.update(t.Context(), func(tx enrolTx) error {
		if who.Role == pki.Overlord {
			if err := tx.PutSub(who.Name); err != nil {
				return err
			}
		}
		return tx.PutCert(c)
	})
	if err != nil {
		t.Fatal(err)
	}
}

// A machine belongs to the fleet until it is removed, also after a restart, and is named with
// the reason why it cannot be reached.
func TestMachinesStayInTheFleet(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	o := opened(t)
	o.life = t.Context()
	o.storage.put(t, "minion/away", "1", 10*day, 0, "")
	o.storage.put(t, "minion/here", "2", -10*day, 0, "")
	o.storage.put(t, "minion/stolen", "3", 40*day, 0, "") // it had ended when the next one was revoked
	o.storage.put(t, "minion/stolen", "4", -10*day, 20*day, "stolen")
	o.storage.put(t, "minion/again", "5", -10*day, 20*day, "stolen")
	o.storage.put(t, "minion/again", "6", 5*day, 0, "")
	o.storage.put(t, "overlord/low", "7", 10*day, 0, "")
	o.storage.put(t, "operator/alice", "8", -10*day, 0, "")
	if err := o.loadFleet(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got, want := o.fleet.list(), []string{"again", "away", "here", "low"}; !slices.Equal(got, want) {
		t.Errorf("the fleet is %q; want %q", got, want)
	}
	ended := time.Now().Add(-10 * day).UTC().Format(time.DateOnly)
	for name, want := range map[string]string{"away": ended, "low": ended, "here": "not connected since the overlord started"} {
		if why := o.fleet.why(name); !strings.Contains(why, want) {
			t.Errorf("%s is not there because %q; want %q", name, why, want)
		}
	}
	if !o.fleet.isSub("low") {
		t.Error("low is no sub-overlord any more")
	}
	done, err := o.registrar.Revoke(t.Context(), "operator/alice", pki.Identity{Role: pki.Minion, Name: "away"}, "", "sold")
	serials, number := done.Serials(), done.Number
	if _, there := o.fleet.look("away"); err != nil || len(serials) != 1 || number != 0 || there {
		t.Errorf("Revoke = %q, %d, %v; the machine is still there: %v", serials, number, err, there)
	}
	_, err = o.registrar.Revoke(t.Context(), "operator/alice", pki.Identity{Role: pki.Minion, Name: "away"}, "", "")
	if call.CodeOf(err) != call.NotFound {
		t.Errorf("to revoke it again: %v", err)
	}
}

// What is read of changed names alone is what the whole store says.
func TestMembersAreReadAgain(t *testing.T) {
	t.Parallel()
	o := opened(t)
	random := rand.New(rand.NewPCG(1, 2))
	for i := range 150 {
		id := fmt.Sprintf("%s/m%d", []string{"minion", "overlord"}[random.IntN(2)], random.IntN(10))
		reason := []string{"", "", "stolen", pki.Replaced}[random.IntN(4)]
		o.storage.put(t, id, fmt.Sprint(i), time.Duration(random.IntN(200)-100)*time.Hour, time.Duration(random.IntN(200))*time.Hour, reason)
		if i%3 > 0 {
			continue
		}
		got, err := o.storage.current(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		want, err := o.storage.readMembers(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if d := cmp.Diff(serialsOf(want), serialsOf(got)); d != "" {
			t.Fatalf("after %d changes (-want +got):\n%s", i+1, d)
		}
	}
}

func serialsOf(all map[string]enrol.Cert) map[string]string {
	out := make(map[string]string)
	for n := range maps.Keys(all) {
		out[n] = all[n].Serial
	}
	return out
}
