package funcface

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"dominion/audit"
	"dominion/call"
	"dominion/internal/minion/agent"
	"dominion/internal/wire/session"
)

// forwardPage is the number of leaves that are read at a time. The overlord's position is advanced after so many, even
// if none is for it.
const forwardPage = 10_000

// A forwardLog is the machine's own log, as the source of Func records to forward. *audit.FileLog
// implements it.
type forwardLog interface {
	Checkpoint() audit.Checkpoint
	Read(index int64, n int) (audit.Page, error)
}

// forwarder sends the records on one session.
type forwarder struct {
	link     *agent.Link
	log      forwardLog
	next     int64 // next is the overlord's position, once hasAsked is set.
	hasAsked bool
}

func newRecordsReport(log forwardLog) *agent.Report {
	return agent.NewQueueReport(session.MethodRecords, "records of the Func interface", func(l *agent.Link) agent.Step {
		return (&forwarder{link: l, log: log}).forwardRecords
	})
}

// forwardRecords is the step that sends the records of Func calls to the overlord. It first asks for
// the overlord's position, so that no record is lost or duplicated if either side restarts or loses its
// store. Forwarding does not remove records from the machine's own log. That log is the only queue: a second
// one would have to agree with it after every crash.
func (f *forwarder) forwardRecords(ctx context.Context) (again time.Duration, err error) {
	if !f.hasAsked {
		f.next, err = f.sendRecords(ctx, session.RecordsArgs{})
		f.hasAsked = err == nil
		return 0, err
	}
	var more bool
	if f.next, more, err = f.forwardOnce(ctx, f.next); !more {
		return agent.WaitForNews, err
	}
	return agent.ForwardEvery, err
}

// forwardOnce sends as many records as fit into one call, starting at an index. It returns the next index
// and whether more remain.
func (f *forwarder) forwardOnce(ctx context.Context, from int64) (next int64, more bool, err error) {
	args, end, err := collect(f.log, from)
	if err != nil {
		return from, false, err
	}
	more = args.Next < end
	if len(args.Leaves) == 0 && args.Lost == 0 && args.Next-from < forwardPage {
		if more { // no Func records in this page
			return args.Next, true, nil
		}
		return from, false, nil
	}
	next, err = f.sendRecords(ctx, args)
	if err != nil {
		return from, more, err
	}
	if next < args.Next {
		return from, false, call.Errorf(call.Internal, "the overlord acknowledged records only up to %d, but "+
			"records up to %d were sent", next, args.Next)
	}
	return next, more, nil
}

// collect reads the records of Func calls, starting at an index. end is the size of the log.
func collect(log forwardLog, from int64) (args session.RecordsArgs, end int64, err error) {
	end = log.Checkpoint().Size
	args.Next = from
	if from >= end {
		return args, end, nil
	}
	page, err := log.Read(from, forwardPage)
	if err != nil {
		return args, end, fmt.Errorf("read this machine's own log: %w", err)
	}
	args.Lost, args.Next = page.From-from, page.From
	size := 0
	for _, leaf := range page.Leaves {
		r, err := audit.DecodeMinion(leaf)
		if err != nil {
			return args, end, fmt.Errorf("read this machine's own log: %w", err)
		}
		if r.Caller != "" && len(leaf) <= session.MaxRecordLeaf {
			if size += len(leaf); len(args.Leaves) == session.MaxRecords || size > session.MaxRecordsSize {
				return args, end, nil
			}
			args.Leaves = append(args.Leaves, session.RecordLeaf{Index: args.Next, Leaf: leaf})
		}
		args.Next++
	}
	if len(page.Leaves) == 0 {
		return args, end, errors.New("read this machine's own log: no records were returned")
	}
	return args, end, nil
}

// sendRecords makes one call and returns the overlord's position in the log.
func (f *forwarder) sendRecords(ctx context.Context, args session.RecordsArgs) (int64, error) {
	args.Log = f.log.Checkpoint().LogID
	var out []byte
	err := f.link.Ask(ctx, session.MethodRecords, args, &out)
	if err != nil {
		return 0, err
	}
	var r session.RecordsResult
	if err := json.Unmarshal(out, &r); err != nil || r.Next < 0 {
		return 0, call.Errorf(call.Invalid, "the overlord's response cannot be read: %v", err)
	}
	return r.Next, nil
}
