package assistant

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/front/order"
	"dominion/internal/text/phrase"
	"dominion/internal/text/plainjson"
	"dominion/internal/text/truncate"
	"dominion/rollout"
	"dominion/target"
)

// The bytes of a result that a row shows. The fewer rows there are, the more each gets.
const (
	leastResult = 1500
	mostResult  = maxRow - maxNames - 5*maxNote
)

// resultKey is equal for equal results.
type resultKey struct {
	status call.Status
	code   call.Code
	isLate bool
	cut    uint64
	sum    [sha256.Size]byte // It covers the reason and the output.
}

func computeResultKey(g *client.Group, isLate bool) resultKey {
	sum := sha256.New()
	fmt.Fprintf(sum, "%d:%s%s:", len(g.Detail), g.Detail, g.Omitted)
	sum.Write(g.Output)
	return resultKey{g.Status, g.Code, isLate, g.Cut, [sha256.Size]byte(sum.Sum(nil))}
}

// foldedResult keeps only the beginning of a large output, so thousands of different ones fit into memory.
type foldedResult struct {
	resultKey
	names   []string
	reason  string
	warning string
	start   string
	size    int
}

type resultFolder map[resultKey]*foldedResult

func (f resultFolder) add(g *client.Group, isLate bool) {
	key := computeResultKey(g, isLate)
	if f[key] == nil {
		start := strings.Clone(truncate.Bytes(string(g.Output), mostResult))
		f[key] = &foldedResult{
			resultKey: key, reason: phrase.Reason(g.Code, g.Detail), warning: joinWarnings(g), start: start,
			size: len(g.Output),
		}
	}
	f[key].names = append(f[key].names, g.Names...)
}

func joinWarnings(g *client.Group) string {
	return strings.Join(document.ListWarnings(g.Code, g.Detail, g.Output), "; ")
}

// sort returns failures first, and among equal statuses the largest group first.
func (f resultFolder) sort() (all []*foldedResult) {
	for _, r := range f {
		slices.Sort(r.names)
		all = append(all, r)
	}

	statuses := []call.Status{call.DidFail, call.Unreachable, call.Skipped, call.Answered}
	slices.SortFunc(all, func(a, b *foldedResult) int {
		return cmp.Or(cmp.Compare(slices.Index(statuses, a.status), slices.Index(statuses, b.status)),
			cmp.Compare(len(b.names), len(a.names)), slices.Compare(a.names, b.names))
	})
	return all
}

type resultRow struct {
	Status string `json:"status"`
	nameList
	Reason  string          `json:"reason,omitempty"`
	Code    string          `json:"code,omitempty"`
	Warning string          `json:"warning,omitempty"`
	Result  json.RawMessage `json:"result,omitempty"`
	Start   string          `json:"result_start,omitempty"` // Start stands for a result that is too large.
	IsLate  bool            `json:"late,omitempty"`         // The result came after the job had given the machine up.
	Lost    uint64          `json:"bytes_not_stored,omitempty"`
	Cut     string          `json:"cut,omitempty"`
}

func (r *foldedResult) buildRow(room int) resultRow {
	row := resultRow{
		Status: r.status.String(), nameList: foldNames(r.names), Reason: cutText(r.reason, 2*maxNote),
		Warning: cutText(r.warning, maxNote), IsLate: r.isLate, Lost: r.cut, Code: document.NameCode(r.code),
	}
	if whole := document.Raw([]byte(r.start)); len(r.start) < r.size || measure(whole) > room {
		row.Start = takePrefix(r.start, room)
	} else if r.size > 0 {
		row.Result = whole
	}

	isTextCut := row.Reason != r.reason || row.Warning != r.warning
	if row.Start != "" || row.Unlisted > 0 || isTextCut {
		row.Cut = fmt.Sprintf("to get all machines of this row and all %d bytes of its result, call the \"job\" "+
			"tool with machine %s", r.size, r.names[0])
	}
	return row
}

// readGroups passes on the results that a job has so far, and then those that came late.
func (c *session) readGroups(
	ctx context.Context, info *client.JobInfo, take func(g *client.Group, isLate bool),
) (job *client.Job, isClosed bool, _ error) {
	pass := func(g *client.Group, isLate bool) {
		for _, part := range g.SplitUnproven(g.Output) {
			take(part.FailIfAnswerMissing(), isLate)
		}
	}
	job, err := c.conn.Watch(ctx, info.ID, client.WatchOptions{Now: true})
	if err != nil {
		return nil, false, err
	}
	defer job.Close()

	closed, err := order.Follow(job, func(e client.Event) error {
		if g, ok := e.(*client.Group); ok {
			pass(g, false)
		}
		return nil
	})
	if err != nil {
		return nil, false, err
	}
	late, err := c.conn.LateResults(ctx, info)
	for _, g := range late {
		pass(g, true)
	}
	return job, closed != nil, err
}

