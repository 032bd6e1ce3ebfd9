package funccmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"text/template"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/text/lazyregexp"
	"dominion/module"
)

const funcCreateModule = "func-create-module"

const maxAnswer = 1000 // bytes of one typed answer

// newModule describes the module skeleton to write.
type newModule struct {
	name, doc, author, email string
	methods                  []string
	lang                     string // python or sh
}

func (a *app) funcCreateRoot() *cobra.Command {
	var m newModule
	cmd := a.toolRoot(&cobra.Command{
		Use:   funcCreateModule,
		Short: "Write the skeleton of a custom module",
		Long: `Ask for a module's name, description, author and methods, and write a program of
that name into the current directory. Its methods do nothing yet. Put the
program into /etc/dominion/modules.d on a machine, or use dominion module push.

If you use any of --name, --description, --author, --email or --method, the
command asks no questions.`,
		Example: "  # Answer questions\n  func-create-module\n" +
			"  # Write a shell module without questions\n  func-create-module --lang sh --name raid --method status --method rebuild",
		Args: cli.Args(0, 0, "flags only"),
	})
	cmd.RunE = a.Action(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
		given := false
		for _, name := range []string{"name", "description", "author", "email", "method"} {
			given = given || cmd.Flags().Changed(name)
		}
		if !given {
			if err := a.askModule(ctx, &m); err != nil {
				return err
			}
		}
		return a.createModule(&m)
	})
	fl := cmd.Flags()
	fl.StringVar(&m.name, "name", "", "the module's `NAME`")
	fl.StringVar(&m.doc, "description", "", "one `LINE` that describes the module")
	fl.StringVar(&m.author, "author", "", "the author's `NAME`")
	fl.StringVar(&m.email, "email", "", "the author's email `ADDRESS`")
	fl.StringArrayVar(&m.methods, "method", nil, "`NAME` of a method; may be repeated")
	fl.StringVar(&m.lang, "lang", "python", "`LANGUAGE` of the program: python, sh")
	return cmd
}

// askModule prompts for the fields of m.
func (a *app) askModule(ctx context.Context, m *newModule) (err error) {
	ask := func(what string, wrong func(string) string) (answer string) {
		for err == nil {
			if err = a.Text("%s: ", what); err == nil {
				err = a.Flush()
			}
			if err != nil {
				return ""
			}
			answer, err = cli.ReadTyped(ctx, int(a.Stdin.Fd()), maxAnswer)
			answer = strings.TrimSpace(answer)
			if errors.Is(err, io.EOF) {
				if err = nil; answer == "" {
					err = cli.Usagef("unexpected end of input at the prompt %q", what)
				}
			}
			if err != nil {
				return ""
			}
			complaint := wrong(answer)
			if complaint == "" {
				return answer
			}
			err = a.Text("%s\n", complaint)
		}
		return ""
	}
	anything := func(string) string { return "" }
	m.name = ask("Module Name", wrongName)
	m.doc = ask("Description", anything)
	m.author = ask("Author", anything)
	m.email = ask("Email", wrongEmail)
	for {
		method := ask("Method", func(s string) string {
			if s == "" && len(m.methods) > 0 {
				return ""
			}
			return wrongName(s)
		})
		if err != nil || method == "" {
			return err
		}
		m.methods = append(m.methods, method)
	}
}

// moduleName normalises a typed name of a module or method: lower case, with underscores.
func moduleName(s string) string {
	return strings.NewReplacer(" ", "_", "-", "_").Replace(strings.ToLower(strings.TrimSpace(s)))
}

var (
	moduleShape = lazyregexp.New(`^[a-z][a-z0-9_]{0,62}$`)
	emailShape  = lazyregexp.New(`^[^\s@<>]+@[^\s@<>]+$`)
)

// wrongName returns the complaint about a module or method name, or "" if the name is valid.
func wrongName(s string) string {
	if !moduleShape().MatchString(moduleName(s)) {
		return "Please enter a name of letters, digits and underscores!"
	}
	return ""
}

func wrongEmail(s string) string {
	if !emailShape().MatchString(s) {
		return "Please enter a valid email!"
	}
	return ""
}

