package ephemeral

import (
	"context"
	"crypto"
	"crypto/x509"
	"testing"
	"time"

	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/target"
)

// scene is a Keeper with a real store and a real registrar. Its tests run under synctest.
type scene struct {
	*Keeper
	t        *testing.T
	access   *access.Control
	isVacant bool // isVacant reports whether machines have been offline long enough for a successor.
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (s *scene) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func newScene(t *testing.T) *scene {
	co := coretest.Open(t)
	co.Fleet.Load(nil, nil)
	ac := access.New(co, nil)
	s := &scene{t: t, access: ac, Keeper: New(co, Parts{Records: targets.New(co, ac).Records})}
	co.Registrar = must(enrol.New(enrol.Config{
		Store: co.Storage.Enrolment(), RootCert: co.Keys.RootCert, Root: co.Keys.Root, Issuing: co.Keys.Issuing.Load(),
		Glob: func(pattern string) (func(string) bool, error) {
			p, err := target.Glob(pattern)
			return p.Match, err
		},
		Vacate: func(_ context.Context, name string) error {
			if s.isVacant {
				s.retire(name)
			}
			return nil
		},
	}))
	s.check(s.Directory.Load(t.Context()))
	return s
}

// createToken returns the text and the id of a token for any name.
func (s *scene) createToken(spec enrol.TokenSpec) (text, id string) {
	s.t.Helper()
	spec.Name, spec.Uses, spec.Life = "*", 100, enrol.MaxTokenLife
	text, token, err := s.Registrar.CreateToken(s.t.Context(), "operator/root", spec)
	s.check(err)
	return text, token.ID
}

// ask wants a state for a request, and returns its certificate if it is granted.
func (s *scene) ask(want enrol.State, name string, key crypto.Signer, token string) *x509.Certificate {
	s.t.Helper()
	time.Sleep(time.Second) // Certificates of one second have no order.
	csr := must(pki.NewRequest(pki.Identity{Role: pki.Minion, Name: name}, key))
	d, err := s.Registrar.Request(s.t.Context(), enrol.Request{CSR: csr, Role: "minion", Token: token})
	if err != nil || d.State != want {
		s.t.Fatalf("the request of %s has the state %d (%s), %v; want %d", name, d.State, d.Detail, err, want)
	}
	if want != enrol.StateGranted {
		return nil
	}
	return must(x509.ParseCertificate(d.Chain[0]))
}

func (s *scene) retire(name string) {
	s.t.Helper()
	s.check(s.Storage.Retire(s.t.Context(), "overlord/overlord", []storage.Retirement{{Name: name}}))
}

// wantKind wants a name to be "ephemeral", "permanent" or "gone".
func (s *scene) wantKind(name, want string) {
	s.t.Helper()
	got := "gone"
	if _, isMember := must(s.Storage.Members(s.t.Context()))[name]; isMember {
		got = map[bool]string{true: "ephemeral", false: "permanent"}[s.IsEphemeral(name)]
	}
	if got != want {
		s.t.Errorf("%s is %s; want %s", name, got, want)
	}
}

func newKey() crypto.Signer { return must(pki.NewKey()) }
