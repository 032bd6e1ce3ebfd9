package where

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common"
	"cel.dev/cel-go/common/ast"

	"dominion/internal/text/input"
	"dominion/internal/text/lazyregexp"
)

const (
	maxCorrected = 300 // maxCorrected limits the bytes of a condition for which a correction is searched.
	maxGuesses   = 100 // maxGuesses limits the texts that one search compiles.
)

// A diagnosis describes the first problem of a condition.
type diagnosis struct {
	problem  string
	position string // position is empty, or has the form " (character 6)".
	advice   string // advice is shown if no guess leads to a condition that compiles.
	// guesses are whole conditions that may lack this problem. They may have others.
	guesses []string
	// cause is shown only with a correction, which confirms it.
	cause string

	variable string // variable is the name of an unknown variable.
	parent   string // parent is the path before an unknown field.
}

// wrongScale finds a number of bytes that is compared with a field of another unit.
var wrongScale = lazyregexp.New(`(_gb|percent) [<>=!]+ \d{6}`)

// explain puts a diagnosis into one line.
func (c *compiler) explain(d *diagnosis) string {
	parts := []string{d.problem + d.position, c.adviseOn(d)}
	correction := c.findCorrection(d.guesses)
	isPercentOfSize := strings.HasSuffix(d.problem, "%") && strings.Contains(correction, "_gb")
	if correction != "" && !isPercentOfSize && !wrongScale().MatchString(correction) {
		parts = []string{parts[0], d.cause, "did you mean: " + correction}
	}
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), "; ")
}

// adviseOn returns the advice of d. It also names a wrong field or variable that would remain after the correction.
func (c *compiler) adviseOn(d *diagnosis) string {
	for _, guess := range d.guesses {
		if len(guess) > maxCorrected {
			break
		}
		_, _, next := c.build(guess)
		switch {
		case next == nil:
		case d.variable != "" && strings.HasSuffix(next.parent, "."+d.variable):
			return "use " + next.parent + ".FIELD; " + next.advice
		case d.advice == "" && next.variable != "":
			return "also: " + next.problem + "; " + next.advice
		}
	}
	return d.advice
}

// findCorrection returns the guess that compiles after the fewest further corrections, or "".
func (c *compiler) findCorrection(guesses []string) string {
	for i := 0; i < min(len(guesses), maxGuesses); i++ {
		guess := guesses[i]
		if len(guess) > maxCorrected {
			continue
		}
		if nodes := listNodes(guess); nodes != nil {
			guess = formatNode(nodes[len(nodes)-1])
		}

		_, _, d := c.build(guess)
		if d == nil {
			return guess
		}
		guesses = append(guesses, d.guesses...)
	}
	return ""
}

// diagnoseIssues describes the first error of CEL's parser or checker.
func (c *compiler) diagnoseIssues(text string, issues *cel.Issues) *diagnosis {
	if function := findNonRosterFunction(text); function != "" && c.isForRoster {
		return &diagnosis{
			problem: "a roster cannot use " + function,
			advice:  "use ==, in, startsWith, endsWith, contains or matches",
		}
	}

	first := issues.Errors()[0]
	node, isParsed := findNodeAt(text, first.Location)
	if !isParsed {
		if d := diagnoseHabit(text); d != nil {
			return d
		}
	}

	d := c.diagnoseMessage(first.Message, node, splitAt(text, first.Location))
	if line, column := first.Location.Line(), first.Location.Column(); line == 1 && column >= 0 {
		d.position = fmt.Sprintf(" (character %d)", column+1)
	} else if line > 1 {
		d.position = fmt.Sprintf(" (line %d, character %d)", line, column+1)
	}
	return d
}

// splitText is a condition, cut at the position of an error.
type splitText struct{ before, after string }

func splitAt(text string, at common.Location) splitText {
	runes := []rune(text)
	offset, _ := common.NewTextSource(text).LocationOffset(at) // An unknown position is negative.
	cut := min(max(int(offset), 0), len(runes))
	return splitText{before: string(runes[:cut]), after: string(runes[cut:])}
}

