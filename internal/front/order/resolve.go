package order

import (
	"context"
	"errors"
	"slices"

	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/roster"
)

// TellFiltered names the labels of --where that may be mistyped, the machines that it could not judge, and those in
// maintenance or offline. It also describes a sample.
func TellFiltered(tell func(format string, args ...any), o *client.Options, r client.Resolved) {
	lacked := phrase.ConditionData(o.Where)
	for _, hint := range r.LabelHints {
		tell("%s", hint)
	}
	TellUndecided(tell, r)
	if decided := WithoutUndecided(r); len(decided.Unjudged) > 0 {
		tell("left out, because they do not have the %s that --where needs: %s",
			lacked, phrase.FoldedNames(decided.Unjudged))
	}
	for _, m := range r.Maintenance {
		tell("left out %s", m)
	}
	if len(r.Offline) > 0 && o.Connected {
		tell("left out, because they are offline: %s", phrase.FoldedNames(r.Offline))
	} else if len(r.Offline) > 0 {
		tell("left out, because they are ephemeral and offline: %s", phrase.FoldedNames(r.Offline))
	}
	if r.Drawn > 0 {
		tell("a sample of %d of %s; to repeat it: --sample %s --seed %d",
			len(r.Names), phrase.Plural(r.Drawn, "machine"), o.Sample, o.Sample.Seed)
	}
}

// ResolveList resolves a target for a list of machines, and tells what the list leaves out. With o.Delegate it covers
// the whole tree, whatever the map says.
func ResolveList(
	ctx context.Context, conn *client.Conn, target string, o client.Options, tell func(format string, args ...any),
) (client.Resolved, error) {
	o.OnResolve = func(r client.Resolved) { TellFiltered(tell, &o, r) }
	c, err := conn.Target(target, o)
	if err != nil {
		return client.Resolved{}, err
	}
	if o.Delegate {
		return c.ResolveTree(ctx)
	}
	return c.Resolve(ctx)
}

// TellMissed warns of machines that an order will miss, before it is sent.
func (s *Sender) TellMissed(r client.Resolved, o *client.Options) {
	for _, hint := range r.Hints {
		s.Face.Tell("%s", hint)
	}
	if len(r.Silent) > 0 && len(ListUndecided(r)) == 0 {
		s.Face.Tell("%s", DescribeSilent(r.Silent))
	}
	if len(r.Conflicts) > 0 {
		s.Face.Tell("not reached, because machines with different keys share the name: %s; see: dominion map show",
			phrase.ReadableNames(r.Conflicts))
	}
	TellFiltered(s.Face.Tell, o, r)
}

// Resolve decides the reach of r, and returns the machines that r would reach now. It is for work that must come
// before the order, such as an upload. Send resolves the target again.
func (s *Sender) Resolve(ctx context.Context, r *Request) (client.Resolved, error) {
	if err := s.Conn.DecideReach(ctx, &r.Options); err != nil {
		return client.Resolved{}, err
	}
	c, err := s.Conn.Target(r.Target, r.Options)
	if err != nil {
		return client.Resolved{}, err
	}
	return c.ResolveFor(ctx, r.Method)
}

// ResolveAhead is Resolve with the request that Send begins with. If Send follows at once, it asks nothing more.
func (s *Sender) ResolveAhead(ctx context.Context, r *Request) (client.Resolved, error) {
	c, err := s.NewClient(ctx, r)
	if err != nil {
		return client.Resolved{}, err
	}
	return c.ResolveFor(ctx, r.Method)
}

// NewClient decides the reach of r, and returns a client for work that must come before the order.
func (s *Sender) NewClient(ctx context.Context, r *Request) (*client.Client, error) {
	before := r.Options.Delegate
	c, err := NewClient(ctx, s.Conn, r.Target, r.Method, &r.Options)
	if err == nil && r.Options.Delegate != before {
		err = c.Prefetch(ctx, r.Method)
	}
	return c, err
}

// explainNoMatch adds the next step to the error for a target that matches no machine in the map.
func (r *Request) explainNoMatch(err error) error {
	if _, ok := errors.AsType[*client.MaintenanceError](err); ok {
		return err
	}
	if _, ok := errors.AsType[*client.UninventoriedError](err); ok {
		return err
	}
	if e, ok := errors.AsType[*call.Error](err); ok && r.Options.Delegate && e.Code == call.NoMatch {
		return NoMachineError(e.Detail + "; see: dominion map show")
	}
	return err
}

// Preview checks the rights, and lists the machines that an order would reach.
func (s *Sender) Preview(ctx context.Context, p *Prepared) (*document.Preview, error) {
	r, schema, request := p.Resolved, p.Schema, p.Request
	d := &document.Preview{
		Method: schema.Name, Effect: string(schema.Effect), Count: len(r.Names),
		Names: slices.Concat([]string{}, r.Names), Unknown: slices.Concat([]string{}, ListMissing(r)),
		Guarded: p.NeedsConfirmation(), Conflicts: r.Conflicts, Silent: r.Silent,
		Maintenance: document.MaintenanceOf(r.Maintenance), Offline: r.Offline, Unreachable: ListUndecided(r),
		Stages: document.StagesOf(p.Rollout),
	}
	if d.Count > 0 {
		check, err := p.CheckRights(ctx, s.Conn)
		if err != nil {
			return nil, err
		}
		d.IsRefused = check.IsRefused
		d.Verdicts = slices.DeleteFunc(check.Verdicts, func(v document.Verdict) bool {
			return v.Answer == roster.AnswerAllowed
		})
	}
	if request.Options.Delegate {
		ways, err := p.client.Routes(ctx, r.Names)
		if err == nil {
			d.Ways = document.WaysOf(ways.Paths)
		} else if call.CodeOf(err) != call.Denied { // A limited login may order by the map, but not read it.
			return nil, err
		}
	}
	var err error
	if d.Cloned, err = s.listCloned(ctx, d, request.Options.Delegate); err != nil {
		return nil, err
	}
	return d, nil
}

// CheckRights returns what the policy and the roster would answer to the order. It needs at least one machine.
func (p *Prepared) CheckRights(ctx context.Context, conn *client.Conn) (document.Check, error) {
	return checkOwnOrder(ctx, conn, p.Schema.Name, p.Args, p.Resolved.Names, p.Request.PreviewAt)
}
