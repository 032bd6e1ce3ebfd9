package identity

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/call"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	"dominion/internal/wire/enrol"
)

func TestFirstEnrolmentNeedsItsTokenFile(t *testing.T) {
	t.Parallel()
	s := newStation(t)
	s.cfg.TokenFile = s.path("missing.token")
	asked := s.answerRequests(func() (*enrol.Granted, error) { return nil, ErrFault })
	if WantError(t, s.enrol(t.Context(), s.addr, 1), "missing.token"); asked() != 0 {
		t.Error("it asked without the token")
	}
}

func TestGrantIsNotUsedUnlessItIsValidAndSaved(t *testing.T) {
	t.Parallel()
	s := newStation(t)
	foreign := &enrol.Granted{Overlord: "dc1", Chain: s.f.Chain(t, "web2", s.key.Public(), time.Now())}
	WantError(t, s.take(s.addr, foreign), "belongs to minion/web2")
	foreign.Chain = NewFleet(t).Chain(t, "web1", s.key.Public(), time.Now())
	WantError(t, s.take(s.addr, foreign), pki.ErrUntrusted.Error())
	for _, name := range []string{FileRoot.Name, "certs/dc1.crt"} { // The last is written first.
		PutFolder(t, s.path(name))
		WantError(t, s.take(s.addr, s.grant(time.Now())), name)
	}
	if s.agent.IsOverlord(pki.Identity{Role: pki.Overlord, Name: "dc1"}) {
		t.Error("the overlord may have a session")
	}
}

func TestSameCertificateAgainBringsOnlyItsList(t *testing.T) {
	t.Parallel()
	s := newStation(t)
	g := s.grant(time.Now())
	WantNil(t, s.take(s.addr, g))
	s.book.Want(t, "list not accepted", 0)
	g.Revocations = []byte("noise")
	WantNil(t, s.take(s.addr, g))
	s.book.Want(t, "list not accepted", 1)
	g.Revocations = s.f.Revoking(t, 3)
	WantNil(t, s.take(s.addr, g))
	if s.book.Want(t, "msg=enrolled", 1); s.agent.HeldLists().Union().Number() != 3 {
		t.Error("the list is not in force")
	}
}

func TestMachineThatEnrolsAgainLearnsOfItsRevocation(t *testing.T) {
	t.Parallel()
	for name, answer := range map[string]func(s *station, o enrol.Options) error{
		"by a rejection": func(*station, enrol.Options) error { return enrol.ErrRejected },
		"by the list of a request that waits": func(s *station, o enrol.Options) error {
			o.Progress(enrol.Progress{Revocations: s.f.Revoking(t, 1, s.credentialAt(s.addr).leaf())})
			return ErrFault
		},
	} {
		s := newStation(t).enrolled()
		mayRun := func() error {
			return s.agent.MayRun("dc1", s.f.Alice.Cert, roster.Claim{}, policy.Request{
				Who: policy.Subject{Name: "alice"}, Calls: policy.CallsOf("test.ping"),
			})
		}
		WantNil(t, mayRun())
		s.ask = func(_ context.Context, o enrol.Options) (*enrol.Granted, error) { return nil, answer(s, o) }
		if err := s.enrol(t.Context(), s.addr, 1); err == nil || call.CodeOf(mayRun()) != call.Revoked {
			t.Errorf("%s: enrol = %v, and waiting work gets %v; want it revoked", name, err, mayRun())
		}
	}
}

func TestRequestEndsAtAnotherHostOfAKnownOverlord(t *testing.T) {
	t.Parallel()
	s := newStation(t).enrolled()
	standby := NewOverlord(t, s.f).ListenWith(NewOffice(s.f)).Addr
	PutFolder(t, s.path(fileOverlords.Name))
	s.ask = func(ctx context.Context, o enrol.Options) (*enrol.Granted, error) {
		o.Progress(enrol.Progress{Err: ErrFault})
		return nil, errors.Join(ErrFault, ctx.Err())
	}
	if err := s.enrol(t.Context(), standby, 0); err != nil || s.credentialAt(standby) == nil {
		t.Errorf("enrol = %v; want the certificate of the first host", err)
	}
	s.book.Want(t, "cannot save the overlord's address", 1)
	WantError(t, s.enrol(t.Context(), DeadEnd(t), 0), ErrFault.Error())
}

