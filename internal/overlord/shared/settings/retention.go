package settings

import (
	"errors"
	"fmt"
	"time"

	"go.yaml.in/yaml/v3"

	"dominion/internal/text/config"
	"dominion/internal/text/input"
)

// RetentionConfig is the key retention of overlord.yaml. Data beyond an age or size limit are removed.
type RetentionConfig struct {
	// How long closed jobs, their results and the history of inventory changes are kept; 0 keeps them for ever.
	// Default: `365d`. Example: `90d`.
	Results *Period `yaml:"results"`
	// Maximum total size of the outputs of all jobs. Above it, or if the disk runs short, the oldest are deleted.
	// Default: `2G`. Example: `20G`.
	Outputs Bytes `yaml:"outputs"`
	// How long the content of audit records is kept; afterwards only their hashes remain. It must be at least as long
	// as `results`.
	// Default: `0`, for ever. Example: `730d`.
	Audit Period `yaml:"audit"`
	// Maximum total size of those audit records that are older than the period in `results`.
	// Default: `0`, no limit. Example: `10G`.
	AuditSize Bytes `yaml:"audit_size"`
}

// ResultsFor returns how long a job is kept; zero means for ever.
func (c *RetentionConfig) ResultsFor() time.Duration {
	if c.Results == nil {
		return 365 * 24 * time.Hour
	}
	return time.Duration(*c.Results)
}

// Period is a Duration after which data is deleted.
type Period time.Duration

// UnmarshalYAML implements yaml.Unmarshaler. A number without a unit means seconds, and was most likely meant as days.
func (p *Period) UnmarshalYAML(n *yaml.Node) error {
	if err := (*Duration)(p).UnmarshalYAML(n); err != nil {
		return err
	}
	if _, err := input.DurationWithUnit(n.Value); err != nil && time.Duration(*p) < time.Hour {
		return config.Wrong(n, err)
	}
	return nil
}

func (c *RetentionConfig) check() error {
	results := c.ResultsFor()
	for _, d := range []struct {
		key   string
		value time.Duration
	}{{"results", results}, {"audit", time.Duration(c.Audit)}} {
		if d.value != 0 && d.value < time.Second {
			return fmt.Errorf("retention: %s: %s is less than a second; use 0 to keep everything", d.key, d.value)
		}
	}
	limited := c.Audit > 0 || c.AuditSize > 0
	switch {
	case limited && results == 0:
		return errors.New("retention: the audit log cannot be limited while results are kept forever, because " +
			"results need their audit records")
	case c.Audit > 0 && time.Duration(c.Audit) < results:
		return fmt.Errorf("retention: audit: %s is shorter than the retention of results (%s); results need their "+
			"audit records", time.Duration(c.Audit), results)
	}
	return nil
}
