package console

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/machine/inventory"
	"dominion/internal/sys/await"
)

const healthEvery = 5 * time.Second // Each question about a machine's health is repeated after this time.

// healthReader keeps asking about one machine. Each question has a goroutine, so a slow answer delays no other.
type healthReader struct {
	conn     *client.Conn
	name     string
	isBelow  bool
	hasNodes bool          // hasNodes reports whether the overlord shows the operator any node.
	asked    chan struct{} // asked is closed when each question has its first reply.

	rights          polled[*apipb.ShowReadRightsResponse]
	services        polled[*apipb.ProbeServicesResponse]
	updates, reboot polled[document.Inventory]
	jobs            polled[[]client.JobInfo]
	schedules       polled[[]client.Schedule]
	nodes           polled[[]*apipb.Node]
}

// errPending stands for a reply that has not arrived yet.
var errPending = call.Errorf(call.NoAnswer, "no answer yet")

// polled holds the newest reply to a question. The zero value has errPending.
type polled[T any] struct{ newest atomic.Pointer[reply[T]] }

type reply[T any] struct {
	value T
	err   error
}

func (p *polled[T]) load() (value T, _ error) {
	if r := p.newest.Load(); r != nil {
		return r.value, r.err
	}
	return value, errPending
}

func (p *polled[T]) store(value T, err error) { p.newest.Store(&reply[T]{value: value, err: err}) }

// bind returns a function that asks the question once, and keeps the reply.
func (p *polled[T]) bind(ask func(context.Context) (T, error)) func(context.Context) {
	return func(ctx context.Context) { p.store(ask(ctx)) }
}

func (h *healthReader) work(ctx context.Context) error {
	questions := []func(context.Context){
		h.rights.bind(h.askRights), h.services.bind(h.askServices), h.jobs.bind(h.askJobs),
		h.updates.bind(h.askSection(inventory.Security)), h.reboot.bind(h.askSection(inventory.Reboot)),
		h.schedules.bind(h.conn.Schedules), h.nodes.bind(h.askNodes),
	}
	keepAsking(ctx, questions, healthEvery, h.asked)
	return ctx.Err()
}

// keepAsking repeats each question until ctx ends. It closes asked when each has its first reply.
func keepAsking(ctx context.Context, questions []func(context.Context), every time.Duration, asked chan<- struct{}) {
	var first, all sync.WaitGroup
	first.Add(len(questions))
	for _, ask := range questions {
		replied := sync.OnceFunc(first.Done)
		all.Go(func() {
			for {
				began := time.Now()
				ask(ctx)
				replied()
				if await.Sleep(ctx, max(every, 5*time.Since(began))) != nil {
					return
				}
			}
		})
	}

	first.Wait()
	close(asked)
	all.Wait()
}

func (h *healthReader) askRights(ctx context.Context) (*apipb.ShowReadRightsResponse, error) {
	resp, err := h.conn.Health.ShowReadRights(ctx, &apipb.ShowReadRightsRequest{Machine: h.name})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

func (h *healthReader) askServices(ctx context.Context) (*apipb.ProbeServicesResponse, error) {
	ask := &apipb.ProbeServicesRequest{Machine: h.name, Delegate: h.isBelow}
	resp, err := h.conn.Health.ProbeServices(ctx, ask)
	if err != nil {
		return nil, err
	}
	return resp, nil
}

func (h *healthReader) askJobs(ctx context.Context) ([]client.JobInfo, error) {
	return h.conn.Jobs(ctx, client.JobFilter{Open: true, Search: &apipb.Search{Machine: h.name}, Limit: maxQueued})
}

func (h *healthReader) askSection(section string) func(context.Context) (document.Inventory, error) {
	machines := &apipb.ResolveRequest{Target: h.name, Delegate: h.isBelow}
	ask := &apipb.InventoryRequest{Machines: machines, Sections: []string{section}}
	return func(ctx context.Context) (document.Inventory, error) {
		resp, err := h.conn.Inventory.Inventory(ctx, ask)
		if err != nil {
			return document.Inventory{}, err
		}

		doc := document.InventoryOf(section, resp)
		if doc.Unknown[h.name] == "" {
			doc.AskLists(ctx, h.conn.Inventory, ask)
		}
		return doc, nil
	}
}

func (h *healthReader) askNodes(ctx context.Context) ([]*apipb.Node, error) {
	if !h.hasNodes || h.isBelow {
		return nil, nil
	}

	resp, err := h.conn.Nodes.Nodes(ctx, &apipb.NodesRequest{Target: h.name})
	if err != nil {
		return nil, err
	}
	return resp.GetNodes(), nil
}
