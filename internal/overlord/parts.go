package overlord

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"dominion/internal/overlord/lifecycle/certs"
	"dominion/internal/overlord/lifecycle/confddata"
	"dominion/internal/overlord/lifecycle/ephemeral"
	"dominion/internal/overlord/lifecycle/labels"
	"dominion/internal/overlord/lifecycle/maintenance"
	"dominion/internal/overlord/lifecycle/presence"
	"dominion/internal/overlord/lifecycle/provisioning"
	"dominion/internal/overlord/lifecycle/renaming"
	"dominion/internal/overlord/monitoring/alerts"
	"dominion/internal/overlord/monitoring/auditlog"
	"dominion/internal/overlord/monitoring/eventhooks"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/monitoring/sharedrules"
	"dominion/internal/overlord/orders/cleanups"
	"dominion/internal/overlord/orders/files"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/orders/rosterapprovals"
	"dominion/internal/overlord/orders/scheduler"
	"dominion/internal/overlord/orders/terminals"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/permissions/signon"
	"dominion/internal/overlord/server/backupstatus"
	"dominion/internal/overlord/server/overview"
	"dominion/internal/overlord/server/policyapi"
	"dominion/internal/overlord/server/previews"
	"dominion/internal/overlord/server/recovery"
	"dominion/internal/overlord/server/retention"
	"dominion/internal/overlord/server/standbyhosts"
	"dominion/internal/overlord/server/uplink"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/overlord/targeting/routes"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/wire/session"
)

// listParts is the list of the daemon's capabilities. They are loaded in this order, and dominion status shows their
// lines in it. A part that no other part calls needs only its line here.
func (o *Overlord) listParts() []core.Part {
	policies := policyapi.API{Core: o.Core, Access: o.access, Targets: o.targets, Routes: o.routes}
	return []core.Part{
		o.presence.Part().AlsoInHold(),
		o.recovery.Part().AlsoInHold(),
		o.access.Part().AlsoInHold(),
		o.rosters.Part().AlsoInHold(),
		o.rosters.RequestsPart(),
		o.signOn.Part().AlsoInHold(),
		core.Part{Notices: o.reloads.Notices}.AlsoInHold(),
		o.hooks.Part().AlsoInHold(),
		o.events.Part().AlsoInHold(),
		o.alerts.Part().AlsoInHold(),
		cleanups.NewAPI(o.jobs.Cleanups, o.jobs.ListRunningSteps, o.schedules.ListRunningSteps).Part().AlsoInHold(),
		o.jobs.Part().AlsoInHold(),
		core.Part{Notices: o.warnOfDamagedStops}.AlsoInHold(),
		o.labels.Part().AlsoInHold(),
		o.maintenance.Part().AlsoInHold(),
		renaming.New(o.Core, renaming.Parts{
			Access: o.access, Jobs: o.jobs, Removals: o.certs.Removals, Routes: o.routes, Schedules: o.schedules,
		}).Part(),
		o.certs.Part().AlsoInHold(),
		o.certs.RenewalPart(), // A new certificate would escape a revocation that is not back yet.
		o.hosts.Part().AlsoInHold(),
		o.cluster.Part().AlsoInHold(),
		o.targets.Part().AlsoInHold(),
		o.targets.Records.Part().AlsoInHold(),
		o.targets.Records.StoringPart(),
		o.routes.Part().AlsoInHold(),
		o.routes.MachinesPart(),
		o.ephemeral.Part().AlsoInHold(),
		o.ephemeral.ReportsPart(),
		o.rules.Part().AlsoInHold(),
		o.schedules.Part().AlsoInHold(),
		o.jobs.Methods.Part().AlsoInHold(),
		files.NewSender(o.files, o.jobs.FilesOf, o.nodes.OpenBelow).Part().AlsoInHold(),
		o.nodes.Part().AlsoInHold(),
		o.streams.Part().AlsoInHold(),
		o.uplink.Part().AlsoInHold(),
		o.uplink.SigningPart(),
		backupstatus.API{Core: o.Core}.Part().AlsoInHold(),
		backupstatus.RoomPart(o.Core).AlsoInHold(),
		policies.Part().AlsoInHold(),
		previews.New(o.targets, o.labels, o.rules, o.schedules, o.alerts, policies, o.jobs).Part().AlsoInHold(),
		rosterapprovals.Preview{Keeper: o.rosters, Rules: o.rules, Schedules: o.schedules}.Part().AlsoInHold(),
		o.targets.Inventories.Part().AlsoInHold(),
		o.status.Part().AlsoInHold(),
		o.fleetAPI.Part().AlsoInHold(),
		core.Part{FromMachines: []session.Route{
			session.Handle(session.MethodReconnect, o.answerReconnect),
			session.Handle(session.MethodDialBack, o.answerDialBack),
		}}.AlsoInHold(),
		o.audit.Part().AlsoInHold(),
		retention.New(o.Core, o.files, o.targets.Inventories).Part().AlsoInHold(),
	}
}

