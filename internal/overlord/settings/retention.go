package settings

import (
	"errors"
	"fmt"
	"time"
)

// RetentionConfig is the key retention of overlord.yaml: for how long the overlord
// knows what was done. Removed is what is older, or more.
type RetentionConfig struct {
	// Jobs with their results, after their end, a duration such as 2160h. Default 8760h, a year; 0: for ever.
	Results *Duration `yaml:"results"`
	// Outputs of all jobs together, such as 500M or 20G; those of the oldest go first, their results stay. Default 2G.
	Outputs Bytes `yaml:"outputs"`
	// Content of audit records, a duration that is not shorter than results. Their hashes always stay. Default 0: for ever.
	Audit Duration `yaml:"audit"`
	// Content of all audit records together that are older than results, such as 10G. Default 0: whatever they need.
	AuditSize Bytes `yaml:"audit_size"`
}

// ResultsFor is how long a job stays; zero: for ever.
func (c *RetentionConfig) ResultsFor() time.Duration {
	if c.Results == nil {
		return 365 * 24 * time.Hour
	}
	return time.Duration(*c.Results)
}

func (c *RetentionConfig) check() error {
	results := c.ResultsFor()
	for _, d := range []struct {
		key   string
		value time.Duration
	}{{"results", results}, {"audit", time.Duration(c.Audit)}} {
		if d.value != 0 && d.value < time.Second {
			return fmt.Errorf("retention: %s: %s is less than a second; 0 keeps all", d.key, d.value)
		}
	}
	limited := c.Audit > 0 || c.AuditSize > 0
	switch {
	case limited && results == 0:
		return errors.New("retention: the audit log vouches for results, so it can't be limited while results are kept for ever")
	case c.Audit > 0 && time.Duration(c.Audit) < results:
		return fmt.Errorf("retention: audit: %s is less than the %s of results, which need the records that vouch for them", time.Duration(c.Audit), results)
	}
	return nil
}

// Every is the time between two looks for what is too old.
func (c *RetentionConfig) Every() time.Duration {
	every := time.Hour
	if r := c.ResultsFor(); r > 0 { // audit is no shorter
		every = min(every, r/10)
	}
	return max(every, time.Second)
}
