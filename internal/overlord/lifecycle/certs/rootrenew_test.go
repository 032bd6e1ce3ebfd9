package certs

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
)

func (o *site) logKey() pki.LogKey {
	o.t.Helper()
	key, err := pki.OpenLogKey(o.Keys.RootCert, o.Storage.LogKeyStatement())
	must(o.t, err)
	return key
}

// giveRootAway makes this a host without the root's key, and returns the root as its host renews it.
func (o *site) giveRootAway() *pki.Authority {
	o.t.Helper()
	renewed, err := o.Keys.Root.RenewRoot(time.Now().Add(day))
	must(o.t, err)
	o.Keys.Root = nil
	return renewed
}

func TestLogKeyIsCertifiedAgainWithTheRoot(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		first := o.Storage.LogKeyStatement()
		if must(t, o.followRoot()); !bytes.Equal(o.Storage.LogKeyStatement(), first) {
			t.Error("the statement has changed, and the root has not")
		}
		must(t, o.Keys.Renew(time.Now().Add(pki.RootLife*3/4)))
		must(t, o.followRoot())
		if end := o.logKey().NotAfter; !end.After(o.Keys.RootCert.NotAfter) || !end.Equal(o.Trust.Root().NotAfter) {
			t.Errorf("the statement ends at %s, and the trusted root at %s", end, o.Trust.Root().NotAfter)
		}
	})
}

func TestHostWithoutTheRootKeyKeepsARootThatAPeerShowed(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		renewed, first := o.giveRootAway().Cert, o.Keys.Server.Load()
		if must(t, o.followRoot()); o.Keys.Server.Load() != first {
			t.Error("the chain was replaced, and there is no newer root")
		}
		o.Trust.Learn(renewed)
		must(t, o.followRoot())
		saved, err := o.Dir.ReadFile(statedir.RootCert)
		must(t, err)
		if !bytes.Equal(saved, pki.MarshalCerts(renewed)) || !o.Keys.NewestRoot().Equal(renewed) ||
			!bytes.Equal(o.Keys.Server.Load().Certificate[1], renewed.Raw) {
			t.Error("the newer root is not saved, not in force, or not served")
		}
	})
}

func TestHostWithoutTheRootKeyTakesOnlyANewerStatementAboutItsLog(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		root, first := o.giveRootAway(), o.logKey()
		later := root.Cert.NotAfter
		for _, tt := range []struct {
			logID     string
			end, want time.Time
		}{
			{"another", later, first.NotAfter}, {first.LogID, later, later}, {first.LogID, first.NotAfter, later},
		} {
			key := first
			key.LogID, key.NotAfter = tt.logID, tt.end
			statement, err := pki.SignLogKey(root, key)
			must(t, err)
			must(t, o.Dir.WriteFile(statedir.LogCert, statement))
			if must(t, o.followRoot()); !o.logKey().NotAfter.Equal(tt.want) {
				t.Errorf("after %+v the statement ends at %s", tt, o.logKey().NotAfter)
			}
		}
	})
}

func TestHostWithoutTheRootKeyReportsDamagedFiles(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		o.giveRootAway()
		check := func(text string) {
			t.Helper()
			if err := o.followRoot(); err == nil || !strings.Contains(err.Error(), text) {
				t.Errorf("followRoot = %v; want %q", err, text)
			}
		}
		must(t, o.Dir.Root().Mkdir(statedir.LogCert, 0o700))
		check("is a directory")
		coretest.WriteFile(t, o.Core, statedir.RootCert, "damaged")
		check("read ca/root.crt")
		must(t, o.Dir.Remove(statedir.RootCert))
		check("no such file")
	})
}
