package core

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// A scrape waits so long for the store. Prometheus gives up after 10 s by default.
const (
	collectTime       = 5 * time.Second
	outageCollectTime = time.Second / 2 // It applies once an outage is known.
)

// LimitCollecting returns the context for the store queries of a scrape.
func (co *Core) LimitCollecting(ctx context.Context) (context.Context, context.CancelFunc) {
	if co.Storage.DB.Away() > 0 {
		return context.WithTimeout(ctx, outageCollectTime)
	}
	return context.WithTimeout(ctx, collectTime)
}

// Counter registers a counter for /metrics.
func (co *Core) Counter(name, help string) prometheus.Counter {
	c := prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	co.Metrics.MustRegister(c)
	return c
}

// Scrape is one request for /metrics.
type Scrape struct {
	// IsPerMachine reports whether the caller has asked for the series of each machine, and may read them.
	IsPerMachine bool
	// MayReadJobs reports whether the caller may read the jobs and schedules of all machines.
	MayReadJobs bool

	out chan<- prometheus.Metric
}

// Gauge declares a metric, and returns the function that adds a series to it. A value that is not known gets no series.
func (s *Scrape) Gauge(name, help string, labels ...string) func(value float64, labelValues ...string) {
	desc := prometheus.NewDesc(name, help, labels, nil)
	return func(value float64, labelValues ...string) {
		s.out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, labelValues...)
	}
}

// Gatherer returns what the parts answer to the request. They are asked when it is gathered.
func (s *Scrape) Gatherer(ctx context.Context, parts ...Part) prometheus.Gatherer {
	registry := prometheus.NewRegistry()
	registry.MustRegister(uncheckedCollector(func(out chan<- prometheus.Metric) {
		s.out = out
		for _, part := range parts {
			if part.Collect != nil {
				part.Collect(ctx, s)
			}
		}
	}))
	return registry
}

// An uncheckedCollector describes nothing, because its metrics depend on the request.
type uncheckedCollector func(chan<- prometheus.Metric)

// Describe implements prometheus.Collector.
func (uncheckedCollector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c uncheckedCollector) Collect(out chan<- prometheus.Metric) { c(out) }