// newOverlord creates the parts that call each other, in dependency order.
func newOverlord(co *core.Core, rl *reloads) (*Overlord, error) {
	m, err := methods.New(co)
	if err != nil {
		return nil, err
	}
	o := &Overlord{Core: co, access: access.New(co, m), reloads: rl}
	o.signOn = signon.New(co, o.access)
	o.targets = targets.New(co, o.access)
	o.routes = routes.New(co, o.access, o.targets)
	o.events = eventstore.New(co, o.targets)
	o.hooks = eventhooks.New(co, o.events)
	o.alerts = alerts.New(co, o.access, o.targets, o.events, o.hooks)
	o.rules = sharedrules.New(co, o.access, o.targets)
	missed := cleanups.New(co, o.access, o.events)
	o.schedules = scheduler.New(co, scheduler.Parts{
		Access: o.access, Events: o.events, Methods: m, Routes: o.routes, Cleanups: missed,
	})
	o.files = files.New(co, o.access)
	o.jobs = jobs.New(co, o.access, m, o.targets, o.routes, o.files, missed)
	o.jobs.FindRun = o.schedules.FindOpenRun
	o.rosters = rosterapprovals.New(co, rosterapprovals.Parts{
		Access: o.access, Events: o.events, Files: o.files, Jobs: o.jobs,
		IsScheduleSet: o.schedules.IsSetWith, FindRemoval: o.schedules.FindRemoval,
	})
	o.labels = labels.New(co, o.access, o.targets)
	o.maintenance = maintenance.New(co, o.access, o.jobs, o.targets, o.schedules.TellOfMaintenance)
	o.streams = terminals.New(co, o.jobs)
	o.presence = presence.New(co, o.access, o.events, o.jobs)
	o.cluster = confddata.New(co, o.access)
	o.hosts = standbyhosts.New(co, o.access, m, o.serveSession)
	o.nodes = provisioning.New(co, o.access, o.targets, o.files, o.jobs, o.events, o.hosts.ListForNode)
	o.certs = certs.New(co, certs.Parts{
		Access: o.access, Events: o.events, Hosts: o.hosts, Jobs: o.jobs, Methods: m,
		Routes: o.routes, Rules: o.rules, Schedules: o.schedules, OnOperatorRemoved: o.rosters.NoteRemoved,
		Records: o.targets.Records,
	})
	o.ephemeral = ephemeral.New(co, ephemeral.Parts{
		Certs: o.certs, Presence: o.presence, Records: o.targets.Records, Routes: o.routes,
	})
	o.uplink = uplink.New(co, uplink.Parts{
		Access: o.access, Certs: o.certs, Events: o.events, Hosts: o.hosts, Jobs: o.jobs, Methods: m, Routes: o.routes,
		Streams: o.streams, Rosters: o.rosters, Rules: o.rules, Schedules: o.schedules, Files: o.files,
		Records: o.targets.Records,
	})
	o.recovery = recovery.New(co, recovery.Parts{
		Access: o.access, Certs: o.certs, Hosts: o.hosts, Jobs: o.jobs, Nodes: o.nodes, Presence: o.presence,
		Records: o.targets.Records, Tree: o.uplink,
	})
	o.audit = auditlog.New(co, o.targets, o.recovery.RecoverLog)
	o.status = overview.NewReporter(co, overview.ReporterParts{
		Access: o.access, Certs: o.certs, Events: o.events, Hosts: o.hosts, Jobs: o.jobs, Nodes: o.nodes,
		Routes: o.routes, UpdateSettled: o.updateSettled,
	})
	dialer := sessiontable.NewDialer(&co.Fleet, o.dial)
	o.fleetAPI = overview.New(co, overview.Parts{
		Access: o.access, Maintenance: o.maintenance, Jobs: o.jobs, Reporter: o.status, Routes: o.routes,
		Targets: o.targets, AwaitTop: o.ephemeral.AwaitTop, WakeDialer: dialer.Wake,
	})

	for _, declared := range o.listParts() {
		part, err := co.StopInHold(declared)
		if err != nil {
			return nil, err
		}
		o.AllParts = append(o.AllParts, part)
	}
	o.prepareSessions(dialer)
	o.registerMetrics()
	return o, nil
}

// startParts starts the background work of all parts.
func (o *Overlord) startParts(ctx context.Context, g *errgroup.Group) {
	o.activeSince = time.Now()
	var tasks []*core.Task
	for _, part := range o.AllParts {
		if part.Run != nil {
			g.Go(func() error { part.Run(ctx); return nil })
		}
		if part.Notices != nil {
			o.settling.watchTasks(part.Tasks)
		}
		tasks = append(tasks, part.Tasks...)
	}
	o.Tasks.NoteChange()
	g.Go(func() error { o.RunTasks(ctx, tasks...); return nil })
}

// collectRoutes returns the session methods that the parts answer.
func (o *Overlord) collectRoutes() (fromMachines, fromParent []session.Route) {
	for _, part := range o.AllParts {
		fromMachines = append(fromMachines, part.FromMachines...)
		fromParent = append(fromParent, part.FromParent...)
	}
	return fromMachines, fromParent
}
