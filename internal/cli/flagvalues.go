package cli

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dominion/client"
	"dominion/internal/text/input"
	"dominion/target"
)

// readValuesAsWritten makes the flags of cmd and its subcommands accept the forms of package input. A
// flag's type chooses the reader; for numbers, so does the placeholder in its help: PERCENT, SECONDS or BYTES.
func readValuesAsWritten(cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if _, done := f.Value.(*writtenValue); done {
			return
		}
		if plain := plainForm(f); plain != nil {
			f.Value = &writtenValue{Value: f.Value, plain: plain}
			if f.DefValue == "0s" || f.DefValue == "[]" { // help hides these only for pflag's own types
				f.DefValue = ""
			}
		}
	})
	for _, sub := range cmd.Commands() {
		readValuesAsWritten(sub)
	}
}

// writtenValue converts a value to the form that pflag reads.
type writtenValue struct {
	pflag.Value
	plain func(string) (string, error)
}

func (v *writtenValue) Set(text string) error {
	text, err := v.plain(text)
	if err != nil {
		return err
	}
	return v.Value.Set(text)
}

// plainForm returns the conversion for a flag, or nil if it needs none.
func plainForm(f *pflag.Flag) func(string) (string, error) {
	kind := strings.TrimRight(f.Value.Type(), "1234568")
	switch {
	case f.Name == "pin":
		return func(s string) (string, error) { return input.Lower(s), nil }
	case kind == "duration" && strings.HasSuffix(f.Name, "timeout"): // Other tools take seconds for it too.
		return func(s string) (string, error) { d, err := input.Duration(s); return d.String(), err }
	case kind == "duration":
		return func(s string) (string, error) { d, err := input.DurationWithUnit(s); return d.String(), err }
	case kind == "bool":
		return func(s string) (string, error) {
			if s == "t" || s == "T" || s == "f" || s == "F" { // pflag's own short forms
				return s, nil
			}
			b, err := input.Bool(s)
			return strconv.FormatBool(b), err
		}
	case kind == "stringSlice":
		return func(s string) (string, error) { return strings.Join(input.List(s), ","), nil }
	case kind == "int", kind == "uint", kind == "float":
		unit, _ := pflag.UnquoteUsage(f)
		return func(s string) (string, error) { return plainNumber(s, unit, kind != "float") }
	}
	return nil
}

func plainNumber(s, unit string, whole bool) (string, error) {
	if n, err := strconv.ParseUint(s, 10, 64); err == nil {
		return strconv.FormatUint(n, 10), nil
	}
	n, err := input.Number(s)
	switch {
	case unit == "PERCENT" && err != nil:
		n, err = input.Percent(s)
	case unit == "SECONDS" && (err != nil || whole && n >= 0):
		d, derr := input.Duration(s)
		if n, err = d.Seconds(), derr; whole {
			n = math.Ceil(n)
		}
	case unit == "BYTES" && (err != nil || n >= 0):
		size, err := input.Size(s, 1)
		return strconv.FormatInt(size, 10), err
	case whole:
		count, err := input.Whole(s)
		return strconv.FormatInt(count, 10), err
	}
	return strconv.FormatFloat(n, 'f', -1, 64), err
}

// checkPastedWords refuses a word before -- that looks like an option with a typographic dash. It would be
// taken for a value, and a dry run would become a real one.
func checkPastedWords(words []string, dashAt int) error {
	for i, word := range words {
		if i == dashAt || word == "--" {
			break
		}
		if err := input.CheckWord(word); err != nil {
			return Usagef("%v", err)
		}
	}
	return nil
}

// GroupName strips the "@" that a group has in a target, so that users may write either form. It folds the case as a
// target does. An invalid name stays as it is, for the caller's error.
func GroupName(s string) string {
	s = strings.TrimPrefix(s, "@")
	if name, err := target.GroupRef(s); err == nil {
		return name
	}
	return s
}

// AddressWith adds port to an address that has none.
func AddressWith(addr, port string) (string, error) {
	full, err := client.Address(addr)
	if err != nil {
		return "", Usagef("%v", err)
	}
	if host, ok := strings.CutSuffix(full, ":"+client.DefaultPort); ok && !strings.HasSuffix(addr, ":"+client.DefaultPort) {
		return fmt.Sprintf("%s:%s", host, port), nil
	}
	return full, nil
}