// replace returns the condition with a replacement for the first old after the cut.
func (s splitText) replace(old, replacement string) string {
	return s.before + strings.Replace(s.after, old, replacement, 1)
}

// diagnoseMessage translates a message of CEL, which has no other form for its errors. node may be nil.
func (c *compiler) diagnoseMessage(message string, node ast.NavigableExpr, text splitText) *diagnosis {
	quoted := strings.Split(message, "'") // The names and types have odd indexes.
	begins := func(prefix string) bool { return node != nil && strings.HasPrefix(message, prefix) }

	switch {
	case strings.HasPrefix(message, "Syntax error") && strings.TrimSpace(text.after) == "":
		return &diagnosis{problem: "the condition is incomplete", advice: "add the missing value or closing bracket"}
	case strings.HasPrefix(message, "Syntax error"), strings.HasPrefix(message, "reserved identifier"):
		return &diagnosis{problem: fmt.Sprintf("syntax error at %.20q", text.after), advice: c.words.showExample()}
	case strings.HasPrefix(message, "undefined field") && len(c.provider.missing) > 0:
		return c.diagnoseField(c.provider.missing[0], text)
	case begins("undeclared reference") && functionOf(node) != "":
		return diagnoseFunction(functionOf(node), text.before+text.after)
	case begins("undeclared reference") && pathOf(node) != nil:
		return c.diagnoseVariable(pathOf(node)[0], text)
	case begins("found no matching overload") && functionOf(node) == quoted[1]:
		return c.diagnoseOperands(node, splitTypes(quoted[3]))
	case begins("expected type 'bool'"):
		return c.diagnoseNonBoolean(formatNode(node), quoted[3])
	case begins("type '") && node.Kind() == ast.SelectKind:
		return c.diagnoseSelection(node, quoted[1])
	}
	return c.diagnoseRareMessage(message)
}

// rareMessages has a part of each other message of CEL, and what it means.
var rareMessages = [][2]string{
	{"_version", "version() expects a string"},
	{"@version", "version() expects a string"},
	{"has() macro", "has() expects one field, written with a dot"},
	{"simple name", "the first argument of exists(), all() or filter() must be a name for the element"},
	{"not an identifier", "the first argument of exists(), all() or filter() must be a name for the element"},
	{"comprehension", "exists(), all() and filter() work only on a list or a map"},
	{"limit", "the condition is too complex; simplify it"},
	{"recursion", "the condition is too complex; simplify it"},
	{"timestamp", "invalid timestamp; use the form 2027-01-05T04:00:00Z"},
	{"duration", "invalid duration; use the form 90s, 5m or 1h30m"},
	{"matches", "invalid regular expression"},
	{"conversion", "a value cannot be converted; check the arguments of int(), double() and similar functions"},
}

func (c *compiler) diagnoseRareMessage(message string) *diagnosis {
	if _, reason, isRegexp := strings.Cut(message, "error parsing regexp: "); isRegexp {
		reason = strings.Replace(oneLine(reason), "(?i)", "", 1) // ignoreCase may have added it.
		return &diagnosis{problem: fmt.Sprintf("invalid regular expression: %.200s", reason)}
	}
	for _, rare := range rareMessages {
		if strings.Contains(message, rare[0]) {
			problem, advice, _ := strings.Cut(rare[1], "; ")
			return &diagnosis{problem: problem, advice: advice}
		}
	}
	return &diagnosis{problem: "invalid expression", advice: c.words.showExample()}
}

func (c *compiler) diagnoseField(m missing, text splitText) *diagnosis {
	parent := strings.TrimPrefix(m.in.path, ".") // Figures have no prefix.
	d := &diagnosis{
		problem: fmt.Sprintf("unknown %s %s.%.60s", c.words.noun, parent, m.name),
		advice:  "available: " + strings.Join(m.in.order, ", "),
		parent:  parent,
	}
	if parent == "facts" && c.words.noun == "fact" {
		d.advice += "; " + c.words.showExample()
	}
	if len(m.in.order) == 0 {
		d.advice = parent + " has no fields here"
	}
	for _, near := range input.Nearest(m.name, m.in.order) {
		d.guesses = append(d.guesses, text.replace("."+m.name, "."+near))
	}
	return d
}

