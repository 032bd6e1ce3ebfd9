package steps

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"dominion/internal/machine/where"
	"dominion/internal/text/lazyregexp"
	"dominion/module"
)

// condition is the compiled if or until of a step.
type condition struct{ *where.Condition }

var comparedStatus = lazyregexp.New(`(?:^|[^.\w])status\.\w+\s*[=!]=\s*["']([^"']*)`)

// compile returns nil for an empty text. A condition sees only the steps before its own.
func (p *Plan) compile(i int, text string, seesResult bool) (*condition, error) {
	if text == "" {
		return nil, nil
	}
	for _, m := range comparedStatus().FindAllStringSubmatch(text, -1) {
		if !slices.Contains([]Status{OK, Failed, Unknown, Skipped, NotRun}, Status(m[1])) {
			return nil, fmt.Errorf(`unknown step status %.40q; use "ok", "failed", "unknown", "skipped" or "not run"`,
				m[1])
		}
	}
	facts := module.Field{Name: "facts", Type: "object"}
	if versions := p.find("facts.all"); len(versions) > 0 {
		facts.Fields = versions[0].Output
	}
	results, statuses := module.Field{Name: "steps", Type: "object"}, module.Field{Name: "status", Type: "object"}
	for k, s := range p.Steps[:i] {
		if s.ID != "" {
			results.Fields = append(results.Fields, module.Field{Name: s.ID, Type: "object", Fields: p.outputOf(k)})
			statuses.Fields = append(statuses.Fields, module.Field{Name: s.ID, Type: "string"})
		}
	}
	fields := []module.Field{facts, {Name: "name", Type: "string"}, results, statuses, {Name: "failed", Type: "bool"}}
	if seesResult {
		fields = append(fields, module.Field{Name: "result", Type: "object", Fields: p.outputOf(i)})
	}
	compiled, err := where.NewFields(fields).Compile(text)
	return &condition{compiled}, err
}

func (p *Plan) outputOf(i int) (fields []module.Field) {
	for _, v := range p.calls[i].versions {
		fields = append(fields, v.Output...)
	}
	return fields
}

// reads reports whether the condition depends on the value at a path, such as steps.up.changed. c may be nil.
func (c *condition) reads(path ...string) bool {
	wanted := strings.Join(path, ".") + "."
	return c != nil && slices.ContainsFunc(c.Paths(), func(used string) bool {
		return strings.HasPrefix(used+".", wanted) || strings.HasPrefix(wanted, used+".")
	})
}

// errUndecidedDry says that a condition needs a step that the dry run has left out.
var errUndecidedDry = errors.New("the condition depends on a step that has no dry run")

// judge decides a condition of the step that is next. result is that step's own output, or nil.
func (r *Run) judge(ctx context.Context, c *condition, result []byte) (bool, error) {
	results, statuses := make(map[string]any), make(map[string]Status)
	for k, o := range r.outcomes {
		id := r.Steps[k].ID
		if id == "" || !c.reads("steps", id) && !c.reads("status", id) {
			continue
		}
		if o.Status == NoDryRun {
			return false, errUndecidedDry
		}
		if at := slices.IndexFunc(o.Cut, func(name string) bool { return c.reads("steps", id, name) }); at >= 0 {
			return false, fmt.Errorf("steps.%s.%s was too long and was truncated", id, o.Cut[at])
		}
		result := withZeros(r.outputOf(k), o.Result)
		if o.Status != OK && result["exit"] != nil && membersOf(o.Result)["exit"] == nil {
			result["exit"] = []byte("-1") // Zero would say that the command has succeeded.
		}
		results[id], statuses[id] = result, o.Status
	}
	doc := map[string]any{
		"name": r.host.Name, "steps": results, "status": statuses, "failed": r.isFailing(),
		"result": withZeros(r.outputOf(len(r.outcomes)), result),
	}
	if c.reads("facts") { // They are gathered anew, since earlier steps may have changed them.
		facts, err := r.host.Call(ctx, "facts.all", nil, nil)
		if err != nil {
			return false, err
		}
		doc["facts"] = membersOf(facts)
	}
	holds, _, lacks, err := c.Judge(ctx, encode(doc))
	return holds, errors.Join(lacks, err)
}

// withZeros completes an output, because methods omit false and empty values, and a skipped step has none.
func withZeros(fields []module.Field, output []byte) map[string]json.RawMessage {
	zeros := map[string]string{"bool": "false", "int": "0", "float": "0", "string": `""`, "bytes": `""`}
	members := membersOf(output)
	maps.DeleteFunc(members, func(_ string, v json.RawMessage) bool { return string(v) == "null" })
	for _, f := range fields {
		switch {
		case members[f.Name] != nil:
		case zeros[f.Type] != "":
			members[f.Name] = json.RawMessage(zeros[f.Type])
		case strings.HasPrefix(f.Type, "[]"):
			members[f.Name] = json.RawMessage("[]")
		case strings.HasPrefix(f.Type, "map["):
			members[f.Name] = json.RawMessage("{}")
		}
	}
	return members
}
