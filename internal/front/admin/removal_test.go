package admin

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/client"
	"dominion/target"
)

// removingOverlord answers the requests of a Remover. The real one cannot be made to fail between two batches.
type removingOverlord struct {
	apipbconnect.NodeServiceClient
	apipbconnect.CleanupServiceClient
	remove func(ctx context.Context, machines string) (removed string, err error)
}

func (o *removingOverlord) connect() *client.Conn {
	return &client.Conn{Nodes: o, Cleanup: o, Removal: o}
}

func (*removingOverlord) Nodes(context.Context, *apipb.NodesRequest) (*apipb.NodesResponse, error) {
	return nil, errors.ErrUnsupported
}

func (*removingOverlord) ListRunningSteps(
	context.Context, *apipb.ListRunningStepsRequest,
) (*apipb.ListRunningStepsResponse, error) {
	running := []*apipb.RunningSteps{{Job: "j", Machines: "db1,m001,m600", HasCleanup: true}}
	return &apipb.ListRunningStepsResponse{Running: running}, nil
}

func (o *removingOverlord) RemoveMachines(
	ctx context.Context, r *apipb.RemoveMachinesRequest,
) (*apipb.RemoveMachinesResponse, error) {
	removed, err := o.remove(ctx, r.GetMachines())
	return &apipb.RemoveMachinesResponse{Removed: removed}, err
}

func TestInterruptedRemovalFinishesItsBatchAndNamesTheRest(t *testing.T) {
	names, _ := target.Unfold("m[001-600]")
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	o := &removingOverlord{remove: func(ctx context.Context, machines string) (string, error) {
		if machines == "m[001-250]" {
			return "m[001-249]", nil
		}
		interrupt()
		return machines, ctx.Err()
	}}

	done, err := Remover{Conn: o.connect()}.Remove(ctx, &Removal{Removed: names})
	got := []string{target.Fold(done.Removed), target.Fold(ListKept(done.LeftOut)), target.Fold(done.Remaining)}
	if want := []string{"m[001-249,251-500]", "m250", "m[501-600]"}; err == nil || !slices.Equal(got, want) {
		t.Errorf("removed, left out and remaining are %q, with the error %v; want %q", got, err, want)
	}
	if len(done.Steps) != 1 || done.Steps[0].Machines != "m001" {
		t.Errorf("the skipped cleanups are %v; want that of m001", done.Steps)
	}
}

func TestRemovalPlanRefusesALyingOverlord(t *testing.T) {
	o := &removingOverlord{remove: func(context.Context, string) (string, error) { return "db1,web1", nil }}
	_, err := Remover{Conn: o.connect()}.Plan(t.Context(), []string{"web1"})
	if want := "not in the target: db1"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("the error is %v; want %q", err, want)
	}
}