// commonFunctions exist in every language.
const commonFunctions = "contains, startsWith, endsWith, matches, size, has, exists, all"

// foreignFunctions translates the names that other languages use.
var foreignFunctions = map[string]string{
	"len": "size", "length": "size", "strip": "trim", "includes": "contains", "any": "exists",
	"lower": "lowerAscii", "toLowerCase": "lowerAscii", "upper": "upperAscii", "toUpperCase": "upperAscii",
}

func diagnoseFunction(name, text string) *diagnosis {
	d := &diagnosis{
		problem: fmt.Sprintf("unknown function %.60s()", name),
		advice:  "common functions: " + commonFunctions,
	}
	near := input.Nearest(name, strings.Split(commonFunctions, ", "))
	if meant := foreignFunctions[name]; meant != "" {
		near = []string{meant}
	}
	if slices.Contains(near, name) { // CEL knows has, exists and all only with the right number of arguments.
		return &diagnosis{problem: "wrong number of arguments for " + name + "()"}
	}
	for _, meant := range near {
		d.guesses = append(d.guesses, strings.Replace(text, name+"(", meant+"(", 1))
	}
	return d
}

var (
	bareWord = lazyregexp.New(`^[\w.:/-]*`)
	// beforeValue matches the text before a word that is probably a string, and afterValue the text after one.
	beforeValue = lazyregexp.New(`([^"'\s]\s*[=!]=|\.\w+\(|[\[,])\s*$`)
	afterValue  = lazyregexp.New(`^\s+in\s+[a-z]`)
	// comparedWithString matches the text after a word that may be a label.
	comparedWithString = lazyregexp.New(`^\s*([=!]=\s*\D|in\b)`)
)

func (c *compiler) diagnoseVariable(name string, text splitText) *diagnosis {
	d := &diagnosis{
		problem:  fmt.Sprintf("unknown variable %.60q", name),
		advice:   "available: " + strings.Join(c.words.variables, ", "),
		variable: name,
	}
	if !strings.HasPrefix(text.after, name) { // CEL points at the last dot if it knows a similar path.
		at := max(strings.LastIndex(text.before, name+"."), 0)
		text = splitText{before: text.before[:at], after: text.before[at:] + text.after}
	}

	word := bareWord().FindString(text.after)
	rest := text.after[len(word):]
	near := input.Nearest(name, c.words.variables)
	isSubject := comparedWithString().MatchString(rest) || len(near) > 0 && strings.Contains(word, ".")
	isValue := afterValue().MatchString(rest) || beforeValue().MatchString(text.before) && !isSubject
	isForMachines := c.words.noun == "fact"

	var meant []string
	switch lower := strings.ToLower(name); {
	case lower == "true", lower == "false":
		meant = []string{lower}
	case isValue:
		d.cause = "a string needs quotes"
		d.guesses = []string{text.replace(word, strconv.Quote(word))}
	case isForMachines && (name == "state" || name == "connected"):
		d.advice += "; to list offline machines, run: dominion machines --offline"
	default:
		meant = slices.Concat([]string{"facts." + name, "result." + name, "steps." + name}, near)
		meant = slices.DeleteFunc(meant, func(path string) bool {
			variable, _, _ := strings.Cut(path, ".")
			return !slices.Contains(c.words.variables, variable)
		})
		if strings.HasPrefix(name, "ansible_") { // It is meant as a fact, though a label could have this name.
			d.advice += "; " + c.words.showExample()
		} else if isForMachines && len(near) == 0 && comparedWithString().MatchString(rest) {
			meant = append(meant, "labels."+name)
		}
	}
	for _, path := range meant {
		d.guesses = append(d.guesses, text.replace(name, path))
	}
	return d
}
