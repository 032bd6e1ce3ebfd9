package overlord

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"dominion/call"
	"dominion/internal/enrol"
	"dominion/internal/hook"
	"dominion/internal/pki"
	"dominion/internal/store"
	"dominion/target"
)

// prepare makes of an open store a daemon that can serve.
func (o *Overlord) prepare(ctx context.Context) error {
	o.metrics = newMetrics(o)
	o.prepareSessions()
	if o.storage.auditProblem() == "" {
		if err := o.openIssuers(ctx); err != nil {
			return err
		}
	}
	if err := o.prepareRegistrar(ctx); err != nil {
		return err
	}
	if err := o.loadUnlisted(ctx); err != nil {
		return err
	}
	if o.parent != nil {
		if err := o.embed(ctx); err != nil {
			return err
		}
	}
	if err := o.loadFleet(ctx); err != nil {
		return err
	}
	o.hosted.machines = readHosted(o.dir.Path())
	o.warnOfPolicy()
	if err := errors.Join(o.loadRefusals(ctx), o.presence.load(ctx, o), o.rules.load(ctx, o)); err != nil {
		return err
	}
	if err := o.cluster.load(ctx, o); err != nil {
		return err
	}
	if err := o.takeMap(ctx); err != nil {
		o.log.Warn("going on with this host's own map", "error", err, "next", "dominion map build")
	}
	if err := o.openBlobs(); err != nil {
		return err
	}
	if err := o.prepareProvision(); err != nil {
		return err
	}
	if o.storage.auditProblem() != "" {
		return nil // open jobs stay open: nothing can be written
	}
	return o.findOpen(ctx)
}

func (o *Overlord) prepareHooks() {
	o.hooks = hook.New(defaulted(o.cfg.Hooks.Dir, hook.DefaultDir), o.log)
	o.hooks.Must = o.cfg.Hooks.Dir != ""
	if state, err := filepath.Abs(o.cfg.State); err == nil {
		o.hooks.Env = []string{"DOMINION_STATE=" + state} // so that dominion, called by a hook, finds this overlord
	}
	if t := time.Duration(o.cfg.Hooks.Timeout); t > 0 {
		o.hooks.Timeout = t
	}
	o.lookForStrays()
}

// lookForStrays warns of programs that somebody may take for checks, and that never run.
func (o *Overlord) lookForStrays() {
	points := append(enrol.HookPoints(), pointEvent)
	files, err := o.hooks.Strays(points...)
	if err != nil {
		o.log.Warn("hooks not looked at", "error", err)
	}
	if len(files) > 0 {
		o.log.Warn("programs that never run: they are at no point of hooks", "programs", len(files), "such_as", files[0], "points", points)
	}
}

func (o *Overlord) prepareRegistrar(ctx context.Context) error {
	o.prepareHooks()
	r, err := enrol.New(enrol.Config{
		Store: enrolStore{o.storage}, RootCert: o.keys.rootCert, Root: o.keys.root, Issuing: o.keys.issuing.Load(),
		Overlord: o.cfg.Name, LogID: o.storage.logID(), RootHost: o.rootHost, RootAway: o.joinedTo.rootAway(), Relay: o.relayOr(), RelayRevoke: o.relayRevokeOr(), RenewAway: o.renewAwayOr(),
		Glob: func(pattern string) (func(string) bool, error) {
			p, err := target.Glob(pattern)
			return p.Match, err
		},
		ListAway: o.listAwayOr(), OnUnlisted: o.onUnlisted,
		OnRevoked: o.onRevoked, OnRemoved: func(id pki.Identity) { o.dropRevoked([]pki.Identity{id}) }, OnGranted: o.onGranted, Life: o.certLife,
		Hooks: o.hooks, Look: o.mayRemove, Log: o.log,
	})
	if err != nil {
		return err
	}
	o.registrar = r
	if err := r.SetAutosign(autosignRules(o.cfg.Autosign)); err != nil {
		return err
	}
	row, err := o.storage.db.Revocations(ctx)
	if errors.Is(err, store.ErrNotFound) {
		o.revlist.Store(&revocations{list: pki.NewRevocations()})
		return nil
	}
	if err != nil {
		return err
	}
	list, err := pki.ParseRevocations(o.keys.rootCert, row.Signed)
	if err != nil {
		return fmt.Errorf("read revocation list: %w", err)
	}
	o.revlist.Store(&revocations{list: list, signed: row.Signed})
	return nil
}

