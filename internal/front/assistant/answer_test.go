package assistant

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"dominion/call"
	"dominion/client"
)

// costly has the texts that grow most when JSON is quoted twice.
var costly = []string{"a", `"`, `\`, "<", "\x00", "\u2028", "😀", "\xff"}

func checkSize(t *testing.T, answer any, err error) {
	t.Helper()
	result := encodeResult(answer, err)
	wire, _ := json.Marshal(result)
	text := result.Content[0].(*mcp.TextContent).Text
	if len(wire) > 31_500 || result.IsError != (err != nil) || !json.Valid([]byte(text)) {
		t.Fatalf("the result has %d bytes: %.300s", len(wire), wire)
	}
}

func TestPagesOfCostlyResultsStaySmallAndHaveEveryMachine(t *testing.T) {
	const machines = 5000
	random := rand.New(rand.NewPCG(1, 2))
	for _, kinds := range []int{1, 3, 40} {
		groups := make([]*client.Group, kinds)
		for i := range groups {
			text := strings.Repeat(costly[(i+kinds)%len(costly)], random.IntN(40_000))
			output, _ := json.Marshal(map[string]string{"stdout": text})
			groups[i] = &client.Group{Status: call.DidFail, Code: call.Code(100 + i), Detail: text, Output: output}
		}
		for range machines { // Such names do not fold.
			g := groups[random.IntN(kinds)]
			g.Names = append(g.Names, fmt.Sprintf("i-%016xz", random.Uint64()))
		}
		folder, c := make(resultFolder), new(session)
		for _, g := range groups {
			folder.add(g, false)
			c.Tell("%s", g.Detail)
		}

		results, listed, counted := folder.sort(), 0, 0
		for offset := 0; offset > 0 || listed == 0; {
			answer := &jobAnswer{Failures: countFailures(results), Notes: c.listNotes()}
			err := answer.fill(answer, offset, len(results), func(i int) any { return results[i].buildRow(mostResult) })
			checkSize(t, answer, err)
			for _, row := range answer.Rows {
				if listed += row.(resultRow).Count; row.(resultRow).Cut == "" {
					t.Errorf("a row does not say that it was cut: %.200v", row)
				}
			}
			offset = answer.NextOffset
		}
		for _, n := range countFailures(results) {
			counted += n
		}
		if listed != machines || counted != machines {
			t.Errorf("%d kinds: %d machines are in rows, and %d are counted; want %d", kinds, listed, counted, machines)
		}
	}
}

func TestRowKeepsTheWarningsOfAResultThatIsCut(t *testing.T) {
	output := `{"packages":"` + strings.Repeat("a", 2*mostResult) + `","warning":"it removed nginx"}`
	folder := make(resultFolder)
	folder.add(&client.Group{Names: []string{"m1"}, Detail: "its services were not checked", Output: []byte(output)}, false)

	row := folder.sort()[0].buildRow(leastResult)
	if want := "its services were not checked; it removed nginx"; row.Warning != want || row.Start == "" {
		t.Errorf("the row has the warning %q and starts with %.20q; want %q and a start", row.Warning, row.Start, want)
	}
}

func TestLargeRowsErrorsAndPiecesStaySmall(t *testing.T) {
	for _, unit := range costly {
		text := strings.ToValidUTF8(strings.Repeat(unit, 50_000), "?")
		checkSize(t, nil, errors.New(text))
		rows := new(page)
		checkSize(t, rows, rows.fill(rows, 0, 30, func(int) any { return text }))

		var joined strings.Builder
		for offset := 0; offset > 0 || joined.Len() == 0; {
			piece, err := cutPiece(text, offset)
			checkSize(t, piece, err)
			joined.WriteString(piece.Text)
			offset = piece.NextOffset
		}
		if joined.String() != text {
			t.Errorf("the pieces of %q have %d bytes; want %d", unit, joined.Len(), len(text))
		}
	}
}

func FuzzDecodeArguments(f *testing.F) {
	for _, seed := range []string{
		``, `null`, `[]`, `{"target":"a","reason":"b","steps":[{"call":"c","with":{"n":9007199254740993}}]}`,
		`{"target":"a","reason":"b","stages":{"canary":1}}`, `{"Target":"a","target":" ","reason":"b","steps":[null]}`,
	} {
		f.Add([]byte(seed))
	}
	schema := describeArguments[proposeArguments]()
	f.Fuzz(func(t *testing.T, raw []byte) {
		var in proposeArguments
		err := decodeArguments(raw, schema, &in)
		if err != nil && call.CodeOf(err) != call.Invalid {
			t.Fatalf("the error %v is not one of the arguments", err)
		}
		if err == nil && (strings.TrimSpace(in.Target) == "" || in.Reason == "") {
			t.Fatalf("%s was accepted without a target or a reason", raw)
		}
	})
}
