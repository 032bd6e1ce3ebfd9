package repotest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// errorText matches an expression that gives the text of an error, of a result or of a refusal.
	errorText = regexp.MustCompile(`\.(Error\(\)|Detail|GetDetail\(\)|Message(\(\))?|Reason|GetReason\(\)` +
		`|Why|Conflict)$|^(detail|reason|why)$|^call\.DetailOf\(|^fmt\.Sprint\(err\)$`)
	// searchesText matches the functions that look for something in their first argument.
	searchesText = regexp.MustCompile(`^strings\.(Contains|Has(Pre|Suf)fix|Cut\w*|(Last)?Index|EqualFold)$` +
		`|\.(MatchString|Find(All)?String\w*)$|^fmt\.Sscanf$`)
)

// mayMatchErrorTexts has the files that search the texts of errors, and why they have to.
var mayMatchErrorTexts = map[string]string{
	"client/errors.go":                 "an error of net/http",
	"internal/modules/packages/apt.go": "errors of apt",
	"internal/modules/packages/dnf.go": "errors of dnf",
	"internal/modules/site/python.go":  "an error of Python",
	"internal/text/config/syntax.go":   "errors of the YAML library",
	"internal/text/input/text.go":      "errors of encoding/json",
	"internal/text/errtext/cause.go":   "it translates the texts that stored results have",

	"internal/deploy/install/ssh/invoker.go": "it only shortens a message",
	"internal/text/phrase/phrase.go":         "it only avoids a repeated word",
	"internal/text/phrase/states.go":         "it only chooses the words for people, and else shows the text as it is",
	"internal/text/private/private.go":       "it only removes secrets from a message",

	"audit/record.go":                              "no error, but the stored form of an audit record",
	"internal/front/support/overlord.go":           "no error, but the stored form of an audit record",
	"internal/store/auditindex/block.go":           "no error, but the stored form of an audit record",
	"internal/overlord/server/recovery/redo.go":    "no error, but the stored form of an audit record",
	"internal/overlord/orders/scheduler/redact.go": "no error, but the stored form of an audit record",
	"internal/machine/where/packagedoubts.go":      "no error, but a part of a version",
}

// textFinder knows the variables of one declaration that hold the text of an error.
type textFinder struct{ variables []string }

func (f *textFinder) isErrorText(e ast.Expr) bool {
	if c, ok := e.(*ast.CallExpr); ok && types.ExprString(c.Fun) == "strings.ToLower" {
		e = c.Args[0]
	}
	code := types.ExprString(e)
	return errorText.MatchString(code) || slices.Contains(f.variables, code)
}

// isProse reports whether an expression is a literal of several words. A single word is a code.
func isProse(e ast.Expr) bool {
	literal, ok := e.(*ast.BasicLit)
	return ok && slices.Contains([]byte(literal.Value), ' ')
}

// findMatch returns the code by which a node searches or compares the text of an error, or "".
func (f *textFinder) findMatch(n ast.Node) string {
	switch n := n.(type) {
	case *ast.AssignStmt:
		for i, value := range n.Rhs {
			if f.isErrorText(value) {
				f.variables = append(f.variables, types.ExprString(n.Lhs[i]))
			}
		}
	case *ast.CallExpr:
		if len(n.Args) > 0 && searchesText.MatchString(types.ExprString(n.Fun)) && f.isErrorText(n.Args[0]) {
			return types.ExprString(n)
		}
	case *ast.BinaryExpr:
		if (n.Op == token.EQL || n.Op == token.NEQ) && isProse(n.Y) && f.isErrorText(n.X) {
			return types.ExprString(n)
		}
	case *ast.SwitchStmt:
		hasProse := func(s ast.Stmt) bool { return slices.ContainsFunc(s.(*ast.CaseClause).List, isProse) }
		if n.Tag != nil && f.isErrorText(n.Tag) && slices.ContainsFunc(n.Body.List, hasProse) {
			return "switch " + types.ExprString(n.Tag)
		}
	}
	return ""
}

// findTextMatches leaves out the searches for words that package errtext lists.
func findTextMatches(file *ast.File) (found []string) {
	for _, declaration := range file.Decls {
		var f textFinder
		for n := range ast.Preorder(declaration) {
			if code := f.findMatch(n); code != "" && !strings.Contains(code, "errtext.") {
				found = append(found, code)
			}
		}
	}
	return found
}

// Code that searches a message breaks silently when somebody improves the message.
func TestErrorsAreNotToldApartByText(t *testing.T) {
	files := parse(t, top, 0)
	for path, file := range files {
		if testOnly.MatchString(path) || mayMatchErrorTexts[path] != "" {
			continue
		}
		for _, code := range findTextMatches(file) {
			t.Errorf("%s has %s; use a code, a sentinel or package errkind", path, code)
		}
	}

	for path := range mayMatchErrorTexts {
		if files[path] == nil || findTextMatches(files[path]) == nil {
			t.Errorf("%s searches no text of an error; remove it from mayMatchErrorTexts", path)
		}
	}
}

