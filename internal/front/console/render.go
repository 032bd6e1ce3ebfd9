package console

import (
	"bytes"
	"embed"
	"fmt"
	"html/template"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
	"dominion/target"
)

//go:embed pages static
var files embed.FS

// render runs a template. It is the only source of HTML. Control characters and those that reorder text become visible
// escapes here, so that no page can forget them.
func (c *Console) render(name string, data any) template.HTML {
	var b bytes.Buffer
	if err := c.templates.ExecuteTemplate(&b, name, data); err != nil {
		b.Reset()
		template.HTMLEscape(&b, []byte("The console cannot show this page: "+err.Error()))
	}
	return template.HTML(ui.AppendEscaped(nil, b.Bytes(), "\n\t")) //nolint:gosec // html/template has escaped it.
}

func (c *Console) parseTemplates() (*template.Template, error) {
	return template.New("").Funcs(template.FuncMap{
		"command": c.commandLine, "canAct": func() bool { return !c.opt.ReadOnly },
		"confirmsOutside": func() bool { return c.opt.Confirm != nil },
		"link":            link, "moment": momentOf, "number": phrase.Number, "count": phrase.Count, "bytes": formatBytes,
		"duration": phrase.Duration, "short": ui.Shorten, "readable": target.Readable, "describe": describeError,
		"jobState": describeJobState, "bar": newBar, "forPeople": func() phrase.Wording { return phrase.ForPeople },
		"describeEvent": describeEvent,
		"jobArguments":  func(j client.JobInfo) string { return document.JobSummaryOf(&j).Arguments() },
		"shortID":       func(id call.JobID) string { return ui.ShortJobID(id.String()) },
		"state":         stateOf, "words": func(words ...string) []string { return words },
		"isViewLimited": c.isViewLimited.Load, "none": c.describeNone, "splitAtBreaks": splitAtBreaks,
		"findEventSource": findEventSource, "findScheduleAdvice": findScheduleAdvice,
		"jobCounts": describeCounts, "listOffline": document.ListOffline,
		"module": func(method string) string { name, _, _ := strings.Cut(method, "."); return name },
		"input": func(form interface{ Get(string) string }, key, label, example string) map[string]string {
			return map[string]string{"Key": key, "Label": label, "Example": example, "Value": form.Get(key)}
		},
	}).ParseFS(files, "pages/*.html")
}

// splitAtBreaks divides a path or a version at the places where a line may end.
func splitAtBreaks(text string) (parts []string) {
	for part := range strings.SplitAfterSeq(text, "/") {
		parts = append(parts, strings.SplitAfter(part, "+")...)
	}
	return parts
}

func formatBytes(n uint64) string { return phrase.BytesText(int64(n)) }

// momentOf returns a time.Time, a *time.Time or Unix milliseconds in UTC, and nil for no time.
func momentOf(v any) *time.Time {
	switch t := v.(type) {
	case time.Time:
		return document.Time(t)
	case int64:
		return document.TimeOfMs(t)
	case *time.Time:
		return t
	}
	return nil
}

// query is the address of a view.
type query struct {
	path string
	url.Values
}

// With returns the address with other values for some keys, on its first page. An empty value removes its key.
func (q query) With(pairs ...any) string {
	values := url.Values{}
	maps.Copy(values, q.Values)
	values.Del("page")
	for pair := range slices.Chunk(pairs, 2) {
		values.Set(fmt.Sprint(pair[0]), fmt.Sprint(pair[1]))
	}
	maps.DeleteFunc(values, func(_ string, v []string) bool { return len(v) == 1 && v[0] == "" })
	return strings.TrimSuffix(q.path+"?"+values.Encode(), "?")
}

// link returns the address of a path with keys and values.
func link(path string, pairs ...any) string { return query{path: path}.With(pairs...) }

// pager is the place of a page in a longer list.
type pager struct {
	From, To, All  int // From counts from 1.
	Previous, Next string
}

// cutPage returns the page of a list that the address asks for.
func cutPage[T any](q query, all []T, size int) ([]T, pager) {
	n, _ := strconv.Atoi(q.Get("page")) // Anything else is the first page.
	n = max(1, min(n, (len(all)+size-1)/size))
	p := pager{From: (n-1)*size + 1, To: min(n*size, len(all)), All: len(all)}
	if n > 1 {
		p.Previous = q.With("page", n-1)
	}
	if p.To < len(all) {
		p.Next = q.With("page", n+1)
	}
	return all[p.From-1 : p.To], p
}

// segment is a part of a bar that is 1,000 wide.
type segment struct {
	Class    string
	X, Width int
}

// newBar returns the bar of a job's progress.
func newBar(c call.Counts) (bar []segment) {
	done := 0
	for i, n := range []int{c.Answered, c.Skipped, c.Unreachable, c.Failed} {
		if n > 0 {
			all := max(c.Targeted, c.Done())
			width := max(8, (1000*n+all-1)/all) // One failure among thousands stays visible.
			class := []string{"answered", "skipped", "unreachable", "failed"}[i]
			bar, done = append(bar, segment{class, min(1000*done/all, 1000-width), width}), done+n
		}
	}
	return bar
}
