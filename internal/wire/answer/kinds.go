package answer

import (
	"strings"
	"unicode"

	"dominion/call"
	"dominion/internal/machine/label"
	"dominion/target"
)

// A kind is a set of strings.
type kind struct {
	name    string // It completes the sentence "this value is not …".
	accepts func(value string) bool
}

// A rule says what one field may contain.
type rule struct {
	kind      *kind // It is nil for a field of messages.
	key       *kind // It is set for a map.
	omittable bool  // An invalid value is left out, and the rest of its message stays.
}

// The kinds that have no parser of their own are wider than the values of today, so that a newer overlord can add a
// state or a role. None but text and hostPath admits a quote, a brace, a dollar sign or a separator of commands.
var (
	// text is for people, or is whatever a person or a machine has written. It is never a name.
	text = ruleOf("text", func(string) bool { return true })
	// hostPath is a path or a file's name on another computer, where the administrator may choose any.
	hostPath = ruleOf("a printable path", func(s string) bool { return !strings.ContainsFunc(s, unicode.IsControl) })

	name     = ruleOf("a valid machine name", isName)
	folded   = ruleOf("a list of machines", isFolded)
	route    = ruleOf("a valid route of overlord names", func(s string) bool { return allParts(s, isName) })
	group    = ruleOf("a valid group name", isGroup)
	method   = ruleOf("a method", func(s string) bool { return call.CheckMethod(s) == nil })
	jobID    = ruleOf("a valid job id", isJobID)
	labelKey = ruleOf("a valid label key", func(s string) bool { return label.CheckKey(s) == nil })

	// groupOrAll is what rules are set for.
	groupOrAll = ruleOf("a valid group name or *", func(s string) bool { return s == "*" || isGroup(s) })
	// word is an id, or the name of a rule, a schedule, a team, a capsule, or a part of a Ganeti cluster.
	word = ruleOf("a name or an id", isWord)
	// actor is an operator's name, or an identity with its role, such as "operator/alice" or "local/root".
	actor = ruleOf("an operator or an identity", func(s string) bool { return allParts(s, isWord) })
	// keyword is one of the program's own terms, such as "minion" or "turning on".
	keyword = ruleOf("a keyword", func(s string) bool { return consistsOf(s, " ._-") })
	// digest is a fingerprint, a pin or a serial number, in hex or base64.
	digest = ruleOf("a digest", func(s string) bool { return consistsOf(s, ":/+=") })
	// address is a host, an IP or MAC address or a network, perhaps with a port or a zone, or a list of these.
	address = ruleOf("an address", func(s string) bool { return consistsOf(s, ".:-_[]%/=,") })
	// pattern is a list of globs for names, as a person has typed it. Blanks may surround its commas.
	pattern = ruleOf("a valid name pattern", func(s string) bool { return onlyLettersAnd(s, ".-_*?[]!, \t\r\n") })

	// rows marks a list of messages whose invalid rows are left out.
	rows = rule{omittable: true}
	// undeclared is the rule of a field that the table lacks.
	undeclared = ruleOf("of a known type", func(string) bool { return false })
)

func ruleOf(name string, accepts func(string) bool) rule {
	return rule{kind: &kind{name: name, accepts: accepts}}
}

// omittable lets the rest of a message stay if the field is invalid. A list loses only its invalid entries.
func omittable(r rule) rule {
	r.omittable = true
	return r
}

func mapOf(key, value rule) rule { return rule{key: key.kind, kind: value.kind} }

func isName(s string) bool {
	_, err := call.ParseName(s)
	return err == nil
}

func isGroup(s string) bool {
	_, err := target.GroupRef(s)
	return err == nil
}

func isJobID(s string) bool {
	_, err := call.ParseJobID(s)
	return err == nil
}

func isWord(s string) bool { return consistsOf(s, "._-+:@") }

// allParts reports whether each part between slashes is valid.
func allParts(s string, valid func(string) bool) bool {
	for part := range strings.SplitSeq(s, "/") {
		if !valid(part) {
			return false
		}
	}
	return true
}

// consistsOf reports whether s has only letters, digits and the given signs, and is neither an option of a program nor
// a path that leaves its folder.
func consistsOf(s, signs string) bool {
	return s != "" && strings.IndexByte("-./ ", s[0]) < 0 && !strings.Contains(s, "/..") && onlyLettersAnd(s, signs)
}

func onlyLettersAnd(s, signs string) bool {
	for _, r := range s {
		if !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune(signs, r) {
			return false
		}
	}
	return true
}
