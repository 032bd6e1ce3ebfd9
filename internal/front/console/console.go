package console

import (
	"context"
	"errors"
	"fmt"
	"html/template"
	"io"
	"log"
	"net"
	"net/http"
	"path"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"dominion/client"
	"dominion/internal/front/admin"
	"dominion/internal/sys/await"
	"dominion/internal/text/phrase"
)

// Options configure a console.
type Options struct {
	Conn *client.Conn // It is required, all tabs share it, and the caller closes it.
	Port int          // With 0 the console takes a free port.
	// Program begins each command line that a page shows, such as "dominion --context lab". It is required.
	Program string
	// ReadOnly refuses every action, and every order but that for the graphs.
	ReadOnly bool
	// Confirm asks the operator outside the page, and returns nil for yes. Calls do not overlap. If Confirm is nil,
	// the page itself asks before an action that cannot be undone.
	Confirm func(context.Context, Question) error
	// Checkpoints is the folder that remembers the audit log's checkpoint. It is client.ContextsDir if it is empty.
	Checkpoints string
	// Idle is how long the console runs without a visible page. With 0 it has no limit.
	Idle time.Duration
}

// ErrIdle ends a console whose pages nobody has seen for Options.Idle.
var ErrIdle = errors.New("no page was open")

// Console is the web server of one operator.
type Console struct {
	opt       Options
	conn      *client.Conn
	actor     admin.Actor
	listeners []net.Listener
	door      *door
	streams   *semaphore.Weighted
	templates *template.Template
	// spawn starts work that outlasts its request. Run sets it, and waits for that work.
	spawn func(work func(context.Context))

	lastSeen atomic.Int64 // It is the time of the last request or update, in Unix milliseconds.
	question atomic.Pointer[Question]

	isViewLimited atomic.Bool // isViewLimited is that of the newest pulse, for the templates.
	verification  atomic.Pointer[verification]
	sent          keptForms // sent has the forms of jobs, for a rerun. The overlord keeps no arguments.
	drafts        keptForms

	fleets   shared[*fleet]
	jobs     shared[*jobResults]
	samplers shared[*sampler]
	healths  shared[*healthReader]

	healthSums shared[*healthAdder]
}

// Listen opens the console's port on loopback. The caller must call Run, which closes it.
func Listen(opt Options) (*Console, error) {
	c := &Console{opt: opt, conn: opt.Conn, door: newDoor(), streams: semaphore.NewWeighted(maxStreams)}
	c.actor = admin.Actor{Conn: opt.Conn, Fold: phrase.ReadableNames}
	c.fleets.linger, c.jobs.linger, c.samplers.linger = 5*time.Minute, 15*time.Second, 10*time.Second
	c.healths.linger = 10 * time.Second
	c.healthSums.linger = time.Minute
	var err error
	if c.templates, err = c.parseTemplates(); err != nil {
		return nil, err
	}
	if c.listeners, err = listenOnLoopback(opt.Port); err != nil {
		return nil, err
	}
	return c, nil
}

// listenOnLoopback takes one port on both loopback addresses. A browser may try either for a name in .localhost, and
// another user who held one of them would get the operator's link.
func listenOnLoopback(port int) ([]net.Listener, error) {
	for tries := 1; ; tries++ {
		v4, err := net.Listen("tcp4", "127.0.0.1:"+strconv.Itoa(port))
		if err != nil {
			return nil, err
		}
		v6, err := net.Listen("tcp6", "[::1]:"+strconv.Itoa(v4.Addr().(*net.TCPAddr).Port))
		switch {
		case err == nil:
			return []net.Listener{v4, v6}, nil
		case errors.Is(err, syscall.EADDRNOTAVAIL), errors.Is(err, syscall.EAFNOSUPPORT): // There is no IPv6.
			return []net.Listener{v4}, nil
		}
		if v4.Close(); port != 0 || tries == 10 {
			return nil, err
		}
	}
}

