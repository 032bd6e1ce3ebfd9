package certs

import (
	"bytes"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/sys/wallclock"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// setClock puts the overlord's clock ahead. Unless it has jumped there, that time has really passed.
func (o *site) setClock(ahead time.Duration, jumped bool) {
	var mark wallclock.Mark
	if jumped {
		mark.Seen = time.Now()
	}
	o.Clock = wallclock.New(func() (time.Time, time.Duration) { return time.Now().Add(ahead), 0 }, mark)
}

func TestExpiredSessionIsCutOnlyByAClockThatIsSure(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		web1 := o.connect(o.enrol("minion/web1"))
		o.CheckClock(t.Context())
		o.setClock(pki.MinionLife+day, true)
		o.CheckClock(t.Context())
		settle()
		must(t, web1.Err())
		o.wantLogged("the clock jumped")

		o.setClock(pki.MinionLife+day, false)
		o.CheckClock(t.Context())
		settle()
		wantError(t, web1.Err(), call.Denied, "expired")
	})
}

// A host that takes over would not know the machines that it signed.
func TestRenewedIssuerSignsOnlyOnceItIsStored(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		first := o.Keys.Issuing.Load().Cert
		firstSigns := func() bool {
			o.CheckClock(t.Context())
			id := o.identity("minion/web1")
			chain, err := o.Registrar.Issue(t.Context(), "test", pki.Template{Identity: id, PublicKey: first.PublicKey})
			must(t, err)
			return bytes.Equal(chain[1], first.Raw)
		}
		o.setClock(pki.OverlordLife*3/4, false)
		o.faults.FailAll("StoreIssuers")
		if !firstSigns() {
			t.Error("an issuing CA signs that the store lacks")
		}
		o.wantLogged("cannot renew the overlord's own certificates")
		o.faults.Mend()
		if !firstSigns() {
			t.Error("the renewal was tried again without a pause")
		}
		if time.Sleep(renewPause); firstSigns() {
			t.Error("the renewal was not tried again")
		}
	})
}

func TestPrunedRevocationIsListedAgainAfterAClockJump(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		leaf := o.sign("minion/web1").Leaf
		must(t, o.Storage.UpdateCerts(t.Context(), func(tx storage.EnrolTx) error {
			return tx.PutCert(enrol.Cert{
				Identity: o.identity("minion/web1"), Serial: leaf.SerialNumber.Text(16), DER: leaf.Raw,
				NotBefore: leaf.NotBefore, NotAfter: leaf.NotAfter, Revoked: time.Now(), Reason: "stolen",
			})
		}))
		relisted := func() bool {
			o.Relist(t.Context())
			_, is := o.Access.IsRevoked(leaf)
			return is
		}
		if relisted() {
			t.Error("the whole store was compared without a cause")
		}
		o.setClock(2*day, true)
		o.CheckClock(t.Context())
		o.faults.FailOnce("(*Manager).Relist", 0)
		if relisted() || !relisted() {
			t.Error("want it listed by the attempt after the one that failed")
		}
	})
}
