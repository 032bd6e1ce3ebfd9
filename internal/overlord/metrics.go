package overlord

import (
	"cmp"
	"net/http"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/trust/policy"
)

// registerMetrics adds the metrics that belong to no part. Names follow Prometheus' conventions.
func (o *Overlord) registerMetrics() {
	gauge := func(name, help string, f func() float64) {
		o.Metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, f))
	}
	gauge("dominion_minions", "Machines known.", func() float64 { n, _ := o.Fleet.Count(); return float64(n) })
	gauge("dominion_minions_connected", "Machines that are online.",
		func() float64 { _, n := o.Fleet.Count(); return float64(n) })
	gauge("dominion_minions_refusing", "Online machines that refuse every order, or every change; dominion machines "+
		"shows why.",
		func() float64 { return float64(len(o.Fleet.Refusing())) })
	gauge("dominion_jobs_running", "Jobs with calls in progress.", func() float64 { return float64(o.jobs.Table.Count()) })
	gauge("dominion_audit_records", "Records in the audit log.", func() float64 { return float64(o.Storage.LogSize()) })
	gauge("dominion_audit_problem", "1 when the audit log is damaged.", func() float64 { return boolToFloat(o.Storage.AuditProblem() != "") })
	gauge("dominion_store_problem", "1 when the store refuses writes.", func() float64 { return boolToFloat(o.Storage.Problem() != "") })
	gauge("dominion_handshakes_pending", "TLS handshakes in progress.",
		func() float64 { return float64(o.sessions.stats.Pending.Load()) })
	total := func(name, help string, f func() uint64) {
		o.Metrics.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help}, func() float64 { return float64(f()) }))
	}
	s := &o.sessions.stats
	total("dominion_handshakes_answered_total", "TLS handshakes for which keys were computed.", s.Answered.Load)
	total("dominion_handshakes_total", "TLS handshakes completed.", s.Handshakes.Load)
	total("dominion_handshakes_refused_total", "TLS handshakes that failed.", s.Refused.Load)
	total("dominion_handshakes_dropped_total", "TLS handshakes dropped to make room for new ones.", s.Dropped.Load)
	total("dominion_sessions_dead_total", "Sessions closed after 45 s without traffic.", s.Dead.Load)
	total("dominion_sessions_stalled_total", "Sessions closed because the peer stopped reading.", s.Stalled.Load)
	total("dominion_sessions_protocol_errors_total", "Sessions closed because the peer violated the protocol.",
		s.Protocol.Load)
	total("dominion_late_answers_total", "Responses that arrived after their call was abandoned.", s.Late.Load)
	total("dominion_stream_bytes_total", "Bytes of live output received.", s.StreamBytes.Load)
	o.Metrics.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// newScrape decides what a request gets. A login has passed readrights.Guard, so it may read all facts.
// Any user of the host can ask without one, and so learns no names.
func newScrape(r *http.Request, hasLogin bool) (*core.Scrape, error) {
	isPerMachine, err := strconv.ParseBool(cmp.Or(r.URL.Query().Get("machines"), "false"))
	if err != nil {
		return nil, call.Errorf(call.Invalid, "the parameter machines must be true or false")
	}
	if isPerMachine && !hasLogin {
		return nil, call.Errorf(call.Denied, "machines=true requires a login; use the overlord's main port")
	}

	mayReadJobs := hasLogin && caller.ViewOf(r.Context()).HasAll(policy.Jobs)
	return &core.Scrape{IsPerMachine: isPerMachine, MayReadJobs: mayReadJobs}, nil
}

// metricsHandler serves /metrics. hasLogin says whether its listener admits only operators.
func (o *Overlord) metricsHandler(hasLogin bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		scrape, err := newScrape(r, hasLogin)
		if err != nil {
			status := http.StatusBadRequest
			if call.CodeOf(err) == call.Denied {
				status = http.StatusForbidden
			}
			http.Error(w, call.DetailOf(err), status)
			return
		}

		// The parts come after the registry, and share its timeout. So a store that hangs costs that time only once.
		ctx, stop := o.LimitCollecting(r.Context())
		defer stop()
		all := prometheus.Gatherers{o.Metrics, scrape.Gatherer(ctx, o.AllParts...)}
		promhttp.HandlerFor(all, promhttp.HandlerOpts{}).ServeHTTP(w, r)
	})
}
