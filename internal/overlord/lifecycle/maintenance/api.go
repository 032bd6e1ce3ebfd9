package maintenance

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/groupmembers"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/nameset"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/policy"
	"dominion/internal/work/maintenance"
	"dominion/target"
)

const maxShownNames = 300 // It counts the bytes of folded names in a message.

func foldShort(names []string) string { return truncate.Marked(target.Fold(names), maxShownNames) }

// ListMaintenance implements MaintenanceServiceHandler.
func (s *Service) ListMaintenance(
	ctx context.Context, r *apipb.ListMaintenanceRequest,
) (*apipb.MaintenanceList, error) {
	names, err := target.Unfold(r.Machines)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "machines: %v", err)
	}
	open := s.Storage.Maintenance().SelectOpen()
	below := names
	if r.Machines == "" {
		names = open.ListMachines()
		below = s.Directory.Now().Names.List()
	}
	names = caller.ViewOf(ctx).Select(policy.Names, names)

	sites := new(groupmembers.Finder)
	coverage := s.targets.DescribeLeftOut(ctx)
	if r.Delegate && coverage != nil {
		sites, coverage = s.targets.Records.AskSites(ctx, below)
	}
	if !r.All {
		return &apipb.MaintenanceList{Maintenance: s.describeLongest(sites, names), Coverage: coverage}, nil
	}

	out := storage.DescribeTable(open.SelectMachines(names))
	atSites := s.listSiteMaintenance(sites, false)
	out.Maintenance = append(out.Maintenance, atSites.Maintenance...)
	out.Planned = append(out.Planned, atSites.Planned...)
	out.Coverage = coverage
	return out, nil
}

// BeginMaintenance implements MaintenanceServiceHandler.
func (s *Service) BeginMaintenance(
	ctx context.Context, r *apipb.BeginMaintenanceRequest,
) (*apipb.BeginMaintenanceResponse, error) {
	c := caller.From(ctx)
	names, err := s.admitOn(ctx, r.Machines, time.Now())
	if err != nil {
		return nil, err
	}
	if unknown := s.Directory.Now().SelectUnknown(names); len(unknown) > 0 {
		return nil, call.Errorf(call.NoMatch, "%s: not enrolled, so no maintenance was started",
			foldShort(unknown))
	}
	length := time.Duration(min(r.LengthMs, uint64(maintenance.Longest.Milliseconds())+1)) * time.Millisecond
	period, err := maintenance.Plan(time.Now(), readTime(r.AtMs), length, c.Name, r.Reason)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	if period.Since.After(time.Now()) { // The policy may grant the right only at some hours.
		if _, err := s.admitOn(ctx, r.Machines, period.Since); err != nil {
			return nil, err
		}
	}

	awaitStored, err := s.Storage.EnforceMaintenance(ctx, c.Actor(), names, &period)
	if err != nil {
		return nil, err
	}

	var telling sync.WaitGroup // Neither jobs nor schedules may wait for the other.
	var untold []*apipb.Unreached
	telling.Go(func() { untold = s.tellSchedules(ctx, nameset.Sort(slices.Clone(names))) })
	telling.Go(func() { s.targets.Records.ConfirmChange(ctx, names) })
	out := &apipb.BeginMaintenanceResponse{Maintenance: storage.DescribePeriod(period, names)}
	out.Jobs, out.Unreached = s.jobs.StopForMaintenance(ctx, names)
	telling.Wait()

	if !period.Since.After(time.Now()) {
		out.Unreached = append(out.Unreached, untold...)
	}
	return out, awaitStored(ctx)
}

// EndMaintenance implements MaintenanceServiceHandler.
func (s *Service) EndMaintenance(ctx context.Context, r *apipb.EndMaintenanceRequest) (*apipb.MaintenanceList, error) {
	names, err := s.admitOn(ctx, r.Machines, time.Now())
	if err != nil {
		return nil, err
	}

	c := caller.From(ctx)
	ended := s.Storage.Maintenance().Own().SelectOpen().FindEnded(maintenance.Ending{
		Machines: names, By: c.Name, IsPlanned: r.Planned, At: readTime(r.AtMs),
	})
	err = s.Storage.EndMaintenance(ctx, c.Actor(), "", func(machine string, p maintenance.Period) bool {
		p.IsPlanned = p.IsPlanned || r.Planned // It may have begun in this instant.
		return slices.Contains(ended[machine], p)
	})
	if err == nil {
		without := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return len(ended[name]) > 0 })
		err = s.Storage.RecordNoMaintenance(ctx, c.Actor(), without)
	}
	if err != nil {
		return nil, err
	}

	kept, err := s.dropKeptPeriods(ctx, r, names)
	if err != nil {
		return nil, err
	}
	s.targets.Records.SendCopiesSoon()
	return storage.DescribeTable(ended.With(kept)), s.checkMaintenanceAtSites(ctx, r, names)
}

func readTime(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}

// admitOn unfolds machines, and returns an error unless the caller may set the maintenance of each at a time.
func (s *Service) admitOn(ctx context.Context, folded string, at time.Time) ([]string, error) {
	names, err := target.Expand(folded)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "machines: %v", err)
	}
	r := policy.Request{Calls: policy.CallsOf(policy.Maintenance.Name), Count: len(names), At: at}
	return names, s.access.AdmitOn(ctx, r, names, foldShort(names))
}

// AdvanceMaintenance begins and ends the periods whose time has come.
func (s *Service) AdvanceMaintenance(ctx context.Context) error {
	hasBegun, err := s.Storage.AdvanceMaintenance(ctx, "overlord/"+s.Config.Name, time.Now())
	if hasBegun {
		s.jobs.Review()
	}
	return err
}

// Notices names the machines in maintenance.
func (s *Service) Notices() []*apipb.Notice {
	names := s.Storage.Maintenance().Machines()
	if len(names) == 0 {
		return nil
	}
	text := foldShort(names) + "; see: dominion maintenance list"
	return []*apipb.Notice{{Subject: "maintenance", Level: apipb.NoticeInfo, Text: text}}
}

// dropMaintenance finishes and cancels the periods of machines that are gone for good.
func (s *Service) dropMaintenance(ctx context.Context, c directory.Change) error {
	isTheirs := func(machine string, _ maintenance.Period) bool { return c.Names.Has(machine) }
	return s.Storage.EndMaintenance(ctx, cmp.Or(c.Actor, s.Actor()), "the machine was "+string(c.Kind), isTheirs)
}
