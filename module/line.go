package module

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"dominion/call"
	"dominion/internal/lazyregexp"
	"dominion/internal/truncate"
)

// MaxLine bounds the readable line of an order, in bytes.
const MaxLine = 1 << 10

const masked = "***"

// Line returns the readable line of a call: see Schema.Line.
func (m Method) Line(salt, args []byte) string {
	if m.compiled == nil {
		return m.Schema().Line(salt, args)
	}
	return m.compiled.schema.Line(salt, args)
}

// Line describes a call in one line. It masks secret fields, fields that the schema lacks, and
// passwords that it recognises. For a private order it shows only the method.
//
//	service.restart name=nginx
//	command.run bash -c 'echo hello' (env.PASS=*** user=bob)
func (s Schema) Line(salt, args []byte) string {
	if call.Private(salt) {
		return s.Name + " (private)"
	}
	var values map[string]any
	dec := json.NewDecoder(bytes.NewReader(args))
	dec.UseNumber()
	if dec.Decode(&values) != nil {
		return s.Name + " " + masked
	}
	parts, command := []string{s.Name}, false
	for _, f := range s.Fields {
		v, given := values[f.Name]
		delete(values, f.Name)
		switch {
		case !given:
		case s.Name == "command.run" && f.Name == "argv":
			parts, command = append(parts, valueText(v, " ")), true
		case strings.HasPrefix(s.Name, "func.") && !f.Secret:
			parts = append(parts, funcText(v))
		default:
			parts = append(parts, fieldText(f.Name, v, f.Secret, f.Type == "map[string]string"))
		}
	}
	if len(values) > 0 {
		parts = append(parts, masked)
	}
	shorten(parts)
	if command && len(parts) > 2 {
		return parts[0] + " " + parts[1] + " (" + strings.Join(parts[2:], " ") + ")"
	}
	return strings.TrimSpace(strings.Join(parts, " "))
}

func fieldText(name string, v any, secret, isMap bool) string {
	if entries, ok := v.(map[string]any); ok && isMap {
		var words []string
		for _, key := range slices.Sorted(maps.Keys(entries)) {
			words = append(words, fieldText(name+"."+shellWord(key), entries[key], secret, false))
		}
		return strings.Join(words, " ")
	}
	if secret {
		return name + "=" + masked
	}
	return name + "=" + valueText(v, ",")
}

// funcText formats the arguments of a func.* method, which are a JSON list inside a string.
func funcText(v any) string {
	text, _ := v.(string)
	var list []any
	if json.Unmarshal([]byte(text), &list) != nil {
		return masked
	}
	return valueText(list, " ")
}

// valueText formats a value. It masks objects, because they hold binary data or an environment.
func valueText(v any, separator string) string {
	switch v := v.(type) {
	case string:
		return shellWord(v)
	case map[string]any:
		return masked
	case []any:
		var b strings.Builder
		for i := 0; i < len(v) && b.Len() <= MaxLine; i++ {
			if i > 0 {
				b.WriteString(separator)
			}
			if i > 0 && isSecretValue(v[i-1], v[i]) {
				b.WriteString(masked)
			} else {
				b.WriteString(valueText(v[i], ","))
			}
		}
		return b.String()
	}
	return fmt.Sprint(v)
}

// Secrets inside a word. A match ends where a shell would begin another word or command, so that the mask
// cannot hide one.
var (
	urlPassword  = lazyregexp.New(`(://[\w.%+~-]*:)[\w.%+~!=,@$*^:-]+@`)
	namedSecret  = lazyregexp.New(`(?i)((?:` + secretNames + `|signature|[?&](?:key|sig))=)[\w.%+~!=@*^:/-][\w.%+~!=@$*^:/-]*`)
	optionSecret = lazyregexp.New(`(?i)( ` + secretOptions + ` +)[\w.%+~!=@*^:/][\w.%+~!=@$*^:/-]*`)
	secretOption = lazyregexp.New(`(?i)^` + secretOptions + `$`)
)

const (
	secretNames   = `password|passwd|secret|token|(?:api|access|secret)[_-]?key`
	secretOptions = `--(?:[\w-]*-)?(?:` + secretNames + `)`
)

// isSecretValue reports whether a word is the value of an option such as --password.
func isSecretValue(option, value any) bool {
	name, _ := option.(string)
	word, _ := value.(string)
	return strings.HasPrefix(name, "--") && !strings.HasPrefix(word, "-") && secretOption().MatchString(name)
}

// shellWord masks the secrets in a word and quotes it for bash, escaping unprintable characters.
func shellWord(word string) string {
	if strings.Contains(word, "://") {
		word = urlPassword().ReplaceAllString(word, "${1}"+masked+"@")
	}
	if strings.Contains(word, "=") {
		word = namedSecret().ReplaceAllString(truncate.Bytes(word, 16*MaxLine), "${1}"+masked)
	}
	if strings.Contains(word, " --") {
		word = optionSecret().ReplaceAllString(truncate.Bytes(word, 16*MaxLine), "${1}"+masked)
	}
	word = truncate.Bytes(word, MaxLine+utf8.UTFMax)
	special := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("_@%+=:./-", r)
	}
	switch {
	case word != "" && !strings.ContainsFunc(word, special):
		return word
	case !strings.ContainsFunc(word, func(r rune) bool { return r == '\'' || !unicode.IsPrint(r) }):
		return "'" + word + "'"
	}
	quoted := strconv.Quote(word)
	return "$'" + strings.NewReplacer(`\\`, `\\`, `\"`, `"`, `'`, `\'`).Replace(quoted[1:len(quoted)-1]) + "'"
}

// shorten cuts the longest parts until all fit into a line, so that one long value hides no other.
func shorten(parts []string) {
	room := MaxLine - len(parts) - len("()")
	most := sort.Search(room+1, func(n int) bool {
		sum := 0
		for _, p := range parts {
			sum += min(len(p), n)
		}
		return sum > room
	}) - 1
	for i, p := range parts {
		parts[i] = truncate.Marked(p, most)
	}
}
