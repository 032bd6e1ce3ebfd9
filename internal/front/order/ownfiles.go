package order

import (
	"context"
	"fmt"
	"strings"

	"dominion/client"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/nameset"
	"dominion/internal/work/mistake"
)

// UploadEach is Upload for files that differ between the machines of a request.
func (s *Sender) UploadEach(
	ctx context.Context, r Request, path string, each client.Each, opt client.SendOptions,
) (*client.Sent, error) {
	c, err := s.NewClient(ctx, &r)
	if err == nil && each.Template {
		err = s.reportHiddenVariables(ctx, &r.Options, each.Vars)
	}
	if err != nil {
		return nil, err
	}
	opt.Reconnect = s.Reconnect
	s.Face.BeginUpload(&opt)
	return c.SendEach(ctx, path, each, opt)
}

// UploadOwnFiles makes and sends the files of a list that differ between the machines of a request.
func (s *Sender) UploadOwnFiles(ctx context.Context, r Request, list *client.Steps) error {
	if !list.HasOwnFiles() {
		return nil
	}
	c, err := s.NewClient(ctx, &r)
	if err == nil && list.HasTemplate() {
		err = s.reportHiddenVariables(ctx, &r.Options, list.Vars())
	}
	if err != nil {
		return err
	}
	opt := client.SendOptions{Reconnect: s.Reconnect}
	s.Face.BeginUpload(&opt)
	return r.explainNoMatch(c.SendOwnFiles(ctx, list, opt))
}

// reportHiddenVariables reports templates without any variable in the rerun of a private job, whose line has no record
// of them.
func (s *Sender) reportHiddenVariables(ctx context.Context, o *client.Options, vars client.Vars) error {
	earlier := o.Rerun
	if !o.Continues.IsZero() {
		earlier = o.Continues.String()
	}
	if earlier == "" || vars.File != "" || len(vars.Values) > 0 {
		return nil
	}

	job, err := s.Conn.FindJob(ctx, earlier)
	if err == nil && TermsOf(&job).Private {
		mistake.Report(ctx, fmt.Sprintf("job %s was private, and may have had --var or --vars; specify them again", job.ID))
	}
	return err
}

// variableArgument matches the arguments of a line that record the variables of a template.
var variableArgument = lazyregexp.New(` (vars_file|vars\.[^ =]+)=`)

// reportLostVariables reports the rerun of a list whose templates lack variables of the job.
func reportLostVariables(ctx context.Context, job *client.JobInfo, line string) {
	var lost []string
	for _, found := range variableArgument().FindAllStringSubmatch(job.Line, -1) {
		if !strings.Contains(line, found[0]) {
			lost = append(lost, strings.NewReplacer("vars_file", "--vars", "vars.", "--var ").Replace(found[1]))
		}
	}
	if len(lost) > 0 {
		const text = "job %s also had %s; specify that again"
		mistake.Report(ctx, fmt.Sprintf(text, job.ID, strings.Join(nameset.Sort(lost), ", ")))
	}
}
