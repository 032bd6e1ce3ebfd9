package client

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/text/input"
	"dominion/internal/text/phrase"
	"dominion/internal/text/shellword"
	"dominion/module"
	"dominion/target"
)

// checkFilters validates Options.Where and Options.Sample.
func (c *Client) checkFilters() error {
	if c.opt.Where != "" && strings.TrimSpace(c.opt.Where) == "" {
		return call.Errorf(call.Invalid, "--where: the condition is empty")
	}
	return c.opt.Sample.check()
}

// narrows reports whether an option filters the target's machines.
func (c *Client) narrows() bool {
	return c.opt.Where != "" || c.opt.Narrow || c.opt.Rerun != "" || c.opt.Sample.on()
}

// usesGroups reports whether only the overlord can evaluate the selection.
func (c *Client) usesGroups() bool {
	return c.opt.Where != "" || c.expr.UsesGroups() || c.except != nil && c.except.UsesGroups()
}

// askLimit returns the limit for the overlord to enforce: none if the client still has to choose among the machines.
func (c *Client) askLimit() uint64 {
	if c.opt.Sample.on() || c.opt.Connected {
		return 0
	}
	return uint64(c.opt.Limit)
}

// narrowing restricts a target to a list of names.
type narrowing struct {
	on     bool
	names  []string // sorted and unique
	folded string
	rerun  *Rerun // rerun is nil without Options.Rerun.
}

// mayChange reports whether an order of a method may change a machine. The method is empty if nothing is ordered.
func (c *Conn) mayChange(ctx context.Context, method string) bool {
	if method == "" {
		return false
	}
	schema, err := c.Schema(ctx, method)
	return err != nil || schema.Effect != module.Read
}

// narrowed returns the restriction that Options.Among and Options.Rerun impose together.
func (c *Client) narrowed(ctx context.Context, method string) (narrowing, error) {
	n := narrowing{on: c.opt.Narrow || c.opt.Rerun != ""}
	if !n.on {
		return n, nil
	}
	if c.opt.Narrow {
		for _, name := range c.opt.Among {
			low, err := input.Name(name)
			if err != nil {
				return n, call.Errorf(call.Invalid, "%v", err)
			}
			n.names = append(n.names, low)
		}
	}
	if c.opt.Rerun != "" {
		var err error
		n.rerun, err = c.conn.PlanRerun(ctx, c.opt.Rerun, RerunOptions{
			IncludeUnknown: c.opt.IncludeUnknown, Repeat: c.opt.Repeat,
			IsOtherWork: c.opt.IsOtherWork || !c.conn.mayChange(ctx, method),
		})
		if err != nil {
			return n, err
		}
		left := n.rerun.Names
		if text := n.rerun.DescribeLeftOut(); text != "" {
			c.tellLeftOut.Do(func() { c.conn.notify("%s", text) })
		}
		if c.opt.Narrow {
			n.names = slices.DeleteFunc(n.names, func(name string) bool { _, is := slices.BinarySearch(left, name); return !is })
		} else {
			n.names = left
		}
	}
	slices.Sort(n.names)
	n.names = slices.Compact(n.names)
	n.folded = target.Fold(n.names)
	return n, nil
}

// asked describes the target and its filters for messages.
func (c *Client) asked() string {
	words := []string{fmt.Sprintf("%q", c.target)}
	if c.opt.Where != "" {
		words = append(words, fmt.Sprintf("with --where %q", c.opt.Where))
	}
	if c.opt.Narrow {
		words = append(words, "among the specified machines")
	}
	if c.opt.Rerun != "" {
		words = append(words, fmt.Sprintf("among those that did not answer job %s", c.opt.Rerun))
	}
	return strings.Join(words, " ")
}

const maxDescribed = 60 << 10 // bytes

// described returns the target with its filters as flags, as the job stores it.
func (c *Client) described() string {
	text := c.target
	if c.opt.Exclude != "" {
		text += " -x " + shellword.Enclose(c.opt.Exclude)
	}
	if c.opt.Where != "" {
		text += " --where " + shellword.Enclose(c.opt.Where)
	}
	if c.opt.Narrow {
		text += " --hosts-from …"
	}
	if c.opt.Rerun != "" {
		text += " --rerun " + c.opt.Rerun
	}
	if c.opt.Rerun != "" && c.opt.IncludeUnknown {
		text += " --include-unknown"
	}
	if c.opt.Rerun != "" && c.opt.Repeat {
		text += " --repeat"
	}
	if c.opt.Sample.on() {
		text += fmt.Sprintf(" --sample %s --seed %d", c.opt.Sample, c.opt.Sample.Seed)
	}
	if len(text) > maxDescribed {
		return c.target
	}
	return text
}

// explainNoMatch returns the clauses that say why a target or its condition may have matched nothing.
func (c *Client) explainNoMatch(r Resolved) (text string) {
	lacked := phrase.ConditionData(c.opt.Where)
	text = strings.Join(slices.Concat([]string{""}, r.LabelHints, r.Hints), "; ")
	if r.rerun != nil && len(r.rerun.Ran) > 0 {
		text += "; the call has succeeded on " + target.Fold(r.rerun.Ran) + ", and only --repeat runs it there again"
	}
	if len(r.Unjudged) > 0 {
		text += fmt.Sprintf("; the condition needs %s, missing for %d of the machines: %s",
			lacked, len(r.Unjudged), target.Fold(r.Unjudged))
	}
	return text
}

const (
	recentJobs = 1000 // searched at a time for a partial id
	leastID    = 6    // shortest partial id
)

// FindJob returns the job with an id. It also accepts a prefix or suffix of at least 6 characters that
// matches exactly one of the newest 1,000 jobs, or else of the 1,000 before them, and so on. The id of a request
// for an approval stands for its job.
func (c *Conn) FindJob(ctx context.Context, word string) (JobInfo, error) {
	if id, err := call.ParseJobID(word); err == nil {
		return c.Job(ctx, id)
	}
	part := strings.ToLower(word)
	if len(part) < leastID || strings.Trim(part, "0123456789abcdef-") != "" {
		return JobInfo{}, call.Errorf(call.Invalid, "%q is not a job ID; give a whole ID or its last %d characters; list "+
			"the jobs with: dominion job list", word, leastID)
	}
	var found []call.JobID
	for f, more := (JobFilter{Limit: recentJobs}), true; more && len(found) == 0; {
		page, err := c.Jobs(ctx, f)
		if err != nil {
			return JobInfo{}, err
		}
		for i := range page {
			if id := page[i].ID.String(); strings.HasPrefix(id, part) || strings.HasSuffix(id, part) {
				found = append(found, page[i].ID)
			}
			f.Before = page[i].ID
		}
		more = len(page) == recentJobs
	}
	switch len(found) {
	case 0:
		r, _, _ := c.readRequest(ctx, part, false) // After an error it names no job.
		if id, err := call.ParseJobID(r.Job); err == nil {
			return c.Job(ctx, id)
		}
		return JobInfo{}, call.Errorf(call.NotFound,
			"no job ID begins or ends with %q; list the jobs with: dominion job list", word)
	case 1:
		return c.Job(ctx, found[0])
	}
	return JobInfo{}, call.Errorf(call.Invalid, "%q matches %d jobs, such as %s and %s; specify more characters of "+
		"the ID", word, len(found), found[0], found[1])
}
