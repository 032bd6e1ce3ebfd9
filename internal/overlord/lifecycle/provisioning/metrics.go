package provisioning

import "github.com/prometheus/client_golang/prometheus"

// collector takes all node counts together at each scrape. It emits nothing if provisioning is off.
type collector struct{ ns *Service }

func nodeDescs() []*prometheus.Desc {
	return []*prometheus.Desc{
		prometheus.NewDesc("dominion_nodes", "Nodes known to provisioning.", nil, nil),
		prometheus.NewDesc("dominion_nodes_held", "Nodes that are waiting for approval.", nil, nil),
		prometheus.NewDesc("dominion_nodes_claimed", "Nodes that another machine has tried to boot as.", nil, nil),
	}
}

// Describe implements prometheus.Collector.
func (c collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range nodeDescs() {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := c.ns.LimitCollecting(c.ns.Life)
	defer cancel()
	n, err := c.ns.Counts(ctx)
	if err != nil {
		c.ns.Log.Warn("cannot count the nodes", "error", err) // an invalid metric would fail the whole scrape
		return
	}
	if n == nil {
		return
	}
	for i, v := range []uint64{n.All, n.Held, n.Claimed} {
		out <- prometheus.MustNewConstMetric(nodeDescs()[i], prometheus.GaugeValue, float64(v))
	}
}
