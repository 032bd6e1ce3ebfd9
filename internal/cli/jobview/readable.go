package jobview

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strings"
	"time"

	"dominion/audit"
	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/machine/event"
	"dominion/internal/minion"
	"dominion/internal/text/phrase"
	"dominion/internal/text/plainjson"
	"dominion/internal/text/truncate"
)

// briefUsage cuts an answer of disk.usage to four columns. It adds inodes if they will run out first.
func briefUsage(output []byte) []byte {
	var usage struct {
		Filesystems []struct {
			Mount     string `json:"mount"`
			Size      uint64 `json:"size_bytes"`
			Available uint64 `json:"available_bytes"`
			Used      int    `json:"used_percent"`
			Inodes    int    `json:"inodes_percent,omitempty"`
		} `json:"filesystems"`
		Problems []string `json:"problems,omitempty"`
	}
	if json.Unmarshal(output, &usage) != nil {
		return output
	}
	for i, f := range usage.Filesystems {
		if f.Inodes <= max(f.Used, 50) {
			usage.Filesystems[i].Inodes = 0
		}
	}
	brief, _ := plainjson.Marshal(usage) // decoded JSON always encodes
	return brief
}

// forPeople rewrites answers for reading. Sizes are short only on a terminal, since scripts may cut columns.
func (v *View) forPeople(groups []*client.Group) []*client.Group {
	var folder client.Folder
	column, _ := v.Flags.column()
	for _, original := range groups {
		g := *original
		if v.method == "disk.usage" {
			if string(g.Output) == `{"filesystems":[]}` {
				continue
			}
			if brief := briefUsage(g.Output); v.App.OutTerm && bytes.Contains(brief, []byte(strings.ToLower(column))) {
				g.Output = brief
			}
		}
		if v.App.OutTerm && v.tabular && !v.Flags.diff {
			g.Output = ui.WithShortSizes(g.Output)
		}
		folder.Add(&g)
	}
	return folder.Groups()
}

// logEntry is one record of a machine's own log.
type logEntry struct {
	Index    int64      `json:"index"`
	Time     *time.Time `json:"time"`
	Operator string     `json:"operator"`
	Job      string     `json:"job"`
	Result   string     `json:"result"`
	Line     string     `json:"line"`
	Comment  string     `json:"comment,omitempty"`
}

// withEntries decodes the records in an answer of agent.log. It keeps the signed bytes unless alone is
// set.
func withEntries(output []byte, alone bool) []byte {
	var doc struct {
		*minion.LogOut
		Entries []logEntry `json:"entries"`
	}
	out, err := minion.ParseLogOut(output)
	page, pageErr := out.Page()
	if err != nil || pageErr != nil {
		return output
	}
	if doc.Entries = []logEntry{}; !alone {
		doc.LogOut = &out
	}
	for i, leaf := range page.Leaves {
		r, err := audit.DecodeMinion(leaf)
		if err != nil {
			return output
		}
		line, comment, detail := audit.SplitMinionDetail(r.Detail)
		doc.Entries = append(doc.Entries, logEntry{
			page.From + int64(i), document.TimeOfMs(r.TimeMs / 1000 * 1000), cmp.Or(r.Operator, r.Caller), document.JobText(r.Job),
			cmp.Or(truncate.Line(phrase.Reason(call.Code(r.Code), detail), event.MaxValue), "ok"), cmp.Or(line, r.Method), comment,
		})
	}
	if decoded, err := plainjson.Marshal(doc); err == nil {
		return decoded
	}
	return output
}
