package console

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"slices"
	"strconv"
	"sync"
	"time"

	"dominion/call"
	"dominion/client"
	"dominion/internal/front/gauge"
	"dominion/internal/front/machinelist"
	"dominion/internal/front/order"
	"dominion/internal/front/ui"
	"dominion/internal/sys/await"
	"dominion/internal/work/callargs"
	"dominion/module"
	"dominion/target"
)

const (
	sampleEvery = 2 * time.Second
	sampleLife  = 10 * time.Minute // Machines stop by themselves after this time, if the console is killed.
	sampleStale = 3 * sampleEvery
	sampleRetry = 30 * time.Second
	maxSampled  = 200 // A larger group is sampled at random.
	maxPoints   = 150
	maxBusiest  = 10
)

// graphs lists the title of each graph, and its metric as dominion watch takes it.
var graphs = [...][2]string{
	{"CPU", "cpu"},
	{"Memory", "memory"},
	{"Load", "load"},
	{"Fullest disk", "disk"},
	{"Received", "network.received_bytes"},
	{"Sent", "network.sent_bytes"},
}

// reading has a number for each graph, and NaN where there is none.
type reading [len(graphs)]float64

// sampler keeps an order of metric.watch running for a target, and remembers its last minutes.
type sampler struct {
	sender  order.Sender
	request order.Request
	gauges  [len(graphs)]gauge.Gauge

	mu           sync.Mutex
	latest       map[string]timedReading // The key is a machine.
	means, peaks []reading
	problem      string

	// The fields below belong to the newest order.
	ordered  time.Time
	asked    []string
	leftOut  notes             // leftOut names the machines of the target that did not get the order.
	failures map[string]string // failures says, by machine, why its samples have ended.
	offline  map[string]bool   // offline has the machines that a page has seen offline.
	stop     func()
}

type timedReading struct {
	reading
	at time.Time
}

func (c *Console) showMetrics(ctx context.Context, r *request) (view, error) {
	expr := cmp.Or(readPicked(r.query.Values), "*")
	subject := expr
	if expr == "*" {
		subject = "all machines"
	}
	v := view{
		template: "metrics", title: "Metrics for " + ui.Shorten(subject, 60), section: "machines", every: pulseEvery,
		isLive: true,
	}
	l, err := r.listMachines(ctx)
	if err != nil {
		return v, err
	}
	v.data = map[string]any{"Target": expr, "Subject": subject, "Metrics": c.sampleMetrics(r, l, expr)}
	return v, nil
}

// sampleMetrics returns the graphs of a target. Only a page that is visible starts the order.
func (c *Console) sampleMetrics(r *request, l *machineList, expr string) *metrics {
	s := &sampler{sender: order.Sender{Conn: c.conn}, latest: make(map[string]timedReading)}
	s.request = order.Request{Target: expr, Method: watchMethod, Arguments: s.encodeArguments}
	s.request.Options = client.Options{Timeout: -1, Stream: true, Direct: true}
	words := []string{"watch", expr}
	for i, g := range graphs {
		s.gauges[i], _ = gauge.Parse(g[1]) // The names are right, or no graph would have a line.
		words = append(words, g[1])
	}
	if r.needsMap(l, expr) {
		s.request.Options.SetDelegate(true)
		words = append(words, "--delegate")
	}
	names, err := l.match(expr, l.names)
	sampled := len(names) > maxSampled || errors.Is(err, target.ErrGroup) && len(l.names) > maxSampled
	if sampled {
		s.request.Options.Sample = client.Sample{Count: maxSampled, Seed: 1}
		words = append(words, "--sample", strconv.Itoa(maxSampled), "--seed", "1")
	}
	if err = nil; r.live {
		s, err = c.samplers.look(c, expr, s)
	}
	s.renewIfReturned(l)
	m := s.draw()
	if m.Command, m.Sampled = c.commandLine(words...), sampled; err != nil {
		m.Problem = describeError(err)
	}
	return m
}

func (s *sampler) encodeArguments(module.Schema) ([]byte, error) {
	var names []string
	for _, g := range s.gauges {
		names = append(names, g.Asked)
	}
	return callargs.Encode(map[string]any{
		"names": slices.Compact(names), "interval": sampleEvery.String(), "for": sampleLife.String(),
	})
}

