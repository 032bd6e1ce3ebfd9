package service

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dominion/internal/sys/await"
	"dominion/internal/sys/process"
)

const (
	// answerTime is how long before the call's timeout a watch stops, to leave time for a last look and the answer.
	answerTime = 500 * time.Millisecond
	// lookPause is the pause between two looks at a unit that is between two states.
	lookPause = 50 * time.Millisecond
	// journalTime limits the reading of a failed unit's log.
	journalTime = 10 * time.Second
	// settleHint ends each failure that systemd itself has not reported.
	settleHint = "use settle=0 to skip this check"
)

// confirm watches the scope after systemd has finished the named unit's job. It fails unless every goal holds.
func (p *plan) confirm(ctx context.Context) error {
	if err := p.pauseWhilePending(ctx); err != nil {
		return err
	}
	for _, m := range p.members {
		m.done = m.now
	}

	// Only a process can die by itself, but any unit can be started again.
	mayChange := func(m *member) bool { return m.goal != tried && m.needsAction() && m.now.hasProcess }
	if p.goal == down || slices.ContainsFunc(p.members, mayChange) {
		if err := p.pause(ctx, p.settle); err != nil {
			return err
		}
		if err := p.pauseWhilePending(ctx); err != nil {
			return err
		}
	}

	p.named().now.deadScript = p.named().findDeadScript(ctx)
	for _, m := range p.members {
		fault := m.findFault()
		if fault != "" && p.isGuarded {
			return p.errorf(m, "%s", fault)
		}
		if fault != "" {
			return p.errorf(m, "%s; %s%s", fault, settleHint, p.quoteJournal(ctx, m))
		}
		if err := p.confirmFiles(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

// observe takes a new snapshot of each member.
func (s *scope) observe(ctx context.Context) error {
	for _, m := range s.members {
		now, err := m.observe(ctx)
		if err != nil {
			return err
		}
		m.now = now
	}
	return nil
}

// pause waits for d, or until the call's timeout is near. Then it observes the scope.
func (p *plan) pause(ctx context.Context, d time.Duration) error {
	deadline, hasDeadline := ctx.Deadline()
	if left := time.Until(deadline) - answerTime; hasDeadline && left < d {
		p.isCutShort = true
		d = left
	}

	if err := await.Sleep(ctx, d); err != nil {
		return fmt.Errorf("%s %s: systemd completed the operation, but the unit's state was not verified: %w",
			p.verb, p.named().name, err)
	}
	return p.observe(ctx)
}

func (p *plan) pauseWhilePending(ctx context.Context) error {
	for !p.isCutShort && slices.ContainsFunc(p.members, (*member).isPending) {
		if err := p.pause(ctx, lookPause); err != nil {
			return err
		}
	}
	return nil
}

func (p *plan) listWarnings() []string {
	if !p.isCutShort {
		return nil
	}
	return []string{"the timeout cut the check short, so the state may still change; use a longer timeout, or settle=0"}
}

// quoteJournal returns the end of the message about a failed reload, whose cause only the daemon knows.
func (p *plan) quoteJournal(ctx context.Context, m *member) string {
	if p.goal != reloaded || p.isGuarded {
		return ""
	}
	lines := quoteEnd(readJournal(ctx, m.name, p.began), 6)
	if lines == "" {
		return ""
	}
	return "; the last lines of its journal:\n" + lines
}

// readJournal returns the lines that a unit has logged since some time. Without a journal it returns "".
func readJournal(ctx context.Context, unit string, since time.Time) string {
	program, err := process.Find("journalctl")
	if err != nil {
		return ""
	}

	ctx, stop := context.WithTimeout(ctx, journalTime)
	defer stop()
	_, _ = process.Output(ctx, nil, program, "--sync")
	from := fmt.Sprintf("--since=@%d.%06d", since.Unix(), since.Nanosecond()/1000)
	out, _ := process.Output(ctx, nil, program, "--unit="+unit, from, fmt.Sprint("--lines=", maxMessages),
		"--output=cat", "--quiet")
	return string(out)
}
