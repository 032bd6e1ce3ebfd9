package console

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/front/admin"
	"dominion/internal/text/input"
	"dominion/internal/text/lazyregexp"
	"dominion/target"
)

// maxPattern is the longest Search.Text that an overlord takes.
const maxPattern = 256

var (
	idPart       = lazyregexp.New(`^(?i)[0-9a-f-]{6,36}$`)
	operatorName = lazyregexp.New(`^(local/|operator/)?[\w.@+-]+$`)
	// pastedOrder has the words of a command line that follow the target.
	pastedOrder = lazyregexp.New(`\bdominion\b.*?\s(?:call|run)\s+(?:--\S+\s+)*\S+\s+(.+)$`)
)

// searchReading is one meaning of what was typed into the search of jobs or audit records. A page shows the results of all.
type searchReading struct {
	search *apipb.Search // search is nil if there is no condition.
	flags  []string
}

// listReadings returns the searches of an address. Its text may be a machine, an operator, or a part of a command or
// comment. The last reading is always that of a command.
func listReadings(q query) (readings []searchReading, _ error) {
	get := func(key string) string { return strings.TrimSpace(q.Get(key)) }
	fields := &apipb.Search{Machine: get("machine"), Method: get("method"), Operator: get("operator")}
	if get("since") != "" {
		d, err := input.DurationWithUnit(get("since"))
		if err != nil {
			return nil, call.Errorf(call.Invalid, "since: %v", err)
		}
		fields.SinceMs = time.Now().Add(-d).UnixMilli()
	}
	add := func(text *apipb.Search) {
		s := proto.CloneOf(fields)
		proto.Merge(s, text)
		flags := appendFlags(nil, "--grep", s.Text, "--machine", s.Machine, "--method", s.Method,
			"--operator", s.Operator, "--since", get("since"))
		if len(flags) == 0 {
			s = nil
		}
		readings = append(readings, searchReading{search: s, flags: flags})
	}

	text := get("q")
	if name, err := input.Name(text); err == nil && fields.Machine == "" {
		add(&apipb.Search{Machine: name})
	}
	if operatorName().MatchString(text) && fields.Operator == "" {
		add(&apipb.Search{Operator: text})
	}
	add(&apipb.Search{Text: buildPattern(text)})
	return readings, nil
}

// buildPattern returns the expression that finds a plain text in the line of an order, which has its own quotes. Of a
// long text it takes the beginning.
func buildPattern(text string) string {
	words, gap := splitWords(text), `\W*`
	if m := pastedOrder().FindStringSubmatch(text); m != nil {
		words, gap = listOrderedWords(m[1]), ".*" // The line also names the arguments that were given by position.
	}

	pattern := ""
	for _, r := range strings.Join(words, " ") {
		next := regexp.QuoteMeta(string(r))
		if r == ' ' {
			next = gap
		}
		if len(pattern+next) > maxPattern {
			break
		}
		pattern += next
	}
	return cmp.Or(pattern, regexp.QuoteMeta(text))
}

func splitWords(text string) []string {
	return strings.Fields(strings.NewReplacer(`$'`, " ", `'`, " ", `"`, " ", `\`, " ").Replace(text))
}

// listOrderedWords returns the method and the arguments, or the command, among the words that follow a target.
func listOrderedWords(text string) []string {
	if _, command, found := strings.Cut(" "+text, " -- "); found {
		return splitWords(command)
	}
	text, _, _ = strings.Cut(text, " --")
	isFile := func(word string) bool { return strings.HasPrefix(word, "@") || strings.Contains(word, "=@") }
	return slices.DeleteFunc(splitWords(text), isFile)
}

// findJobOfText returns the job whose id begins or ends with the text of a search, or nil.
func (c *Console) findJobOfText(ctx context.Context, q query) (*client.JobInfo, error) {
	text := strings.TrimSpace(q.Get("q"))
	if !idPart().MatchString(text) {
		return nil, nil
	}
	info, err := c.conn.FindJobOrRun(ctx, text)
	switch {
	case err == nil:
		return &info, nil
	case call.CodeOf(err) == call.NotFound:
		return nil, nil
	}
	return nil, err
}

// searchNotes is what a page says about its search.
type searchNotes struct {
	Problem  string
	Commands []string // Commands give the results together.
	Sites    string   // Sites keep their own history, which the page lacks.
}

// addCommand adds the command of a reading that has found something. If none has, it adds that of the last one.
func (n *searchNotes) addCommand(command string, hasFound, isLast bool) {
	isLastResort := isLast && len(n.Commands) == 0
	isNeeded := hasFound || isLastResort
	if isNeeded && !slices.Contains(n.Commands, command) {
		n.Commands = append(n.Commands, command)
	}
}

// takeProblem returns err, unless it is a mistake in the search.
func (n *searchNotes) takeProblem(err error) error {
	if code := call.CodeOf(err); code == call.Invalid || code == call.NotFound {
		n.Problem = describeError(err)
		return nil
	}
	return err
}

// listSites names the sub-overlords.
func (c *Console) listSites(ctx context.Context, r *request) (string, error) {
	if r.pulse.status.GetSubOverlords() == 0 {
		return "", nil
	}
	share, err := admin.FindSiteShare(ctx, c.conn, &apipb.FindOwnersRequest{})
	return target.Readable(share.Sites), err
}
