package minion

import (
	"context"
	"slices"
	"time"

	"dominion/internal/func/funcd"
	oldmodules "dominion/internal/func/funcd/modules"
	"dominion/internal/modules/site"
	"dominion/module"
)

// Times of offers.
const (
	pythonFirst = 15 * time.Second // siteFirst for Func modules, each of which starts a Python
	siteFirst   = time.Second      // how long startup waits for the site's modules to describe themselves
)

// openSite creates the set of the site's modules, without loading them.
func (d *daemon) openSite() {
	opt := d.cfg.siteOptions(func() *module.Table { return d.agent.Table() })
	opt.Log, opt.OnChange = d.log, d.offerModules
	d.site = site.New(opt)
}

// siteOptions returns the options for the site's modules. table returns the methods that their wrappers call.
func (s settings) siteOptions(table func() *module.Table) site.Options {
	taken := make(map[string]bool)
	for _, m := range Modules(nil, nil) {
		taken[m.Name] = true
		for _, method := range m.Methods {
			taken[m.Name+"."+method.Name()] = true
		}
	}
	opt := site.Options{Dir: s.modulesDir, Push: s.modulesPush, Memory: s.modulesMemory, Taken: func(name string) bool { return taken[name] }}
	opt.FuncModules = make(map[string][]string)
	for _, m := range oldmodules.All(nil) {
		var names []string
		for _, method := range m.Methods {
			names = append(names, method.Name)
		}
		opt.FuncModules[m.Name] = names
	}
	opt.CallFunc = func(ctx context.Context, env *module.Env, method, args string) ([]byte, error) {
		return funcd.RunOrder(ctx, table(), env, method, args)
	}
	return opt
}

// siteModules starts loading the site's modules and waits a short time for them. The returned
// function keeps them in step with the disk until ctx ends.
func (d *daemon) siteModules(ctx context.Context) (rest func() error) {
	first := make(chan struct{})
	go func() { // awaited by rest
		defer close(first)
		if d.site.Load(ctx, false) {
			d.offerModules(ctx)
		} else {
			d.reofferIfMissingChanged(ctx)
		}
	}()
	patience := siteFirst
	if d.site.HasFuncModules() {
		patience = pythonFirst
	}
	late := time.NewTimer(patience)
	defer late.Stop()
	select {
	case <-first:
	case <-late.C:
	case <-ctx.Done():
	}
	return func() error {
		<-first
		d.site.Run(ctx, d.again)
		return nil
	}
}

// offerModules rebuilds the table of methods with the site's current modules, and tells the overlords.
func (d *daemon) offerModules(ctx context.Context) {
	d.offering.Lock()
	table, err := module.NewTable(append(d.listModules(d.agent), d.site.Modules()...))
	if err != nil { // unexpected: each module was validated on its own
		d.offering.Unlock()
		d.log.Error("cannot load the custom modules", "error", err)
		return
	}
	o := d.site.Offer()
	d.missing = table.Missing()
	o.Disabled = append(o.Disabled[:min(len(o.Disabled), module.MaxDisabled-len(d.missing))], d.missing...)
	o.Below = d.below
	b, err := o.Encode()
	for err != nil && len(o.Below) > 0 { // too many for one message: the rarest are left out
		o.Below = o.Below[:len(o.Below)/2]
		b, err = o.Encode()
	}
	if err != nil {
		d.log.Error("cannot announce the custom modules to the overlord", "error", err)
	}
	d.agent.SetTable(table)
	d.agent.SetOffer(b)
	d.offering.Unlock()
	d.agent.TellOffer(ctx)
}

// reofferIfMissingChanged updates the offer if the missing prerequisites of the built-in modules have changed.
func (d *daemon) reofferIfMissingChanged(ctx context.Context) {
	d.offering.Lock()
	same := slices.Equal(d.missing, d.agent.Table().Missing())
	d.offering.Unlock()
	if !same {
		d.offerModules(ctx)
	}
}

// OfferBelow sets the offers of the machines below the overlord, the most common first, and tells the
// parent.
func (m *Embedded) OfferBelow(ctx context.Context, below []module.Below) {
	m.d.offering.Lock()
	m.d.below = slices.Clone(below)
	m.d.offering.Unlock()
	m.d.offerModules(ctx)
}
