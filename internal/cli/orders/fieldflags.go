package orders

import (
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"dominion/internal/cli"
	"dominion/internal/cli/guess"
	"dominion/internal/text/input"
	"dominion/internal/work/builtin"
	"dominion/module"
)

// fieldFlags lets dominion call take the arguments of its method as flags: --name value means name=value.
type fieldFlags struct {
	words []string // words has each value as name=value.
}

// register adds a flag for each typed one that the command lacks, and that may be a field of the typed method.
func (f *fieldFlags) register(flags *pflag.FlagSet, typed []string) {
	if dash := slices.Index(typed, "--"); dash >= 0 {
		typed = typed[:dash]
	}
	for i, word := range typed {
		name, isFlag := strings.CutPrefix(word, "--")
		name, _, _ = strings.Cut(name, "=")
		isTaken := flags.Lookup(name) != nil || slices.Contains([]string{"context", "output", "overlord", "state"}, name)
		if !isFlag || isTaken {
			continue
		}
		field, isField := findField(typed[:i], strings.ReplaceAll(name, "-", "_"))
		if !isField {
			continue
		}

		flags.Func(name, "", func(value string) error {
			if strings.HasPrefix(value, "--") { // It may be --dry-run.
				return cli.Usagef("the flag requires a value; if that is the value, write %s=VALUE", field.Name)
			}
			f.words = append(f.words, field.Name+"="+value)
			return nil
		})
		flag := flags.Lookup(name)
		flag.Hidden = true
		if field.Type == "bool" && !beginsWithBool(typed[i+1:]) {
			flag.NoOptDefVal = "true"
		}
	}
}

func beginsWithBool(words []string) bool {
	return len(words) > 0 && slices.Contains([]string{"true", "false", "yes", "no"}, input.Lower(words[0]))
}

// findField looks for a field in the method among some words. Any name may be a field of a site's method.
func findField(words []string, name string) (_ module.Field, isField bool) {
	for _, word := range slices.Backward(words) {
		if schema, isBuiltIn := builtin.Find(input.Lower(word)); isBuiltIn {
			field, isField := schema.Field(name)
			return field, isField && !isRunMethod(schema.Name) // Its flags may be those of the remote command.
		}
	}
	isSiteMethod := len(words) > 2 && methodName().MatchString(words[2]) && guess.Method(words[1:], true) == ""
	return module.Field{Name: name}, isSiteMethod
}

// check refuses a name that the method does not have, which would become a plain value.
func (f *fieldFlags) check(versions []module.Schema) error {
	for _, word := range f.words {
		name, _, _ := strings.Cut(word, "=")
		if !slices.ContainsFunc(versions, func(s module.Schema) bool { _, has := s.Field(name); return has }) {
			return cli.Usagef("unknown flag: --%s; see: dominion call --help, and: dominion modules %s",
				strings.ReplaceAll(name, "_", "-"), versions[0].Name)
		}
	}
	return nil
}
