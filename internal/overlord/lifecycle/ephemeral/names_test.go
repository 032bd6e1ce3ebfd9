package ephemeral

import (
	"testing"
	"testing/synctest"
	"time"

	"dominion/call"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

const (
	granted = enrol.StateGranted
	waiting = enrol.StateWaiting
	oneDay  = 24 * time.Hour
)

var ephemeral = enrol.TokenSpec{Ephemeral: time.Minute}

func inScene(t *testing.T, test func(s *scene)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(newScene(t)) })
}

func TestTokenMarksItsMachinesAndTheirRenewals(t *testing.T) {
	inScene(t, func(s *scene) {
		token, id := s.createToken(ephemeral)
		first := s.ask(granted, "e1", newKey(), token)

		time.Sleep(40 * time.Hour)
		who := pki.Identity{Role: pki.Minion, Name: "e1"}
		csr := must(pki.NewRequest(who, newKey()))
		chain := must(s.Registrar.Renew(s.t.Context(), enrol.Peer{Identity: who, Cert: first}, csr))
		renewed := must(pki.ParseChain(chain))[0]
		mark, _ := pki.EphemeralMarkOf(renewed)
		if was, _ := pki.EphemeralMarkOf(first); mark != was || mark.Token != id || mark.After != time.Minute ||
			time.Until(renewed.NotAfter) > pki.ShortLife {
			s.t.Errorf("the renewal has the mark %v until %s; want %v, for two days", mark, renewed.NotAfter, was)
		}
	})
}

func TestTokenTakesOnlyTheNamesOfItsPool(t *testing.T) {
	inScene(t, func(s *scene) {
		token, id := s.createToken(ephemeral)
		successor, _ := s.createToken(enrol.TokenSpec{Ephemeral: time.Hour, Succeeds: id})
		stranger, _ := s.createToken(ephemeral)
		permanent, _ := s.createToken(enrol.TokenSpec{})
		s.ask(granted, "db1", newKey(), permanent)
		s.ask(granted, "e1", newKey(), token)

		s.ask(waiting, "e1", newKey(), token)
		s.isVacant = true
		s.ask(waiting, "db1", newKey(), token)
		s.ask(waiting, "e1", newKey(), stranger)
		s.ask(waiting, "e1", newKey(), permanent)
		s.ask(waiting, "e1", newKey(), "")
		s.wantKind("e1", "ephemeral")

		s.ask(granted, "e1", newKey(), successor)
		if m, _ := s.Storage.Ephemeral.Own("e1"); !m.IsSuccessor || m.After != time.Hour {
			s.t.Errorf("the successor is %+v", m)
		}
		s.wantKind("db1", "permanent")
	})
}

func TestOldKeyNeverDisplacesItsSuccessor(t *testing.T) {
	for name, age := range map[string]time.Duration{"valid": time.Hour, "expired": 50 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s *scene) {
				token, _ := s.createToken(ephemeral)
				old := newKey()
				leaf := s.ask(granted, "e1", old, token)
				s.retire("e1")
				time.Sleep(age)
				s.ask(granted, "e1", newKey(), token)

				s.isVacant = true
				s.ask(waiting, "e1", old, token)
				if err := s.Registrar.AdmitEphemeral(s.t.Context(), leaf); call.CodeOf(err) != call.Denied {
					s.t.Errorf("the session of the old key: %v; want it denied", err)
				}

				s.retire("e1")
				s.ask(granted, "e1", old, token)
			})
		})
	}
}

func TestRetiredKeyIsWorthlessOnceItsCertificateHasExpired(t *testing.T) {
	inScene(t, func(s *scene) {
		token, _ := s.createToken(ephemeral)
		retired, living := newKey(), newKey()
		s.ask(granted, "e1", retired, token)
		s.ask(granted, "e2", living, token)
		s.retire("e1")
		s.wantKind("e1", "gone")
		s.ask(granted, "e1", retired, "")
		s.wantKind("e1", "ephemeral")

		s.retire("e1")
		time.Sleep(49 * time.Hour)
		s.ask(granted, "e2", living, "")
		s.ask(waiting, "e1", retired, "")
		s.wantKind("e1", "gone")
		s.ask(granted, "e1", retired, token)
		s.wantKind("e1", "ephemeral")
	})
}

