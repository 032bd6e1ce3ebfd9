package enrol

import (
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"

	"dominion/call"
	"dominion/internal/text/errtext"
	"dominion/internal/trust/pki"
)

// hookWidth is the number of machines whose hooks one operator command runs concurrently. The number of
// commands is not limited: operators are trusted not to flood.
const hookWidth = 4

// vetting holds an operator's action on some machines and the hooks' answers. It is nil if there are no
// hooks, and its methods work on nil.
type vetting struct {
	r      *Registrar
	what   string // hookSign, hookRemove
	about  []hookSubject
	vetoes map[key]string // for each subject that was asked about; "": no veto
}

// key is one request, or one name with all of its keys.
type key struct {
	id          pki.Identity
	fingerprint string
}

func (s hookSubject) key() key { return key{s.id, s.fingerprint} }

// vet runs the pre hooks for each machine. It starts no more of them once ctx ends.
func (r *Registrar) vet(ctx context.Context, what string, about []hookSubject) (*vetting, error) {
	v := &vetting{r: r, what: what, vetoes: make(map[key]string)}
	said := make([]string, len(about))
	v.each(about, func(i int, s hookSubject) {
		if ctx.Err() == nil {
			said[i] = r.before(ctx, what, s)
		}
	})
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	for i, s := range about {
		v.vetoes[s.key()] = said[i]
	}
	v.about = about
	return v, nil
}

func (v *vetting) each(about []hookSubject, do func(i int, s hookSubject)) {
	var g errgroup.Group
	g.SetLimit(hookWidth)
	for i, s := range about {
		if s.id.Role != pki.Operator {
			g.Go(func() error { do(i, s); return nil })
		}
	}
	_ = g.Wait() // no task returns an error
}

// said returns the veto for one request. asked is false if the request arrived after the hooks ran.
func (v *vetting) said(id pki.Identity, fingerprint string) (veto string, asked bool) {
	if v == nil {
		return "", true
	}
	veto, asked = v.vetoes[key{id, fingerprint}]
	return veto, asked
}

// first returns the first vetoed subject and its veto.
func (v *vetting) first() (s hookSubject, veto string) {
	if v == nil {
		return s, ""
	}
	for _, s := range v.about {
		if veto := v.vetoes[s.key()]; veto != "" {
			return s, veto
		}
	}
	return s, ""
}

// follow runs the post hooks for the subjects that were not vetoed.
func (v *vetting) follow(ctx context.Context) {
	if v == nil {
		return
	}
	var done []hookSubject
	for _, s := range v.about {
		if v.vetoes[s.key()] == "" {
			done = append(done, s)
		}
	}
	v.each(done, func(_ int, s hookSubject) { v.r.after(ctx, v.what, s) })
}

// vetOrFail is vet, but any veto fails the whole command.
func (r *Registrar) vetOrFail(ctx context.Context, what string, about []hookSubject) (*vetting, error) {
	v, err := r.vet(ctx, what, about)
	if err != nil {
		return nil, err
	}
	if s, veto := v.first(); veto != "" {
		return nil, r.overrule(ctx, s, veto)
	}
	return v, nil
}

// overrule records a hook's veto of an operator's action, and returns it as an error.
func (r *Registrar) overrule(ctx context.Context, s hookSubject, veto string) error {
	err := r.cfg.Store.Update(ctx, func(tx Tx) error { return r.recordVeto(tx, s, veto) })
	if err != nil {
		return fmt.Errorf("record the hook's refusal: %w", err)
	}
	return errVeto(veto)
}

func errVeto(veto string) error { return call.Errorf(call.Denied, "%s%s", errtext.Vetoed, veto) }

func (r *Registrar) recordVeto(tx Tx, s hookSubject, veto string) error {
	return r.record(tx, s.by, "vetoed", s.id, nil, "cert."+s.action+": "+veto)
}
