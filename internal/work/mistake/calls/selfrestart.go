package calls

import (
	"encoding/json"
	"strings"

	"dominion/internal/text/lazyregexp"
)

// editThenRestart matches a script that edits minion.yaml in place, and later restarts the agent.
var editThenRestart = lazyregexp.New(
	`(?:\bsed -\w*i.*|\btee .*|> *\S*)minion\.yaml(?s:.*)(?:restart +dominion-minion|dominion-minion +restart)`)

// findUncheckedRestart returns a likely mistake for such a command, because the agent cannot check the file in between.
func findUncheckedRestart(method string, args []byte) []string {
	var command struct {
		Script string   `json:"script"`
		Argv   []string `json:"argv"`
	}
	if !strings.HasPrefix(method, "command.") || json.Unmarshal(args, &command) != nil {
		return nil
	}

	text := command.Script + strings.Join(command.Argv, " ")
	if !strings.Contains(text, "minion.yaml") || strings.Contains(text, "config check") {
		return nil
	}
	if !editThenRestart().MatchString(text) {
		return nil
	}
	return []string{"the command edits minion.yaml and restarts the agent, so a typo would take the machines " +
		"offline; restart it in a separate order, which checks the file: service.restart dominion-minion"}
}
