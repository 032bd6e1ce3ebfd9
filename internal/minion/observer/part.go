package observer

import (
	"context"
	"errors"
	"strings"
	"time"

	"dominion/internal/machine/inventory"
	"dominion/internal/minion/agent"
	"dominion/internal/sys/statefile"
	"dominion/internal/wire/session"
	"dominion/internal/work/journal"
	"dominion/module"
)

var fileBook = statefile.Declare[book]("inventory", statefile.StartAfresh, statefile.OfIdentity|statefile.OfRoot)

// PartOptions configure the part.
type PartOptions struct {
	IsOff   bool
	Skip    []string         // Skip is as in Options.
	Journal *journal.Journal // Journal knows the jobs that were interrupted.
	// ListSources is called only if the inventory is on.
	ListSources func() Sources
}

// Sources are the fields of Options that say how a machine is read.
type Sources struct {
	List   []inventory.Source
	Scheme func() inventory.Scheme
	Stats  statCache
}

// Part declares the part.
func Part(opt PartOptions) agent.Part {
	part := agent.Part{Files: []statefile.Entry{fileBook.Entry}, Methods: listMethods, Open: opt.open}
	if !opt.IsOff {
		part.Features = []string{session.FeatureInventory}
	}
	return part
}

// open runs before the agent concludes the interrupted jobs.
func (p PartOptions) open(a *agent.Agent) (agent.Hooks, error) {
	if p.IsOff {
		_ = a.Dir().Remove(fileBook.Name) // Otherwise the orders of this time would later count as outside changes.
		return agent.Hooks{}, nil
	}

	opt := Options{Skip: p.Skip, Log: a.Log(), Save: func(b []byte) error { return fileBook.Write(a.Dir(), b) }}
	sources := p.ListSources()
	opt.Sources, opt.Scheme, opt.Stats = sources.List, sources.Scheme, sources.Stats
	opt.Saved = fileBook.Restore(a.Dir(), a.Log()) // Without it, a new feed begins.
	for _, lost := range p.Journal.Lost() {
		operator, _, _ := strings.Cut(lost.Label, "\n")
		job := inventory.Job{ID: lost.Job.String(), Operator: operator, Method: lost.Method}
		opt.Interrupted = append(opt.Interrupted, job)
	}
	return NewHooks(New(opt)), nil
}

// NewHooks returns the hooks by which an agent drives o.
func NewHooks(o *Observer) agent.Hooks {
	return agent.Hooks{
		Value:   o,
		Run:     func(_, work context.Context) { o.Run(work) },
		Session: func(ctx context.Context, l *agent.Link) { forwardOnLink(ctx, o, l) },
		BeginChange: func(ctx context.Context, w *agent.Work) func() {
			job := inventory.Job{ID: w.Order().Job.String(), Operator: w.Operator(), Method: w.Order().Method}
			return o.Begin(ctx, w.Overlord(), job)
		},
		EndRead: func(ctx context.Context, w *agent.Work) { o.NoteRead(ctx, w.Order().Method) },
	}
}

func forwardOnLink(ctx context.Context, o *Observer, l *agent.Link) {
	o.Forward(ctx, l.Peer(), func(ctx context.Context, report *inventory.Report) (receipt inventory.Receipt, err error) {
		err = l.Ask(ctx, session.MethodInventory, func() any {
			report.NowMs = time.Now().UnixMilli() // The overlord compares the clocks.
			return report
		}, &receipt)
		return receipt, err
	})
}

func listMethods(a *agent.Agent) []module.Method {
	look := func(ctx context.Context, env *module.Env, _ struct{}) (inventoryOut, error) {
		return lookNow(ctx, a, env)
	}
	return []module.Method{module.Func("inventory",
		"Scans the machine's inventory now, and reports it to the overlord.",
		module.Read, look, module.MethodOptions{Timeout: 10 * time.Minute})}
}

// inventoryOut is the output of agent.inventory.
type inventoryOut struct {
	Stored   bool              `json:"stored" doc:"whether the overlord has the result"`
	Problems map[string]string `json:"problems,omitempty" doc:"why sections could not be read"`
}

func lookNow(ctx context.Context, a *agent.Agent, env *module.Env) (out inventoryOut, _ error) {
	if a == nil {
		return out, agent.ErrNoDaemon
	}
	overlord, err := a.FindSender(env.Job)
	if err != nil {
		return out, err
	}
	o := agent.Find[Observer](a)
	if o == nil {
		return out, errors.New("the inventory is disabled on this machine (inventory: off)")
	}
	out.Problems = o.LookNow(ctx)
	ctx, stop := context.WithTimeout(ctx, time.Minute)
	defer stop()
	err = o.AwaitStored(ctx, overlord)
	out.Stored = err == nil
	return out, err
}
