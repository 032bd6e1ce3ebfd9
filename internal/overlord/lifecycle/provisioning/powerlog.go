package provisioning

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"dominion/api/auditpb"
	"dominion/internal/machine/event"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/provision"
	"dominion/internal/provision/bmc"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/policy"
)

// metaPower has a mark for each node that a cycle may have switched off, so that the overlord's own end in the middle
// of a cycle is noticed too.
var metaPower = meta.NewFamily[powerMark]("power/", markAndNode, meta.Warn)

type powerMark struct{ mark, node string }

const (
	markCycling = "cycling "
	markLeftOff = "left off "
)

func markAndNode() meta.Encoding[powerMark] {
	return meta.Encoding[powerMark]{
		Encode: func(m powerMark) (string, error) { return m.mark + m.node, nil },
		Decode: func(text string) (powerMark, error) {
			for _, mark := range []string{markCycling, markLeftOff} {
				if node, ok := strings.CutPrefix(text, mark); ok {
					return powerMark{mark, node}, nil
				}
			}
			return powerMark{}, errors.New("unknown mark")
		},
	}
}

const (
	leftOffEvent   = "left-off" // It is open while a node has markLeftOff.
	maxPowerDetail = 3000       // bytes of an audit record
	recordTime     = 30 * time.Second
)

// powerLog keeps the audit records, the marks and the events of one power action.
type powerLog struct {
	ns     *Service
	actor  string
	action bmc.Action
	by     caller.Caller
}

// CheckRight implements provision.PowerLog. The policy may change while nodes wait for their turn.
func (l powerLog) CheckRight() error {
	if l.ns.access.Allows(l.by, policy.NodePower.Name) {
		return nil
	}
	return fmt.Errorf("the policy no longer allows %s", policy.NodePower.Name)
}

// update runs fn in a transaction, and announces the events that it added.
func (l powerLog) update(ctx context.Context, fn func(provTx) error) error {
	var lastEvent int64
	err := l.ns.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		lastEvent = 0
		if err := storage.CheckCaller(ctx, tx); err != nil {
			return err
		}
		return fn(provTx{provView: l.ns.newView(ctx, tx), tx: tx, ns: l.ns, lastEvent: &lastEvent})
	})
	if err == nil && lastEvent > 0 {
		l.ns.events.Stored(lastEvent)
	}
	return err
}

// audit writes a record, unless the action only reads.
func (l powerLog) audit(t provTx, what, node, detail string) error {
	if l.action == bmc.Status {
		return nil
	}
	return t.Audit(&auditpb.Record{
		TimeMs: time.Now().UnixMilli(), Actor: l.actor, Action: what, Subject: node,
		Detail: truncate.Marked(string(l.action)+": "+detail, maxPowerDetail),
	})
}

// recordOrder writes the audit records that must exist before any BMC is asked for a change.
func (l powerLog) recordOrder(ctx context.Context, nodes []provision.Node) error {
	if l.action == bmc.Status {
		return nil
	}
	return l.update(ctx, func(t provTx) error {
		for _, n := range nodes {
			if err := l.audit(t, "node.power", n.Name, n.BMC.URL); err != nil {
				return err
			}
		}
		return nil
	})
}

// BeginCycle implements provision.PowerLog.
func (l powerLog) BeginCycle(ctx context.Context, node string) error {
	return l.update(ctx, func(t provTx) error {
		if mark, err := readPowerMark(ctx, t.tx, node); err != nil || mark != "" {
			return err
		}
		return metaPower.At(node).Set(ctx, t.tx, powerMark{markCycling, node})
	})
}

// Record implements provision.PowerLog. It also works while the overlord stops, and after the operator's revocation.
func (l powerLog) Record(results ...provision.PowerResult) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(l.ns.Life), recordTime)
	defer cancel()
	l.record(ctx, results)
}

func (l powerLog) record(ctx context.Context, results []provision.PowerResult) {
	needed := l.action != bmc.Status
	for _, r := range results {
		if r.LeftOff {
			l.ns.Log.Error("a power cycle may have left a machine off", "node", r.Node, "error", r.Err)
		}
		if r.LeftOff || r.Begun { // A mark that stayed would raise a false event at the next start.
			ctx = store.Important(ctx)
		}
		if !needed && r.State == bmc.On {
			mark, _ := readPowerMark(ctx, l.ns.Storage.DB, r.Node) // After an error the event stays open.
			needed = mark == markLeftOff
		}
	}
	if !needed {
		return
	}
	err := l.update(ctx, func(t provTx) error {
		for _, r := range results {
			if err := l.storeResult(t, r); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil { // The operator still gets the results.
		l.ns.Log.Error("cannot write the results of a power action to the audit log", "action", l.action, "error", err)
	}
}

func (l powerLog) storeResult(t provTx, r provision.PowerResult) error {
	detail := "the power is " + string(r.State)
	if r.Err != nil {
		detail = r.Err.Error()
	}
	if err := l.audit(t, "node.power.result", r.Node, detail); err != nil {
		return err
	}
	mark, err := readPowerMark(t.ctx, t.tx, r.Node)
	switch {
	case err != nil:
		return err
	case r.LeftOff:
		if _, exists, err := t.Node(r.Node); err != nil || !exists {
			return errors.Join(err, t.clearPowerMark(r.Node, ""))
		}
		if err := metaPower.At(r.Node).Set(t.ctx, t.tx, powerMark{markLeftOff, r.Node}); err != nil {
			return err
		}
		return t.addPowerEvent(r.Node, event.Critical, detail)
	case mark == markLeftOff && r.Err == nil, mark == markCycling && r.Begun:
		return t.clearPowerMark(r.Node, detail)
	}
	return nil
}

// readPowerMark returns a node's mark, or "".
func readPowerMark(ctx context.Context, r meta.Reader, node string) (string, error) {
	m, _, err := metaPower.At(node).Get(ctx, r)
	return m.mark, err
}

// clearPowerMark removes a node's mark, and closes its event with a text.
func (t provTx) clearPowerMark(node, text string) error {
	mark, err := readPowerMark(t.ctx, t.tx, node)
	if err == nil && mark == markLeftOff {
		err = t.addPowerEvent(node, event.OK, text)
	}
	if err != nil || mark == "" {
		return err
	}
	return metaPower.At(node).Delete(t.ctx, t.tx)
}

func (t provTx) addPowerEvent(node string, level event.Level, text string) error {
	now := time.Now()
	id, err := t.tx.AddNewEvent(t.ctx, store.Event{
		Source: eventstore.OwnSource, Machine: node, Name: leftOffEvent, Level: int(level),
		Text: truncate.Line(text, event.MaxText), Time: now, Since: now, Received: now,
	})
	*t.lastEvent = max(*t.lastEvent, id)
	return err
}

// ReportBrokenCycles gives a result and an event to each cycle that an earlier process did not finish. It does not
// switch the machines on, since somebody may be working on them by now.
func (ns *Service) ReportBrokenCycles(ctx context.Context) error {
	marks, err := metaPower.All(ctx, ns.Storage.DB)
	var broken []provision.PowerResult
	for _, m := range marks {
		if m.mark == markCycling {
			broken = append(broken, provision.PowerResult{Node: m.node, LeftOff: true, Err: fmt.Errorf(
				"the power may be off: the overlord stopped during the cycle; run: dominion node power on %s", m.node)})
		}
	}
	if len(broken) > 0 {
		powerLog{ns: ns, actor: ns.Actor(), action: bmc.Cycle}.record(ctx, broken)
	}
	return err
}
