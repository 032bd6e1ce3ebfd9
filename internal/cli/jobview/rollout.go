package jobview

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/admin"
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
	"dominion/rollout"
)

// RolloutHelp is the paragraph for the help of a command with [RolloutFlags].
const RolloutHelp = `--canary and --batch run the order in stages; see: dominion help rollouts`

// RolloutFlags are the flags of orders that can run in stages.
type RolloutFlags struct {
	rules                        rollout.Rules
	canary, batch, most, orderBy string
	notAfter                     string

	// HasJobStages lets --not-after stand alone, because the command takes the stages of a job.
	HasJobStages bool
}

// Register adds the flags to cmd.
func (f *RolloutFlags) Register(cmd *cobra.Command) {
	fl := cmd.Flags()
	fl.StringVar(&f.canary, "canary", "",
		"run in stages; `NUMBERS` says how many machines are done in total after each stage, such as 1,10%,100%")
	fl.StringVar(&f.batch, "batch", "", "put `N` machines in each stage, or a share such as 10%")
	fl.StringVar(&f.most, "max-failures", "", "stop when more than `N` machines have failed, or a share such as 5% (default 0)")
	fl.BoolVar(&f.rules.IgnoreUnreachable, "ignore-unreachable", false, "do not count unreachable machines as failures")
	fl.DurationVar(&f.rules.Pause, "pause", 0, "wait `DURATION` between stages (default: no pause)")
	fl.DurationVar(&f.rules.HealthyFor, "healthy-for", 0,
		"wait `DURATION` after each stage, then fail machines that do not respond or have a newly failed unit (default: check before the next stage)")
	fl.BoolVar(&f.rules.NoHealthCheck, "no-health-check", false,
		"do not check the machines of a stage before the next one, as when the order switches them off")
	fl.BoolVar(&f.rules.Confirm, "confirm", false,
		"ask before each stage after the first; without a terminal, the job waits until you resume it (dominion job "+
			"resume)")
	fl.BoolVar(&f.rules.NoTurn, "no-turn", false, "do not wait for other rollouts; this is audited")
	fl.StringVar(&f.orderBy, "order-by", "", "run on one group at a time, by `KEY`: group, group=rack*, labels.rack or a fact such as facts.os")
	fl.StringVar(&f.rules.OnePer, "one-per", "",
		"never take down two machines with the same value of `KEY`, such as labels.pair; the keys are those of --order-by")
	fl.StringVar(&f.notAfter, "not-after", "",
		"begin no stage after `TIME` in your time zone, such as 04:00 or +2h, and skip the remaining machines (default: no limit)")
	for flag, words := range map[string][]string{
		"canary": {"1,10%,100%", "1,25%"}, "batch": {"1", "10%", "25%"}, "max-failures": {"1", "5%"}, "pause": {"30s", "10m"}, "order-by": {"group", "group=", "facts.", "labels."},
		"healthy-for": {"30s", "5m"}, "one-per": {"group=", "facts.", "labels."}, "not-after": {"+1h", "04:00"},
	} {
		if err := cmd.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp|cobra.ShellCompDirectiveNoSpace)); err != nil {
			panic(err) // a bug: the flag does not exist
		}
	}
}

// set validates the flags and applies them to o. start is the time of --at, or zero.
func (f *RolloutFlags) set(cmd *cobra.Command, o *client.Options, start time.Time) (err error) {
	given, any := cmd.Flags().Changed, false
	for _, flag := range []struct {
		name string
		set  func() error
	}{
		{"canary", func() error { f.rules.Canary, err = rollout.ParseStages(f.canary); return err }},
		{"batch", func() error { f.rules.Batch, err = rollout.ParseBatch(f.batch); return err }},
		{"max-failures", func() error { f.rules.MaxFailures, err = rollout.ParseFailures(f.most); return err }},
		{"order-by", func() error { f.rules.OrderBy = f.orderBy; return nil }},
		{"one-per", f.checkOnePer},
		{"not-after", func() error { f.rules.NotAfter, err = cli.ParseNotAfter(f.notAfter, start, time.Now()); return err }},
		{"ignore-unreachable", nil},
		{"pause", nil},
		{"healthy-for", nil},
		{"no-health-check", nil},
		{"confirm", nil},
		{"no-turn", nil},
	} {
		if !given(flag.name) {
			continue
		}
		if any = true; flag.set == nil {
			continue
		}
		if err := flag.set(); err != nil {
			return cli.Usagef("%s", call.DetailOf(err))
		}
	}
	if !any {
		return nil
	}
	if given("wait-for") && given("not-after") {
		return cli.Usagef("--not-after is for stages, which cannot wait for offline machines; omit it, because no " +
			"machine starts after --wait-for is over, or omit --wait-for")
	}
	limit := rollout.Rules{NotAfter: f.rules.NotAfter}
	changesOnlyLimit := f.HasJobStages && limit.HasLimits() && f.rules.String() == limit.String()
	if err := f.rules.Check(); err != nil && !changesOnlyLimit {
		return cli.Usagef("%s", call.DetailOf(err))
	}
	if given("wait-for") {
		return cli.Usagef("--wait-for cannot be used with stages, because offline machines would delay the next stage")
	}
	o.Rollout = f.rules
	return nil
}

