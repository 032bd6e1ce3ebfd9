package document

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"dominion/call"
	"dominion/client"
	"dominion/internal/text/phrase"
	"dominion/internal/work/steps"
)

// Result is one machine's result in json and jsonl. The first four keys are always present. If the
// machine answered, reason is empty and result is the method's output. A missing result is null.
type Result struct {
	Machine string          `json:"machine"`
	Status  string          `json:"status"` // answered, failed, unreachable, skipped; awaited while the job is open
	Reason  string          `json:"reason"`
	Result  json.RawMessage `json:"result"`
	Cut     uint64          `json:"cut,omitempty"`  // bytes of the result that the overlord did not keep
	Late    *Result         `json:"late,omitempty"` // a result that arrived after the machine was given up
	Via     string          `json:"via,omitempty"`  // of a ping: the path of the machine's overlord

	Recent *Recent `json:"recent,omitempty"` // the last output of a command that is awaited

	Warning string `json:"warning,omitempty"` // all that ListWarnings returns

	Code string `json:"code,omitempty"` // why the machine did not answer: a word of call.Code
	// A result with a code also says whether the call ran, and may have a cause.
	Ran   call.Ran   `json:"ran,omitempty"`
	Cause call.Cause `json:"cause,omitempty"`
}

// ResultOf converts one machine's result.
func ResultOf(r call.Result, status call.Status) Result {
	doc := Result{
		Machine: r.Machine, Status: status.String(), Reason: phrase.Reason(r.Code, r.Detail), Result: Raw(r.Output),
		Cut: r.Cut, Warning: strings.Join(ListWarnings(r.Code, r.Detail, r.Output), "; "), Code: NameCode(r.Code),
	}
	if r.Code != call.OK {
		doc.Ran = r.Ran()
		doc.Cause = r.Cause
	}
	return doc
}

// NameCode returns the value of the key code, which a success lacks.
func NameCode(code call.Code) string {
	if code == call.OK {
		return ""
	}
	return code.String()
}

// ListWarnings returns the warnings of a result: that of the agent, and those of the method or of each step.
func ListWarnings(code call.Code, detail string, output []byte) []string {
	warnings := []string{phrase.Warning(code, detail)}
	if bytes.Contains(output, []byte(`"warning"`)) { // Most outputs need no parsing.
		warnings = append(warnings, phrase.Warning(code, readWarning(output)))
		for i, step := range steps.ParseResult(output).Steps {
			if text := readWarning(step.Result); text != "" && step.Status == steps.OK {
				warnings = append(warnings, fmt.Sprintf("step %d: %s", i+1, text))
			}
		}
	}
	return slices.DeleteFunc(warnings, func(text string) bool { return text == "" })
}

func readWarning(output []byte) string {
	var answer struct {
		Warning string `json:"warning"`
	}
	_ = json.Unmarshal(output, &answer) // An output of another form has no warning.
	return answer.Warning
}

// Counts is the JSON form of a job's counts. Targeted is the sum of the others.
type Counts struct {
	Targeted    int `json:"targeted"`
	Answered    int `json:"answered"`
	Failed      int `json:"failed"`
	Unreachable int `json:"unreachable"`
	Skipped     int `json:"skipped"`
}

// CountsOf converts a job's counts.
func CountsOf(c call.Counts) Counts {
	return Counts{c.Targeted, c.Answered, c.Failed, c.Unreachable, c.Skipped}
}

// JobResults is the JSON form of a whole job. Job is empty if the target named no known machine.
type JobResults struct {
	Job     string   `json:"job,omitempty"`
	Method  string   `json:"method,omitempty"`
	Counts  Counts   `json:"counts"`
	Reason  string   `json:"reason,omitempty"` // why the job ended early, or who answered for others
	Open    bool     `json:"open,omitempty"`   // the job goes on
	Results []Result `json:"results"`

	Maintenance []Maintenance `json:"maintenance,omitempty"` // These machines were left out.
	Offline     []string      `json:"offline,omitempty"`     // So were these.
}

// Recent is the JSON form of the last output of a command that still runs. The offsets count the earlier bytes.
type Recent struct {
	Stdout       string `json:"stdout,omitempty"`
	StdoutBase64 []byte `json:"stdout_base64,omitempty"`
	StdoutOffset uint64 `json:"stdout_offset,omitempty"`
	Stderr       string `json:"stderr,omitempty"`
	StderrBase64 []byte `json:"stderr_base64,omitempty"`
	StderrOffset uint64 `json:"stderr_offset,omitempty"`
}

// Set takes the recent output of one stream.
func (d *Recent) Set(e *client.Recent) {
	data := e.Data
	if e.Offset > 0 {
		data = FromLineStart(data)
	}
	text, offset := "", e.Offset+uint64(len(e.Data)-len(data))
	if utf8.Valid(data) {
		text, data = string(data), nil
	}
	if e.Stream == "stdout" {
		d.Stdout, d.StdoutBase64, d.StdoutOffset = text, data, offset
	} else {
		d.Stderr, d.StderrBase64, d.StderrOffset = text, data, offset
	}
}

// FromLineStart removes the broken first line of a text that follows a gap, unless that is its only line.
func FromLineStart(data []byte) []byte {
	if _, rest, _ := bytes.Cut(data, []byte("\n")); len(rest) > 0 {
		return rest
	}
	return data
}
