package core

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// CollectTime is the timeout for a store query during a metrics scrape.
const CollectTime = 5 * time.Second

// Counter registers a counter for /metrics.
func (co *Core) Counter(name, help string) prometheus.Counter {
	c := prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	co.Metrics.MustRegister(c)
	return c
}
