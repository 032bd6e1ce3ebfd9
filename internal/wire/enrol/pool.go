package enrol

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/text/errtext"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/pki"
)

// A pool is an ephemeral token with those that succeed it. Its tokens may take the names of its machines.

// Limits of the time after which an offline ephemeral machine is retired.
const (
	MinEphemeral = 10 * time.Second
	MaxEphemeral = 30 * 24 * time.Hour
)

// checkEphemeral checks the terms of a new token that concern ephemeral machines.
func (s *TokenSpec) checkEphemeral() error {
	switch {
	case s.Ephemeral == 0 && s.Succeeds != "":
		return call.Errorf(call.Invalid, "only an ephemeral token can succeed another token; add --ephemeral DURATION")
	case s.Ephemeral == 0:
		return nil
	case s.Ephemeral < MinEphemeral || s.Ephemeral > MaxEphemeral:
		return call.Errorf(call.Invalid, "--ephemeral %s: the duration must be between %s and %s",
			phrase.Duration(s.Ephemeral), phrase.Duration(MinEphemeral), phrase.Duration(MaxEphemeral))
	case s.Role != pki.Minion:
		return call.Errorf(call.Invalid, "only machines can be ephemeral, not overlords")
	case s.Replace:
		return call.Errorf(call.Invalid, "an ephemeral token can reuse only the names of its own machines, once "+
			"they are gone; omit --replace")
	}
	return nil
}

// joinPool sets the pool of a new token.
func joinPool(tx Tx, t *Token, succeeds string) error {
	if t.Ephemeral == 0 {
		return nil
	}
	if t.Pool = t.ID; succeeds == "" {
		return nil
	}

	former, ok, err := tx.EphemeralToken(succeeds)
	if err == nil && !ok {
		err = call.Errorf(call.NotFound, "no ephemeral token has the id %.20q; see: dominion token list", succeeds)
	}
	t.Pool = former.Pool
	return err
}

// describePool returns the end of the audit record of a new token.
func (t *Token) describePool() string {
	if t.Ephemeral == 0 {
		return ""
	}
	return fmt.Sprintf(", ephemeral %s, pool %s", phrase.Duration(t.Ephemeral), t.Pool)
}

// findEphemeralToken returns the token with which a key enrols, also if an operator signs its request. The result is
// zero unless the token is ephemeral.
func findEphemeralToken(tx Tx, id pki.Identity, key, by string) (t Token, err error) {
	token, isByToken := strings.CutPrefix(by, "token/")
	if !isByToken {
		token, err = tx.TokenOfRequest(id, key)
	}
	if err == nil && token != "" {
		t, _, err = tx.EphemeralToken(token)
	}
	return t, err
}

// errMayVacate ends a transaction whose request gets its name if Config.Vacate retires the machine that has it.
var errMayVacate = errors.New("the name is in use, but may become available")

// claimName decides whether a token may take a name that has a conflict. If so, it sets a.takesName. Otherwise it
// returns the conflict for the operator.
func (r *Registrar) claimName(a *asking, t Token, conflict string) (remaining string, err error) {
	former := a.ephemeral
	wasReplaced := slices.ContainsFunc(a.certs, func(c Cert) bool { return c.Fingerprint == a.fingerprint })
	r.checkNameInTree(a, t)
	switch {
	case conflict == "" || t.Ephemeral == 0 || a.taken != "" || former.After == 0:
		return cmp.Or(conflict, a.taken), nil
	case former.Pool != t.Pool:
		return fmt.Sprintf("%s; token %s has enrolled that machine, and only a token made with --succeeds %[2]s "+
			"takes such names", conflict, former.Token), nil
	case former.IsRetired():
		a.takesName = true
		return "", nil
	case wasReplaced: // A key never displaces its successor.
	case !a.hasAskedToVacate && r.cfg.Vacate != nil:
		return "", errMayVacate
	}
	a.awaitsName = true
	return conflict, nil
}

const takenBelow = errtext.TakenBelow

func (r *Registrar) isTakenBelow(a *asking, isEphemeral bool) bool {
	return a.Identity.Role == pki.Minion && r.cfg.IsTakenBelow != nil && r.cfg.IsTakenBelow(a.Identity.Name, isEphemeral)
}

// checkNameInTree sets a.taken if a token would give an ephemeral machine the name of one below a sub-overlord.
func (r *Registrar) checkNameInTree(a *asking, t Token) {
	if t.Ephemeral > 0 && r.isTakenBelow(a, true) {
		a.taken = takenBelow
	}
}

// settleWithVacancy is settle, but retires a machine that has been offline long enough to give up its name.
func (r *Registrar) settleWithVacancy(ctx context.Context, a *asking) (outcome, error) {
	o, err := r.settle(ctx, a)
	if !errors.Is(err, errMayVacate) {
		return o, err
	}

	a.hasAskedToVacate = true
	if err := r.cfg.Vacate(ctx, a.Identity.Name); err != nil {
		return outcome{}, err
	}
	return r.settle(ctx, a)
}

// holdWithToken is hold for a request with a valid token. If an operator signs it, the machine is what the token says.
func (r *Registrar) holdWithToken(
	tx Tx, a *asking, t Token, p Pending, known bool, conflict string,
) (d Decision, revoked *revoking, refusal, err error) {
	d, revoked, refusal, err = r.hold(tx, a, p, known, conflict)
	if t.Ephemeral > 0 && d.State == StateWaiting && !known {
		err = cmp.Or(err, tx.PutTokenOfRequest(a.Identity, a.fingerprint, t.ID))
	}
	return d, revoked, refusal, err
}

// returnIfRetired takes a retired machine back, because it gets its valid certificate again.
func (r *Registrar) returnIfRetired(tx Tx, a *asking) error {
	if !a.ephemeral.IsRetired() {
		return nil
	}
	return r.keepInFleet(tx, a.ephemeral)
}

// dismissToken stops the warnings about an ephemeral token, which may be gone already.
func dismissToken(tx Tx, id string) error {
	ok, err := tx.DismissToken(id)
	if err == nil && !ok {
		return call.Errorf(call.NotFound, "no token has the id %.20q; dominion token list shows all tokens", id)
	}
	return err
}
