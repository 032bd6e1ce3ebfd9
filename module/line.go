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
	"dominion/internal/text/mask"
	"dominion/internal/text/truncate"
)

// MaxLine bounds the readable line of an order, in bytes.
const MaxLine = 1 << 10

const masked = mask.Hidden

// maxMasked bounds the bytes of a value that are searched for secrets. A line shows far fewer.
const maxMasked = 64 * MaxLine

// Line returns the readable line of a call: see Schema.Line.
func (m Method) Line(salt, args []byte) string {
	if m.compiled == nil {
		return m.Schema().Line(salt, args)
	}
	return m.compiled.schema.Line(salt, args)
}

// ErrorMask returns the function that masks the errors of a call: see Schema.ErrorMask.
func (m Method) ErrorMask(args []byte) func(string) string {
	if m.compiled == nil {
		return m.Schema().ErrorMask(args)
	}
	return m.compiled.schema.ErrorMask(args)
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
	return new(describer).describe(s, args)
}

// ErrorMask returns a function that masks the errors of a call. It removes each value that the line masks, and the
// passwords that it recognises.
func (s Schema) ErrorMask(args []byte) func(string) string {
	d := new(describer)
	d.describe(s, args)
	return d.Error
}

// describer builds one line, and remembers what it has masked.
type describer struct{ mask.Masker }

func (d *describer) describe(s Schema, args []byte) string {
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
			parts, command = append(parts, d.valueText(f.Name, v, " ")), true
		case s.Name == "copy.put" && f.Name == "manifests": // Its keys differ in each rerun, and would fill the line.
			parts = append(parts, f.Name+"="+masked)
		case strings.HasPrefix(s.Name, "func.") && !f.Secret:
			parts = append(parts, d.funcText(v))
		default:
			parts = append(parts, d.fieldText(f.Name, v, f.Secret, f.Type == "map[string]string"))
		}
	}
	if len(values) > 0 {
		d.hide("", values)
		parts = append(parts, masked)
	}
	shorten(parts)
	if command && len(parts) > 2 {
		return parts[0] + " " + parts[1] + " (" + strings.Join(parts[2:], " ") + ")"
	}
	return strings.TrimSpace(strings.Join(parts, " "))
}

func (d *describer) fieldText(name string, v any, secret, isMap bool) string {
	if entries, ok := v.(map[string]any); ok && isMap {
		var words []string
		for _, key := range slices.Sorted(maps.Keys(entries)) {
			words = append(words, d.fieldText(name+"."+shellWord(d.Value(key)), entries[key], secret, false))
		}
		return strings.Join(words, " ")
	}
	if _, isText := v.(string); secret || isText && mask.IsSecretName(name) {
		return name + "=" + d.hide(name, v)
	}
	return name + "=" + d.valueText(name, v, ",")
}

// hide masks a whole value.
func (d *describer) hide(name string, v any) string {
	switch v := v.(type) {
	case string:
		if name != "env.PATH" { // an error tells where it has looked for a program
			d.Remember(v)
		}
	case []any:
		for _, item := range v {
			d.hide(name, item)
		}
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(v)) {
			if key != "__fact__" { // Func's callers get the names of a query of facts back in its errors
				d.hide("env."+key, v[key])
			}
		}
	}
	return masked
}

// funcText formats the arguments of a func.* method, which are a JSON list inside a string.
func (d *describer) funcText(v any) string {
	text, _ := v.(string)
	var list []any
	if json.Unmarshal([]byte(text), &list) != nil {
		return masked
	}
	return d.valueText("command", list, " ")
}

// valueText formats the value of a field. It masks objects, because they hold binary data or an environment.
func (d *describer) valueText(field string, v any, separator string) string {
	switch v := v.(type) {
	case string:
		if v = truncate.Bytes(v, maxMasked); mayHoldCode(field) {
			return shellWord(d.Shell(v))
		}
		return shellWord(d.Value(v))
	case map[string]any:
		return d.hide(field, v)
	case []any:
		return d.listText(field, v[:min(len(v), MaxLine)], separator)
	}
	return fmt.Sprint(v)
}

// listText reads a list as a command, in which one word can make the next one a secret.
func (d *describer) listText(field string, list []any, separator string) string {
	words := make([]string, len(list))
	for i, item := range list {
		if text, ok := item.(string); ok {
			if words[i] = truncate.Bytes(text, maxMasked); mayHoldCode(field) {
				words[i] = d.Shell(words[i])
			}
		}
	}
	// Code keeps its own mask, which shows the commands in it, unless the whole word is a secret.
	for i, text := range d.Command(words) {
		switch _, ok := list[i].(string); {
		case !ok:
			words[i] = d.valueText(field, list[i], ",")
		case text == masked:
			words[i] = masked
		case mayHoldCode(field):
			words[i] = shellWord(words[i])
		default:
			words[i] = shellWord(text)
		}
	}
	return strings.Join(words, separator)
}

// mayHoldCode reports whether a shell may read a field of this name, at once or from a file.
func mayHoldCode(field string) bool {
	return slices.Contains([]string{"command", "cmd", "script", "shell", "line", "lines", "block", "content"}, field)
}

// shellWord quotes a word for bash, escaping unprintable characters.
func shellWord(word string) string {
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
