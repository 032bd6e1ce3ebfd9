package ui

import (
	"strings"

	"dominion/internal/text/lazyregexp"
	"dominion/internal/work/steps"
)

// measurements matches the fields that differ on each machine even if a step did the same on all.
var measurements = lazyregexp.New(`,"(at|boot_id|booted_at|seconds|millis)":("[^"]*"|[-+.\de]+)`)

// StepLines shows the output of a step, or why it has none. It leaves out the reason of a failure.
func StepLines(o steps.Outcome) []string {
	if o.CleanupMissing {
		return append(listOutputLines(o), "NO CLEANUP: this cleanup step (always: true) has not succeeded")
	}
	return listOutputLines(o)
}

func listOutputLines(o steps.Outcome) (lines []string) {
	switch {
	case o.Earlier:
		return []string{"left out: the earlier job had already passed this step"}
	case o.Status == steps.Skipped, o.Status == steps.NotRun, o.Status == steps.NoDryRun:
		return []string{EscapeLine(strings.TrimSuffix(string(o.Status)+": "+o.Reason, ": "))}
	case o.Method == "reboot.now", o.Method == "network.check", o.Method == "network.http":
		o.Result = measurements().ReplaceAll(o.Result, nil)
	}
	if len(o.Result) > 0 && o.Method != steps.Method {
		lines = LinesOf(o.Method)(o.Result)
	}
	if len(o.Cut) > 0 {
		lines = append(lines, "(truncated: "+EscapeLine(strings.Join(o.Cut, ", "))+")")
	}
	return lines
}

// listLines shows all steps of one machine.
func listLines(output []byte) (lines []string) {
	result := steps.ParseResult(output)
	if result.Same {
		return []string{"the same output as in the previous run"}
	} else if len(result.Steps) == 0 {
		return ResultLines(output)
	}
	for i, o := range result.Steps {
		lines = append(lines, EscapeLine(steps.Heading(i, len(result.Steps), o.Line)))
		body := StepLines(o)
		if o.Status == steps.Failed || o.Status == steps.Unknown {
			body = append(TextLines(string(o.Status)+": "+o.Reason), body...)
		}
		for _, line := range body {
			lines = append(lines, "    "+line)
		}
	}
	return lines
}
