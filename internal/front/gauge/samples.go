package gauge

import (
	"bytes"
	"encoding/json"
	"strings"

	"dominion/call"
	"dominion/client"
)

// Update is news of one machine, or the end of the job.
type Update struct {
	Machine string
	Sample  json.RawMessage // It is nil once the machine's call has ended.
	Failed  string          // It says why the call failed.
	Err     error           // It is the job's error. No update follows it.
}

// Read passes the samples of a job of metric.watch to tell, until the job ends or tell returns false.
func Read(job *client.Job, tell func(Update) bool) {
	partial := make(map[string][]byte)
	for e, err := range job.Events() {
		if err != nil {
			tell(Update{Err: err})
			return
		}
		switch e := e.(type) {
		case *client.Output:
			if e.Stream != "stdout" {
				continue
			}
			if e.Dropped > 0 {
				partial[e.Machine] = nil // the rest of the broken line will fail as JSON
			}
			text := append(partial[e.Machine], e.Data...)
			for {
				line, rest, whole := bytes.Cut(text, []byte("\n"))
				if !whole {
					break
				}
				if json.Valid(line) && !tell(Update{Machine: e.Machine, Sample: bytes.Clone(line)}) {
					return
				}
				text = rest
			}
			partial[e.Machine] = bytes.Clone(text[:min(len(text), maxSample)])
		case *client.Group:
			why := ""
			if e.Status != call.Answered {
				why = e.Code.String()
				if e.Detail != "" {
					why = e.Detail
				}
				if e.Code == call.NoSession { // The wire keeps the released word.
					why = strings.Replace(why, "away since ", "offline since ", 1)
				}
			}
			for _, m := range e.Names {
				if !tell(Update{Machine: m, Failed: why}) {
					return
				}
			}
		}
	}
}

const maxSample = 256 << 10 // bytes of an unterminated line
