package jobview

import (
	"encoding/json"
	"fmt"
	"slices"

	"dominion/client"
	"dominion/internal/work/printed"
	"dominion/module"
)

func isLogMethod(method string) bool { return method == "log.journal" || method == "log.tail" }

// logAnswer is the result of a log method.
type logAnswer struct {
	Lines int
	Text  module.Bytes
	Cut   uint64
}

// readKeptStreams returns the output in the result of a command or a log method.
func readKeptStreams(output []byte) []printed.Stream {
	var log logAnswer
	if json.Unmarshal(output, &log) == nil && len(log.Text) > 0 {
		return []printed.Stream{{Name: "stdout", Head: log.Text, Total: uint64(len(log.Text)) + log.Cut}}
	}
	return printed.ListStreams(output)
}

// LiveBytes counts the live output that was shown, by machine.
type LiveBytes map[string]uint64

// trim removes the text from a log method's answers if all of it was shown live. Call it when the job is
// closed: a result may arrive before the last live output of its machine.
func (shown LiveBytes) trim(method string, groups []*client.Group) []*client.Group {
	if shown == nil || !isLogMethod(method) {
		return groups
	}
	var folder client.Folder
	for _, original := range groups {
		var answer logAnswer
		missed := func(machine string) bool { return shown[machine] < uint64(len(answer.Text))+answer.Cut }
		g := *original
		if json.Unmarshal(g.Output, &answer) == nil && !slices.ContainsFunc(g.Names, missed) {
			g.Output = fmt.Appendf(nil, `{"lines":%d}`, answer.Lines)
		}
		folder.Add(&g)
	}
	return folder.Groups()
}
