//go:build system

package repotest

import (
	"errors"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

// Package client has aliases of internal types, into which TestFleetReleasedPackages does not look. A program that
// uses all that the last release lets it reach through them compiles with that release, and today.
func TestFleetReleasedAliases(t *testing.T) {
	t.Parallel()
	released := newImporter(t, program.LastReleaseSource(t))
	client, err := released.Import("dominion/client")
	if err != nil {
		t.Fatal(err)
	}

	source := writeAliasProgram(client)
	for name := range strings.FieldsSeq(`client.ReviewRow client.Roster client.RosterState client.ScheduleTimes
		client.StepOutcome client.StepsResult policy.Policy.Decide`) {
		if !strings.Contains(source, name+"\n") {
			t.Errorf("the program does not use %s", name)
		}
	}
	for _, problem := range listCompileErrors(t, source, released) {
		t.Errorf("with the last release: %s", problem)
	}
	wantOnlyIntendedBreaks(t, listCompileErrors(t, source, newImporter(t, top)), intendedAliasBreaks)
}

// newImporter reads the types of a checkout's client, and of all that it imports, from Go's build cache.
func newImporter(t *testing.T, dir string) types.Importer {
	t.Helper()
	files := make(map[string]string)
	list := output(t, dir, "go", "list", "-deps", "-export", "-f", "{{.ImportPath}} {{.Export}}", "./client")
	for line := range strings.SplitSeq(list, "\n") {
		pkg, file, _ := strings.Cut(line, " ")
		files[pkg] = file
	}
	open := func(pkg string) (io.ReadCloser, error) { return os.Open(files[pkg]) }
	return importer.ForCompiler(token.NewFileSet(), "gc", open)
}

func listCompileErrors(t *testing.T, source string, packages types.Importer) (problems []string) {
	t.Helper()
	positions, lines := token.NewFileSet(), strings.Split(source, "\n")
	file, err := parser.ParseFile(positions, "", source, 0)
	if err != nil {
		t.Fatal(err)
	}

	config := types.Config{Importer: packages, Error: func(err error) {
		e, _ := errors.AsType[types.Error](err)
		problems = append(problems, e.Msg+"\n\t"+lines[positions.Position(e.Pos).Line-1])
	}}
	config.Check("user", positions, []*ast.File{file}, nil)
	return problems
}

// aliasProgram is the source of a user's program. Such a program cannot name an internal type, so it takes values
// apart with generic functions, until each part has a type that it can name or has met before.
type aliasProgram struct {
	imports, body strings.Builder
	names         int
	first         map[string]string // first has a variable of each named type that was taken apart.
}

func writeAliasProgram(client *types.Package) string {
	p := &aliasProgram{first: make(map[string]string)}
	for _, name := range client.Scope().Names() {
		if alias, ok := client.Scope().Lookup(name).(*types.TypeName); ok && alias.IsAlias() && alias.Exported() {
			p.useValue("client."+name, "*new("+p.addImport(client)+"."+name+")", alias.Type())
		}
	}
	return "package user\n" + p.imports.String() + "func copyOf[T any](v T) T { return v }\n" + p.body.String()
}

func (p *aliasProgram) newName() string {
	p.names++
	return fmt.Sprint("x", p.names)
}

func (p *aliasProgram) addImport(pkg *types.Package) string {
	name := p.newName()
	fmt.Fprintf(&p.imports, "import %s %q\n", name, pkg.Path())
	return name
}

// addLine adds a declaration. what names the field or method that it is about.
func (p *aliasProgram) addLine(what, format string, args ...any) {
	fmt.Fprintf(&p.body, "%s // %s\n", fmt.Sprintf(format, args...), what)
}

// useValue demands that an expression has a type.
func (p *aliasProgram) useValue(what, expression string, t types.Type) {
	t = types.Unalias(t)
	v := p.newName()
	p.addLine(what, "var %s = %s", v, expression)

	_, isNamed := t.(*types.Named)
	switch {
	case !strings.Contains(t.String(), "dominion/internal/"):
		p.addLine(what, "var _ *%s = &%s", types.TypeString(t, p.addImport), v)
	case isNamed && p.first[t.String()] != "":
		p.addLine(what, "var _ = &%s == &%s", v, p.first[t.String()])
	case isNamed:
		p.first[t.String()] = v
		what = types.TypeString(t, (*types.Package).Name)
		p.useMethods(what, "copyOf("+v+")", t) // A copy has no address, and so lacks the pointer's methods.
		p.useMethods(what, v, types.NewPointer(t))
		p.useParts(what, v, t)
	default:
		p.useParts(what, v, t)
	}
}

func (p *aliasProgram) useMethods(what, operand string, receiver types.Type) {
	for m := range types.NewMethodSet(receiver).Methods() {
		if m.Obj().Exported() {
			p.useValue(what+"."+m.Obj().Name(), operand+"."+m.Obj().Name(), m.Type())
		}
	}
}

// useFields uses the fields that v has from s, which is its own struct or an embedded one.
func (p *aliasProgram) useFields(what, v string, t types.Type, s *types.Struct) {
	for f := range s.Fields() {
		if visible, _, _ := types.LookupFieldOrMethod(t, true, nil, f.Name()); visible == f && f.Exported() {
			p.useValue(what+"."+f.Name(), v+"."+f.Name(), f.Type())
		}

		inner := f.Type()
		if pointer, ok := inner.(*types.Pointer); ok {
			inner = pointer.Elem()
		}
		if embedded, ok := inner.Underlying().(*types.Struct); ok && f.Embedded() {
			p.useFields(what, v, t, embedded)
		}
	}
}

func (p *aliasProgram) useParts(what, v string, t types.Type) {
	if types.Comparable(t) {
		p.addLine(what, "var _ = %s == %[1]s", v)
	}

	switch u := t.Underlying().(type) {
	case *types.Interface: // It has only methods.
	case *types.Struct:
		p.useFields(what, v, t, u)
	case *types.Basic:
		p.useShape(what, v, u.Name())
	case *types.Pointer:
		p.useShape(what, v, "*T0", u.Elem())
	case *types.Slice:
		p.useShape(what, v, "[]T0", u.Elem())
	case *types.Array:
		p.useShape(what, v, fmt.Sprintf("[%d]T0", u.Len()), u.Elem())
	case *types.Map:
		p.useShape(what, v, "map[T0]T1", u.Key(), u.Elem())
	case *types.Signature:
		p.useSignature(what, v, u)
	default:
		panic("useParts has no case for " + u.String())
	}
}

func (p *aliasProgram) useSignature(what, v string, s *types.Signature) {
	var parts []types.Type
	var names []string
	for _, list := range []*types.Tuple{s.Params(), s.Results()} {
		for part := range list.Variables() {
			names = append(names, fmt.Sprint("T", len(parts)))
			parts = append(parts, part.Type())
		}
	}

	n := s.Params().Len()
	if s.Variadic() {
		names[n-1], parts[n-1] = "..."+names[n-1], parts[n-1].(*types.Slice).Elem()
	}
	p.useShape(what, v, "func("+strings.Join(names[:n], ",")+") ("+strings.Join(names[n:], ",")+")", parts...)
}

// useShape demands that the type of v has a shape, in which T0, T1 and so on stand for the parts.
func (p *aliasProgram) useShape(what, v, shape string, parts ...types.Type) {
	var parameters, fields strings.Builder
	for i, part := range parts {
		constraint := "any"
		if types.Comparable(part) {
			constraint = "comparable"
		}
		fmt.Fprintf(&parameters, "T%d %s,", i, constraint)
		fmt.Fprintf(&fields, "part%d T%[1]d;", i)
	}

	split, result := p.newName(), p.newName()
	p.addLine(what, "func %s[%s V ~%s](V) (_ struct{%s}) { return }", split, &parameters, shape, &fields)
	p.addLine(what, "var %s = %s(%s)", result, split, v)
	for i, part := range parts {
		p.useValue(what, fmt.Sprint(result, ".part", i), part)
	}
}