// checkOnePer refuses an empty key, as from a variable that is not set. The rules would take it for no limit.
func (f *RolloutFlags) checkOnePer() error {
	if f.rules.OnePer == "" {
		return errors.New("--one-per: expected a key such as labels.pair")
	}
	return nil
}

const maxStagesTold = 20 // with more stages, their starts are not announced

// stage reports a rollout's progress. On a terminal it asks before the next stage, if required.
func (v *View) stage(ctx context.Context, job *client.Job, now *rollout.Progress) {
	if now == nil || v.rolling != nil && *v.rolling == *now {
		return
	}
	if v.question != nil {
		v.question() // somebody else answered it
		v.question = nil
	}
	old := v.rolling
	v.rolling = now
	isSameStep := old != nil && old.Step == now.Step && old.Stage == now.Stage && old.Until.Equal(now.Until)
	if now.Step == rollout.Await && isSameStep {
		return // another failure; the final message lists them
	}
	isBeginning := now.Step == rollout.Begin && now.WaitsFor == ""
	if isBeginning || now.Step == rollout.Done || now.Step == rollout.Await && now.Stages > maxStagesTold {
		return
	}
	isHealthy := now.Step == rollout.Await || now.Step == rollout.Rest || now.Step == rollout.Begin
	if isHealthy && v.App.Quiet {
		return
	}
	v.Tell("%s", admin.DescribeStage(now))
	if now.Step == rollout.Ask && v.decideStage != nil {
		v.ask(ctx, job, now)
	}
}

// ask prompts for the next stage on a terminal. Elsewhere it prints the command that resumes the job.
func (v *View) ask(ctx context.Context, job *client.Job, now *rollout.Progress) {
	if !v.App.InTerm || !v.App.ErrTerm {
		v.Tell("continue with: dominion job resume %s", job.ID)
		return
	}
	ctx, v.question = context.WithCancel(ctx)
	fmt.Fprintf(v.App.Stderr, "Type yes to begin stage %d, no to cancel the job: ", now.Stage+1)
	go func() { // ends with ctx, or once the user has answered
		err := v.answer(ctx, job, now.Stage+1)
		if err != nil && ctx.Err() == nil {
			fmt.Fprintf(v.App.Stderr, "%s: %s\n", v.Name, ui.EscapeText(v.App.AddressHints(err.Error())))
		}
	}()
}

func (v *View) answer(ctx context.Context, job *client.Job, stage int) error {
	for {
		line, err := cli.ReadTyped(ctx, int(v.App.Stdin.Fd()), cli.MaxTyped)
		if errors.Is(err, io.EOF) { // a terminal that is gone would answer so for ever
			return fmt.Errorf("no answer; continue with: dominion job resume %s", job.ID)
		}
		if err != nil {
			return err
		}
		switch strings.ToLower(strings.TrimSpace(line)) {
		case "yes":
			return v.decideStage(ctx, job, stage, true)
		case "no":
			return v.decideStage(ctx, job, stage, false)
		}
		fmt.Fprint(v.App.Stderr, "Type yes or no: ")
	}
}

const maxStagesShown = 50

// StageRows returns a row for each stage of a job, for people.
func StageRows(job *client.JobInfo, w phrase.Wording) (rows [][]string) {
	r := job.Rollout
	progress := document.DescribeRollout(job, r.Now.Until.Local().Format(time.TimeOnly))
	rows = append(rows, []string{"stages", r.Rules + ": " + progress})
	for i, s := range r.Stages {
		if i == maxStagesShown {
			return append(rows, []string{"", fmt.Sprintf("and %d more; see them all with -o json", len(r.Stages)-i)})
		}
		text := phrase.CountedNames(s.Names)
		if s.Key != "" {
			text = s.Key + ": " + text
		}
		if i < r.Now.Stage {
			text += fmt.Sprintf(", %d %s", s.Answered, w.State("answered"))
		}
		for _, k := range []struct{ names, what string }{{s.Failed, "failed"}, {s.Unreachable, "unreachable"}, {s.Skipped, "skipped"}} {
			if k.names != "" {
				text += ", " + w.State(k.what) + ": " + k.names
			}
		}
		rows = append(rows, []string{fmt.Sprintf("stage %d", i+1), text})
	}
	return rows
}
