package service

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strings"

	"dominion/internal/sys/process"
	"dominion/internal/sys/tail"
)

const (
	maxQuote    = 2000   // maxQuote limits what a failure quotes of a daemon, in bytes.
	maxMessages = 10_000 // maxMessages limits the lines of the journal that are read after an action.
)

// An instance is a running daemon. It is zero for a program without a row.
type instance struct {
	daemon
	pid uint32
	// workers and isLoading are set if the row has idleIn.
	workers   []string
	isLoading bool
}

// readInstance looks at the main process of a unit.
func readInstance(pid uint32) instance {
	read := func(file string) string {
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/%s", pid, file)) // A dead process has no row.
		return strings.TrimSpace(string(text))
	}
	in := instance{daemon: daemons[read("comm")], pid: pid}
	if in.idleIn != "" {
		in.isLoading = !regexp.MustCompile(in.idleIn).MatchString(read("wchan"))
		in.workers = strings.Fields(read("children"))
	}
	return in
}

// chooseMeans returns the action that has the effect of a on the unit's daemon.
func (u *unit) chooseMeans(ctx context.Context, a action) action {
	if a != reload {
		return a
	}
	if now, err := u.observe(ctx); err == nil && now.instance.reloadsByRestart { // The plan reports the error.
		return restart
	}
	return a
}

// checkFiles asks each running daemon about its files, before it has to load them.
func (p *plan) checkFiles(ctx context.Context) error {
	for _, m := range p.members {
		if p.loadsFiles(m) && m.before.instance.check != "" {
			const fault = "its own check rejects its files"
			if err := p.runDaemonCommand(ctx, m, m.before.instance.check, fault); err != nil {
				return err
			}
		}
	}
	return nil
}

// confirmFiles looks for a sign that a daemon has not taken its files.
func (p *plan) confirmFiles(ctx context.Context, m *member) error {
	if !p.loadsFiles(m) {
		return nil
	}
	row := m.now.instance.daemon
	if row.rejection != "" {
		pattern := regexp.MustCompile("(?m)(?:" + row.rejection + ").*")
		if found := pattern.FindAllString(readJournal(ctx, m.name, p.began), -1); found != nil {
			return p.errorWithQuote(m, "it runs, but has logged that it cannot use its files", strings.Join(found, "\n"))
		}
	}
	if row.confirm != "" {
		return p.runDaemonCommand(ctx, m, row.confirm, "it runs, but reports that it does not work")
	}
	return nil
}

// loadsFiles reports whether the action has to prove that a member's files are in force.
func (p *plan) loadsFiles(m *member) bool {
	isStartedForFiles := p.isGuarded && m.isNamed && m.goal == up
	isRefreshed := m.goal == reloaded || m.goal == restarted
	isJudged := p.settle > 0 && !p.isUndo
	return isJudged && (isRefreshed || isStartedForFiles)
}

// runDaemonCommand runs a line of a member's row. fault says what its failure means.
func (p *plan) runDaemonCommand(ctx context.Context, m *member, line, fault string) error {
	var output tail.Buffer
	command := process.Tool(nil, "/bin/sh", "-c", line, "sh", p.verb, fmt.Sprint(m.now.instance.pid))
	command.Stdout = output.Tee(maxQuote, nil)
	command.Stderr = command.Stdout
	_, err := process.System.Run(ctx, command)
	if _, hasExited := process.Status(err); !hasExited {
		return err
	}

	said, _ := output.Since(0, maxQuote)
	return p.errorWithQuote(m, fault, string(said))
}

// errorWithQuote keeps a daemon's words out of the error of a guarded change, because they may quote a closed file.
func (p *plan) errorWithQuote(m *member, fault, words string) error {
	p.quote = quoteEnd(words, 20)
	if p.isGuarded {
		return p.errorf(m, "%s", fault)
	}
	return p.errorf(m, "%s:\n%s", fault, p.quote)
}

// quoteEnd returns the last lines of a text, since they have the cause. With --since, journalctl would keep the first.
func quoteEnd(text string, lines int) string {
	all := strings.Split(strings.TrimSpace(text), "\n")
	text = strings.Join(all[max(len(all)-lines, 0):], "\n")
	return strings.ToValidUTF8(text[max(len(text)-maxQuote, 0):], "\ufffd")
}
