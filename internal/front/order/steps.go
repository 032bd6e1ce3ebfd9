package order

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"dominion/call"
	"dominion/client"
	"dominion/internal/text/errtext"
	"dominion/internal/text/phrase"
	"dominion/internal/work/steps"
)

// UploadSteps sends the large files of a list, shows the progress, and returns the order's arguments.
func (s *Sender) UploadSteps(ctx context.Context, list *client.Steps) ([]byte, error) {
	opt := client.SendOptions{Reconnect: s.Reconnect}
	s.Face.BeginUpload(&opt)
	return s.Conn.SendSteps(ctx, list, opt)
}

// StartAtFailures lets each machine begin at the step that failed in a closed job. includeUnknown is the option of
// the rerun.
func (s *Sender) StartAtFailures(
	ctx context.Context, info *client.JobInfo, list *client.Steps, includeUnknown bool,
) error {
	names, _, err := s.Conn.SelectRerun(ctx, info.ID.String(), includeUnknown)
	if err != nil {
		return err
	}
	selected := make(map[string]bool)
	for _, name := range names {
		selected[name] = true
	}

	groups, err := s.findProgress(ctx, info, selected)
	if err != nil {
		return err
	}
	starts := make(map[int][]string)
	for _, g := range groups {
		step, err := list.StartAtFailure(info.ID, g)
		if err != nil {
			return err
		}
		starts[step] = append(starts[step], g.Names...)
	}
	for _, step := range slices.Sorted(maps.Keys(starts)) {
		s.Face.Tell("from step %d: %s", step, phrase.ReadableNames(starts[step]))
	}
	return nil
}

// findProgress returns the results that say how far machines came. For those that a rerun has not reached, it looks at
// the job before. It refuses to guess for a machine that may have run steps and has not said which.
func (s *Sender) findProgress(
	ctx context.Context, info *client.JobInfo, only map[string]bool,
) (found []*client.Group, _ error) {
	groups, err := s.foldUnanswered(ctx, info, only)
	if err != nil {
		return nil, err
	}
	continued, line := steps.CutContinued(info.Line)
	isForgotten, unreached := info.Dropped || !strings.HasPrefix(line, steps.Method+" "), make(map[string]bool)
	for _, g := range groups {
		mayHaveRun := g.Code.Unheard() || g.Code == call.Unknown || g.Code == call.Timeout || g.Cut > 0 || isForgotten
		hasRun := strings.HasPrefix(g.Detail, errtext.RanBut)
		switch {
		case g.Withheld:
			return nil, call.Errorf(call.Denied, "only %s can see which step %s reached; omit --from-failed",
				info.Operator, phrase.ReadableNames(g.Names))
		case len(g.Output) == 0 && (mayHaveRun || hasRun):
			return nil, call.Errorf(call.Invalid,
				"the job does not record which step %s reached; omit --from-failed",
				phrase.ReadableNames(g.Names))
		case len(g.Output) == 0 && continued != "":
			for _, name := range g.Names {
				unreached[name] = true
			}
		default:
			found = append(found, g)
		}
	}
	if len(unreached) == 0 {
		return found, nil
	}
	earlier, err := s.Conn.FindJob(ctx, continued)
	if err != nil || earlier.Record >= info.Record {
		return nil, cmp.Or(err, fmt.Errorf("job %s claims to continue a job that is not older than itself", info.ID))
	}
	groups, err = s.findProgress(ctx, &earlier, unreached)
	return append(found, groups...), err
}

// foldUnanswered includes late results. If only is not nil, it returns the results of those machines instead.
func (s *Sender) foldUnanswered(
	ctx context.Context, info *client.JobInfo, only map[string]bool,
) ([]*client.Group, error) {
	late, err := LateResults(ctx, s.Conn, info)
	if err != nil {
		return nil, err
	}
	job, err := s.Conn.Watch(ctx, info.ID, client.WatchOptions{Now: true})
	if err != nil {
		return nil, err
	}
	defer job.Close()
	var folder client.Folder
	_, err = Follow(job, func(e client.Event) error {
		if g, ok := e.(*client.Group); ok {
			for _, name := range g.Names {
				if own := *cmp.Or(late[name], g); only[name] || only == nil && own.Status != call.Answered {
					own.Names = []string{name}
					folder.Add(&own)
				}
			}
		}
		return nil
	})
	return folder.Groups(), err
}
