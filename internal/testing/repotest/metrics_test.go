package repotest

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
)

// A misspelt name behind "or" would leave the query with data.
func TestRulesAndDashboardUseOnlyMetricsOfTheManual(t *testing.T) {
	findMetrics := func(file string) []string {
		text, err := os.ReadFile(filepath.Join(top, file))
		if err != nil {
			t.Fatal(err)
		}
		return regexp.MustCompile(`dominion_\w+`).FindAllString(string(text), -1)
	}

	listed := findMetrics("docs/reference/metrics.md")
	for _, file := range []string{"contrib/prometheus/dominion-alerts.yml", "contrib/grafana/dominion.json"} {
		for _, name := range findMetrics(file) {
			if !slices.Contains(listed, name) {
				t.Errorf("%s: there is no metric %s", file, name)
			}
		}
	}
}
