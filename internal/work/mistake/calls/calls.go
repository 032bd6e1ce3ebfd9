// Package calls reports the likely mistakes in the arguments of built-in methods.
package calls

import (
	"context"
	"encoding/json"
	"fmt"

	"dominion/internal/work/mistake"
	"dominion/internal/work/steps"
)

// Report checks a call, or each of its steps. Other checks refuse arguments that cannot be read.
func Report(ctx context.Context, method string, args []byte) {
	if !mistake.IsCollected(ctx) {
		return
	}
	if method != steps.Method {
		reportOne(ctx, "", method, args)
		return
	}

	list, err := steps.Parse(args)
	if err != nil {
		return
	}
	for i, step := range list.Steps {
		prefix := ""
		if len(list.Steps) > 1 {
			prefix = fmt.Sprintf("step %d: ", i+1)
		}
		reportOne(ctx, prefix, step.Call, step.With)
	}
}

// ReportStaged checks a change that runs in stages, none of which may begin while the one before is going down.
func ReportStaged(ctx context.Context, method string, args []byte) {
	if (&steps.Step{Call: method, With: args}).RunsReboot() {
		mistake.Report(ctx, "this command returns before the machine restarts, so the next stage begins too early; "+
			"call reboot.now instead")
	}
}

func reportOne(ctx context.Context, prefix, method string, args []byte) {
	texts, notes := findArgumentMistakes(method, args, isLocalFile)
	texts = append(texts, findUncheckedRestart(method, args)...)
	texts = append(texts, findShellMistakes(method, args)...)

	for _, text := range texts {
		mistake.Report(ctx, prefix+text)
	}
	for _, text := range notes {
		mistake.Note(ctx, prefix+text)
	}
}

func findShellMistakes(method string, args []byte) []string {
	var command struct {
		Argv   []string `json:"argv"`
		Script string   `json:"script"`
	}
	if method != "command.run" && method != "command.shell" || json.Unmarshal(args, &command) != nil {
		return nil
	}
	return append(mistake.FindShellSyntax(command.Argv), mistake.FindCrontabEscapes(command.Script)...)
}
