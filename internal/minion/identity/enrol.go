package identity

import (
	"bytes"
	"cmp"
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/sys/retry"
	"dominion/internal/sys/statefile"
	"dominion/internal/text/input"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// errKnown ends a request to another host of an overlord that this machine already has a certificate from.
var errKnown = errors.New("this machine already has a certificate from that overlord")

// errToken ends a request when a new token appears, so that it is repeated with that token.
var errToken = errors.New("the enrolment token has changed")

// An asker asks one overlord for a certificate until it has one or a retry is pointless. enrol.Ask
// implements it.
type asker func(ctx context.Context, o enrol.Options) (*enrol.Granted, error)

// Enrol asks each configured overlord for this machine's certificate, as the agent does, and returns when it has
// them all. It skips an overlord whose certificate is still valid, and returns early on an error that a
// retry cannot change.
func (k *Keeper) Enrol(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	for _, addr := range k.cfg.Overlords {
		if !k.validAt(ctx, addr) {
			g.Go(func() error { return k.enrol(ctx, addr, 0) })
		}
	}
	return g.Wait()
}

// ErrWaiting is wrapped by the error of EnrolOnce when an operator has to sign the request.
var ErrWaiting = errors.New("the enrolment request is pending")

// ErrKeepsAsking is wrapped by the error of EnrolOnce when the agent can go on by itself, with an ephemeral token.
var ErrKeepsAsking = errors.New("not enrolled yet")

// EnrolOnce is Enrol for interactive use. It tries the addresses in turn, stops at the first certificate
// or refusal, and does not wait for an operator. It asks even if it has a certificate, because that may
// have been revoked.
//
// It stores an ephemeral token, because nobody attends to such a machine when it has to ask again.
func (k *Keeper) EnrolOnce(ctx context.Context) error {
	var ephemeralToken string
	k.ask = func(ctx context.Context, o enrol.Options) (*enrol.Granted, error) {
		o.OnEphemeral = func() { ephemeralToken = o.Token }
		return askOnce(ctx, o)
	}
	err := k.enrolAtAny(ctx)
	if ephemeralToken == "" || isRefusal(err) || ctx.Err() != nil {
		return err
	}

	if err != nil {
		err = fmt.Errorf("%w: %w", ErrKeepsAsking, err)
	}
	notStored := fileToken.Write(k.dir, []byte(ephemeralToken))
	return cmp.Or(notStored, err)
}

func isRefusal(err error) bool {
	return errors.Is(err, enrol.ErrRejected) || call.CodeOf(err) == call.Denied
}

func (k *Keeper) enrolAtAny(ctx context.Context) error {
	var unreached []error
	givenUp := without(k.cfg.configured, k.cfg.Overlords)
	for _, addr := range slices.Concat(k.cfg.Overlords, givenUp) {
		err := k.enrol(ctx, addr, 2)
		if (err == nil || errors.Is(err, ErrWaiting)) && slices.Contains(givenUp, addr) { // The overlord is back there.
			return cmp.Or(k.dir.Remove(fileMoved.Name), err)
		}
		if err == nil || errors.Is(err, ErrWaiting) || isRefusal(err) {
			return err
		}
		unreached = append(unreached, err)
	}
	return errors.Join(unreached...)
}

func askOnce(ctx context.Context, o enrol.Options) (*enrol.Granted, error) {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	o.Progress = func(p enrol.Progress) {
		if p.Err == nil {
			end(fmt.Errorf("%w (%s); its fingerprint is %s", ErrWaiting, p.Detail, p.Fingerprint))
		}
	}

	var g *enrol.Granted
	whileBusy := retry.Policy{First: 100 * time.Millisecond, Most: time.Second} // Many machines may be installed at once.
	err := whileBusy.Do(ctx, retry.IsBusy, func() (err error) {
		g, err = enrol.Ask(ctx, o)
		return err
	})
	return g, cmp.Or(context.Cause(ctx), err)
}

// validAt reports whether this machine has a valid certificate of the overlord at an address.
func (s *Store) validAt(ctx context.Context, addr string) bool {
	c := s.credentialAt(addr)
	if c == nil && s.recogniseHost(ctx, addr) {
		c = s.credentialAt(addr)
	}
	return c != nil && s.cfg.Now().Before(c.leaf().NotAfter) && !s.early(c.overlord)
}

// CheckCertificates returns an error if an enrolment would replace the certificates of another key or name.
func (s *Store) CheckCertificates() error {
	there, err := s.dir.List(DirCerts.Name)
	if err == nil && len(there) > len(s.enrolledWith()) {
		return fmt.Errorf("%s contains certificates that do not match this key and the name %s; enrolling would "+
			"overwrite them",
			filepath.Join(s.cfg.State, DirCerts.Name), s.cfg.Name)
	}
	return err
}

// enrol gets a certificate from the overlord at an address and starts using it. attempts limits
// consecutive failures to reach the overlord; 0: no limit.
func (k *Keeper) enrol(ctx context.Context, addr string, attempts int) error {
	for {
		g, err := k.request(ctx, addr, attempts)
		switch {
		case errors.Is(err, errToken):
		case errors.Is(err, errKnown):
			return nil
		case err != nil:
			if c := k.credentialAt(addr); c != nil && errors.Is(err, enrol.ErrRejected) { // It was revoked while it was away.
				k.agent.Dismiss(c.overlord, err.Error())
			}
			return err
		default:
			return k.take(addr, g)
		}
	}
}

// request asks with the token, if there is one. A machine that enrolled there before, and whose
// certificate expired while it was away, needs none. Without a valid token it waits for an operator.
func (k *Keeper) request(ctx context.Context, addr string, attempts int) (*enrol.Granted, error) {
	token, err := k.token()
	if err != nil && !k.enrolledAt(addr) {
		return nil, err
	}
	g, err := k.askWith(ctx, addr, token, token, attempts)
	// A stored token must not keep an enrolled machine from asking another overlord, where an operator can sign.
	isStored := k.cfg.Token == "" && k.cfg.TokenFile == ""
	mayAskWithout := k.enrolledAt(addr) || isStored && len(k.enrolledWith()) > 0
	if token != "" && call.CodeOf(err) == call.Denied && mayAskWithout {
		k.log.Info("the overlord rejected the token; retrying without it", "address", addr, "error", err)
		return k.askWith(ctx, addr, "", token, attempts)
	}
	return g, err
}

// enrolledAt reports whether this machine once had a certificate from the overlord at an address, or from one
// that a roster has replaced.
func (s *Store) enrolledAt(addr string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.overlords[addr] != "" || s.cfg.newRoot.Pin != ""
}

// askWith asks until it gets an answer, finds that it already has a certificate from that overlord, or
// sees a token other than read.
func (k *Keeper) askWith(ctx context.Context, addr, token, read string, attempts int) (*enrol.Granted, error) {
	var said string
	var list []byte
	asking, end := context.WithCancelCause(ctx)
	defer end(nil)
	if _, again := k.asked.LoadOrStore(addr, true); !again {
		k.log.Info("asking for a certificate", "address", addr, "name", k.cfg.Name, "fingerprint", pki.Fingerprint(k.key.Public()), "with_token", token != "")
	}
	g, err := k.ask(asking, enrol.Options{
		Address: addr, Pin: k.trust.Pin(), Identity: pki.Identity{Role: pki.Minion, Name: k.cfg.Name},
		Key: crypto.Signer(k.key), Token: token, Attempts: attempts, Dialer: k.cfg.Dialer,
		OnRejected: func(list []byte) { // Only the list stops the work of an overlord that it no longer dials.
			if len(k.enrolledWith()) > 0 {
				k.takeList(addr, list)
			}
		},
		Progress: func(p enrol.Progress) {
			said = k.progress(addr, p, said)
			// A machine that was replaced gets no session, and learns only from this list that its work is stopped.
			if c := k.credentialAt(addr); c != nil && !bytes.Equal(p.Revocations, list) {
				list = p.Revocations
				k.takeList(c.overlord, list)
			}
			if p.Err != nil && k.recogniseHost(ctx, addr) && k.cfg.Now().Before(k.credentialAt(addr).leaf().NotAfter) && !k.early(k.credentialAt(addr).overlord) {
				end(errKnown)
			}
			if now, err := k.token(); err == nil && now != "" && now != read {
				end(errToken)
			}
		},
	})
	if cause := context.Cause(asking); err != nil && (errors.Is(cause, errKnown) || errors.Is(cause, errToken)) {
		return nil, cause
	}
	return g, err
}

// take stores a granted certificate and starts using it.
func (k *Keeper) take(addr string, g *enrol.Granted) error {
	c, err := k.credential(g.Overlord, g.Chain)
	if err != nil {
		return fmt.Errorf("accept certificate from %s: %w", addr, err)
	}
	if old := k.credentialAt(addr); old != nil && slices.EqualFunc(old.chain, c.chain, (*x509.Certificate).Equal) {
		k.takeList(g.Overlord, g.Revocations) // It may say that the overlord itself was revoked.
		return nil                            // the same certificate again: this clock or the overlord's is wrong
	}
	k.asked.Delete(addr)
	if err := k.keepCredential(c); err != nil {
		return err
	}
	// The certificate is in use from here on, even if the address cannot be saved.
	k.agent.AddOverlord(g.Overlord)
	k.takeList(g.Overlord, g.Revocations)
	if err := k.keepAddress(addr, g.Overlord); err != nil {
		return err
	}
	k.log.Info("enrolled", "overlord", g.Overlord, "name", k.cfg.Name, "until", stamp(c.leaf().NotAfter))
	if k.cfg.Now().After(c.leaf().NotAfter) {
		return fmt.Errorf("the certificate from overlord/%s expired at %s, and this machine's clock shows %s; check "+
			"the clock",
			g.Overlord, stamp(c.leaf().NotAfter), stamp(k.cfg.Now()))
	}
	return nil
}

func (k *Keeper) takeList(overlord string, signed []byte) {
	if len(signed) == 0 {
		return
	}
	if _, err := k.agent.TakeRevocations(signed); err != nil {
		k.log.Warn("revocation list not accepted", "overlord", overlord, "error", err)
	}
}

// progress logs a step of enrolment if it differs from said, and returns the new value for said.
func (s *Store) progress(addr string, p enrol.Progress, said string) string {
	if p.Err != nil {
		if text := p.Err.Error(); text != said {
			s.log.Warn("cannot reach the overlord; retrying", "address", addr, "error", p.Err)
			return text
		}
		return said
	}
	if p.Detail != said {
		s.log.Info("waiting for an operator to sign", "address", addr, "detail", p.Detail, "fingerprint", p.Fingerprint)
	}
	return p.Detail
}

// token returns the join token; empty when there is none.
func (s *Store) token() (string, error) {
	kept, _ := fileToken.Read(statefile.Path(s.cfg.State)) // Only an ephemeral machine has one.
	if token := cmp.Or(s.cfg.Token, string(kept)); token != "" || s.cfg.TokenFile == "" {
		return token, nil
	}
	return input.TokenFile(s.cfg.TokenFile)
}

// enrolsAgain serves a machine that only listens. If its certificate from addr expires or is rejected, the
// overlord can no longer dial it, so the machine asks for another.
func (k *Keeper) enrolsAgain(ctx context.Context, addr string) {
	var t tries
	var seen uint64 // k.refused at the last check
	for ctx.Err() == nil {
		c := k.credentialAt(addr)
		switch {
		case c == nil || k.cfg.Now().Before(c.leaf().NotAfter):
			if n := k.refused.Load(); c != nil && (n != seen || k.early(c.overlord)) {
				seen = n
				k.replaceRejectedCert(ctx, addr, &t)
			}
			_ = await.Sleep(ctx, renewLook) // the loop checks ctx
		default:
			if err := k.enrol(ctx, addr, 1); err != nil {
				t.said = k.logRetry(ctx, k.enrolmentLacks(addr), addr, err, t.said)
			}
			_ = t.wait.Wait(ctx, 0) // also after a grant: if this clock is ahead, it is the same certificate
		}
	}
}

// undialled returns the addresses where this machine has enrolled, if it is configured to dial none.
func (s *Store) undialled() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.cfg.Overlords) > 0 {
		return nil
	}
	return slices.Sorted(maps.Keys(s.overlords))
}
