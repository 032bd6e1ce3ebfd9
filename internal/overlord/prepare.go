package overlord

import (
	"context"
	"errors"

	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
	"dominion/target"
)

// rootHost returns the name of the overlord that holds the root's key, or "" if it is unknown.
func (o *Overlord) rootHost() string {
	if o.Parent != nil {
		return o.Parent.RootHost
	}
	return o.Config.Name
}

// prepare loads the state of all parts from the open store, so that the daemon can serve.
func (o *Overlord) prepare(ctx context.Context) error {
	if o.Storage.AuditProblem() == "" {
		if err := o.hosts.OpenIssuers(ctx); err != nil {
			return err
		}
	}
	if err := o.prepareRegistrar(); err != nil {
		return err
	}
	if err := errors.Join(o.access.LoadRevocations(ctx), o.access.LoadStanding(ctx), o.rosters.Load(ctx)); err != nil {
		return err
	}
	if o.Parent != nil {
		_, fromParent := o.collectRoutes()
		for i, route := range fromParent {
			fromParent[i] = o.wakeTasksAfter(o.recovery.WitnessRoute(route))
		}
		if err := o.uplink.StartAgent(ctx, fromParent...); err != nil {
			return err
		}
	}
	if err := o.loadFleet(ctx); err != nil {
		return err
	}
	if err := o.routes.LoadDirectory(ctx); err != nil {
		return err
	}
	o.hosts.WarnOfPolicy()
	for _, part := range o.AllParts {
		if part.Load == nil {
			continue
		}
		if err := part.Load(ctx); err != nil {
			return err
		}
	}
	o.rosters.PinFiles(ctx)
	o.recovery.Prepare()
	load := o.jobs.LoadOpen
	if !o.Storage.IsSound() {
		load = o.jobs.HoldOpen // root has to decide about them, or nothing can be written
	}
	if err := load(ctx); err != nil {
		return err
	}
	o.files.FinishMigration()
	return nil
}

func (o *Overlord) prepareRegistrar() error {
	o.hooks.Prepare()
	r, err := enrol.New(enrol.Config{
		Store: o.Storage.Enrolment(), RootCert: o.Keys.RootCert, Root: o.Keys.Root, Issuing: o.Keys.Issuing.Load(),
		Overlord: o.Config.Name, LogID: o.Storage.LogID(), RootHost: o.rootHost, RootAway: o.hosts.RootAway(), Relay: o.uplink.GrantRelay(), RelayRevoke: o.uplink.RevokeRelay(), RenewAway: o.hosts.RenewalSigner(),
		Glob: func(pattern string) (func(string) bool, error) {
			p, err := target.Glob(pattern)
			return p.Match, err
		},
		Banned:   func(id pki.Identity) string { return o.Storage.ListBans()[id.String()] },
		ListAway: o.hosts.ListSigner(), OnUnlisted: o.certs.OnUnlisted, OnReplaced: o.jobs.StopReplaced,
		OnRevoked: o.certs.OnRevoked, OnRemoved: o.certs.OnRemoved, OnGranted: o.certs.OnGranted, Life: o.nodes.CertLife,
		Vacate: o.ephemeral.Vacate, IsTakenBelow: o.Directory.IsTakenBelow,
		CheckAdmission: o.hosts.CheckAdmission,
		OnReturned:     o.certs.OnReturned, Cutoffs: o.Storage.Cutoffs, IsSiteBehind: o.targets.Records.IsSiteBehind,
		JudgeToken: func(tx enrol.Tx, t enrol.Token) (string, error) {
			own := tx.(storage.EnrolTx)
			return o.access.JudgeToken(own.Ctx, &own.Tx.Reader, t)
		},
		Hooks: o.hooks.Runner, Look: o.TrustedTime, Log: o.Log,
	})
	if err != nil {
		return err
	}
	o.Registrar = r
	return errors.Join(r.SetAutosign(settings.AutosignRules(o.Config.Autosign)), o.signOn.Configure(o.Config.SSO))
}

// loadFleet fills Fleet with the enrolled machines.
func (o *Overlord) loadFleet(ctx context.Context) error {
	certs, err := o.Storage.Members(ctx)
	if err != nil {
		return err
	}
	rows, err := o.Storage.DB.Minions(ctx, false)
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
	o.Fleet.Load(names, dial)
	for n, c := range certs {
		if c.Identity.Role == pki.Overlord {
			o.Fleet.EnrolledSub(n)
		}
		o.Fleet.SetCertEnd(n, c.NotAfter)
	}
	return nil
}

// wakeTasksAfter lets the tasks see what a call of the parent has changed in memory.
func (o *Overlord) wakeTasksAfter(route session.Route) session.Route {
	if answer := route.Answer; answer != nil && route.Name != session.MethodSettle {
		route.Answer = func(ctx context.Context, s *session.Session, args []byte) (any, error) {
			defer o.Tasks.Wake()
			return answer(ctx, s, args)
		}
	}
	return route
}
