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

// powerNoteEvery is the time between two notes of progress without a terminal.
const powerNoteEvery = 10 * time.Second

// powerResults gathers the results of the nodes, and shows the progress.
type powerResults struct {
	*powerRun
	names        []string
	mayHaveBegun bool // mayHaveBegun reports whether the overlord may act on the request.
	byName       map[string]powerDoc
	failed       int
	noted        time.Time
}

// send acts on exactly the confirmed nodes. Each gets a result even after an error, unless nothing was begun.
func (p *powerRun) send(ctx context.Context, conn *client.Conn, names []string) ([]powerDoc, error) {
	r := &powerResults{powerRun: p, names: names, byName: make(map[string]powerDoc), noted: time.Now()}
	err := r.stream(ctx, conn)
	if p.ErrTerm {
		fmt.Fprint(p.Stderr, "\r\x1b[K")
	}
	if !r.mayHaveBegun {
		return nil, err
	}
	docs := make([]powerDoc, len(names))
	for i, name := range names {
		docs[i] = cmp.Or(r.byName[name], powerDoc{Name: name, Error: r.explainMissing()})
	}
	return docs, err
}

// explainMissing returns the error of a node for which no result has come.
func (r *powerResults) explainMissing() string {
	if r.action == "status" {
		return "no result"
	}
	return "no result, so the power may be on or off; the overlord finishes any action that it has started; to see " +
		"the result, run: dominion audit list --action node.power.result"
}

func (r *powerResults) stream(ctx context.Context, conn *client.Conn) error {
	stream, err := conn.Power.StreamPower(ctx, &apipb.StreamPowerRequest{
		Nodes: r.names, Action: r.action, Confirmed: uint32(len(r.names)),
	})
	if err == nil {
		defer stream.Close() //nolint:errcheck // It was read to its end, or is given up.
		for stream.Receive() {
			r.mayHaveBegun = true
			for _, n := range stream.Msg().GetNodes() {
				r.add(powerDoc{n.GetName(), n.GetPower(), n.GetError(), n.GetLeftOff()})
			}
			r.showProgress()
		}
		err = stream.Err()
	}
	if ctx.Err() != nil || client.IsBroken(err) {
		r.mayHaveBegun = true
	}
	if err == nil && len(r.byName) < len(r.names) {
		return errors.New("some nodes are missing from the overlord's response")
	}
	return err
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
