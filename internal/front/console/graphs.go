package console

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"dominion/internal/front/gauge"
	"dominion/internal/text/phrase"
)

// metrics is the data of the graphs.
type metrics struct {
	Graphs   []graph
	Span     time.Duration // Span is the time that the width of a graph stands for.
	Machines int           // Machines counts those that send, and Asked also those that do not.
	Asked    int
	// Omissions name the machines that the graphs lack.
	Omissions []string
	Busiest   [][]string // Each row has a machine and its numbers.
	Problem   string
	Sampled   bool
	Command   string
}

type graph struct {
	Title, Now, Peak, Top string
	PeakMachine           string
	Line, Area, PeakLine  string // These are the points of lines in a picture of 300 by 64.
}

func (s *sampler) draw() *metrics {
	s.mu.Lock()
	defer s.mu.Unlock()
	mean, peak := s.summarise()
	means, peaks := append(slices.Clone(s.means), mean), append(slices.Clone(s.peaks), peak)
	m := &metrics{Machines: len(s.latest), Problem: s.problem, Asked: max(len(s.asked), len(s.latest))}
	m.Span = sampleEvery * time.Duration(countSteps(means))
	m.Omissions = slices.Concat(s.leftOut, s.describeMissing())
	for i, g := range s.gauges {
		top := 1.0
		if g.Percent() {
			top = 100
		}
		for _, r := range peaks {
			if r[i] > top {
				top = math.Exp2(math.Ceil(math.Log2(r[i])))
			}
		}
		d := graph{Title: graphs[i][0], Now: formatReading(g, mean[i])}
		if d.Line, d.Area = traceLine(means, i, top); d.Line != "" {
			d.Top = g.Text(top)
		}
		if m.Asked > 1 {
			d.PeakLine, _ = traceLine(peaks, i, top)
		}
		if m.Asked > 1 && !math.IsNaN(peak[i]) {
			d.Peak, d.PeakMachine = g.Text(peak[i]), s.sortMachines(i)[0]
		}
		m.Graphs = append(m.Graphs, d)
	}
	busiest := s.sortMachines(0)
	for _, name := range busiest[:min(len(busiest), maxBusiest)] {
		row := []string{name}
		for i, g := range s.gauges {
			row = append(row, formatReading(g, s.latest[name].reading[i]))
		}
		m.Busiest = append(m.Busiest, row)
	}
	return m
}

// sortMachines returns the machines that send, with the highest value of a graph first. The caller holds mu.
func (s *sampler) sortMachines(graph int) []string {
	return slices.SortedFunc(maps.Keys(s.latest), func(a, b string) int {
		return cmp.Or(cmp.Compare(s.latest[b].reading[graph], s.latest[a].reading[graph]), strings.Compare(a, b))
	})
}

// describeMissing returns a line for each reason why machines of the order send nothing. The caller holds mu.
func (s *sampler) describeMissing() (lines []string) {
	byReason := make(map[string][]string)
	for _, name := range s.asked {
		_, sends := s.latest[name]
		isOverdue := time.Since(s.ordered) > sampleStale
		if !sends && (isOverdue || s.failures[name] != "") {
			reason := cmp.Or(s.failures[name], "not responding")
			byReason[reason] = append(byReason[reason], name)
		}
	}

	for reason, names := range byReason {
		lines = append(lines, "no samples from "+phrase.FoldedNames(names)+": "+reason)
	}
	slices.Sort(lines)
	return lines
}

// countSteps returns the number of samples that the width of a graph stands for.
func countSteps(points []reading) int { return max(len(points)-1, 10) }

func formatReading(g gauge.Gauge, v float64) string {
	if math.IsNaN(v) {
		return "–"
	}
	return g.Text(v)
}

// traceLine returns the paths of a graph's line and of the area below it. Both have gaps where samples are missing.
func traceLine(points []reading, graph int, top float64) (line, area string) {
	step := 300 / float64(countSteps(points))
	stretch, from := "", 0.0
	for i, p := range points {
		if math.IsNaN(p[graph]) {
			continue
		}
		x := 300 - step*float64(len(points)-1-i)
		if stretch == "" {
			from = x
		}
		stretch += fmt.Sprintf("%.1f %.1f ", x, 63-62*p[graph]/top)
		if i == len(points)-1 || math.IsNaN(points[i+1][graph]) {
			line, area, stretch = line+"M"+stretch, area+fmt.Sprintf("M%sV64H%.1fz", stretch, from), ""
		}
	}
	return line, area
}