func TestStepsOfAnEnrolmentAreLoggedOnce(t *testing.T) {
	t.Parallel()
	s := newStation(t)
	s.ask = func(_ context.Context, o enrol.Options) (*enrol.Granted, error) {
		for _, p := range []enrol.Progress{{Err: ErrFault}, {Err: ErrFault}, {Detail: "waits"}, {Detail: "waits"}} {
			o.Progress(p)
		}
		return s.grant(time.Now()), nil
	}
	WantNil(t, s.enrol(t.Context(), s.addr, 0))
	for _, text := range []string{"asking for a certificate", "cannot reach the overlord", "waiting for an operator"} {
		s.book.Want(t, text, 1)
	}
}

func TestDialledMachineAsksAgainWhenItsCertificateIsRefusedOrExpires(t *testing.T) {
	t.Parallel()
	underFakeTime(t, func(t *testing.T, s *station) {
		if got := s.undialled(); got != nil {
			t.Errorf("a machine that dials also asks at %q", got)
		}
		asked := s.answerRequests(func() (*enrol.Granted, error) { return nil, ErrFault })
		life := time.Until(s.credentialAt(s.addr).leaf().NotAfter)
		s.cfg.Now = func() time.Time { return time.Now().Add(life - 5*time.Minute) }
		Background(t, func(ctx context.Context) { s.enrolsAgain(ctx, s.addr) })
		for _, step := range []struct{ refusals, asked int }{{0, 0}, {1, 1}, {1, 1}, {0, 1}, {1, 2}} {
			s.refused.Add(uint64(step.refusals))
			if Pass(25 * time.Second); asked() != step.asked {
				t.Fatalf("%d requests after %+v; want one a minute at most", asked(), step)
			}
		}
		s.book.Want(t, `level=WARN msg="trying again" what="the overlord rejected`, 1)
		Pass(5 * time.Minute)
		s.book.Want(t, `level=WARN msg="trying again" what="cannot get a new certificate"`, 1)
	})
}

func TestHostOfAnotherOverlordIsNotRecognised(t *testing.T) {
	t.Parallel()
	s := newStation(t).enrolled()
	addr := OtherOverlord(t, s.f, "dc2").ListenWith(NewOffice(s.f)).Addr
	if s.recogniseHost(t.Context(), addr) || s.enrolledAt(addr) {
		t.Error("the machine takes itself for enrolled with dc2")
	}
}

func TestEnrolmentFaultsAreTriedAgain(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	o := NewOverlord(t, f).ListenWith(NewOffice(f))
	d := openStation(t, f, o.Addr, filepath.Join(t.TempDir(), "s"))
	var tries int
	d.ask = func(ctx context.Context, opt enrol.Options) (*enrol.Granted, error) {
		if tries++; tries == 1 {
			opt.Progress(enrol.Progress{Err: errors.New("refused")})
			return nil, enrol.ErrRejected
		}
		return enrol.Ask(ctx, opt)
	}
	Background(t, func(ctx context.Context) { d.keep(ctx, ctx, o.Addr) })
	WantCode(t, o.Peer().Do(f.Call(t, Draft{Method: "test.ping"})), call.OK)
}

func TestTokenFile(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "token")
	d := &Store{cfg: Options{Settings: Settings{TokenFile: path}}}
	for text, want := range map[string]string{"abc\n": "abc", " abc ": "abc", "": "!", "a b": "!", "a\nb": "!", strings.Repeat("x", 4<<10+1): "!"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := d.token()
		if (err != nil) != (want == "!") || err == nil && got != want {
			t.Errorf("token of %.20q = %q, %v", text, got, err)
		}
	}
	d.cfg.TokenFile = path + "x"
	if _, err := d.token(); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a missing token file: %v", err)
	}
	d.cfg.Token = "given"
	if got, _ := d.token(); got != "given" {
		t.Errorf("token = %q; want the one that was given", got)
	}
}

func TestStoredTokenDoesNotKeepAMachineFromAnotherOverlord(t *testing.T) {
	t.Parallel()
	s := newStation(t).enrolled()
	WantNil(t, fileToken.Write(s.dir, []byte("of the first overlord")))
	refusals := 0
	s.ask = func(_ context.Context, o enrol.Options) (*enrol.Granted, error) {
		if o.Token != "" {
			refusals++
			return nil, call.Errorf(call.Denied, "the token is not known")
		}
		return s.grant(time.Now()), nil
	}

	if _, err := s.request(t.Context(), "127.0.0.2:1", 1); err != nil || refusals != 1 {
		t.Errorf("%v after %d refusals; want a request without the token after one", err, refusals)
	}
}
