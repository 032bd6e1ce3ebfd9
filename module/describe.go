package module

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"dominion/internal/text/lazyregexp"
)

// Limits of a Description.
const (
	MaxDescription = 64 << 10 // bytes of JSON
	maxMethods     = 64       // of one module
	maxDocText     = 1 << 10  // bytes of a line of documentation
	maxVersion     = 64       // bytes
)

// Description is a program's JSON description of its module. Method names lack the module prefix, and a
// missing timeout means DefaultTimeout. An output field has only name, type, doc and fields.
type Description struct {
	Name    string   `json:"name"`
	Doc     string   `json:"doc"`
	Version string   `json:"version,omitempty"` // of the module, in free form
	Methods []Schema `json:"methods"`
}

// ParseDescription parses a Description of at most MaxDescription bytes. Unlike ParseSchemas, it refuses
// unknown keys and types, so that a mistake shows up where it was made. Every error wraps ErrSchema.
func ParseDescription(b []byte) (Description, error) {
	d, err := parseDescription(b)
	if err != nil {
		return Description{}, fmt.Errorf("%w: %v", ErrSchema, err)
	}
	return d, nil
}

func parseDescription(b []byte) (d Description, err error) {
	if len(b) > MaxDescription {
		return d, fmt.Errorf("too large: %d bytes (the limit is %d)", len(b), MaxDescription)
	}
	if err := checkText(b); err != nil {
		return d, err
	}
	if err := exactKeys(b, 0); err != nil {
		return d, err
	}
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&d); err != nil {
		return d, err
	}
	switch {
	case !nameShape().MatchString(d.Name):
		return d, fmt.Errorf("name %s: expected only lower-case letters, digits and underscores", quote(d.Name))
	case !docText(d.Doc):
		return d, fmt.Errorf("doc: expected one line of at most %d bytes", maxDocText)
	case len(d.Version) > maxVersion || d.Version != "" && !docText(d.Version):
		return d, fmt.Errorf("version: expected one line of at most %d bytes", maxVersion)
	case len(d.Methods) == 0 || len(d.Methods) > maxMethods:
		return d, fmt.Errorf("the module has %d methods; expected 1 to %d", len(d.Methods), maxMethods)
	}
	for i := range d.Methods {
		if err := checkDeclared(&d.Methods[i]); err != nil {
			return d, fmt.Errorf("method %s: %w", quote(d.Methods[i].Name), err)
		}
		if d.Methods[i].FuncName != "" {
			return d, fmt.Errorf("method %s: unknown key \"func_name\"", quote(d.Methods[i].Name))
		}
		if d.Methods[i].ModuleDoc != "" {
			return d, fmt.Errorf("method %s: module_doc is not allowed here; use the module's own doc",
				quote(d.Methods[i].Name))
		}
	}
	// NewTable also checks that names are unique and defaults are valid.
	_, err = NewTable([]Module{d.Module(nil)})
	return d, err
}

// docText reports whether s is one non-empty line of readable text.
func docText(s string) bool {
	return s != "" && len(s) <= maxDocText && !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r == 0x7f || r == utf8.RuneError })
}

// keyShape matches the keys of a schema. encoding/json alone would accept "Name" for name.
var keyShape = lazyregexp.New(`^[a-z_]+$`)

// exactKeys refuses objects with a duplicate key, a key that is not lower case, or a null value.
func exactKeys(raw json.RawMessage, depth int) error {
	raw = bytes.TrimSpace(raw)
	if depth > 4*maxNesting {
		return fmt.Errorf("the JSON is nested more than %d levels deep", 4*maxNesting)
	}
	switch kindOf(raw) {
	case '{':
		list, problem := members(raw)
		if problem != "" {
			return fmt.Errorf("%s", problem)
		}
		for _, m := range list {
			if !keyShape().MatchString(m.name) {
				return fmt.Errorf("unknown key %s", quote(m.name))
			}
			if kindOf(m.value) == 'n' {
				return fmt.Errorf("%s is null; omit it instead", quote(m.name))
			}
			if err := exactKeys(m.value, depth+1); err != nil {
				return err
			}
		}
	case '[':
		var list []json.RawMessage
		if err := json.Unmarshal(raw, &list); err != nil {
			return err
		}
		for _, v := range list {
			if err := exactKeys(v, depth+1); err != nil {
				return err
			}
		}
	}
	return nil
}

