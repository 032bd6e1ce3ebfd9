package enrol_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// short makes a fleet whose machines get another certificate at each boot.
func short(t testing.TB) *world {
	return newWorld(t, func(c *enrol.Config) {
		c.Life = func(enrol.Tx, string) (time.Duration, error) { return pki.ShortLife, nil }
	})
}

// Nodes boot 20,000 times in 90 days, each time with another key. The revocation list stops
// growing after the first three days, and the certificate of the boot before is on it.
func TestManyBoots(t *testing.T) {
	const every, nodes = 90 * 24 * time.Hour / 20_000, 50
	w := short(t)
	before := make(map[string][][]byte)
	for i := range int(7 * 12 * time.Hour / every) {
		w.pass(every)
		name := fmt.Sprintf("n%02d", i%nodes)
		token := w.token(enrol.TokenSpec{Name: name, Replace: true})
		d := w.must(enrol.StateGranted)(w.ask("minion/"+name, newKey(t), token))
		if old := before[name]; old != nil {
			if _, revoked := w.list.Revoked(w.verify(old, "minion/"+name)); !revoked {
				t.Fatalf("the certificate of the boot before of %s is not refused", name)
			}
		}
		before[name] = d.Chain
		w.store.data.records = nil // nobody asks for them, and each transaction copies them
	}
	if n, most := len(w.list.Entries()), int(3*24*time.Hour/every)+1; n > most {
		t.Errorf("the revocation list has %d entries; want %d at most", n, most)
	}
}

// A machine with a short certificate that ended while the overlord was down gets another by
// its key, without a token and without an operator; not when another key has its name.
func TestShortCertificateLapsed(t *testing.T) {
	w := short(t)
	key := newKey(t)
	once := w.token(enrol.TokenSpec{Name: "n1"})
	w.must(enrol.StateGranted)(w.ask("minion/n1", key, once))
	w.pass(5 * 24 * time.Hour)
	w.must(enrol.StateGranted)(w.ask("minion/n1", key, once)) // used up, as the file of a running machine has it
	w.pass(5 * 24 * time.Hour)
	w.must(enrol.StateGranted)(w.ask("minion/n1", key, ""))
	w.pass(pki.MinionLife + time.Hour)
	w.must(enrol.StateGranted)(w.ask("minion/n1", key, ""))

	key = newKey(t)
	w.must(enrol.StateGranted)(w.ask("minion/n2", key, w.token(enrol.TokenSpec{Name: "n2"})))
	w.must(enrol.StateGranted)(w.ask("minion/n2", newKey(t), w.token(enrol.TokenSpec{Name: "n2", Replace: true})))
	w.pass(5 * 24 * time.Hour)
	w.must(enrol.StateWaiting)(w.ask("minion/n2", key, ""))

	// One that was revoked while it was away stays away.
	key = newKey(t)
	w.must(enrol.StateGranted)(w.ask("minion/n3", key, w.token(enrol.TokenSpec{Name: "n3"})))
	w.pass(5 * 24 * time.Hour)
	if done, err := w.Revoke(t.Context(), "operator/alice", ident(t, "minion/n3"), "", "stolen"); err != nil || len(done.Serials()) != 1 {
		t.Fatalf("revoked %q, %v", done.Serials(), err)
	}
	w.must(enrol.StateRejected)(w.ask("minion/n3", key, ""))
}

func TestExpiredCertificateIsRenewedUnlessSomebodyHasToDecide(t *testing.T) {
	const year = 365 * 24 * time.Hour
	for name, x := range map[string]struct {
		id        string
		meanwhile func(w *world, c *enrol.Cutoffs)
		want      enrol.State
	}{
		"a machine":   {"minion/m1", func(*world, *enrol.Cutoffs) {}, enrol.StateGranted},
		"an operator": {"operator/m1", func(*world, *enrol.Cutoffs) {}, enrol.StateWaiting},
		"an upgrade and a restore before the expiry": {"minion/m1", func(w *world, c *enrol.Cutoffs) {
			*c = enrol.Cutoffs{Upgrade: w.now(), Restore: w.now()}
		}, enrol.StateGranted},
		"an upgrade after the expiry": {"minion/m1", func(w *world, c *enrol.Cutoffs) {
			c.Upgrade = w.now().Add(year)
		}, enrol.StateWaiting},
		"a restore after the expiry": {"minion/m1", func(w *world, c *enrol.Cutoffs) {
			c.Restore = w.now().Add(year)
		}, enrol.StateWaiting},
		"another key after the expiry": {"minion/m1", func(w *world, _ *enrol.Cutoffs) {
			w.pass(year)
			w.must(enrol.StateGranted)(w.ask("minion/m1", newKey(t), w.token(enrol.TokenSpec{Name: "m1", Replace: true})))
		}, enrol.StateWaiting},
	} {
		t.Run(name, func(t *testing.T) {
			var cutoffs enrol.Cutoffs
			hasReturned := false
			w := newWorld(t, func(c *enrol.Config) {
				c.Cutoffs = func() enrol.Cutoffs { return cutoffs }
				c.OnReturned = func(context.Context, pki.Identity, time.Time) { hasReturned = true }
			})
			id, key := ident(t, x.id), newKey(t)
			token := w.token(enrol.TokenSpec{Name: id.Name})
			if id.Role == pki.Operator {
				token, _, _ = w.AddOperator(t.Context(), "operator/root", id.Name, 0) // Without it, the next line fails.
			}
			w.must(enrol.StateGranted)(w.ask(x.id, key, token))
			x.meanwhile(w, &cutoffs)
			w.pass(year + time.Hour)
			w.must(x.want)(w.ask(x.id, key, ""))
			if hasReturned != (x.want == enrol.StateGranted) {
				t.Errorf("OnReturned was called: %v", hasReturned)
			}
		})
	}
}