func TestSignedRequestIsWhatItsTokenSays(t *testing.T) {
	inScene(t, func(s *scene) {
		token, _ := s.createToken(ephemeral)
		permanent, _ := s.createToken(enrol.TokenSpec{})
		sign := func(name string) { must(s.Registrar.Sign(s.t.Context(), "operator/root", name, "", true)) }
		s.ask(granted, "db1", newKey(), permanent)
		s.ask(granted, "e1", newKey(), token)
		s.retire("e1")

		s.ask(waiting, "db1", newKey(), token)
		s.ask(waiting, "e1", newKey(), permanent)
		sign("db1")
		sign("e1")
		s.wantKind("db1", "ephemeral")
		s.wantKind("e1", "permanent")
	})
}

func TestRevokedNameNeedsANewerToken(t *testing.T) {
	inScene(t, func(s *scene) {
		token, id := s.createToken(ephemeral)
		stolen := newKey()
		s.ask(granted, "e1", stolen, token)
		s.retire("e1")
		must(s.Registrar.Revoke(s.t.Context(), "operator/root", pki.Identity{Role: pki.Minion, Name: "e1"}, "", "stolen"))

		s.ask(enrol.StateRejected, "e1", stolen, token)
		s.ask(waiting, "e1", newKey(), token)
		newer, _ := s.createToken(enrol.TokenSpec{Ephemeral: time.Minute, Succeeds: id})
		s.ask(enrol.StateRejected, "e1", stolen, newer)
		s.ask(granted, "e1", newKey(), newer)
	})
}

func TestRetiredMachinesLeaveNothingButBans(t *testing.T) {
	inScene(t, func(s *scene) {
		ctx := s.t.Context()
		token, _ := s.createToken(ephemeral)
		stolen := newKey()
		s.ask(granted, "e1", newKey(), token)
		s.ask(granted, "e2", stolen, token)
		s.setLabel("e1", "e2")
		s.retire("e1")
		s.retire("e2")
		must(s.Registrar.Revoke(ctx, "operator/root", pki.Identity{Role: pki.Minion, Name: "e2"}, "", "stolen"))

		for _, step := range []struct {
			wait           time.Duration
			certs, records int
		}{{oneDay, 2, 2}, {3 * oneDay, 1, 2}, {storage.RetiredKept, 1, 0}} {
			time.Sleep(step.wait)
			pools := must(s.Storage.SweepRetired(ctx, s.Registrar, time.Now(), time.Time{}))
			certs, records := must(s.Storage.Certs(ctx, pki.Minion, func(string) bool { return true })), 0
			s.check(s.Storage.UpdateCerts(ctx, func(tx storage.EnrolTx) error {
				for _, name := range []string{"e1", "e2"} {
					if _, ok, _ := tx.EphemeralMachine(name); ok {
						records++
					}
				}
				return nil
			}))
			if len(certs) != step.certs || records != step.records || len(pools) != 1 {
				s.t.Errorf("after %s more: %d certificates, %d records; want %+v", step.wait, len(certs), records, step)
			}
			s.wantKind("e1", "gone")
			s.wantLabelled(map[int]string{2: "e1 e2"}[step.records])
		}
		s.ask(enrol.StateRejected, "e3", stolen, token)
	})
}

func TestBadTermsOfAnEphemeralTokenAreRefused(t *testing.T) {
	inScene(t, func(s *scene) {
		_, permanent := s.createToken(enrol.TokenSpec{})
		for name, spec := range map[string]enrol.TokenSpec{
			"too short":          {Ephemeral: 9 * time.Second},
			"too long":           {Ephemeral: 31 * oneDay},
			"replaces":           {Ephemeral: time.Minute, Replace: true},
			"an overlord":        {Ephemeral: time.Minute, Role: pki.Overlord},
			"succeeds permanent": {Ephemeral: time.Minute, Succeeds: permanent},
			"permanent succeeds": {Succeeds: permanent},
		} {
			spec.Name = "e1"
			if _, _, err := s.Registrar.CreateToken(s.t.Context(), "operator/root", spec); err == nil {
				s.t.Errorf("%s: the token is made", name)
			}
		}
	})
}
