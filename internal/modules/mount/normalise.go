package mount

import (
	"slices"
	"strings"
	"unicode"

	"dominion/call"
)

// normalise corrects what people type and mount(8) would not take. It refuses what it cannot correct, so
// that no line in fstab stops the next boot. Empty fields stay empty.
func normalise(source, kind, options *string) (err error) {
	*source = strings.TrimSpace(*source)
	if tag, value, _ := strings.Cut(*source, "="); isTagSource(strings.ToUpper(*source)) {
		*source = strings.ToUpper(tag) + "=" + strings.TrimSpace(value)
	}
	if *kind, err = normalType(*kind); err != nil {
		return err
	}
	*options, err = normalOptions(*options)
	return err
}

// normalType writes a list of types in lower case. A subtype, as in fuse.sshfs, names a program and keeps
// its case.
func normalType(text string) (string, error) {
	types := strings.Split(text, ",")
	for i, t := range types {
		t = strings.TrimSpace(t)
		if strings.ContainsFunc(t, isOdd) {
			return "", call.Errorf(call.Invalid, "field type: got %+.64q; expected a name such as ext4", text)
		}
		name, _, _ := strings.Cut(t, ".")
		types[i] = strings.ToLower(name) + t[len(name):]
	}
	return strings.Join(types, ","), nil
}

// normalOptions removes the blanks around commas, and writes the options of mount(8) in lower case.
func normalOptions(text string) (string, error) {
	var words []string
	for _, word := range splitOptions(text) {
		word = strings.TrimLeftFunc(word, unicode.IsSpace)
		if isSecret(word) && masked(word) == word { // Writing a listed entry back would destroy its password.
			return "", call.Errorf(call.Invalid, "field options: %.60q is masked; specify the real password", word)
		}
		if isSecret(word) { // a password may hold anything
			words = append(words, word)
			continue
		}
		word = strings.TrimSpace(word)
		if isFlag(strings.ToLower(word)) {
			word = strings.ToLower(word)
		}
		name, value, _ := strings.Cut(word, "=")
		if strings.ContainsFunc(name, isOdd) || hidesOption(value) {
			return "", call.Errorf(call.Invalid, "field options: got %+.60q; expected ASCII options separated by "+
				"commas, such as defaults,noatime", masked(word))
		}
		if word != "" {
			words = append(words, word)
		}
	}
	return strings.Join(words, ","), nil
}

// hidesOption reports whether a blank stands for a comma after a value, as in "size=1m noexec". Other
// blanks belong to the value.
func hidesOption(value string) bool {
	words := strings.Fields(value)
	return len(words) > 1 && !strings.HasPrefix(value, `"`) &&
		slices.ContainsFunc(words[1:], func(word string) bool { return isFlag(word) || strings.Contains(word, "=") })
}

// isOdd reports whether a character is a blank, or not printable ASCII.
func isOdd(r rune) bool { return r <= ' ' || r > '~' }
