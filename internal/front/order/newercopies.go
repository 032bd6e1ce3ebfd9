package order

import (
	"context"
	"fmt"
	"strings"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/work/callargs"
)

const maxNewerCopies = 5 // WarnOfNewerCopies names this many, the newest first.

// WarnOfNewerCopies names the newer copies that the remaining stages of a rollout may overwrite. The overlord drops
// the arguments of closed jobs, so the paths come from their lines, as far as the operator may read them.
func WarnOfNewerCopies(ctx context.Context, conn *client.Conn, info *client.JobInfo) (warnings []string) {
	own, isCopy := readCopy(info)
	if !isCopy || info.Rollout == nil {
		return nil
	}
	var unsent []string
	for i, stage := range info.Rollout.Stages {
		if i >= info.Rollout.Now.Stage {
			unsent = append(unsent, stage.Names)
		}
	}
	if len(unsent) == 0 {
		return nil
	}

	search := &apipb.Search{Method: info.Method, Machine: strings.Join(unsent, ","), SinceMs: info.Created.UnixMilli()}
	jobs, err := conn.Jobs(ctx, client.JobFilter{Search: search, Limit: 1000})
	if err != nil {
		return []string{"newer copies could not be listed: " + call.DetailOf(err)}
	}
	for _, j := range jobs {
		in, isCopy := readCopy(&j)
		mayHaveCopied := j.Open() || j.Counts.Answered+j.Counts.Failed > 0
		if isCopy && mayHaveCopied && own.Conflicts(in) && len(warnings) < maxNewerCopies {
			const text = "the remaining stages may overwrite %s, which the newer job %s of %s has copied"
			warnings = append(warnings, fmt.Sprintf(text, in.Path, j.ID, j.Operator))
		}
	}
	return warnings
}

// readCopy returns the destination and the content of a copy, if the job's line has them.
func readCopy(info *client.JobInfo) (in callargs.PutIn, ok bool) {
	terms := TermsOf(info)
	in.Path = strings.Join(terms.Find("path").Values, ",")
	in.Manifest, in.DryRun = strings.Join(terms.Find("manifest").Values, ","), terms.DryRun
	return in, info.Method == callargs.MethodPut && in.Path != ""
}
