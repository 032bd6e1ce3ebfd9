package overlord

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dominion/call"
	"dominion/internal/store"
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

// results is how long a job stays; zero: for ever.
func (c *RetentionConfig) results() time.Duration {
	if c.Results == nil {
		return 365 * 24 * time.Hour
	}
	return time.Duration(*c.Results)
}

func (c *RetentionConfig) check() error {
	results := c.results()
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

// every is the time between two looks for what is too old.
func (c *RetentionConfig) every() time.Duration {
	every := time.Hour
	if r := c.results(); r > 0 { // audit is no shorter
		every = min(every, r/10)
	}
	return max(every, time.Second)
}

// soon is, at most, the time from the start to the first look: machines come back then.
const soon = 5 * time.Minute

// retain removes what the configuration does not keep, until ctx ends. By a clock that is
// years ahead all is too old: nothing goes while it is in doubt.
func (o *Overlord) retain(ctx context.Context) {
	c, db := o.cfg.Retention, o.storage.db
	pruner := db.Pruner(store.Retention{Jobs: c.results(), Records: time.Duration(c.Audit), RecordSize: int64(c.AuditSize)})
	next := time.NewTimer(min(soon, c.every()))
	defer next.Stop()
	for told := ""; ; next.Reset(c.every()) {
		select {
		case <-ctx.Done():
			return
		case <-next.C:
		}
		now, sure := o.mayRemove()
		if !sure {
			o.log.Debug("nothing removed because of its age: the clock is in doubt")
			continue
		}
		if db.Problem() != "" {
			continue // which was told
		}
		did, err := pruner.RunAt(ctx, now)
		if did != (store.Pruned{}) {
			o.log.Info("removed what is not kept any more", "jobs", did.Jobs, "audit_records", did.Records, "certificates", did.Certs)
		}
		switch {
		case err == nil:
			told = ""
		case ctx.Err() != nil, call.CodeOf(err) == call.Unavailable: // the store says so itself
		case err.Error() != told:
			told = err.Error()
			o.log.Error("what is too old was not removed", "error", err)
		}
	}
}

// noJob is the error about a job that is not in the store.
func (o *Overlord) noJob(id call.JobID) error {
	if kept := o.cfg.Retention.results(); kept > 0 && time.Since(id.Time()) > kept {
		return call.Errorf(call.NotFound, "no job %s; jobs and their results are kept for %s (retention in overlord.yaml)", id, kept)
	}
	return call.Errorf(call.NotFound, "no job %s", id)
}
