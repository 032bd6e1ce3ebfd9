package methods

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
	"dominion/module"
)

func newCatalogue(t *testing.T) *Catalogue {
	t.Helper()
	c, err := New(&core.Core{Log: slog.New(slog.DiscardHandler), Life: t.Context()})
	must(t, err)
	t.Cleanup(c.Background.Wait)
	return c
}

func encode(t *testing.T, o module.Offer) []byte {
	t.Helper()
	b, err := o.Encode()
	must(t, err)
	return b
}

func readMethod(t *testing.T, name string) []byte {
	t.Helper()
	return encode(t, module.Offer{Methods: []module.Schema{{Name: name, Effect: module.Read, Timeout: "1m0s"}}})
}

func sum(b []byte) []byte {
	d := sha256.Sum256(b)
	return d[:]
}

func answerWith(offer []byte) *fleetpb.Result {
	out, _ := json.Marshal(session.OfferResult{Offer: offer})
	return &fleetpb.Result{Output: out}
}

// machine announces an offer in its HELLO. It gives its answers in turn and repeats the last; nil is silence.
func machine(t *testing.T, name string, offer []byte, answers ...*fleetpb.Result) (*session.Session, *atomic.Int32) {
	t.Helper()
	asked, hello := new(atomic.Int32), &fleetpb.Hello{Offer: sum(offer)}
	s, _ := sessiontest.Link(t, "minion/"+name, hello, func(s *session.Session, id uint64, _ *fleetpb.Call) {
		if r := answers[min(int(asked.Add(1)), len(answers))-1]; r != nil {
			_ = s.Reply(id, r)
		}
	})
	return s, asked
}

func learn(t *testing.T, c *Catalogue, name string, offer []byte) {
	t.Helper()
	s, _ := machine(t, name, offer, answerWith(offer))
	must(t, c.Learn(t.Context(), s, sum(offer)))
}

// wantOffered compares the versions of all offered methods, each as its machines and their number.
func wantOffered(t *testing.T, c *Catalogue, want string) {
	t.Helper()
	all, err := c.Modules("")
	must(t, err)
	var got []string
	for _, o := range all.Offered {
		got = append(got, fmt.Sprint(o.Names, "=", o.Count))
	}
	if strings.Join(got, " ") != want {
		t.Errorf("offered by %q; want %q", got, want)
	}
}

func TestOnlyLateAndBusyMachinesAreAskedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCatalogue(t)
		for name, tt := range map[string]struct {
			first *fleetpb.Result
			asked int32
		}{
			"late":   {nil, 2},
			"busy":   {&fleetpb.Result{Code: uint32(call.Busy)}, 2},
			"failed": {&fleetpb.Result{Code: uint32(call.Failed)}, 1},
		} {
			offer := readMethod(t, "raid."+name)
			s, asked := machine(t, name, offer, tt.first, answerWith(offer))
			c.Arrived(s)
			if c.Background.Wait(); asked.Load() != tt.asked {
				t.Errorf("%s was asked %d times; want %d", name, asked.Load(), tt.asked)
			}
		}
		wantOffered(t, c, "busy=1 late=1")
	})
}

func TestSilentMachineHasWhatAnotherOneTold(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, offer := newCatalogue(t), readMethod(t, "raid.check")
		silent, _ := machine(t, "m0", offer, nil)
		c.Arrived(silent)
		synctest.Wait()
		began := time.Now()
		if learn(t, c, "m1", offer); time.Since(began) != offerTime {
			t.Errorf("the second machine was asked after %s; want when the first is late", time.Since(began))
		}
		wantOffered(t, c, "m[0,1]=2")
	})
}

func TestKnownOfferIsNotFetchedAgain(t *testing.T) {
	t.Parallel()
	c, offer := newCatalogue(t), readMethod(t, "raid.check")
	learn(t, c, "m1", offer)
	learn(t, c, "m1", offer)
	s, asked := machine(t, "m2", offer, answerWith(offer))
	c.Arrived(s)
	if wantOffered(t, c, "m[1,2]=2"); asked.Load() != 0 {
		t.Error("the second machine was asked")
	}
	c.Forget("m1")
	c.Forget("m3")
	wantOffered(t, c, "m2=1")
	if c.Forget("m2"); c.size != 0 || len(c.offers) != 0 {
		t.Errorf("%d offers of %d bytes are kept for nobody", len(c.offers), c.size)
	}
}

func TestNewerDigestEndsTheFetchOfAnOlderOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, offer := newCatalogue(t), readMethod(t, "raid.check")
		s, asked := machine(t, "m1", offer, nil, answerWith(offer))
		c.Arrived(s)
		synctest.Wait()
		must(t, c.Learn(t.Context(), s, nil))
		c.Background.Wait()
		if wantOffered(t, c, ""); asked.Load() != 1 {
			t.Errorf("it was asked %d times for an offer that it has withdrawn", asked.Load())
		}
	})
}

func TestBadOfferIsRefusedWithItsReason(t *testing.T) {
	t.Parallel()
	c, offer := newCatalogue(t), readMethod(t, "raid.check")
	refused := func(digest []byte, answer *fleetpb.Result, code call.Code, text string) {
		t.Helper()
		s, _ := machine(t, "m1", nil, answer)
		if err := c.Learn(t.Context(), s, digest); call.CodeOf(err) != code || !strings.Contains(err.Error(), text) {
			t.Errorf("Learn = %v; want %v with %q", err, code, text)
		}
	}
	refused([]byte("short"), answerWith(offer), call.Invalid, "wrong length (5 bytes)")
	refused(sum(offer), &fleetpb.Result{Code: uint32(call.Failed), Detail: "no modules"}, call.Failed, "no modules")
	refused(sum(offer), &fleetpb.Result{Output: []byte("[")}, call.Invalid, "cannot be read")
	refused(sum(offer), answerWith(readMethod(t, "raid.wipe")), call.Invalid, "does not match the digest that it "+
		"announced")
	refused(sum([]byte("x")), answerWith([]byte("x")), call.Invalid, "its method list is invalid: ")
	c.size = maxOffers
	refused(sum(offer), answerWith(offer), call.Busy, "exceed the limit of")
	wantOffered(t, c, "")
}

func TestMachinesBelowCountWithoutNames(t *testing.T) {
	t.Parallel()
	c, check := newCatalogue(t), module.Schema{Name: "raid.check", Effect: module.Read, Timeout: "1m0s"}
	learn(t, c, "m1", encode(t, module.Offer{Methods: []module.Schema{check}}))
	learn(t, c, "low", encode(t, module.Offer{Below: []module.Below{{Schema: check, Machines: 5}}}))
	wantOffered(t, c, "m1=6")
	if below := c.below(); len(below) != 1 || below[0].Machines != 6 {
		t.Errorf("the parent would be told %+v", below)
	}
}
