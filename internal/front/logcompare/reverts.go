package logcompare

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"dominion/audit"
	"dominion/call"
	"dominion/client"
	"dominion/internal/minion"
	"dominion/internal/text/phrase"
	"dominion/internal/text/truncate"
)

const (
	maxReverts    = 1000 // maxReverts limits the explanations of one machine; the newest count.
	maxRevertText = 200  // maxRevertText limits the bytes of their operators and comments.
)

// Revert is an operator's explanation that a machine has forgotten answers, as the machine's signed log has it.
type Revert struct {
	Machine  string    `json:"machine"`
	Operator string    `json:"operator"`
	Job      string    `json:"job"`
	Time     time.Time `json:"time"`
	Comment  string    `json:"comment"`
	Answers  int       `json:"answers"` // Answers counts the differences that it explains.
	From     time.Time `json:"from"`    // From is when the overlord recorded the first of them.
	Until    time.Time `json:"until"`   // Until is when it recorded the last.

	covers  minion.Explanation // covers lacks the root, for which output vouches.
	output  []byte
	isValid bool // isValid means that the overlord's log is still the one that the operator compared.
}

// String describes the explanation in one line, which is not escaped.
func (r *Revert) String() string {
	text := fmt.Sprintf("explained: %s was reverted and lost %s from %s to %s, according to operator %s in job %s",
		r.Machine, phrase.Plural(r.Answers, "result"), phrase.StampOf(&r.From), phrase.StampOf(&r.Until),
		r.Operator, r.Job)
	return strings.TrimSuffix(text+": "+r.Comment, ": ")
}

// parseRevert returns the explanation in a machine's record of a job, or nil.
func parseRevert(machine string, job call.JobID, r *audit.MinionRecord) *Revert {
	if r.GetMethod() != minion.MethodExplain || r.GetCode() != 0 || len(r.GetOutputSha256()) != sha256.Size {
		return nil
	}

	line, comment, _ := audit.SplitMinionDetail(r.GetDetail())
	out := &Revert{
		Machine: machine, Operator: truncate.Line(r.GetOperator(), maxRevertText), Job: job.String(),
		Time: job.Time().UTC(), Comment: truncate.Line(comment, maxRevertText), output: r.GetOutputSha256(),
	}
	for word := range strings.FieldsSeq(line) {
		key, value, _ := strings.Cut(word, "=")
		n, _ := strconv.ParseInt(value, 10, 64) // A wrong number does not fit the digest.
		switch key {
		case "first":
			out.covers.First = n
		case "size":
			out.covers.Size = n
		}
	}
	return out
}

// forgotten is an answer in the overlord's log that a machine's log lacks, as it would after a revert.
type forgotten struct {
	index  int64
	timeMs int64
	text   string
}

// reverts matches forgotten answers with explanations.
type reverts struct {
	bySize      map[int64][]*Revert
	settledRoot audit.Hash

	first  int64       // first is the index from which unexplained answers are collected.
	oldest []forgotten // oldest has the first unexplained answers.
	count  int         // count counts all of them.
}

// addRevert keeps the explanation that a machine's record may hold.
func (l *minionLog) addRevert(job call.JobID, record *audit.MinionRecord) {
	if r := parseRevert(l.name, job, record); r != nil {
		l.reverts = append(l.reverts[max(0, len(l.reverts)+1-maxReverts):], r)
	}
}

// checkRoot gets the overlord's log at each size. An explanation counts only for the very records that its operator
// has compared, so none can be added or exchanged later.
func (c *comparison) checkRoot(tree *audit.Tree) {
	if tree.Size() == c.settled {
		c.reverts.settledRoot = tree.Root()
	}

	for _, r := range c.reverts.bySize[tree.Size()] {
		signed, root := r.covers, tree.Root()
		signed.Root = hex.EncodeToString(root[:])
		output, _ := json.Marshal(signed) // Numbers and texts always encode.
		sum := sha256.Sum256(output)
		r.isValid = bytes.Equal(sum[:], r.output)
	}
}

// addForgotten counts an answer for the explanation that covers it, or else as a difference.
// An explanation also covers a clone's answers, and a different result of a job that ran again. XML-RPC calls are
// compared by their position in the machine's log, so a forgotten one shows only when that log has grown to its
// position again, and needs another explanation then.
func (c *comparison) addForgotten(l *minionLog, f forgotten) {
	recorded := time.UnixMilli(f.timeMs).UTC()
	for _, r := range l.reverts {
		if !r.isValid || f.index < r.covers.First || f.index >= r.covers.Size {
			continue
		}

		if r.Answers == 0 || recorded.Before(r.From) {
			r.From = recorded
		}
		if recorded.After(r.Until) {
			r.Until = recorded
		}
		r.Answers++
		return
	}

	c.differ(logPlace{overlordLog, f.index}, "%s", f.text)
	l.hasGap = true
	if f.index >= c.reverts.first && f.index < c.settled {
		c.reverts.count++
		c.reverts.oldest = append(c.reverts.oldest, f)
	}
	if len(c.reverts.oldest) >= 2*maxDifferences {
		c.reverts.trimOldest()
	}
}

func (r *reverts) trimOldest() {
	slices.SortFunc(r.oldest, func(a, b forgotten) int { return cmp.Compare(a.index, b.index) })
	r.oldest = r.oldest[:min(len(r.oldest), maxDifferences)]
}

// Gap has the answers that a machine has forgotten, and that nobody has explained.
type Gap struct {
	Count       int
	Lines       []string           // Lines describe the first 1000 answers. They are not escaped.
	Explanation minion.Explanation // Explanation covers exactly these answers.
}

// FindGap compares one machine's log with the overlord's records since a time. before is as for Compare.
func FindGap(
	ctx context.Context, conn *client.Conn, before audit.Checkpoint, machine string, since time.Time,
) (Gap, error) {
	c, left, err := compareLogs(ctx, conn, before, machine, since)
	switch {
	case err != nil:
		return Gap{}, err
	case len(left.silent) > 0:
		return Gap{}, fmt.Errorf("%s is offline; try again when it is online", machine)
	case len(c.logs) != 1:
		return Gap{}, call.Errorf(call.NoMatch, "this overlord has no machine %q; see: dominion machines", machine)
	case c.logs[0].problem != "":
		return Gap{}, fmt.Errorf("%s: %s", machine, c.logs[0].problem)
	}
	return c.describeGap(), nil
}

func (c *comparison) describeGap() Gap {
	r := &c.reverts
	if r.count == 0 {
		return Gap{}
	}

	r.trimOldest()
	g := Gap{Count: r.count, Explanation: minion.Explanation{
		First: r.oldest[0].index, Size: c.settled, Root: hex.EncodeToString(r.settledRoot[:]),
	}}
	for _, f := range r.oldest {
		g.Lines = append(g.Lines, phrase.Stamp(f.timeMs)+"  "+f.text)
	}
	return g
}
