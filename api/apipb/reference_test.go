package apipb_test

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	_ "dominion/api/apipb"
	"dominion/internal/testing/repotest/pagetest"
)

const indexHead = `# API reference

[The HTTP API](../reference/api.md) shows how to make these calls.
The path of each is ` + "`/dominion.v1.SERVICE/CALL`" + `.

`

// The manual has every call of the API with its fields, as the .proto files describe them.
func TestAPIPagesAreCurrent(t *testing.T) {
	notes, services := readComments(t), map[string]protoreflect.ServiceDescriptor{}
	protoregistry.GlobalFiles.RangeFilesByPackage("dominion.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			services[string(f.Services().Get(i).Name())] = f.Services().Get(i)
		}
		return true
	})
	pages, index := map[string]string{}, indexHead+pagetest.Header("service", "call", "purpose")
	for _, name := range slices.Sorted(maps.Keys(services)) {
		p := &servicePage{notes: notes}
		file := strings.ToLower(strings.TrimSuffix(name, "Service")) + ".md"
		fmt.Fprintf(p, "# %s\n%s", name, notes.paragraph(services[name]))
		for i := range services[name].Methods().Len() {
			m := services[name].Methods().Get(i)
			purpose, _, _ := strings.Cut(notes.of(m), ". ")
			if purpose == "" {
				t.Errorf("%s needs a comment", m.FullName())
			}
			link := fmt.Sprintf("[%s](%s#%s)", m.Name(), file, strings.ToLower(string(m.Name())))
			index += pagetest.Row(name, link, strings.TrimSuffix(purpose, ".")+".")
			p.writeCall(m)
		}
		p.writeTypes()
		pages[file] = p.String()
	}
	pages["README.md"] = index
	pagetest.CompareFolder(t, "../../docs/api", pages)
}

// comments has the comments of the .proto files, by the full name of what they describe.
type comments map[string]string

func (c comments) of(d protoreflect.Descriptor) string {
	return pagetest.Escape(c[string(d.FullName())])
}

func (c comments) paragraph(d protoreflect.Descriptor) string {
	if c.of(d) == "" {
		return ""
	}
	return "\n" + c.of(d) + "\n"
}

var declaration = regexp.MustCompile(`^(service|message|enum|oneof|rpc) (\w+)|(\w+) = \d+`)

// readComments takes the comments above and beside each declaration, since the generated descriptors have none.
func readComments(t *testing.T) comments {
	t.Helper()
	found := comments{}
	files, _ := filepath.Glob("*.proto") // The pattern is valid.
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		scopes, comment := []string{"dominion.v1"}, ""
		for line := range strings.Lines(string(text)) {
			code, beside, commented := strings.Cut(line, "//")
			code, comment = strings.TrimSpace(code), comment+" "+strings.TrimSpace(beside)
			if code == "" && commented {
				continue
			}
			scope := scopes[len(scopes)-1]
			if m := declaration.FindStringSubmatch(code); m != nil {
				name := scope + "." + cmp.Or(m[2], m[3])
				found[name] = strings.TrimSpace(comment)
				if m[1] == "service" || m[1] == "message" { // An enum or a oneof is no part of its members' names.
					scope = name
				}
			}
			switch comment = ""; strings.Count(code, "{") - strings.Count(code, "}") {
			case 1:
				scopes = append(scopes, scope)
			case -1:
				scopes = scopes[:len(scopes)-1]
			}
		}
	}
	return found
}

// servicePage is the page of one service while it is written.
type servicePage struct {
	strings.Builder
	notes comments
	types []protoreflect.Descriptor // The page has linked to these messages and enums.
}

func (p *servicePage) writeCall(m protoreflect.MethodDescriptor) {
	fmt.Fprintf(p, "\n## %s\n\n`POST /%s/%s`\n%s", m.Name(), m.Parent().FullName(), m.Name(), p.notes.paragraph(m))
	response := "The response"
	if m.IsStreamingServer() {
		response = "Each message of the [stream](../reference/api.md#streams)"
	}
	p.writeFields("The request", m.Input())
	p.writeFields(response, m.Output())
}

func (p *servicePage) writeFields(what string, m protoreflect.MessageDescriptor) {
	if m.Fields().Len() == 0 {
		fmt.Fprintf(p, "\n%s has no fields.\n", what)
		return
	}
	fmt.Fprintf(p, "\n%s has these fields:\n\n%s", what, pagetest.Header("field", "type", "meaning"))
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		kind := p.kindOf(f)
		switch one := f.ContainingOneof(); {
		case f.IsList():
			kind = "list of " + kind
		case one != nil && one.IsSynthetic():
			kind = "optional " + kind
		case one != nil:
			kind += "; one of " + string(one.Name())
		}
		p.WriteString(pagetest.Row("`"+f.JSONName()+"`", kind, p.notes.of(f)))
	}
}

func (p *servicePage) kindOf(f protoreflect.FieldDescriptor) string {
	var named protoreflect.Descriptor
	switch {
	case f.Message() != nil:
		named = f.Message()
	case f.Enum() != nil:
		named = f.Enum()
	default:
		return f.Kind().String()
	}
	if !slices.Contains(p.types, named) {
		p.types = append(p.types, named)
	}
	return fmt.Sprintf("[%s](#type-%s)", typeName(named), strings.ToLower(strings.ReplaceAll(typeName(named), ".", "")))
}

func typeName(d protoreflect.Descriptor) string {
	return strings.TrimPrefix(string(d.FullName()), "dominion.v1.")
}

func (p *servicePage) writeTypes() {
	for i := 0; i < len(p.types); i++ { // The fields of a type can add further ones.
		fmt.Fprintf(p, "\n## Type %s\n%s", typeName(p.types[i]), p.notes.paragraph(p.types[i]))
		switch d := p.types[i].(type) {
		case protoreflect.MessageDescriptor:
			p.writeFields("It", d)
		case protoreflect.EnumDescriptor:
			p.WriteString("\n" + pagetest.Header("value", "meaning"))
			for v := range d.Values().Len() {
				p.WriteString(pagetest.Row("`"+string(d.Values().Get(v).Name())+"`", p.notes.of(d.Values().Get(v))))
			}
		}
	}
}
