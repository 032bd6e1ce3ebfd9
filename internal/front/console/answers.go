package console

import (
	"slices"
	"strings"

	"dominion/call"
	"dominion/client"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
	"dominion/target"
)

// These limits keep a page of answers below 300 KB. The whole output has a page of its own.
const (
	answersPerPage = 20
	maxAnswerLines = 40
	maxAnswerBytes = 3000
)

// answer is a group of equal results, as a page shows it.
type answer struct {
	Status, Reason string
	Warning        string
	Names, First   string
	Count          int
	Machines       string // This address lists the machines. It is empty if it would be too long.
	Output         string // This address shows the whole output.
	Lines          []answerLine
	Earlier, More  int  // They count the lines that are left out.
	Differs        bool // The lines are differences from the most frequent answer.
	Cut            uint64
}

type answerLine struct{ Class, Text string }

// sortAnswers puts failures first. It returns the most frequent answer of a success, or nil.
func sortAnswers(groups []client.Group) (usual *client.Group) {
	rank := map[call.Status]int{call.DidFail: -3, call.Unreachable: -2, call.Skipped: -1}
	slices.SortStableFunc(groups, func(a, b client.Group) int { return rank[a.Status] - rank[b.Status] })
	isWhole := func(g client.Group) bool { return g.Status == call.Answered && g.Cut == 0 }
	if at := slices.IndexFunc(groups, isWhole); at >= 0 {
		return new(groups[at])
	}
	return nil
}

func answerLines(method string, output []byte) []string {
	if !strings.HasPrefix(method, "command.") {
		output = ui.WithShortSizes(output)
	}
	return ui.LinesOf(method)(output)
}

// describeAnswers prepares groups for a page. A long answer that resembles usual is shown as its differences.
func describeAnswers(job call.JobID, method string, groups []client.Group, usual *client.Group) (answers []answer) {
	var base []string
	if usual != nil {
		base = answerLines(method, usual.Output)
	}
	for _, g := range groups {
		folded := target.Fold(g.Names)
		status, reason := phrase.ForPeople.Result(g.Status, g.Code, g.Detail)
		a := answer{
			Status: status, Reason: ui.Shorten(reason, 500), First: g.Names[0],
			Names: ui.Shorten(target.Readable(folded), 300), Count: len(g.Names), Cut: g.Cut,
			Output:  link("/jobs/"+job.String()+"/output", "machine", g.Names[0]),
			Warning: ui.Shorten(phrase.Warning(g.Code, g.Detail), 500),
		}
		if a.Machines = "/machines/" + a.First; len(folded) > 500 {
			a.Machines = ""
		} else if a.Count > 1 {
			a.Machines = link("/machines", "q", folded)
		}
		lines := answerLines(method, g.Output)
		isComparable := len(base) > 3 && g.Status == call.Answered && g.Cut == 0
		if isComparable && !slices.Contains(lines, "diff:") {
			diff := ui.Unified(base, lines, false)
			if a.Differs = slices.ContainsFunc(diff, func(l string) bool { return strings.HasPrefix(l, " ") }); a.Differs {
				lines = diff
			}
		}
		a.Lines = markLines(lines, a.Differs)
		a.shorten()
		answers = append(answers, a)
	}
	return answers
}

// markLines marks the lines of a diff: all of them, or else those below the key diff.
func markLines(lines []string, all bool) []answerLine {
	marked, inside := make([]answerLine, len(lines)), false
	for i, line := range lines {
		text, indented := strings.CutPrefix(line, "  ")
		if marked[i].Text = line; all {
			text = line
		} else if !indented {
			inside = line == "diff:"
		}
		if text != "" && (all || inside && indented) {
			marked[i].Class = map[byte]string{'+': "added", '-': "removed", '@': "hunk"}[text[0]]
		}
	}
	return marked
}

// shorten keeps the first lines of an answer. Of a failure it keeps the last ones, which say what went wrong.
func (a *answer) shorten() {
	lines, leftOut := a.Lines, &a.More
	if a.Status != call.Answered.String() {
		leftOut = &a.Earlier
		slices.Reverse(lines)
		defer func() { slices.Reverse(a.Lines) }()
	}
	room := maxAnswerBytes
	for i := range lines {
		if i == maxAnswerLines || room <= 0 {
			a.Lines, *leftOut = lines[:i], len(lines)-i
			return
		}
		lines[i].Text = ui.Shorten(lines[i].Text, 400)
		room -= len(lines[i].Text)
	}
}