var inputTypes = []string{"string", "bool", "int", "float", "duration", "bytes", "[]string", "map[string]string"}

// outputTypes are the types of an output field, without the list and map prefixes.
var outputTypes = []string{"string", "bool", "int", "float", "time", "bytes", "any", "object"}

// checkDeclared refuses a schema that no Go declaration could have produced.
func checkDeclared(s *Schema) error {
	switch s.Effect {
	case Read, Change, Destroy:
	default:
		return fmt.Errorf("effect is %s; expected read, change or destroy", quote(string(s.Effect)))
	}
	if !docText(s.Doc) {
		return fmt.Errorf("doc: expected one line of at most %d bytes", maxDocText)
	}
	if s.Timeout != "" {
		if d, err := time.ParseDuration(s.Timeout); err != nil || d < 0 {
			return fmt.Errorf("timeout is %s; expected a duration such as 30s, or 0s for none", quote(s.Timeout))
		}
	}
	for i := range s.Fields {
		f := &s.Fields[i]
		switch {
		case !slices.Contains(inputTypes, f.Type) && (s.FuncName == "" || f.Type != typeAny && f.Type != typeAnyList):
			return fmt.Errorf("field %s: unknown type %s; expected one of %s",
				quote(f.Name), quote(f.Type), strings.Join(inputTypes, ", "))
		case !docText(f.Doc):
			return fmt.Errorf("field %s: doc: expected one line of at most %d bytes", quote(f.Name), maxDocText)
		case len(f.Fields) > 0:
			return fmt.Errorf("field %s: an input field cannot have nested fields", quote(f.Name))
		}
	}
	return checkOutput(s.Output, 0)
}

func checkOutput(fields []Field, depth int) error {
	if depth > maxNesting || len(fields) > maxFields {
		return fmt.Errorf("output: too many fields (%d) or levels of nesting (%d); the limits are %d and %d",
			len(fields), depth, maxFields, maxNesting)
	}
	seen := map[string]bool{}
	for i := range fields {
		f := &fields[i]
		base, nested := elementOf(f.Type)
		plain := Field{Name: f.Name, Type: f.Type, Doc: f.Doc, Fields: f.Fields}
		switch {
		case !nameShape().MatchString(f.Name) || seen[f.Name]:
			return fmt.Errorf("output: field name %s is duplicate or malformed", quote(f.Name))
		case !slices.Contains(outputTypes, base) || nested > maxNesting:
			return fmt.Errorf("output: field %s: unknown type %s; expected one of %s, optionally prefixed with [] "+
				"or map[string]", f.Name, quote(f.Type), strings.Join(outputTypes, ", "))
		case !docText(f.Doc):
			return fmt.Errorf("output: field %s: doc: expected one line of at most %d bytes", f.Name, maxDocText)
		case base != "object" && len(f.Fields) > 0:
			return fmt.Errorf("output: field %s: only objects can have fields", f.Name)
		case !equalField(*f, plain):
			return fmt.Errorf("output: field %s: an output field can have only name, type, doc and fields", f.Name)
		}
		seen[f.Name] = true
		if err := checkOutput(f.Fields, depth+1); err != nil {
			return err
		}
	}
	return nil
}

// equalField compares the attributes that only input fields may have.
func equalField(a, b Field) bool {
	return a.Required == b.Required && a.Default == b.Default && a.Min == b.Min && a.Max == b.Max &&
		a.Pattern == b.Pattern && a.Unit == b.Unit && a.Secret == b.Secret && len(a.Enum) == len(b.Enum)
}

// elementOf returns a type's innermost element type and its depth: int and 2 for "[]map[string]int".
func elementOf(t string) (base string, nested int) {
	for {
		rest, list := strings.CutPrefix(t, "[]")
		if !list {
			var is bool
			if rest, is = strings.CutPrefix(t, "map[string]"); !is {
				return t, nested
			}
		}
		t = rest
		nested++
	}
}

// Module builds the described module. run returns the implementation of a method, given its name without
// the module prefix. If run is nil, the methods can be inspected but not run.
func (d Description) Module(run func(method string) RawFunc) Module {
	m := Module{Name: d.Name, Doc: d.Doc}
	for _, s := range d.Methods {
		var f RawFunc
		if run != nil {
			f = run(s.Name)
		}
		m.Methods = append(m.Methods, Declared(s, f))
	}
	return m
}
