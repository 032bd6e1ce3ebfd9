package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/front/order"
	"dominion/internal/sys/closedfile"
	"dominion/internal/text/input"
	"dominion/internal/work/callargs"
	"dominion/module"
)

// ParseWords turns the operator's words into the arguments of a method, and reads the file of
// each name=@FILE. Package module does not read files, so that no daemon or library can.
func ParseWords(ctx context.Context, stdin io.Reader, versions []module.Schema, words []string) ([]byte, error) {
	words = slices.Clone(words)
	stdinRead := false
	var source fs.FileInfo
	var exact string // exact is the content of file.append, if it comes from a file.
	for i, word := range words {
		name, value, _ := strings.Cut(word, "=")
		field, ok := fileField(versions, name)
		if field.Type == "map[string]string" {
			_, value, _ = strings.Cut(value, "=")
		}
		file, named := strings.CutPrefix(value, "@")
		if !ok || !named {
			continue
		}
		if file == "-" && stdinRead {
			return nil, Usagef("field %q: only one field can read standard input", name)
		}
		stdinRead = stdinRead || file == "-"
		if name == "content" {
			source = statSource(stdin, file)
		}
		content, err := readField(stdin, field, file)
		if err != nil {
			return nil, err
		}
		if isAppend := versions[0].Name == callargs.MethodAppend; isAppend && !strings.HasPrefix(file, "@") {
			exact = content
		} else if !isAppend && (name == "content" || name == "stdin") {
			ReportEmptyInput(ctx, name, file, []byte(content))
		}
		words[i] = strings.TrimSuffix(word, value) + content
	}

	words = passModeOn(source, versions, words)
	args, err := module.ParseArgsOf(versions, words)
	if err != nil {
		return nil, err
	}
	if exact != "" && !strings.HasSuffix(exact, "\n") { // A string would get a newline.
		args = callargs.SetField(args, "content", map[string][]byte{"base64": []byte(exact)})
	}
	return args, checkUnits(versions, words, args)
}

// checkUnits refuses a duration among the arguments that was typed as a bare number.
func checkUnits(versions []module.Schema, words []string, args []byte) error {
	var given map[string]any
	_ = json.Unmarshal(args, &given) // Package module has just encoded them.
	for _, schema := range versions {
		for _, f := range schema.Fields {
			text, _ := given[f.Name].(string)
			value, err := time.ParseDuration(text)
			if f.Type != "duration" || f.Name == "timeout" || err != nil {
				continue
			}

			typed := words // Any plain value may be the field's.
			if at := slices.IndexFunc(words, func(w string) bool { return strings.HasPrefix(w, f.Name+"=") }); at >= 0 {
				typed = []string{words[at][len(f.Name)+1:]}
			}
			for _, word := range typed {
				d, _ := input.Duration(word) // Another word gives zero.
				if _, err := input.DurationWithUnit(word); err != nil && d == value && d != 0 {
					return Usagef("field %q: %v", f.Name, err)
				}
			}
		}
	}
	return nil
}

// statSource returns the file behind @file, or nil.
func statSource(stdin io.Reader, file string) (info fs.FileInfo) {
	if in, isFile := stdin.(*os.File); isFile && file == "-" {
		info, _ = in.Stat()
	} else if file != "-" && !strings.HasPrefix(file, "@") {
		info, _ = os.Stat(file)
	}
	return info
}

// passModeOn keeps a new file as closed as the source of its content, unless the words name a mode.
func passModeOn(source fs.FileInfo, versions []module.Schema, words []string) []string {
	namesMode := func(word string) bool {
		return strings.HasPrefix(word, "mode=") || strings.HasPrefix(word, "new_mode=")
	}
	if source == nil || !strings.HasPrefix(versions[0].Name, "file.") || slices.ContainsFunc(words, namesMode) {
		return words
	}

	switch isPipe := source.Mode()&(fs.ModeNamedPipe|fs.ModeSocket) != 0; {
	case isPipe:
		return append(words, "new_mode=0600") // It may bring a secret.
	case source.Mode().IsRegular() && closedfile.HasClosedMode(source.Mode()):
		return append(words, fmt.Sprintf("new_mode=%04o", source.Mode()&0o644))
	}
	return words
}

// fileField finds a field that takes @FILE. All versions that declare it must agree, so that
// one machine cannot turn a plain value into the name of a file.
func fileField(versions []module.Schema, name string) (field module.Field, ok bool) {
	for _, s := range slices.Backward(versions) {
		if f, declared := s.Field(name); declared {
			isPublicKey := name == "key" && strings.HasPrefix(s.Name, "user.key_")
			if f.Type != "bytes" && !f.Secret && !isPublicKey {
				return f, false
			}
			field, ok = f, true
		}
	}
	return field, ok
}

// readField returns the value that @file stands for.
func readField(stdin io.Reader, field module.Field, file string) (string, error) {
	const hint = "use @@ for a literal value that begins with @"
	if strings.HasPrefix(file, "@") {
		return file, nil
	}
	if field.Type == "bytes" {
		b, err := ReadInput(stdin, file, call.MaxArgs)
		if _, unreadable := errors.AsType[*fs.PathError](err); unreadable {
			return "", Usagef("field %q: %v; %s", field.Name, err, hint)
		} else if err != nil {
			return "", Usagef("field %q: %s has %v; for larger files, use dominion copy", field.Name, file, err)
		}
		return string(b), nil
	}
	b, err := ReadVerbatim(stdin, file, call.MaxArgs)
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		err = e.Err // the name may be a password that begins with @
	}
	if err != nil {
		return "", Usagef("field %q: cannot read the file named after the @: %v; %s", field.Name, err, hint)
	}
	text, ended := strings.CutSuffix(string(b), "\n")
	if ended {
		text = strings.TrimSuffix(text, "\r")
	}
	// A private key has several lines in every format, and must not get into the audit log.
	if !field.Secret && strings.Contains(strings.TrimSpace(text), "\n") {
		return "", Usagef("field %q: %s contains more than one line; specify a .pub file with a single key",
			field.Name, file)
	}
	return text, nil
}

// RefuseFalseDryRun refuses dry_run=true before the -- of a method that has no dry run, and a bare dry_run for a
// method that has one. The word would become the value of another field, and the method would run.
func RefuseFalseDryRun(schema module.Schema, words []string, dash int) error {
	if dash >= 0 {
		words = words[:dash]
	}
	for _, word := range words {
		name, value, hasValue := strings.Cut(word, "=")
		name = strings.NewReplacer("_", "", "-", "").Replace(strings.ToLower(name))
		if name == "dryrun" && !hasValue && order.HasDryRun(schema) {
			return Usagef("%s does not enable a dry run; use --dry-run, or put -- before it if it is meant as a "+
				"value", word)
		}
		_, hasTestField := schema.Field("test")
		isForeign := strings.EqualFold(word, "test=true") && !hasTestField || name == "checkmode" && hasValue
		if isForeign && schema.Effect != module.Read {
			return Usagef("%s does not enable a dry run in Dominion; use --dry-run, or put -- before it if it is "+
				"meant as a value", word)
		}
		if yes, err := input.Bool(value); name == "dryrun" && yes && err == nil && !order.HasDryRun(schema) {
			return Usagef("%s does not support a dry run; use --dry-run to only list the machines. If %s is meant "+
				"as a value, put -- before it", schema.Name, word)
		}
	}
	return nil
}
