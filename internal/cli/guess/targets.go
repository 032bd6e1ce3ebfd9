package guess

import (
	"strconv"
	"strings"

	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/shellword"
)

var (
	labelSelector  = lazyregexp.New(`^([a-z][a-z0-9_]*)=([\w.-]+)$`)
	saltMatcher    = lazyregexp.New(`^[GPEILSN]@`)
	loginName      = lazyregexp.New(`^([a-z_][\w-]*)@([\w.-]+)$`)
	ansiblePattern = lazyregexp.New(`^[\w.*@-]+(:[!&]?[\w.*@-]+)+$`)
	ansibleTerm    = lazyregexp.New(`[^:!&,]+`)
	ansibleRange   = lazyregexp.New(`(\[\d+):(\d+\])`)
)

// Target returns advice for a word that is no valid target, or "".
func Target(word string) string {
	if m := labelSelector().FindStringSubmatch(word); m != nil {
		condition := "labels." + m[1] + " == " + strconv.Quote(m[2])
		return "to select machines by label, use: '*' --where " + shellword.Quote(condition)
	}
	if saltMatcher().MatchString(word) {
		return `to select machines by a fact, use a condition such as: '*' --where 'facts.os == "debian"'`
	}
	if m := loginName().FindStringSubmatch(word); m != nil {
		return "to act as another user, use: " + m[2] + " --user " + m[1]
	}
	if strings.Contains(word, ",!") || strings.Contains(word, ",&") {
		return "remove the comma before ! and &: " +
			shellword.Quote(strings.NewReplacer(",!", "!", ",&", "&").Replace(word))
	}
	if ansiblePattern().MatchString(word) {
		return "join targets with a comma, ! or &, and write a group as @NAME: '@web,@db!web3'; try: " +
			shellword.Quote(translatePattern(word))
	}
	if ansibleRange().MatchString(word) {
		return "use a hyphen for a range: " +
			shellword.Quote(translatePattern(ansibleRange().ReplaceAllString(word, "$1-$2")))
	}
	if strings.HasPrefix(word, "~") {
		return "for a regular expression, use: '*' --where " +
			shellword.Quote("name.matches("+strconv.Quote(word[1:])+")")
	}
	return ""
}

// translatePattern returns the target for a pattern of Ansible. A word of letters alone is taken for a group.
func translatePattern(pattern string) string {
	pattern = ansibleTerm().ReplaceAllStringFunc(pattern, func(term string) string {
		switch {
		case term == "all":
			return "*"
		case strings.ContainsAny(term, "0123456789.*@"):
			return term
		}
		return "@" + term
	})
	return strings.NewReplacer(":!", "!", ":&", "&", ":", ",").Replace(pattern)
}