func (s *sampler) work(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		for await.Sleep(ctx, sampleEvery) == nil {
			s.addPoint()
		}
	})
	for ctx.Err() == nil {
		next := time.Now().Add(sampleRetry)
		if err := s.followOrder(ctx); err != nil {
			s.take(gauge.Update{Err: err})
			if call.CodeOf(err) == call.Denied { // Each further attempt would be a refusal on the audit log.
				return nil
			}
		}
		_ = await.Sleep(ctx, time.Until(next)) // The loop sees the end of ctx.
	}
	return nil
}

// followOrder reads one job's samples. It cancels the job if the reading ends early.
func (s *sampler) followOrder(ctx context.Context) error {
	reading, stop := context.WithCancel(context.WithoutCancel(ctx)) // An order on its way must not be left behind.
	defer stop()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(time.Second, stop) })()
	s.request.Options.Approval = client.AskNobody
	var leftOut notes
	s.sender.Face = &leftOut
	plan, err := s.sender.Prepare(reading, s.request)
	if err != nil {
		return err
	}
	out, err := s.sender.SendPrepared(reading, plan)
	if err != nil {
		return err
	}
	defer out.Job.Close()
	defer context.AfterFunc(ctx, stop)()
	s.beginOrder(plan.Resolved, leftOut, stop)
	gauge.Read(out.Job, s.take)
	if out.Job.Counts().Done() < out.Job.Targeted() {
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
		defer cancel()
		_, err = s.sender.Conn.CancelJob(last, out.Job.ID)
	}
	return err
}

// beginOrder forgets the former order. stop ends the new one.
func (s *sampler) beginOrder(r client.Resolved, leftOut notes, stop func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ordered = time.Now()
	s.asked = slices.Concat(r.Names, r.Unknown, r.Conflicts)
	s.leftOut = leftOut
	s.stop = stop
	s.problem = ""
	s.failures = make(map[string]string)
	s.offline = make(map[string]bool)
}

// renewIfReturned ends the order if one of its machines is online again, so that the next order reaches it.
func (s *sampler) renewIfReturned(l *machineList) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name := range s.failures {
		isOnline := slices.ContainsFunc(l.find(name), func(m machinelist.Machine) bool { return m.Connected })
		if !isOnline {
			s.offline[name] = true
		} else if s.offline[name] && time.Since(s.ordered) > sampleRetry {
			s.stop()
		}
	}
}

// take stores an update.
func (s *sampler) take(u gauge.Update) bool {
	var sample map[string]any
	_ = json.Unmarshal(u.Sample, &sample) // Anything but an object is no sample.
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case errors.Is(u.Err, context.Canceled): // The sampler has stopped the order itself.
	case u.Err != nil:
		s.problem = describeError(u.Err)
	case u.Failed != "":
		s.failures[u.Machine] = ui.Shorten(u.Failed, 300)
		delete(s.latest, u.Machine)
	case sample != nil:
		r := timedReading{at: time.Now()}
		for i, g := range s.gauges {
			var ok bool
			if r.reading[i], ok = g.Value(sample); !ok || r.reading[i] < 0 || r.reading[i] > 1e15 {
				r.reading[i] = math.NaN()
			}
		}
		s.latest[u.Machine] = r
	}
	return true
}

// summarise returns the mean and the highest value of the machines that still send. The caller holds mu.
func (s *sampler) summarise() (mean, peak reading) {
	maps.DeleteFunc(s.latest, func(_ string, r timedReading) bool { return time.Since(r.at) > sampleStale })
	for i := range graphs {
		n := 0.0
		for _, r := range s.latest {
			if v := r.reading[i]; !math.IsNaN(v) {
				mean[i], peak[i], n = mean[i]+v, max(peak[i], v), n+1
			}
		}
		if mean[i] /= n; n == 0 {
			peak[i] = math.NaN()
		}
	}
	return mean, peak
}

func (s *sampler) addPoint() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if mean, peak := s.summarise(); len(s.latest)+len(s.means) > 0 {
		from := max(0, len(s.means)+1-maxPoints)
		s.means, s.peaks = append(s.means[from:], mean), append(s.peaks[from:], peak)
	}
}
