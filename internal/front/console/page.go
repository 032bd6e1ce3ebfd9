package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"html/template"
	"net/http"
	"strings"
	"sync"
	"time"

	"dominion/call"
	"dominion/client"
	"dominion/internal/sys/await"
)

const (
	tick      = 400 * time.Millisecond // A page gets at most one update in this time.
	slowPages = 2 * time.Second        // Pages that ask the overlord are made again after this time.
	maxForm   = 4 << 20                // This many bytes hold the largest arguments, encoded.
	// maxStreams limits the streams that stay open. A browser has six connections for all tabs, so further tabs get
	// one update at a time, and ask again.
	maxStreams = 4
	nextHeader = "Dominion-Next"
)

// request is a browser's request, with the state of the fleet at its time.
type request struct {
	*http.Request
	query query
	fleet *fleet
	pulse *pulse
	live  bool // The request is for the updates of a page that is visible.
}

// A page returns what an address shows now. It changes nothing, and is called again for each update.
type page func(ctx context.Context, r *request) (view, error)

// view is a page before it is rendered.
type view struct {
	template       string
	title, section string
	data           any
	every          time.Duration // It is the time between two updates, and at least tick.
	still          bool          // The page gets no updates.
	isLive         bool          // The page shows what machines answer, so it changes although the overlord does not.
	rests          bool          // rests makes updates rarer while the fleet is quiet.
}

// frame is the data of layout.html.
type frame struct {
	Title, Section, Overlord string
	Still                    bool
	Events, Jobs, Joining    int
	Away                     error
	Refused                  bool  // The overlord answers, and refuses the operator.
	Stale                    error // It says why the list of machines is old.
	Since                    time.Time
	Question                 *Question
	Body                     template.HTML
}

func (c *Console) newRequest(ctx context.Context, r *http.Request) *request {
	c.noteVisit()
	f, p := c.lookAtFleet(ctx)
	if p.err == nil {
		c.isViewLimited.Store(p.isViewLimited)
	}
	live := r.Header.Get("Accept") == "text/event-stream"
	return &request{Request: r, query: query{r.URL.Path, r.URL.Query()}, fleet: f, pulse: p, live: live}
}

func (c *Console) newFrame(r *request, v view) frame {
	p := r.pulse
	var stale error
	if l := r.fleet.list.Load(); l != nil {
		stale = l.err
	}
	return frame{
		Title: v.title, Section: v.section, Overlord: p.status.GetName(), Still: v.still,
		Events: len(p.events), Jobs: len(p.jobs),
		Joining: int(p.status.GetPendingRequests() + p.status.GetNodes().GetHeld()),
		Away:    p.err, Refused: p.err != nil && !isOutage(p.err), Since: p.since, Question: c.question.Load(),
		Stale: stale,
	}
}

// buildView calls a page. If that fails, the view shows the error.
func (c *Console) buildView(ctx context.Context, show page, r *request) (v view, err error) {
	if err = r.pulse.err; err == nil {
		v, err = show(ctx, r)
	}
	if err != nil {
		v = view{template: "error", title: "Not available", section: v.section, data: describeError(err), every: slowPages}
	}
	return v, err
}

// describeError returns an error's text without its code.
func describeError(err error) string {
	if e, ok := err.(*call.Error); ok { //nolint:errorlint // The words of a wrapping error must stay.
		return cmp.Or(e.Detail, e.Error())
	}
	if job, ok := errors.AsType[*client.JobError](err); ok {
		return strings.Replace(err.Error(), job.Err.Error(), describeError(job.Err), 1)
	}
	return err.Error()
}

// isOutage reports whether an error says that the overlord does not answer.
func isOutage(err error) bool { return call.CodeOf(err) == call.Unavailable || client.IsBroken(err) }

func showNotFound(context.Context, *request) (view, error) {
	return view{}, call.Errorf(call.NotFound, "page not found")
}

// showFrame is the page whose updates a still page follows: it has only the notice and the counts.
func showFrame(context.Context, *request) (view, error) {
	return view{template: "nothing", still: true}, nil
}

func (c *Console) servePage(show page) http.HandlerFunc {
	return func(w http.ResponseWriter, raw *http.Request) {
		ctx := raw.Context()
		r := c.newRequest(ctx, raw)
		if r.live {
			c.streamPage(ctx, w, raw, show)
			return
		}
		v, err := c.buildView(ctx, show, r)
		f := c.newFrame(r, v)
		f.Body = c.render(v.template, v.data)
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		switch call.CodeOf(err) {
		case call.OK:
		case call.NotFound:
			w.WriteHeader(http.StatusNotFound)
		case call.Invalid:
			w.WriteHeader(http.StatusBadRequest)
		default:
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		fmt.Fprint(w, c.render("layout", f))
	}
}

// streamPage sends each region of a page as a server-sent event, whenever it has changed.
func (c *Console) streamPage(ctx context.Context, w http.ResponseWriter, raw *http.Request, show page) {
	w.Header().Set("Content-Type", "text/event-stream")
	fmt.Fprint(w, "retry: 1000\n\n")
	stays := c.streams.TryAcquire(1)
	if stays {
		defer c.streams.Release(1)
	}
	ctx, cancel := context.WithCancel(ctx)
	views := make(chan view) // A page may wait long for the overlord, and the notice must not wait with it.
	var wg sync.WaitGroup
	wg.Go(func() { c.rebuildView(ctx, raw, show, views) })
	defer wg.Wait()
	defer cancel()
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	var v view
	sent := make(map[string]template.HTML)
	for {
		regions := []string{"notice"}
		select {
		case v = <-views:
			regions = append(regions, "page")
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		f := c.newFrame(c.newRequest(ctx, raw), v)
		if len(regions) > 1 {
			f.Body = c.render(v.template, v.data)
		}
		for _, region := range append(regions, "counts") {
			if text := c.render(region, f); text != sent[region] {
				sent[region] = text
				fmt.Fprintf(w, "data: %s\n\n", strings.ReplaceAll(string(text), "\n", "\ndata: "))
			}
		}
		if http.NewResponseController(w).Flush() != nil || !stays && (f.Body != "" || v.still || f.Away != nil) {
			return
		}
	}
}

// rebuildView sends the views of a page. While the overlord is away it sends none, so the last one stays.
func (c *Console) rebuildView(ctx context.Context, raw *http.Request, show page, views chan<- view) {
	for {
		began := time.Now()
		r := c.newRequest(ctx, raw)
		var listed <-chan struct{} = r.fleet.listed
		if l := r.fleet.list.Load(); l != nil {
			listed = l.replaced
		}
		v, err := c.buildView(ctx, show, r)
		pause := max(tick, v.every, 5*time.Since(began)) // A costly page takes at most a sixth of the time.
		if isOutage(err) {
			pause = tick
		} else {
			select {
			case views <- v:
			case <-ctx.Done():
			}
		}
		if v.still || await.Sleep(ctx, pause) != nil {
			return
		}
		if err == nil && !v.isLive {
			r.pulse.awaitNext(ctx, listed)
		}
		for v.rests && r.fleet.isResting(began, r.pulse) {
			if await.Sleep(ctx, pulseEvery) != nil {
				return
			}
		}
	}
}
