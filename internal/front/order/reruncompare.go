package order

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"dominion/call"
	"dominion/client"
	"dominion/internal/work/callargs"
	"dominion/internal/work/steps"
	"dominion/module"
)

// MissingError refuses a rerun that lacks arguments of its job, or may lack some.
type MissingError struct {
	Job     call.JobID
	Method  string     // Method is that of the rerun.
	Given   Terms      // Given has the arguments of the rerun.
	Missing []Argument // Missing is empty if the job does not tell its arguments.
	Unknown []string   // Unknown then has the fields that the job may have had.
}

func (e *MissingError) Error() string {
	if len(e.Missing) == 0 {
		const text = "not all arguments of job %s are recorded, and it may have had %s"
		return fmt.Sprintf(text, e.Job, strings.Join(e.Unknown, ", "))
	}
	names := make([]string, len(e.Missing))
	for i, a := range e.Missing {
		names[i] = a.String()
	}
	return fmt.Sprintf("job %s also had %s", e.Job, strings.Join(names, ", "))
}

// compareArguments reads the arguments of r, and refuses them if they lack some of the job's.
func (p *repetition) compareArguments(ctx context.Context, r *Request) error {
	schema, err := p.Conn.Schema(ctx, r.Method)
	if e, ok := errors.AsType[*call.Error](err); ok && e.Code == call.NotFound {
		return call.Errorf(call.Invalid, "%s", e.Detail)
	} else if err != nil {
		return err
	}
	args, err := r.Arguments(schema)
	if err != nil {
		return err
	}
	r.Arguments = func(module.Schema) ([]byte, error) { return args, nil } // Standard input can be read only once.
	if !p.opt.AsGiven {
		err := CheckRepeats(p.job, schema, args, r.DryRun || p.opt.ForReal)
		if e, ok := errors.AsType[*MissingError](err); ok && len(e.Missing) == 0 && p.opt.IsScript {
			p.Face.Tell("warning: %v; if you have specified all of the job's arguments, add --as-given", e)
		} else if err != nil {
			return err
		}
	}

	var given map[string]any
	if json.Unmarshal(args, &given) != nil || given[dryRunField] == nil {
		p.keepDryRun(r)
	}
	if dropDryRun(schema.Line(nil, args)) != dropDryRun(p.job.Line) {
		p.tellEarlier()
	}
	return nil
}

// CheckRepeats returns a *MissingError if args lack arguments of a job, or may lack some. decidesDryRun says that the
// operator has chosen for or against a dry run.
func CheckRepeats(job *client.JobInfo, schema module.Schema, args []byte, decidesDryRun bool) error {
	args, err := callargs.AddDefaults(schema.Name, args) // The job's arguments have them.
	if err != nil {
		return err
	}
	var given map[string]any
	if err := json.Unmarshal(args, &given); err != nil {
		return call.Errorf(call.Invalid, "the arguments are not a JSON object: %v", err)
	}
	earlier := TermsOf(job)
	e := &MissingError{Job: job.ID, Method: schema.Name, Given: readTerms(schema.Name, schema.Line(nil, args))}
	e.Missing = earlier.findMissing(schema, given)
	for _, f := range schema.Fields {
		mayLack := given[f.Name] == nil || strings.HasPrefix(f.Type, "map[")
		if !earlier.IsComplete && mayLack && (f.Name != dryRunField || !decidesDryRun) {
			e.Unknown = append(e.Unknown, f.Name)
		}
	}
	if len(e.Missing)+len(e.Unknown) > 0 {
		return e
	}
	return nil
}

// dropDryRun returns a line without the argument for a dry run.
func dropDryRun(line string) string {
	return strings.NewReplacer(" "+dryRunField+"=true", "", " "+dryRunField+"=false", "").Replace(line)
}

// findMissing returns the arguments that given lacks, except those that had their default.
func (t Terms) findMissing(schema module.Schema, given map[string]any) (missing []Argument) {
	for _, a := range t.Arguments {
		f, isField := schema.Field(a.Name)
		if f.Type == "bool" {
			f.Default = cmp.Or(f.Default, "false")
		}
		value := given[a.Name]
		entries, _ := value.(map[string]any)
		list, isList := value.([]any)
		switch {
		case a.Key != "" && entries[a.Key] != nil:
		case a.Key == "" && value != nil && (!isList || len(list) > 0):
		case a.Key == "" && isField && slices.Equal(a.Values, []string{f.Default}):
		case a.Name == "argv" && schema.Name == "command.shell", a.Name == "script" && schema.Name == "command.run":
			// The operator has added or removed the shell.
		default:
			missing = append(missing, a)
		}
	}
	return missing
}

// compareSteps keeps the dry run of a job with steps. Their file has all other arguments.
func (p *repetition) compareSteps(ctx context.Context, r *Request) error {
	if !p.earlier.IsComplete && !r.DryRun && !p.opt.ForReal {
		groups, err := p.foldUnanswered(ctx, p.job, nil)
		if err != nil {
			return err
		}
		at := slices.IndexFunc(groups, func(g *client.Group) bool { return len(steps.ParseResult(g.Output).Steps) > 0 })
		switch {
		case at >= 0:
			p.earlier.DryRun = steps.ParseResult(groups[at].Output).DryRun
		case p.opt.AsGiven:
		case p.opt.IsScript:
			p.Face.Tell("warning: cannot tell whether job %s was a dry run; add --dry-run or --dry-run=false", p.job.ID)
		default:
			return call.Errorf(call.Invalid, "cannot tell whether job %s was a dry run; nothing was sent; "+
				"add --dry-run or --dry-run=false", p.job.ID)
		}
	}
	p.keepDryRun(r)

	prepare := r.Arguments
	r.Arguments = func(schema module.Schema) ([]byte, error) {
		args, err := prepare(schema)
		if err != nil {
			return nil, err
		}
		if !p.hasSameSteps(ctx, args) {
			p.tellEarlier()
		}
		return args, p.reportUndoneSteps(ctx, p.job, schema, args)
	}
	return nil
}

// hasSameSteps reports whether a list of steps has the line of the job.
func (p *repetition) hasSameSteps(ctx context.Context, args []byte) bool {
	list, err := steps.Parse(args)
	if err != nil {
		return false
	}
	list.Continues, _ = steps.CutContinued(p.job.Line)
	list.DryRun = p.earlier.DryRun
	return p.planSteps(ctx, list).Line(nil) == p.job.Line
}

// tellEarlier shows the line of a job that the rerun differs from.
func (p *repetition) tellEarlier() {
	if p.job.Line != "" && !p.earlier.Private {
		p.Face.Tell("compare with the earlier order: %s", p.job.Line)
	}
}
