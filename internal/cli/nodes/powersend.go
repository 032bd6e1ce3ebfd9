package nodes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/front/ui"
	"dominion/internal/text/truncate"
	"dominion/target"
)

const (
	powerStreamLevel = 3                // An overlord has PowerService from this level of the API on.
	powerBatch       = 256              // An older overlord gets so many nodes in one request.
	powerNoteEvery   = 10 * time.Second // Without a terminal, progress is a note after each such time.
)

// powerResults gathers the results of the nodes, and shows the progress.
type powerResults struct {
	*powerRun
	names  []string
	sent   int // The overlord may have begun with so many of names.
	byName map[string]powerDoc
	failed int
	noted  time.Time
}

// send acts on exactly the confirmed nodes. Each gets a result even after an error, unless nothing was begun.
func (p *powerRun) send(ctx context.Context, conn *client.Conn, names []string) ([]powerDoc, error) {
	status, err := conn.Fleet.Status(ctx, &apipb.StatusRequest{})
	if err != nil {
		return nil, err
	}
	r := &powerResults{powerRun: p, names: names, byName: make(map[string]powerDoc), noted: time.Now()}
	if status.GetLevel() >= powerStreamLevel {
		err = r.stream(ctx, conn)
	} else {
		err = r.sendBatches(ctx, conn)
	}
	if p.ErrTerm {
		fmt.Fprint(p.Stderr, "\r\x1b[K")
	}
	if r.sent == 0 {
		return nil, err
	}
	docs := make([]powerDoc, len(names))
	for i, name := range names {
		docs[i] = cmp.Or(r.byName[name], powerDoc{Name: name, Error: r.explainMissing(i)})
	}
	return docs, err
}

// explainMissing returns the error of the node with this index if no result has come for it.
func (r *powerResults) explainMissing(i int) string {
	switch {
	case i >= r.sent:
		return "skipped: the command stopped before it reached this node"
	case r.action == "status":
		return "no result"
	}
	return "no result, so the power may be on or off; the overlord finishes any action that it has started; to see " +
		"the result, run: dominion audit list --action node.power.result"
}

// mayHaveBegun reports whether the overlord may act on a request that ended with this error.
func mayHaveBegun(ctx context.Context, err error) bool {
	return ctx.Err() != nil || client.IsBroken(err)
}

func (r *powerResults) stream(ctx context.Context, conn *client.Conn) error {
	stream, err := conn.Power.StreamPower(ctx, &apipb.StreamPowerRequest{
		Nodes: r.names, Action: r.action, Confirmed: uint32(len(r.names)),
	})
	if err == nil {
		defer stream.Close() //nolint:errcheck // It was read to its end, or is given up.
		for stream.Receive() {
			r.sent = len(r.names)
			for _, n := range stream.Msg().GetNodes() {
				r.add(powerDoc{n.GetName(), n.GetPower(), n.GetError(), n.GetLeftOff()})
			}
			r.showProgress()
		}
		err = stream.Err()
	}
	if mayHaveBegun(ctx, err) {
		r.sent = len(r.names)
	}
	if err == nil && len(r.byName) < len(r.names) {
		return errors.New("some nodes are missing from the overlord's response")
	}
	return err
}

// sendBatches serves an overlord that answers only when all nodes of a request have finished.
func (r *powerResults) sendBatches(ctx context.Context, conn *client.Conn) error {
	for batch := range slices.Chunk(r.names, powerBatch) {
		r.showProgress()
		resp, err := conn.NodeControl.Power(ctx, &apipb.PowerRequest{
			Target: target.Fold(batch), Action: r.action, Confirmed: uint32(len(batch)),
		})
		if err == nil || mayHaveBegun(ctx, err) {
			r.sent += len(batch)
		}
		if err != nil {
			return err
		}
		for _, n := range resp.GetNodes() {
			r.add(powerDoc{Name: n.GetName(), Power: n.GetPower(), Error: n.GetError()})
		}
	}
	return nil
}

func (r *powerResults) add(d powerDoc) {
	if r.byName[d.Name] = d; d.Error != "" {
		r.failed++
	}
}

func (r *powerResults) showProgress() {
	if len(r.byName) == len(r.names) || !r.ErrTerm && time.Since(r.noted) < powerNoteEvery {
		return
	}
	waiting := slices.DeleteFunc(slices.Clone(r.names), func(name string) bool { return r.byName[name].Name != "" })
	line := fmt.Sprintf("%d of %d done, %d failed; waiting for %s",
		len(r.byName), len(r.names), r.failed, ui.EscapeLine(target.Fold(waiting)))
	if r.ErrTerm {
		fmt.Fprint(r.Stderr, "\r\x1b[K", truncate.Marked(line, 79))
		return
	}
	r.noted = time.Now()
	r.Note("%s", truncate.Marked(line, 200))
}
