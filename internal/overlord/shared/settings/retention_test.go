package settings

import (
	"strings"
	"testing"

	"dominion/internal/text/config"
)

func TestRetentionConfig(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"{}":                             "",
		"{results: 0}":                   "",
		"{results: 48h, audit: 48h}":     "",
		"{outputs: 20G, audit_size: 1G}": "",
		"{results: -1h}":                 `overlord.yaml:2: key "results": got "-1h"; expected a duration`,
		"{results: 1ms}":                 "retention: results: 1ms is less than a second",
		"{audit: -1h}":                   `overlord.yaml:2: key "audit": got "-1h"; expected a duration`,
		"{audit: 100h}":                  "audit: 100h0m0s is shorter than the retention of results (8760h0m0s)",
		"{results: 0, audit: 10000h}":    "cannot be limited while results are kept forever",
		"{results: 0, audit_size: 1G}":   "cannot be limited while results are kept forever",
		"{outputs: -1}":                  `overlord.yaml:2: key "outputs": got "-1"; expected a size`,
		"{results: a year}":              "overlord.yaml:2",
		"{jobs: 1h}":                     `overlord.yaml:2: key "jobs": unknown`,
	} {
		c, err := config.Parse[Config]("overlord.yaml", []byte("name: dc1\nretention: "+text))
		if err == nil {
			err = c.Check()
		}
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %v; want %q", text, err, want)
		}
	}
}
