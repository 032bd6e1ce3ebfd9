package packaging_test

import (
	"cmp"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// control matches what moves the cursor or erases, and the sequences that change nothing in the text.
var control = regexp.MustCompile(`\x1b\[([\d;?]*)([A-Za-z])|[\r\n]|[^\x1b\r\n]+`)

// renderScreen returns the text that a terminal is left with, so without the progress lines that were erased.
func renderScreen(raw string) string {
	lines, row, col := [][]rune{nil}, 0, 0
	for _, m := range control.FindAllStringSubmatch(raw, -1) {
		switch line := lines[row]; {
		case m[0] == "\r":
			col = 0
		case m[0] == "\n":
			if row, col = row+1, 0; row == len(lines) {
				lines = append(lines, nil)
			}
		case m[2] == "A":
			n, _ := strconv.Atoi(m[1]) // No number means one.
			row, col = max(0, row-max(1, n)), 0
		case m[2] == "K":
			lines[row] = line[:col]
		case m[2] == "J":
			lines = append(lines[:row], line[:col])
		case m[2] == "":
			text := []rune(m[0])
			lines[row] = slices.Concat(line[:col], text, line[min(len(line), col+len(text)):])
			col += len(text)
		}
	}
	var b strings.Builder
	for _, line := range lines {
		b.WriteString(strings.TrimRight(string(line), " ") + "\n")
	}
	return strings.TrimRight(b.String(), "\n") + "\n"
}

// randomText matches keys, tokens and digests, which a page shows as an ellipsis.
var randomText = regexp.MustCompile(`(Bearer |sha256:|sha256//|SHA256:)[\w+/=.:-]{20,}|()\b[0-9a-f]{32,}\b`)

// buildSuffix matches what a version has after its release's number, with the gap to the next column.
var buildSuffix = regexp.MustCompile(`\+\d+\.g[0-9a-f]+(\.dirty)?(  )?`)

// varying matches what differs from run to run: ids, times, versions, addresses, durations and sizes. So do the numbers
// of the audit log, which also has records that nobody ordered.
var varying = regexp.MustCompile(strings.Join([]string{
	`\b[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b`,
	`\b\d{4}-?\d\d-?\d\d([ T]\d\d:?\d\d(:?\d\d(\.\d+)?)?(Z| UTC)?)?`,
	`\b\d\d:\d\d(:\d\d)?`,
	`\b[0-9a-f]{8}\b`,
	`\b\d+\.\d+\.\d+([\w.+~:-]*\w)?`,
	`\b\d+(\.\d+)? to \d+(\.\d+)? ms\b`,
	`\b(\d+(\.\d+)? ?(µs|ms|s|m|h|d|[KMGT]i?B?|B))+\b`,
	`\b(\d+ (audit )?records?|records? \d+)\b`,
}, "|"))

// essence returns what two outputs must have in common. The expression more names text that may differ or lack.
func essence(output, more string) string {
	output = strings.Join(strings.Fields(output), " ")
	output = strings.ReplaceAll(output, `, "`, `,"`) // Protobuf's JSON has this blank in some builds.
	output = regexp.MustCompile(more).ReplaceAllString(output, "")
	return varying.ReplaceAllString(strings.Join(strings.Fields(output), " "), "#")
}

// wrapLines breaks the lines that are too long for a page.
func wrapLines(text string) string {
	const width = 120
	var b strings.Builder
	for line := range strings.Lines(text) {
		for len(line) > width+1 {
			cut := strings.LastIndexByte(line[:width+1], ' ')
			if cut <= 2 {
				break
			}
			b.WriteString(strings.TrimRight(line[:cut], " ") + "\n")
			line = " " + line[cut:]
		}
		b.WriteString(line)
	}
	return b.String()
}

// compareOutput fails the test unless a block of commands printed what its page shows. With UPDATE_MANUAL it writes
// the new output into the page.
func compareOutput(t *testing.T, page string, last step, printed, more string) {
	t.Helper()
	printed = buildSuffix.ReplaceAllStringFunc(printed, func(suffix string) string {
		if strings.HasSuffix(suffix, " ") {
			return strings.Repeat(" ", len(suffix))
		}
		return ""
	})
	printed = wrapLines(randomText.ReplaceAllString(printed, "$1…"))
	if essence(printed, more) == essence(last.shows, more) {
		return
	}
	if os.Getenv("UPDATE_MANUAL") == "" {
		t.Errorf("%s\nprints\n%s\nbut %s shows\n%s\nIf the change is intended, run: make manual",
			last.text, printed, page, last.shows)
		return
	}
	text := readPage(t, page)
	at := block.FindAllStringSubmatchIndex(text, -1)[last.block][2*groupOutput:]
	if err := os.WriteFile("../"+page, []byte(text[:at[0]]+printed+text[at[1]:]), 0o644); err != nil {
		t.Fatal(err)
	}
	t.Logf("%s has the new output of %s", page, last.text)
}

func TestScreenLosesWhatWasErased(t *testing.T) {
	for raw, want := range map[string]string{
		"\r\x1b[K1/3: 1 answered\r\x1b[Kweb1: ok\r\n":                  "web1: ok\n",
		"above\r\nbar\r\x1b[K\x1b[A\x1b[Kdone\r\n":                     "done\n",
		"a\r\nb\r\nc\r\n\x1b[3A\r\x1b[1mx\x1b[0m\x1b[K\r\n\x1b[Jy\r\n": "x\ny\n",
		"12345\rab\r\n": "ab345\n",
	} {
		if got := renderScreen(raw); got != want {
			t.Errorf("%q leaves %q; want %q", raw, got, want)
		}
	}
}

func TestOutputMayDifferOnlyInWhatVaries(t *testing.T) {
	const shown = "web[1,2] (2): alive, 0.2 to 0.4 ms\nwritten  21K at 2026-01-02 10:05:12Z by 0.6.0+14.gabc, 3 machines\n" +
		"58 audit records\n" +
		`{"a":1,"b":2}`
	for _, c := range []struct {
		old, now, more string
		same           bool
	}{
		{old: "0.2 to 0.4 ms", now: "11 ms", same: true},
		{old: "  21K", now: " 1.5M", same: true},
		{old: "2026-01-02 10:05:12Z", now: "2031-12-31 23:59:59Z", same: true},
		{old: "0.6.0+14.gabc", now: "0.7.0+1.g123.dirty", same: true},
		{old: "0.6.0+14.gabc", now: "1.0.0", same: true},
		{old: "3 machines", now: "4 machines", more: `\d+ machines`, same: true},
		{old: `,"b"`, now: `, "b"`, same: true},
		{old: `,"b":2`, now: `, "b":3`, more: `"b":\d`, same: true},
		{old: "58 audit", now: "59 audit", same: true},
		{old: "3 machines", now: "4 machines"},
		{old: "3 machines", now: "3 minions"},
		{old: "web[1,2] (2)", now: "web1"},
		{old: "written  21K", now: "written"},
	} {
		printed := strings.Replace(shown, c.old, c.now, 1)
		if same := essence(printed, c.more) == essence(shown, c.more); same != c.same {
			t.Errorf("%q in place of %q, with %q: equal is %t", c.now, c.old, cmp.Or(c.more, "nothing more"), same)
		}
	}
}
