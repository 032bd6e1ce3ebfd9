// Package gauge reads the samples of metric.watch, and picks and formats the numbers in them.
package gauge

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/internal/modules/metric"
	"dominion/internal/text/phrase"
	"dominion/module"
)

// Gauge is one number of a sample.
type Gauge struct {
	Title string // as the user wrote it
	Asked string // the name for metric.watch, such as "disk:/"
	Kind  string
	key   string // a mount point, or an interface; empty: the highest of all
	part  string // such as "percent"; empty if the metric is a plain number
}

// usualPart returns the part of a metric that matters most.
func usualPart(kind string) string {
	return map[string]string{"load": "m1", "network": "received_bytes", "processes": "total", "uptime": ""}[kind]
}

// metricParts returns the parts of each metric in metric.read's schema. A plain number has none.
func metricParts() map[string][]string {
	out := make(map[string][]string)
	for _, f := range metric.Module.Methods[0].Schema().Output {
		if !slices.Contains(metric.Names(), f.Name) {
			continue
		}
		out[f.Name] = partNames(f.Fields)
	}
	return out
}

func partNames(fields []module.Field) (names []string) {
	for _, f := range fields {
		names = append(names, f.Name)
	}
	return names
}

// Parse reads a word such as disk:/srv.free_bytes.
func Parse(word string) (Gauge, error) {
	f := Gauge{Title: word, Asked: word}
	parts := metricParts()
	if i := strings.LastIndexByte(word, '.'); i > 0 {
		kind, _, _ := strings.Cut(word[:i], ":")
		if slices.Contains(parts[kind], word[i+1:]) {
			f.Asked, f.part = word[:i], word[i+1:]
		}
	}
	f.Kind, f.key, _ = strings.Cut(f.Asked, ":")
	known, ok := parts[f.Kind]
	if !ok || strings.Contains(f.Asked, ":") && (f.key == "" || f.Kind != "disk" && f.Kind != "network") {
		if base, _, cut := strings.Cut(word, "."); cut && len(parts[base]) > 0 {
			return f, fmt.Errorf("the metric %s has no field %q; available: %s",
				base, word[len(base)+1:], strings.Join(parts[base], ", "))
		}
		return f, fmt.Errorf("%q is not a metric; available: %s, disk:/MOUNT and network:INTERFACE",
			word, strings.Join(metric.Names(), ", "))
	}
	if f.part == "" && len(known) > 0 {
		if f.part = usualPart(f.Kind); f.part == "" {
			f.part = "percent"
		}
	}
	return f, nil
}

// Value returns the metric's value in a sample, and whether it is present.
func (f Gauge) Value(sample map[string]any) (float64, bool) {
	v, ok := sample[f.Kind].(map[string]any)
	if !ok || f.part == "" {
		n, ok := sample[f.Kind].(float64)
		return n, ok
	}
	if f.Kind != "disk" && f.Kind != "network" {
		n, ok := v[f.part].(float64)
		return n, ok
	}
	highest, found := 0.0, false
	for key, one := range v {
		if m, ok := one.(map[string]any); ok && (f.key == "" || f.key == key) {
			if n, ok := m[f.part].(float64); ok {
				highest, found = max(highest, n), true
			}
		}
	}
	return highest, found
}

// Percent reports whether the metric is a percentage that warns when it is high.
func (f Gauge) Percent() bool {
	return f.part != "idle" && (f.Kind == "cpu" && f.part != "count" || strings.HasSuffix(f.part, "percent"))
}

// Text formats a value with its unit.
func (f Gauge) Text(n float64) string {
	switch {
	case f.Percent() || f.part == "idle":
		return fmt.Sprintf("%.1f%%", n)
	case f.Kind == "network" && strings.HasSuffix(f.part, "bytes"):
		return phrase.BytesText(int64(n)) + "/s"
	case strings.HasSuffix(f.part, "bytes"):
		return phrase.BytesText(int64(n))
	case f.Kind == "uptime":
		return (time.Duration(n) * time.Second).String()
	case f.Kind == "load":
		return fmt.Sprintf("%.2f", n)
	}
	return fmt.Sprintf("%.0f", n)
}
