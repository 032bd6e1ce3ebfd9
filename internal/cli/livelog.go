package cli

import (
	"encoding/json"
	"fmt"
	"slices"

	"dominion/client"
	"dominion/module"
)

// liveBytes counts the live output that was shown, by machine.
type liveBytes map[string]uint64

// trim removes the text from a log method's answers if all of it was shown live. Call it when the job is
// closed: a result may arrive before the last live output of its machine.
func (shown liveBytes) trim(method string, groups []*client.Group) []*client.Group {
	if shown == nil || method != "log.journal" && method != "log.tail" {
		return groups
	}
	var folder client.Folder
	for _, original := range groups {
		var answer struct {
			Lines int
			Text  module.Bytes
			Cut   uint64
		}
		missed := func(machine string) bool { return shown[machine] < uint64(len(answer.Text))+answer.Cut }
		g := *original
		if json.Unmarshal(g.Output, &answer) == nil && !slices.ContainsFunc(g.Names, missed) {
			g.Output = fmt.Appendf(nil, `{"lines":%d}`, answer.Lines)
		}
		folder.Add(&g)
	}
	return folder.Groups()
}
