package enrol

import (
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"

	"dominion/call"
	"dominion/internal/pki"
)

// hookWidth is for how many machines of an operator's command hooks run at a time.
// Commands are not bounded: operators are trusted not to flood.
const hookWidth = 4

// vetting is what an operator wants to do to some machines, and what the hooks say; nil when
// there are none, and all methods are good for that.
type vetting struct {
	r      *Registrar
	what   string // hookSign, hookRemove
	about  []subjectOf
	vetoes map[key]string // of those that were asked about; empty: nothing is against it
}

// key is one request, or one name with all of its keys.
type key struct {
	id          pki.Identity
	fingerprint string
}

func (s subjectOf) key() key { return key{s.id, s.fingerprint} }

// vet asks the hooks about machines; when ctx ends, about no more of them.
func (r *Registrar) vet(ctx context.Context, what string, about []subjectOf) (*vetting, error) {
	v := &vetting{r: r, what: what, vetoes: make(map[key]string)}
	said := make([]string, len(about))
	v.each(about, func(i int, s subjectOf) {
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

func (v *vetting) each(about []subjectOf, do func(i int, s subjectOf)) {
	var g errgroup.Group
	g.SetLimit(hookWidth)
	for i, s := range about {
		if s.id.Role != pki.Operator {
			g.Go(func() error { do(i, s); return nil })
		}
	}
	_ = g.Wait() // none gives an error
}

// said returns the veto about one; asked is false for what came after the hooks were asked.
func (v *vetting) said(id pki.Identity, fingerprint string) (veto string, asked bool) {
	if v == nil {
		return "", true
	}
	veto, asked = v.vetoes[key{id, fingerprint}]
	return veto, asked
}

// first returns one that hooks are against.
func (v *vetting) first() (s subjectOf, veto string) {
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

// follow runs the hooks that follow for those that were not vetoed.
func (v *vetting) follow(ctx context.Context) {
	if v == nil {
		return
	}
	var done []subjectOf
	for _, s := range v.about {
		if v.vetoes[s.key()] == "" {
			done = append(done, s)
		}
	}
	v.each(done, func(_ int, s subjectOf) { v.r.after(ctx, v.what, s) })
}

// vetOrFail is vet where a veto against one keeps everything as it is.
func (r *Registrar) vetOrFail(ctx context.Context, what string, about []subjectOf) (*vetting, error) {
	v, err := r.vet(ctx, what, about)
	if err != nil {
		return nil, err
	}
	if s, veto := v.first(); veto != "" {
		return nil, r.overrule(ctx, s, veto)
	}
	return v, nil
}

// overrule records that a hook keeps an operator from something, and tells him.
func (r *Registrar) overrule(ctx context.Context, s subjectOf, veto string) error {
	err := r.cfg.Store.Update(ctx, func(tx Tx) error { return r.recordVeto(tx, s, veto) })
	if err != nil {
		return fmt.Errorf("record the veto of a hook: %w", err)
	}
	return errVeto(veto)
}

func errVeto(veto string) error { return call.Errorf(call.Denied, "%s%s", vetoed, veto) }

func (r *Registrar) recordVeto(tx Tx, s subjectOf, veto string) error {
	return r.record(tx, s.by, "vetoed", s.id, nil, "cert."+s.action+": "+veto)
}