// createModule writes the module's program into the current directory.
func (a *app) createModule(m *newModule) error {
	text, err := m.program()
	if err != nil {
		return err
	}
	name := moduleName(m.name)
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o700) //nolint:gosec // it is a program
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s already exists; remove it first, if it is not needed", name)
	}
	if err != nil {
		return fmt.Errorf("write the module: %w", err)
	}
	_, err = f.WriteString(text)
	if err == nil {
		err = f.Chmod(0o755) // whatever the umask: others must not be able to write it
	}
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return fmt.Errorf("write the module: %w", err)
	}
	return a.Text("Your module is ready to be hacked on. Wrote out to %s.\n", name)
}

// program returns the source text of a working module.
func (m *newModule) program() (string, error) {
	form, ok := map[string]string{"python": pythonForm, "sh": shellForm}[m.lang]
	if !ok {
		return "", cli.Usagef("--lang %s: use python or sh", m.lang)
	}
	if m.email != "" {
		if wrongEmail(m.email) != "" {
			return "", cli.Usagef("--email %s: not a valid email address", m.email)
		}
	}
	if m.name == "" || len(m.methods) == 0 {
		return "", cli.Usagef("--name and at least one --method are required")
	}
	name := moduleName(m.name)
	d := module.Description{Name: name, Doc: m.doc, Version: "0.0.1"}
	d.Doc = cmp.Or(d.Doc, "No description provided")
	for _, method := range m.methods {
		d.Methods = append(d.Methods, module.Schema{
			Name: moduleName(method), Doc: "Does nothing yet.", Effect: module.Read, Timeout: "1m",
			Output: []module.Field{{Name: "text", Type: "string", Doc: "what there is to say"}},
		})
	}
	described, err := cli.Marshal(d, true)
	if err != nil {
		return "", err
	}
	if _, err := module.ParseDescription(described); err != nil {
		return "", cli.Usagef("%v", err)
	}
	if module.Reserved(name) {
		return "", cli.Usagef("the name %q is reserved for administrative actions", name)
	}
	author := m.author
	if m.email != "" {
		author = strings.TrimSpace(author + " <" + m.email + ">")
	}
	if strings.ContainsFunc(author, func(r rune) bool { return r < ' ' }) {
		return "", cli.Usagef("--author %q: must be a single line", m.author)
	}
	t, err := template.New(name).Parse(form)
	if err != nil {
		return "", fmt.Errorf("write the module: %w", err)
	}
	var out strings.Builder
	err = t.Execute(&out, map[string]any{"D": d, "Author": author, "JSON": strings.TrimSpace(string(described))})
	if err != nil {
		return "", fmt.Errorf("write the module: %w", err)
	}
	return out.String(), nil
}

const pythonForm = `#!/usr/bin/python3
# {{.D.Name}}: {{.D.Doc}}
{{with .Author}}# Written by {{.}}.
{{end}}#
# A custom module for Dominion. DESCRIPTION says what its methods take, answer
# and do to a machine (read, change, destroy): docs/protocol/module.md lists the keys.
import json
import sys

DESCRIPTION = {{.JSON}}
{{range .D.Methods}}

def call_{{.Name}}(args):
    # args has the values of the method's fields. When it fails: sys.exit("why").
    return {"text": "{{.Name}} does nothing yet"}
{{end}}

def main(words):
    if words == ["describe"]:
        answer = DESCRIPTION
    elif len(words) == 2 and words[0] == "call" and words[1] in [m["name"] for m in DESCRIPTION["methods"]]:
        answer = globals()["call_" + words[1]](json.load(sys.stdin))
    else:
        sys.exit("usage: {{.D.Name}} describe | call METHOD")
    json.dump(answer, sys.stdout)


if __name__ == "__main__":
    main(sys.argv[1:])
`

const shellForm = `#!/bin/sh
# {{.D.Name}}: {{.D.Doc}}
{{with .Author}}# Written by {{.}}.
{{end}}#
# A custom module for Dominion. describe says what its methods take, answer
# and do to a machine (read, change, destroy): docs/protocol/module.md lists the keys.
set -eu

describe() {
	cat <<'EOF'
{{.JSON}}
EOF
}
{{range .D.Methods}}
call_{{.Name}}() {
	# A field x of the method is $ARG_x. When it fails: echo why >&2; exit 1
	echo '{"text": "{{.Name}} does nothing yet"}'
}
{{end}}
case "$*" in
describe) describe ;;
{{range .D.Methods}}'call {{.Name}}') call_{{.Name}} ;;
{{end}}*)
	echo "usage: {{.D.Name}} describe | call METHOD" >&2
	exit 64
	;;
esac
`
