package site

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"dominion/internal/modules/hosted"
	"dominion/internal/text/mask"
	"dominion/internal/text/truncate"
	"dominion/module"
)

// hostModule is the host's description of a Func module, with Python's names.
type hostModule struct {
	Doc     string       `json:"doc"`
	Version string       `json:"version"`
	Methods []hostMethod `json:"methods"`
}

type hostMethod struct {
	Name       string          `json:"name"`
	Doc        string          `json:"doc"`
	Effect     module.Effect   `json:"effect"`
	Parameters []hostParameter `json:"parameters"`
}

type hostParameter struct {
	Name     string `json:"name"`
	Doc      string `json:"doc"`
	Form     string `json:"form"` // one, rest for *args, or keywords for **kwargs
	Kind     string `json:"kind"` // int, float, bool, list or map; empty: a text, or unknown
	Required bool   `json:"required"`
}

// describe returns the module's description for orders, with methods and fields in Python's order.
func (h hostModule) describe(name, funcName string) (module.Description, error) {
	d := module.Description{Name: name, Doc: docLine(h.Doc, "A Func module."), Version: docLine(h.Version, "0.0.0")}
	for _, m := range h.Methods {
		s := module.Schema{
			Name: hosted.Flatten(m.Name), FuncName: funcName + "." + m.Name, Doc: docLine(m.Doc, "No description."),
			Effect: m.Effect, Timeout: "0s", // Func set no limit, and its callers cannot.
			Output: []module.Field{{Name: hosted.ResultKey, Type: "any", Doc: "the method's return value"}},
		}
		for _, p := range m.Parameters {
			s.Fields = append(s.Fields, p.field(s.Fields))
		}
		d.Methods = append(d.Methods, s)
	}
	if _, err := module.NewTable([]module.Module{d.Module(nil)}); err != nil {
		return module.Description{}, fmt.Errorf("%w (Python names are converted to lower case in orders)", err)
	}
	return d, nil
}

// field returns the field of a parameter that follows others.
func (p hostParameter) field(others []module.Field) module.Field {
	f := module.Field{
		Name: strings.TrimLeft(hosted.Flatten(p.Name), "_"), Type: "any", Unit: p.Kind, Required: p.Required,
		Doc: docLine(p.Doc, cmp.Or(p.Kind, "text")), Secret: mask.IsSecretName(p.Name),
	}
	taken := slices.ContainsFunc(others, func(o module.Field) bool { return o.Name == f.Name })
	if taken || !nameShape().MatchString(f.Name) {
		f.Name = fmt.Sprintf("argument_%d", len(others)+1)
	}
	switch p.Form {
	case "rest":
		f.Type = "[]any"
	case "keywords":
		f.Type, f.Unit = "map[string]string", ""
	}
	return f
}

// maxDocLine is short, because the schemas of all modules share one message.
const maxDocLine = 160

// docLine makes one line of a docstring, or returns other if it is empty.
func docLine(text, other string) string {
	words := strings.FieldsFunc(text, func(r rune) bool {
		return unicode.IsSpace(r) || unicode.IsControl(r) || r == utf8.RuneError
	})
	return cmp.Or(truncate.Marked(strings.Join(words, " "), maxDocLine), other)
}
