package steps

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Status is the outcome of one step in a word.
type Status string

// The statuses.
const (
	OK       Status = "ok"
	Failed   Status = "failed"
	Unknown  Status = "unknown"    // The machine went down meanwhile.
	Skipped  Status = "skipped"    // Its condition was false.
	NotRun   Status = "not run"    // The list had failed or was stopped.
	NoDryRun Status = "no dry run" // A dry run has left it out.
)

// Result is the output of Method.
type Result struct {
	Changed bool      `json:"changed" doc:"whether any step changed something, or would in a dry run"`
	DryRun  bool      `json:"dry_run,omitempty" doc:"whether this was a dry run"`
	Steps   []Outcome `json:"steps,omitempty" doc:"one entry for each step"`
	Same    bool      `json:"same,omitempty" doc:"true if a scheduled run omits the field steps, because it is the same as in the previous run"`
}

// Outcome is what became of one step.
type Outcome struct {
	ID      string          `json:"id,omitempty" doc:"the step's id"`
	Method  string          `json:"method,omitempty" doc:"its method"`
	Line    string          `json:"line,omitempty" doc:"method and arguments as text, with secrets masked"`
	Sum     string          `json:"sum,omitempty" doc:"a digest of the step's complete method and arguments, by which a rerun recognises the step"`
	Status  Status          `json:"status" doc:"ok, failed, unknown, skipped, not run, or no dry run (the method does not support dry runs)"`
	Reason  string          `json:"reason,omitempty" doc:"why it did not succeed"`
	Result  json.RawMessage `json:"result,omitempty" doc:"the method's output"`
	Cut     []string        `json:"cut,omitempty" doc:"fields of result that were too long and were truncated; for a string, the end is kept"`
	Earlier bool            `json:"earlier,omitempty" doc:"whether the step was already done by the earlier job that this one continues"`

	WholeSum string `json:"whole_sha256,omitempty" doc:"with cut: the SHA-256 of the whole result"`

	CleanupMissing bool `json:"cleanup_missing,omitempty" doc:"true for a cleanup step (one marked always) that did not succeed, although an earlier step had run"`

	Code string `json:"code,omitempty" doc:"for a failed or unknown step: the kind of error, such as failed or cancelled"`
}

// ParseResult reads a machine's output. What is no Result has no steps.
func ParseResult(output []byte) (r Result) {
	if json.Unmarshal(output, &r) != nil || len(r.Steps) > MaxSteps {
		return Result{}
	}
	return r
}

// Changed reports whether the step's output has changed: true.
func (o Outcome) Changed() bool { return string(membersOf(o.Result)["changed"]) == "true" }

// fails reports whether an outcome ends the list.
func (s Step) fails(o Outcome) bool { return o.Status == Unknown || o.Status == Failed && !s.MayFail }

// trim shortens the longest fields of the output until it has about room bytes.
func (o *Outcome) trim(room int) {
	if len(o.Result) <= room {
		return
	}
	o.noteDigest()
	members := membersOf(o.Result)
	names := slices.Sorted(maps.Keys(members))
	slices.SortStableFunc(names, func(a, b string) int { return len(members[a]) - len(members[b]) })
	for k, name := range names {
		value, share := members[name], room/(len(names)-k)-len(name)-len(`"":,`)
		if len(value) > share {
			o.Cut = append(o.Cut, name)
			delete(members, name)
			var text string
			if json.Unmarshal(value, &text) != nil || strings.HasSuffix(name, "base64") {
				continue
			}
			for len(value) > share && text != "" {
				text = text[len(text)-max(0, min(share, len(text)*7/8)):]
				value = encode("…" + strings.ToValidUTF8(text, ""))
			}
			members[name] = value
		}
		room -= len(value) + len(name) + len(`"":,`)
	}
	o.Result = encode(members)
	if len(o.Cut) == 0 {
		o.WholeSum = ""
	}
}

// Heading names a step, as progress and logs do.
func Heading(index, count int, line string) string {
	return fmt.Sprintf("step %d of %d: %s", index+1, count, line)
}

// LastHeading reads the end of a machine's progress. count is zero if that is no heading.
func LastHeading(progress []byte) (index, count int, line string) {
	text := strings.TrimSuffix(string(progress), "\n")
	head, line, _ := strings.Cut(text[strings.LastIndexByte(text, '\n')+1:], ": ")
	if _, err := fmt.Sscanf(head, "step %d of %d", &index, &count); err != nil || index < 1 || index > count ||
		count > MaxSteps {
		return 0, 0, ""
	}
	return index - 1, count, line
}
