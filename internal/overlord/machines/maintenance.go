package machines

import (
	"context"
	"slices"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/maintenance"
	"dominion/internal/overlord/caller"
	"dominion/internal/overlord/storage"
	"dominion/internal/policy"
	"dominion/internal/truncate"
	"dominion/target"
)

const maxShownNames = 300 // It counts the bytes of folded names in a message.

func foldShort(names []string) string { return truncate.Marked(target.Fold(names), maxShownNames) }

// ListMaintenance implements MaintenanceServiceHandler.
func (s *Service) ListMaintenance(
	ctx context.Context, r *connect.Request[apipb.ListMaintenanceRequest],
) (*connect.Response[apipb.MaintenanceList], error) {
	names, err := target.Unfold(r.Msg.Machines)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "machines: %v", err)
	}
	now := s.Storage.Maintenance()
	if r.Msg.Machines == "" {
		names = now.Machines()
	}
	names = caller.ViewOf(ctx).Select(policy.Names, names)
	return connect.NewResponse(&apipb.MaintenanceList{Maintenance: now.Describe(names)}), nil
}

// BeginMaintenance implements MaintenanceServiceHandler.
func (s *Service) BeginMaintenance(
	ctx context.Context, r *connect.Request[apipb.BeginMaintenanceRequest],
) (*connect.Response[apipb.BeginMaintenanceResponse], error) {
	c := caller.From(ctx)
	names, err := s.admitOn(ctx, r.Msg.Machines)
	if err != nil {
		return nil, err
	}
	if unknown := s.routes.Unknown(names); len(unknown) > 0 {
		return nil, call.Errorf(call.NoMatch, "%s: neither enrolled here nor in the map, so no maintenance has begun",
			foldShort(unknown))
	}
	length := time.Duration(min(r.Msg.LengthMs, uint64(maintenance.Longest.Milliseconds())+1)) * time.Millisecond
	period, err := maintenance.Begin(time.Now(), length, c.Name, r.Msg.Reason)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	if err := s.Storage.BeginMaintenance(ctx, c.Actor(), names, period); err != nil {
		return nil, err
	}
	out := &apipb.BeginMaintenanceResponse{Maintenance: storage.DescribePeriod(period, names)}
	out.Jobs, out.Unreached = s.jobs.StopForMaintenance(ctx, names)
	return connect.NewResponse(out), nil
}

// EndMaintenance implements MaintenanceServiceHandler.
func (s *Service) EndMaintenance(
	ctx context.Context, r *connect.Request[apipb.EndMaintenanceRequest],
) (*connect.Response[apipb.MaintenanceList], error) {
	names, err := s.admitOn(ctx, r.Msg.Machines)
	if err != nil {
		return nil, err
	}
	out := &apipb.MaintenanceList{Maintenance: s.Storage.Maintenance().Describe(names)}
	err = s.Storage.EndMaintenance(ctx, caller.From(ctx).Actor(), "", func(machine string, _ maintenance.Period) bool {
		_, named := slices.BinarySearch(names, machine)
		return named
	})
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(out), nil
}

// admitOn unfolds machines, and returns an error unless the caller may set the maintenance of each.
func (s *Service) admitOn(ctx context.Context, folded string) ([]string, error) {
	names, err := target.Expand(folded)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "machines: %v", err)
	}
	r := policy.Request{Calls: policy.CallsOf(policy.Maintenance.Name), Count: len(names), At: time.Now()}
	return names, s.access.AdmitOn(ctx, r, names, foldShort(names))
}

// ExpireMaintenance records the end of the periods whose time is over.
func (s *Service) ExpireMaintenance(ctx context.Context) error {
	now := time.Now()
	return s.Storage.EndMaintenance(ctx, "overlord/"+s.Config.Name, "its time is over",
		func(_ string, p maintenance.Period) bool { return !p.Until.After(now) })
}

// Notices names the machines in maintenance.
func (s *Service) Notices() []*apipb.Notice {
	names := s.Storage.Maintenance().Machines()
	if len(names) == 0 {
		return nil
	}
	text := foldShort(names) + "; see: dominion maintenance --list"
	return []*apipb.Notice{{Subject: "maintenance", Level: apipb.NoticeInfo, Text: text}}
}
