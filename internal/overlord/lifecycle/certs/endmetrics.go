package certs

import (
	"github.com/prometheus/client_golang/prometheus"
)

// endCollector exports the expiries that the hourly ReadEnds found.
type endCollector struct{ cm *Manager }

func endDescs() (next, late *prometheus.Desc) {
	return prometheus.NewDesc("dominion_certificate_next_end_timestamp_seconds", "Time at which the next "+
			"certificate expires, by kind of certificate.", []string{"kind"}, nil),
		prometheus.NewDesc("dominion_certificates_overdue", "Certificates that were not renewed in time, or have "+
			"expired.", []string{"kind"}, nil)
}

// Describe implements prometheus.Collector.
func (endCollector) Describe(out chan<- *prometheus.Desc) {
	next, late := endDescs()
	out <- next
	out <- late
}

// Collect implements prometheus.Collector.
func (c endCollector) Collect(out chan<- prometheus.Metric) {
	e := c.cm.ends.Load()
	if e == nil {
		return
	}
	next, late := endDescs()
	if e.next != nil {
		out <- prometheus.MustNewConstMetric(next, prometheus.GaugeValue, float64(e.next.until.Unix()), e.next.kind)
	}
	count := make(map[string]int)
	for _, x := range e.late {
		count[x.kind] = max(1, len(x.names))
	}
	for kind := range endKinds() {
		out <- prometheus.MustNewConstMetric(late, prometheus.GaugeValue, float64(count[kind]), kind)
	}
}