// onRevoked puts a new list in force: at the API at once, then at every
// minion, and it ends the sessions of those revoked.
func (o *Overlord) onRevoked(signed []byte, list *pki.RevocationList, ids []pki.Identity) {
	newest := o.takeRevocations(&revocations{list: list, signed: signed})
	o.log.Info("revocation list changed", "number", list.Number(), "revoked", fmt.Sprint(ids))
	o.background.Go(o.cutOperators)
	o.rules.changed.Store(true)
	o.background.Go(func() {
		if o.standby != nil && o.joinedTo == nil {
			o.rememberRevocations()
		}
		if newest { // a later list holds this one's entries, and was sent
			o.pushRevocations()
		}
		o.dropRevoked(ids)
	})
}

// takeRevocations puts a list in force; false when a later one is.
func (o *Overlord) takeRevocations(r *revocations) bool {
	for {
		old := o.revlist.Load()
		if old.list.Number() >= r.list.Number() {
			return false
		}
		if o.revlist.CompareAndSwap(old, r) {
			return true
		}
	}
}

// onGranted makes a machine known that has enrolled, before it connects.
func (o *Overlord) onGranted(id pki.Identity) {
	switch id.Role {
	case pki.Minion:
		o.fleet.enrolled(id.Name)
	case pki.Overlord:
		o.fleet.enrolledSub(id.Name)
	}
	o.cluster.look()
}

// dropRevoked forgets the machines that do not belong to the fleet any more, and ends their
// sessions, whatever certificate they began with.
func (o *Overlord) dropRevoked(ids []pki.Identity) {
	certs, err := o.storage.current(o.life)
	if err != nil {
		o.log.Error("revoked machines not forgotten", "error", err)
		return
	}
	for _, id := range ids {
		if _, ok := certs[id.Name]; !ok && (id.Role == pki.Minion || id.Role == pki.Overlord) {
			o.catalogue.forget(id.Name)
			o.events.gone(id.Name)
			if s := o.fleet.forget(id.Name); s != nil {
				s.Close(call.Revoked, "the certificate was revoked")
			}
		}
	}
	o.cluster.look()
}

// cutExpired ends the sessions of machines whose certificate has ended: an
// agent renews it long before, and begins a new session with the new one.
func (o *Overlord) cutExpired(now time.Time) {
	for _, s := range o.fleet.all() {
		if end := s.PeerCert().NotAfter; now.After(end) {
			o.log.Warn("session cut: the machine's certificate expired", "machine", s.Peer().Name, "expired", end)
			s.Close(call.Denied, "the certificate of this machine expired")
		}
	}
}

// loadFleet makes the machines known that belong to the fleet.
func (o *Overlord) loadFleet(ctx context.Context) error {
	certs, err := o.storage.current(ctx)
	if err != nil {
		return err
	}
	rows, err := o.storage.db.Minions(ctx, false)
	if err != nil {
		return err
	}
	names, dial := make([]string, 0, len(certs)), make(map[string]string)
	for n := range certs {
		names = append(names, n)
	}
	for _, r := range rows {
		if _, ok := certs[r.Name]; ok && r.DialAddress != "" {
			dial[r.Name] = r.DialAddress
		}
	}
	o.fleet.load(names, dial)
	for n, c := range certs {
		if c.Identity.Role == pki.Overlord {
			o.fleet.enrolledSub(n)
		}
		o.fleet.endsAt(n, c.NotAfter)
	}
	return nil
}
