package client

import (
	"context"
	"encoding/json"
	"fmt"

	"dominion/internal/mistake"
	"dominion/internal/steps"
)

// reportTimedMistakes checks an order that has a start time.
func (c *Client) reportTimedMistakes(ctx context.Context, method string, args []byte) {
	if !c.opt.At.IsZero() {
		mistake.Report(ctx, findLateMistakes(method, args)...)
	}
}

// findLateMistakes returns the likely mistakes of work that runs later, when nobody watches it fail. Other checks
// refuse arguments that cannot be read.
func findLateMistakes(method string, args []byte) (texts []string) {
	if method != steps.Method {
		return findCommandMistakes(method, args)
	}
	list, err := steps.Parse(args)
	if err != nil {
		return nil
	}

	for i, step := range list.Steps {
		for _, text := range findCommandMistakes(step.Call, step.With) {
			if len(list.Steps) > 1 {
				text = fmt.Sprintf("step %d: %s", i+1, text)
			}
			texts = append(texts, text)
		}
	}
	return texts
}

func findCommandMistakes(method string, args []byte) []string {
	var command struct {
		Argv   []string `json:"argv"`
		Script string   `json:"script"`
	}
	if method != "command.run" && method != "command.shell" || json.Unmarshal(args, &command) != nil {
		return nil
	}
	return append(mistake.FindShellSyntax(command.Argv), mistake.FindCrontabEscapes(command.Script)...)
}
