package overlord

import (
	"testing"
	"time"

	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
)

// The root is signed anew while overlords run: the one below learns it from its session,
// shows it to its own machines, and keeps it.
func TestRootReachesSubOverlords(t *testing.T) {
	t.Parallel()
	top := started(t, settings.Config{Name: "top"})
	low := below(t, top, top, "low")
	old, now := top.Keys.NewestRoot(), time.Now()
	next, err := top.Keys.RenewRoot(top.Keys.Authority(), now.AddDate(7, 0, 0))
	if err != nil {
		t.Fatal(err)
	}
	top.Keys.Newest.Store(next.Cert)
	if err := top.Keys.Renew(now); err != nil {
		t.Fatal(err)
	}
	top.certs.CheckExpiries(t.Context(), now)
	if k, err := pki.OpenLogKey(old, top.Storage.LogKeyStatement()); err != nil || !k.NotAfter.Equal(next.Cert.NotAfter) {
		t.Errorf("the statement about the log key ends at %s, %v; want %s", k.NotAfter, err, next.Cert.NotAfter)
	}
	low.Parent.Agent.Reconnect(t.Context())
	wait.Until(t, "low knows the newer root", func() bool { return low.Trust.Root().Equal(next.Cert) })
	low.certs.CheckExpiries(t.Context(), now)
	b, err := low.Dir.ReadFile(statedir.RootCert)
	if err != nil {
		t.Fatal(err)
	}
	kept, err := pki.ParseCerts(b)
	if err != nil || !kept[0].Equal(next.Cert) {
		t.Errorf("low keeps a root that ends at %s, %v; want %s", kept[0].NotAfter, err, next.Cert.NotAfter)
	}
	if shown := low.Keys.Server.Load().Certificate; string(shown[len(shown)-1]) != string(next.Cert.Raw) {
		t.Error("low shows its machines the old root")
	}
}
