package agent

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/wire/session"
)

// Host is the overlord in whose process an agent is embedded. It answers the parent's calls.
type Host interface {
	// Routes returns the session methods that the host answers. New calls it once.
	Routes() []session.Route
	// Delegate carries out an order that the parent passes on. It returns when every machine of the order
	// has a stored result. ctx ends with the session, or with cause ErrWithdrawn when the parent withdraws
	// the order. The parent still awaits the answer in that case.
	Delegate(ctx context.Context, d Delegation) *fleetpb.Result
	// Attach passes a stream on towards a machine below. It calls accept for the parent's end of it.
	Attach(ctx context.Context, in session.AttachArgs, accept func() (*session.Duplex, error)) error
	// ExpectOrders is told which orders have waited for this overlord, before they come. See backlog.NewNotice.
	ExpectOrders(jobs []call.JobID, isPartial bool)
	// CheckEntrance reports whether one of the host's machines has just made a new connection to it.
	CheckEntrance(ctx context.Context) bool
	// Opened is called when a session with the parent has begun. It must not block.
	Opened()
}

// ErrWithdrawn is the cause of a delegation's context when the order is withdrawn.
var ErrWithdrawn = errors.New("the order was withdrawn")

// Delegation is an order from the parent, as received.
type Delegation struct {
	Parent  string
	Session *session.Session
	ID      uint64                 // of the call: the host's streams belong to it
	Args    []byte                 // an encoded fleetpb.Delegate
	Order   <-chan *session.Stream // receives the stream "order" if the parent opens one
}

// CheckEntrance reports whether an overlord runs on this machine, and has just got a new connection from another.
func (a *Agent) CheckEntrance(ctx context.Context) bool {
	if a.IsEmbedded() {
		return a.host.CheckEntrance(ctx)
	}
	return slices.ContainsFunc(a.allLinks(), func(l *Link) bool {
		var out session.DialBackResult
		err := l.session.Ask(ctx, session.MethodDialBack, session.DialBackArgs{Entrance: true}, &out)
		return err == nil && out.Entered
	})
}

// hostTime is how long a host may take to answer if the parent sets no timeout.
const hostTime = time.Minute

// addHostRoutes adds the host's routes to those of the parts. A method that both declare goes to both, because a
// sub-overlord is a machine too.
func (a *Agent) addHostRoutes(routes []session.Route) []session.Route {
	for _, host := range a.host.Routes() {
		at := slices.IndexFunc(routes, func(r session.Route) bool { return r.Name == host.Name && r.Answer != nil })
		switch {
		case host.Answer == nil:
			routes = append(routes, host)
		case at < 0:
			routes = append(routes, joinRoutes(session.Route{}, host))
		default:
			routes[at] = joinRoutes(routes[at], host)
		}
	}
	return append(routes, a.routeOnReader(session.MethodDelegate, (*Link).delegate))
}

// joinRoutes calls the part, which may be zero, and then the host. The answer is the host's. An error of the part is
// returned too, but does not keep the call from the machines below.
func joinRoutes(part, host session.Route) session.Route {
	return session.Handle(host.Name, func(ctx context.Context, s *session.Session, args []byte) (any, error) {
		ctx, stop := WithDefaultTimeout(ctx, hostTime)
		defer stop()

		var partErr error
		if part.Answer != nil {
			_, partErr = part.Answer(ctx, s, args)
		}
		answer, err := host.Answer(ctx, s, args)
		return answer, cmp.Or(err, partErr)
	})
}

// Limits on the delegations in progress on one session. Each takes up to 1 MiB of memory until it is
// answered.
const (
	maxDelegations = 512
	maxDelegated   = 64 << 20 // bytes in total
)

// delegation is a link's state for one Delegation.
type delegation struct {
	size     int // bytes of the call
	withdraw context.CancelCauseFunc
	order    chan *session.Stream // capacity 1
}

// delegate hands an order to the host.
func (l *Link) delegate(id uint64, c *fleetpb.Call) {
	s := l.session
	ctx, withdraw := context.WithCancelCause(l.ctx)
	d := &delegation{size: proto.Size(c), withdraw: withdraw, order: make(chan *session.Stream, 1)}
	l.mu.Lock()
	full := len(l.delegations) >= maxDelegations || l.delegated+d.size > maxDelegated
	if !full {
		l.delegated += d.size
		if l.delegations == nil {
			l.delegations = make(map[uint64]*delegation)
		}
		l.delegations[id] = d
	}
	l.mu.Unlock()
	if full {
		withdraw(nil)
		_ = s.Reply(id, Failure(call.Errorf(call.Busy, "too many orders from this overlord are in progress here "+
			"(the limit is %d orders or %d bytes)", maxDelegations, maxDelegated))) // fails only if the session is over
		return
	}
	l.wg.Go(func() {
		defer withdraw(nil)
		over := make(chan struct{})
		defer close(over)
		go func() { // ends with the delegation
			select {
			case <-s.Done():
				withdraw(s.Err())
			case <-over:
			}
		}()
		r := l.agent.host.Delegate(ctx, Delegation{Parent: l.peer, Session: s, ID: id, Args: c.Args, Order: d.order})
		l.mu.Lock()
		delete(l.delegations, id)
		l.delegated -= d.size
		l.mu.Unlock()
		select {
		case st := <-d.order: // the host did not take it
			st.CloseWithReason("not wanted")
		default:
		}
		_ = s.Reply(id, r) // if the session is over, the parent asks again
	})
}

// openedOrder accepts the stream "order" of a delegation. It runs on the session's reader.
func (l *Link) openedOrder(st *session.Stream) {
	l.mu.Lock()
	defer l.mu.Unlock()
	d := l.delegations[st.CallID()]
	if d == nil || st.Name() != "order" {
		return
	}
	select {
	case d.order <- st:
		st.Accept()
	default:
	}
}
