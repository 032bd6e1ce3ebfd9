// Package answer validates the answers of an overlord on the operator's computer.
//
// An overlord may be stolen, and the names in its answers reach shells, ssh, Ansible and file names. So each string
// field of each answer has a kind, which fields.go declares. A value that is not of its kind never reaches the caller:
//
//   - If the table marks the field as omittable, the value is left out and reported.
//   - Otherwise the nearest row around it that the table marks as omittable is left out and reported.
//   - Without such a row the whole answer fails.
//
// Free text passes unchanged, so a front end must still escape it. Fields of bytes are left to their own decoders.
// A valid answer can still be a lie.
package answer

import (
	"fmt"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"dominion/call"
)

const unreadable = "the overlord's response cannot be read"

// Checker validates answers. It is a connect.Interceptor for clients. The zero value works, and it is safe for
// concurrent use.
type Checker struct {
	// Report gets one line for each answer of which something was left out. It may be nil.
	Report func(line string)

	mu    sync.Mutex
	table map[string]fields
	plans map[protoreflect.FullName]*plan
}

// A plan lists the fields of one type of message that can contain strings. It does not change once it is complete.
type plan struct{ steps []step }

type step struct {
	field protoreflect.FieldDescriptor
	rule  rule
	inner *plan // It is set if the field contains messages.
}

// A fault is a value that is not of its field's kind.
type fault struct {
	field protoreflect.FieldDescriptor
	kind  *kind
	value string
}

func (f *fault) String() string {
	return fmt.Sprintf("%.60q in %s is not %s", f.value, shortName(f.field), f.kind.name)
}

// shortName returns a name without its package, such as "Minion.name".
func shortName(d protoreflect.Descriptor) string {
	return strings.TrimPrefix(string(d.FullName()), string(d.ParentFile().Package())+".")
}

// Check removes from an answer the invalid parts that can be left out, and reports them. If another part is invalid,
// it returns a *call.Error, and the caller must not use the answer.
func (c *Checker) Check(m proto.Message) error {
	message := m.ProtoReflect()
	var w walker
	if bad := w.checkMessage(message, c.findPlan(message.Descriptor())); bad != nil {
		return call.Errorf(call.Internal, "%s: %s", unreadable, bad)
	}

	switch {
	case c.Report == nil:
	case w.omitted == 1:
		c.Report(fmt.Sprintf("left out an invalid entry in the overlord's response: %s", w.first))
	case w.omitted > 1:
		c.Report(fmt.Sprintf("left out %d invalid entries in the overlord's response; the first: %s",
			w.omitted, w.first))
	}
	return nil
}

func (c *Checker) findPlan(d protoreflect.MessageDescriptor) *plan {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.plans == nil {
		c.table, c.plans = declareFields(), make(map[protoreflect.FullName]*plan)
	}
	return c.buildPlanLocked(d)
}

func (c *Checker) buildPlanLocked(d protoreflect.MessageDescriptor) *plan {
	if p, known := c.plans[d.FullName()]; known {
		return p
	}
	p := new(plan)
	c.plans[d.FullName()] = p // A message may contain its own type.

	declared := c.table[shortName(d)]
	for i := range d.Fields().Len() {
		field := d.Fields().Get(i)
		r := declared[field.Name()]
		switch {
		case field.IsMap():
			if r.key == nil || r.kind == nil {
				r = mapOf(undeclared, undeclared)
			}
			p.steps = append(p.steps, step{field: field, rule: r})
		case field.Message() != nil:
			p.steps = append(p.steps, step{field: field, rule: r, inner: c.buildPlanLocked(field.Message())})
		case field.Kind() == protoreflect.StringKind && r.kind != text.kind:
			if r.kind == nil {
				r = undeclared
			}
			p.steps = append(p.steps, step{field: field, rule: r})
		}
	}
	return p
}

// A walker checks one answer. Its methods return the first fault that they could not leave out.
type walker struct {
	omitted int
	first   *fault // It caused the first omission.
}

func (w *walker) noteOmission(bad *fault) {
	if w.omitted == 0 {
		w.first = bad
	}
	w.omitted++
}

func (w *walker) checkMessage(m protoreflect.Message, p *plan) *fault {
	for i := range p.steps {
		s := &p.steps[i]
		if !m.Has(s.field) {
			continue
		}

		var bad *fault
		switch {
		case s.field.IsMap():
			bad = checkMap(m.Get(s.field).Map(), s)
		case s.field.IsList():
			bad = w.checkList(m.Mutable(s.field).List(), s)
		default:
			bad = w.checkSingle(m, s)
		}
		if bad != nil {
			return bad
		}
	}
	return nil
}

func (w *walker) checkValue(v protoreflect.Value, s *step) *fault {
	if s.inner != nil {
		return w.checkMessage(v.Message(), s.inner)
	}
	return checkString(v.String(), s.field, s.rule.kind)
}

// checkString accepts the empty string for every kind, because that is how a message says "none".
func checkString(value string, field protoreflect.FieldDescriptor, k *kind) *fault {
	if value == "" || k.accepts(value) {
		return nil
	}
	return &fault{field: field, kind: k, value: value}
}

func (w *walker) checkSingle(m protoreflect.Message, s *step) *fault {
	bad := w.checkValue(m.Get(s.field), s)
	if bad == nil || !s.rule.omittable {
		return bad
	}

	if s.rule.kind != folded.kind {
		w.noteOmission(bad)
		m.Clear(s.field)
		return nil
	}

	// Folded names are a list too, so the valid ones stay.
	var kept []string
	for part := range splitFolded(bad.value) {
		if isFoldedPart(part) {
			kept = append(kept, part)
		} else {
			w.noteOmission(&fault{field: s.field, kind: name.kind, value: part})
		}
	}
	m.Set(s.field, protoreflect.ValueOfString(strings.Join(kept, ",")))
	return nil
}

func (w *walker) checkList(list protoreflect.List, s *step) *fault {
	kept := 0
	for i := range list.Len() {
		row := list.Get(i)
		if bad := w.checkValue(row, s); bad != nil {
			if !s.rule.omittable {
				return bad
			}
			w.noteOmission(bad)
			continue
		}

		if kept < i {
			list.Set(kept, row)
		}
		kept++
	}
	list.Truncate(kept)
	return nil
}

func checkMap(m protoreflect.Map, s *step) (bad *fault) {
	m.Range(func(key protoreflect.MapKey, value protoreflect.Value) bool {
		bad = checkString(key.String(), s.field, s.rule.key)
		if bad == nil {
			bad = checkString(value.String(), s.field, s.rule.kind)
		}
		return bad == nil
	})
	return bad
}
