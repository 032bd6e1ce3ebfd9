package assistant

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"dominion/call"
	"dominion/client"
	"dominion/internal/front/order"
	"dominion/internal/text/plainjson"
	"dominion/internal/text/truncate"
	"dominion/target"
)

// Sizes in bytes, as measure counts them. A message with its envelope stays below 32,000 bytes.
const (
	maxAnswer = 31_000
	maxRow    = 12_000 // One row fits beside all notes and summaries.
	maxNames  = 600
	maxError  = 4000
)

// measure returns the size of a value on the wire, where its JSON is quoted once more as the text of a result.
func measure(value any) int {
	text, _ := plainjson.Marshal(value) // All answers encode.
	quoted, _ := json.Marshal(string(text))
	return len(quoted) - len(`""`)
}

// takePrefix returns a beginning of a text that measures at most limit.
func takePrefix(text string, limit int) string {
	text = truncate.Bytes(text, limit)
	for size := measure(text); size > limit && text != ""; size = measure(text) {
		text = truncate.Bytes(text, min(len(text)*limit/size, len(text)-1))
	}
	return text
}

// cutText is takePrefix, and marks a cut.
func cutText(text string, limit int) string {
	if kept := takePrefix(text, limit); kept != text {
		return kept + "…"
	}
	return text
}

// nameList is a set of machines in an answer.
type nameList struct {
	Count int    `json:"count"`
	Names string `json:"machines"` // Names is a target, unless some are left out.
	// Unlisted counts the machines that Names leaves out.
	Unlisted int `json:"unlisted,omitempty"`
}

// foldNames lists as many of some machines as fit into maxNames.
func foldNames(names []string) nameList {
	names = slices.Sorted(slices.Values(names))
	list := nameList{Count: len(names), Names: target.Fold(names)}
	for shown := len(names); len(list.Names) > maxNames && shown > 1; {
		shown = max(1, min(shown-1, shown*maxNames/len(list.Names)))
		list.Names, list.Unlisted = target.Fold(names[:shown]), len(names)-shown
	}
	return list
}

// page is the part of an answer that has a long list.
type page struct {
	Total      int    `json:"total_rows"`
	Rows       []any  `json:"rows"`
	NextOffset int    `json:"next_offset,omitempty"`
	More       string `json:"more,omitempty"`
}

// oversizedRow stands for a row that would not fit into an answer.
type oversizedRow struct {
	Cut   string `json:"cut"`
	Start string `json:"start"`
}

// fill adds the rows from an offset on, as many as fit. answer is the document that contains p, and is otherwise
// complete.
func (p *page) fill(answer any, offset, total int, buildRow func(index int) any) error {
	const reserve = 200 // for NextOffset and More
	if offset < 0 || offset > total {
		return call.Errorf(call.Invalid, "offset %d is out of range: there are %d rows; use 0, or the next_offset "+
			"of the previous page",
			offset, total)
	}

	p.Total, p.Rows = total, []any{}
	room := maxAnswer - reserve - measure(answer)
	for i := offset; i < total; i++ {
		row := buildRow(i)
		if size := measure(row); size > maxRow {
			text, _ := plainjson.Marshal(row) // All answers encode.
			why := fmt.Sprintf("this row is too large (%d bytes); request less data", size)
			row = oversizedRow{why, takePrefix(string(text), maxRow/4)}
		}
		if room -= measure(row) + len(","); room < 0 && i > offset {
			p.NextOffset = i
			p.More = fmt.Sprintf("%d more rows; narrow the query, or repeat it with offset %d", total-i, i)
			break
		}
		p.Rows = append(p.Rows, row)
	}
	return nil
}

// advisedError is an error that knows the assistant's next step.
type advisedError struct {
	error
	next string
}

func (e *advisedError) Unwrap() error { return e.error }

// advise replaces the usual next step for an error's code.
func advise(err error, next string) error { return &advisedError{err, next} }

// notedError is an error with the notes that the call has gathered, which often explain it.
type notedError struct {
	error
	notes []string
}

func (e *notedError) Unwrap() error { return e.error }

const (
	listTargets = `Call the "machines" tool with the target "*" to see which machines, groups and labels exist.`
	tellPerson  = "Tell the user; you cannot change this yourself."
)

func chooseNextStep(err error) string {
	if e, ok := errors.AsType[*advisedError](err); ok {
		return e.next
	}
	if _, ok := errors.AsType[*client.MaintenanceError](err); ok {
		return "Wait until the maintenance is over, or tell the user."
	}
	if _, ok := errors.AsType[order.NoMachineError](err); ok {
		return listTargets
	}

	switch call.CodeOf(err) {
	case call.Invalid:
		return "Correct the arguments, and call the tool again."
	case call.NoMatch:
		return listTargets
	case call.Denied:
		return "Only a person can give you more rights. The \"methods\" tool shows what you may read or propose."
	case call.TooMany:
		return "Request less data: narrow the target, the pattern or the time."
	case call.Unavailable, call.NoSession, call.Busy:
		return "Try again in a minute; repeating a proposal is safe. If it fails again, or the error names a command, " +
			"tell the user."
	}
	return tellPerson
}

// encodeResult turns an answer or an error into a tool's result: one text, which is a JSON object.
func encodeResult(answer any, err error) *mcp.CallToolResult {
	if size := measure(answer); err == nil && size > maxAnswer {
		err = advise(fmt.Errorf("the response is too large: %d bytes (the limit is %d)",
			size, maxAnswer), "Request less data.")
	}
	if err != nil {
		failure := struct {
			Error string   `json:"error"`
			Next  string   `json:"next"`
			Notes []string `json:"notes,omitempty"`
		}{Error: cutText(describeError(err), maxError), Next: chooseNextStep(err)}
		if e, ok := errors.AsType[*notedError](err); ok {
			failure.Notes = e.notes
		}
		answer = failure
	}

	text, _ := plainjson.Marshal(answer) // All answers encode.
	content := &mcp.TextContent{Text: strings.ToValidUTF8(string(text), "?")}
	return &mcp.CallToolResult{IsError: err != nil, Content: []mcp.Content{content}}
}

// describeError leaves out the steps of this program that led to an error with a code.
func describeError(err error) string {
	if e, ok := errors.AsType[*call.Error](err); ok && e.Detail != "" {
		return e.Detail
	}
	return err.Error()
}
