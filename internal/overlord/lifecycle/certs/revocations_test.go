package certs

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"dominion/internal/machine/label"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/trust/pki"
)

// However many nodes boot, sessions are sent a revocation list once in three seconds, the
// first at once and the last one, too.
func TestListsAreSentNowAndThen(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		life, stop := context.WithCancel(t.Context())
		co := core.New(settings.Config{}, nil, slog.New(slog.DiscardHandler))
		co.Life = life
		o := New(co, Parts{Access: access.New(co, nil)})
		sent := o.CallID.Load // each sending takes an id
		o.PushRevocations()
		if n := sent(); n != 1 {
			t.Errorf("the first list was sent %d times; want at once", n)
		}
		for range 100 { // in 10 s
			time.Sleep(100 * time.Millisecond)
			o.Background.Go(o.PushRevocations)
		}
		time.Sleep(listEvery)
		synctest.Wait()
		if n := sent(); n < 10 || n > 12 {
			t.Errorf("100 lists in 10 s were sent %d times", n)
		}
		before := sent()
		o.PushRevocations()
		if sent() != before+1 {
			t.Error("the newest list was not sent")
		}
		stop()
		o.Background.Wait()
	})
}

func TestMachineThatIsBeingReplacedKeepsItsLabels(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		for name, reason := range map[string]string{"web1": pki.Replaced, "web2": "stolen"} {
			cert, id := o.enrol("minion/"+name), o.identity("minion/"+name)
			labels := []storage.LabelChange{{Machines: []string{name}, Set: label.Set{"env": "prod"}}}
			_, err := o.Storage.ChangeLabels(t.Context(), "operator/alice", labels, false)
			must(t, err)
			must(t, o.Storage.UpdateCerts(t.Context(), func(tx storage.EnrolTx) error {
				rows, err := tx.Certs(id)
				must(t, err)
				rows[0].Revoked = time.Now()
				return tx.PutCert(rows[0])
			}))

			list := pki.NewRevocations().Add(time.Now(), pki.Revoke(cert.Leaf, reason))
			o.Removals.ForgetRevoked(t.Context(), "overlord/top", list, []pki.Identity{id})
			if got := o.Storage.Labels.Of(name); (len(got) > 0) != (reason == pki.Replaced) {
				t.Errorf("after the reason %q, the labels are %q", reason, got)
			}
		}
	})
}
