package cli

import (
	"encoding/json"
	"fmt"

	"dominion/client"
	"dominion/module"
)

// liveBytes counts the live output that was shown, by machine.
type liveBytes map[string]uint64

// trim takes the text out of a log method's answer if each machine's lines were all shown live.
func (shown liveBytes) trim(method string, g *client.Group) {
	var answer struct {
		Lines int
		Text  module.Bytes
		Cut   uint64
	}
	if shown == nil || method != "log.journal" && method != "log.tail" || json.Unmarshal(g.Output, &answer) != nil {
		return
	}
	for r := range g.Results() {
		if shown[r.Machine] < uint64(len(answer.Text))+answer.Cut {
			return
		}
	}
	g.Output = fmt.Appendf(nil, `{"lines":%d}`, answer.Lines)
}