func (c *session) showResults(ctx context.Context, info *client.JobInfo, offset int) (any, error) {
	folder := make(resultFolder)
	job, isClosed, err := c.readGroups(ctx, info, folder.add)
	if err == nil && isClosed && info.Open() { // It has finished meanwhile.
		*info, err = c.conn.Job(ctx, info.ID)
	}
	if err != nil {
		return nil, err
	}
	if info.Dropped {
		c.Tell("the outputs of this job were removed to free space, or redacted")
	}

	results := folder.sort()
	answer := &jobAnswer{
		Job: info.ID.String(), State: document.JobState(info), Operator: info.Operator,
		Order: cutText(cmp.Or(info.Line, info.Method), 2*maxNote), Reason: cutText(info.Reason, maxNote),
		Counts: document.CountsOf(job.Counts()), Failures: countFailures(results), Notes: c.listNotes(),
	}
	if info.Rollout != nil {
		answer.Stages = new(document.RolloutProgressOf(&info.Rollout.Now))
	}
	if info.Open() {
		answer.Awaited = new(foldNames(job.Awaited()))
		answer.Next = "The job is still running, so rows may move between pages. Call the \"job\" tool with its id " +
			"and \"wait\"."
		if r := info.Rollout; r != nil && (r.Now.Step == rollout.Ask || r.Now.Step == rollout.Paused) {
			answer.Next = "The next stage will not start until a person runs: dominion job resume " + answer.Job
		}
	}

	room := min(max(2*mostResult/max(len(results), 1), leastResult), mostResult)
	return answer, answer.fill(answer, offset, len(results), func(i int) any { return results[i].buildRow(room) })
}

// countFailures counts the machines that did not answer with success, by status and code.
func countFailures(results []*foldedResult) map[string]int {
	const maxKinds = 30 // A newer agent may have any number of codes.
	counts := make(map[string]int)
	for _, r := range results {
		if r.status == call.Answered || r.isLate {
			continue
		}

		kind := r.status.String()
		detailed := kind + ": " + r.code.String()
		if r.code.String() != kind && (len(counts) < maxKinds || counts[detailed] > 0) {
			kind = detailed
		}
		counts[kind] += len(r.names)
	}
	return counts
}

// pieceAnswer is a part of a JSON text that is too large for one answer.
type pieceAnswer struct {
	Bytes      int    `json:"total_bytes"`
	Text       string `json:"text"`
	NextOffset int    `json:"next_offset,omitempty"`
}

// showWholeResult reads the job twice, since it learns only on the way which result to keep.
func (c *session) showWholeResult(ctx context.Context, info *client.JobInfo, machine string, offset int) (any, error) {
	var own *client.Group
	var key resultKey
	_, _, err := c.readGroups(ctx, info, func(g *client.Group, isLate bool) {
		if slices.Contains(g.Names, strings.ToLower(machine)) {
			own, key = g, computeResultKey(g, isLate)
		}
	})
	if err != nil {
		return nil, err
	}
	if own == nil {
		return nil, advise(call.Errorf(call.NotFound, "the job has no result for a machine named %.80q", machine),
			"Call the \"job\" tool without \"machine\" to see its machines.")
	}

	var names []string
	_, _, err = c.readGroups(ctx, info, func(g *client.Group, isLate bool) {
		if g.Status == own.Status && len(g.Output) == len(own.Output) && computeResultKey(g, isLate) == key {
			names = append(names, g.Names...)
		}
	})
	if err != nil {
		return nil, err
	}

	whole, _ := plainjson.Marshal(resultRow{ // All answers encode.
		Status: own.Status.String(), nameList: nameList{Count: len(names), Names: target.Fold(names)},
		Reason: phrase.Reason(own.Code, own.Detail), Warning: joinWarnings(own), Result: document.Raw(own.Output),
		IsLate: key.isLate, Lost: own.Cut, Code: document.NameCode(own.Code),
	})
	return cutPiece(strings.ToValidUTF8(string(whole), "?"), offset)
}

func cutPiece(whole string, offset int) (*pieceAnswer, error) {
	const reserve = 200 // for the other fields
	if offset < 0 || offset >= len(whole) || !utf8.RuneStart(whole[offset]) {
		return nil, call.Errorf(call.Invalid, "offset %d is not valid; use 0, or the next_offset of the previous "+
			"piece", offset)
	}

	answer := &pieceAnswer{Bytes: len(whole), Text: takePrefix(whole[offset:], maxAnswer-reserve)}
	if end := offset + len(answer.Text); end < len(whole) {
		answer.NextOffset = end
	}
	return answer, nil
}