func TestMatchingOnErrorTextsIsFound(t *testing.T) {
	for code, want := range map[string]int{
		`strings.Contains(err.Error(), "stands by")`:            1,
		`strings.HasPrefix(call.DetailOf(err), prefix)`:         1,
		`strings.Contains(strings.ToLower(r.Detail), "x")`:      1,
		`s := ce.Message(); strings.CutSuffix(s, "x")`:          1,
		`shape().FindStringSubmatch(g.GetDetail())`:             1,
		`_ = err.Error() == "it stands by"`:                     1,
		`switch r.Reason { case "it stands by": }`:              1,
		`strings.HasSuffix(detail, errtext.NeverStarted)`:       0,
		`_ = r.Detail == "" || r.Detail == last.Detail`:         0,
		`_ = strings.Contains(name, "x") && errors.Is(err, io)`: 0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p; func f() {"+code+"}", 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := findTextMatches(file); len(got) != want {
			t.Errorf("in %s: found %q; want %d", code, got, want)
		}
	}
}

// Python clients and scripts search messages for these words, and Go code searches notices and stored data.
// Most are parts of format strings, so package errtext does not list them. Readers and records outlive a version.
func TestSearchedWordsAreStillWritten(t *testing.T) {
	written := make(map[string]string) // by package
	for path, file := range parse(t, top, 0) {
		if !testOnly.MatchString(path) {
			dir := path[:strings.LastIndexByte(path, '/')+1]
			written[dir] += "|" + literals(file)
		}
	}
	for dir, texts := range map[string][]string{ // A bar stands for the start or the end of a literal.
		"audit/":        {"|order: |", "| from |", "\nepoch %d\n|"},
		"client/":       {"|left out, ", "|the schedule |"},
		"internal/cli/": {": likely mistake: ", "|DOMINION_PROXY|"},
		"internal/cli/func/": {
			"|Can't find any minions matching ", "|Func-inventory update: |",
		},
		"internal/front/admin/": {
			"|not enrolled: ", "|%s the maintenance of ", "|kept|", "|replaced|", "|ended|",
		},
		"internal/front/document/":    {"|unknown: "},
		"internal/front/order/":       {"|left out %s"},
		"internal/machine/inventory/": {"|inventory_skip turns this section off|"},
		"internal/machine/notify/":    {"| hook send \"$0\"|", "|\n# settings: |"},
		"internal/machine/where/":     {"|no machine is known ", "|version %s lacks "},
		"internal/minion/rules/":      {"|false // outside Dominion: |", "|%s is %d %% full|"},
		"internal/modules/reboot/":    {"|Restart forced by Dominion at |"},
		"internal/modules/sysctl/": {
			"|# Values that were set with dominion's sysctl.set and shall last.\n|",
		},
		"internal/overlord/lifecycle/provisioning/": {"|left off |", "|cycling |"},
		"internal/overlord/monitoring/sharedrules/": {"|serial %d; %s|"},
		"internal/overlord/orders/cleanups/":        {"dominion events close %s %s|"},
		"internal/overlord/orders/rosterapprovals/": {"|the schedule | on |"},
		"internal/overlord/orders/scheduler/": {
			"|step %d (%.60s)| in |", "|missed|", "|failed|", "|drift|", "|schedule |",
		},
		"internal/overlord/permissions/access/":  {" may not call ", "|operator %q may not call %s on %s%s|"},
		"internal/overlord/server/standbyhosts/": {"overlord/%s stands by;", "overlord/%s stands by,"},
		"internal/overlord/targeting/inventories/": {
			"|its report is not complete yet|", "|, after a time without an inventory|",
		},
		"internal/overlord/targeting/routes/": {
			"has no map yet", "|'*' leaves out ", "|left out, ", "add --delegate",
		},
		"internal/overlord/targeting/targets/": {"|no machine has the label ", "|left out, "},
		"internal/store/":                      {"|(removed by audit redact)|"},
		"internal/store/auditindex/": {
			"|policy, for |", "| refusals before this one are not recorded)|", "|by |", "|any machine|",
			"|sending a file|",
		},
		"internal/sys/process/": {"|exit %d|", "|killed by |"},
		"internal/text/phrase/": {
			"|stage %d of %d|", "|%d targeted: %d answered, %d failed, %d unreachable, %d skipped|",
		},
		"internal/trust/pki/": {"|replaced|"},
		"internal/trust/roster/": {
			"|was removed, but that person's ssh key still counts|",
			"|the roster may still deny it, or want an approval; see: dominion roster show|",
			"|the roster does not let %s call %s%s|",
		},
		"internal/overlord/shared/sessiontable/": { // Package phrase knows an offline machine by these.
			"|away since ", "|not connected since ", "|its connection just ended|", "|the connection ended: ",
			"|its certificate expired ",
		},
		"internal/work/job/":                   {"|it did not connect before "},
		"internal/overlord/lifecycle/removal/": {"|%q of role "},
		"internal/wire/dial/":                  {" stands by|"},
		"internal/wire/enrol/": {
			"|serial %s, key %s, until %s, by %s|", "|serial %s, key %s, until %s|",
		},
		"internal/work/maintenance/": {"|until %s, by %s|", "|from |", "|2006-01-02 15:04:05 UTC|"},
		"internal/work/mistake/":     {"|no machine matches "},
		"internal/work/schedules/":   {"|schedule |"},
		"internal/work/steps/": {
			"|(dry run) |", "|(private)|", "| (private)|", "| (continues |", "|step %d of %d: %s|",
		},
		"module/": {
			"| (private)|", "|no field %s; %s|", "|field %q: ", "|field %q is ",
		},
	} {
		for _, text := range texts {
			if !strings.Contains(written[dir], text) {
				t.Errorf("%s no longer writes %q, which other programs search for", dir, text)
			}
		}
	}
}
