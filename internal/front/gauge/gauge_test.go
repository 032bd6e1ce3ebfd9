package gauge

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestGaugePicksAndFormatsItsNumber(t *testing.T) {
	var sample map[string]any
	const text = `{"load": {"m1": 0.5, "m5": 2}, "uptime": 90, "disk": {"/": {"percent": 10}, "/a.b": {"percent": 80}}}`
	if err := json.Unmarshal([]byte(text), &sample); err != nil {
		t.Fatal(err)
	}

	for word, want := range map[string]string{
		"load": "0.50", "load.m5": "2.00", "uptime": "1m30s", "memory": "",
		"disk": "80.0%", "disk:/": "10.0%", "disk:/a.b": "80.0%", "disk:/a.b.percent": "80.0%", "disk:/srv": "",
	} {
		g, err := Parse(word)
		got := ""
		if n, isPresent := g.Value(sample); isPresent {
			got = g.Text(n)
		}
		if err != nil || got != want {
			t.Errorf("%s shows %q, %v; want %q", word, got, err, want)
		}
	}
}

func TestUnknownGaugeIsExplained(t *testing.T) {
	for word, want := range map[string]string{
		"heat": "not a metric", "disk:": "not a metric", "load:/": "not a metric", "load.m2": `no field "m2"`,
	} {
		if _, err := Parse(word); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse(%q) = %v; want %q", word, err, want)
		}
	}
}