// Port returns the port that the console listens on.
func (c *Console) Port() int { return c.listeners[0].Addr().(*net.TCPAddr).Port }

// NewLink returns a secret address that lets one browser in, once.
func (c *Console) NewLink() string {
	return fmt.Sprintf("http://%s:%d%s?key=%s", c.door.host, c.Port(), enterPath, c.door.newKey())
}

// Run serves the pages until ctx ends, and then returns nil. It returns ErrIdle if nobody looks at them.
func (c *Console) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	var background sync.WaitGroup
	defer background.Wait()
	c.spawn = func(work func(context.Context)) { background.Go(func() { work(ctx) }) }
	c.noteVisit()
	server := &http.Server{
		Handler: c.door.guard(c.newRoutes()), BaseContext: func(net.Listener) context.Context { return ctx },
		ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute, ErrorLog: log.New(io.Discard, "", 0),
	}
	for _, ln := range c.listeners {
		g.Go(func() error {
			if err := server.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
				return err
			}
			return nil
		})
	}
	g.Go(func() error { return c.awaitIdle(ctx) })
	<-ctx.Done()
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	if server.Shutdown(last) != nil { // Browsers open connections that they may never use.
		server.Close()
	}
	return g.Wait()
}

func (c *Console) noteVisit() { c.lastSeen.Store(time.Now().UnixMilli()) }

func (c *Console) awaitIdle(ctx context.Context) error {
	for await.Sleep(ctx, time.Second) == nil {
		if c.opt.Idle > 0 && time.Since(time.UnixMilli(c.lastSeen.Load())) > c.opt.Idle {
			return ErrIdle
		}
	}
	return nil
}

func (c *Console) newRoutes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /static/{name}", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "private, max-age=86400") // Each console has a name of its own.
		http.ServeFileFS(w, r, files, "static/"+path.Base(r.PathValue("name")))
	})
	for pattern, show := range map[string]page{
		"/{$}": c.showOverview, "/machines": c.showMachines, "/machines/{name}": c.showMachine,
		"/metrics": c.showMetrics, "/order": c.showOrder, "/jobs": c.showJobs, "/jobs/{id}": c.showJob,
		"/jobs/{id}/output": c.showOutput, "/events": c.showEvents, "/map": c.showMap, "/audit": c.showAudit,
		"/audit/{index}": c.showRecord, "/joining": c.showJoining, "/frame": showFrame, "/": showNotFound,
		"/inventory": c.showInventory, "/changes": c.showInventory,
		"/schedules": c.showSchedules, "/schedules/{name}": c.showSchedule,
		"/requests": c.showRequests, "/requests/{digest}": c.showRequest,
	} {
		mux.Handle("GET "+pattern, c.servePage(show))
	}
	for pattern, do := range c.listActions() {
		mux.Handle("POST "+pattern, c.serveAction(do))
	}
	return mux
}

func (c *Console) listActions() map[string]action {
	return map[string]action{
		"/order": c.giveOrder, "/jobs/{id}/pause": c.pauseJob, "/jobs/{id}/resume": c.resumeJob,
		"/jobs/{id}/cancel": c.cancelJob, "/groups": c.addToGroup, "/map/build": c.buildMap,
		"/joining/sign": c.signRequest, "/joining/reject": c.rejectRequest, "/joining/approve": c.approveNode,
		"/joining/line": c.makeInstallLine, "/audit/verify": c.startVerification,
		"/labels": c.setLabel, "/maintenance": c.beginMaintenance, "/maintenance/end": c.endMaintenance,
		"/schedules/{name}/pause": c.pauseSchedule, "/schedules/{name}/resume": c.resumeSchedule,
		"/schedules/{name}/stop": c.deleteSchedule,

		"/requests/{digest}/approve": c.approveRequest, "/requests/{digest}/reject": c.refuseRequest,
	}
}
