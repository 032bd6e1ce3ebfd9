package where

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"

	"dominion/internal/machine/label"
)

// maxSieveKey limits the bytes of a combination that a Sieve remembers.
const maxSieveKey = 1 << 10

// Sieve judges many machines by one expression. Most machines of a fleet agree in the few facts that an expression
// reads, so it evaluates each combination once. It is not safe for concurrent use.
type Sieve struct {
	expr       *Expr
	verdicts   map[string]Verdict
	key, facts []byte
}

// Verdict has the results of Expr.Judge and Expr.FindDoubts for one machine.
type Verdict struct {
	Matches bool
	Lacks   error
	Doubts  []Doubt
}

// NewSieve returns a Sieve that knows no verdict yet.
func (e *Expr) NewSieve() *Sieve { return &Sieve{expr: e, verdicts: make(map[string]Verdict)} }

// Judge returns a machine's verdict. It fails only if ctx has ended, and the Sieve is of no use then.
func (s *Sieve) Judge(ctx context.Context, m Machine) (v Verdict, err error) {
	e := s.expr
	s.facts = e.facts.reduce(s.facts, m.Facts)
	m.Facts = s.facts // A verdict rests only on its key, so that no machine's odd facts can decide for another.

	s.key = appendSized(e.appendLabels(s.key[:0], m.Labels), m.Facts)
	if m.Packages != nil || m.Groups != nil {
		s.key = fmt.Appendf(s.key, "%#v%q", m.Packages, m.Groups)
	}
	for i, isUnknown := range [...]bool{m.Elsewhere, m.AreLabelsUnknown, m.AreGroupsUnknown} {
		if isUnknown {
			s.key = append(s.key, byte(i))
		}
	}
	if known, ok := s.verdicts[string(s.key)]; ok {
		return known, nil
	}

	v.Matches, v.Lacks, err = e.Judge(ctx, m)
	v.Doubts = e.FindDoubts(ctx, m, v.Matches, v.Lacks)
	if !e.names && !e.labels.all && len(s.key) <= maxSieveKey {
		s.verdicts[string(s.key)] = v
	}
	return v, err
}

// SelectByLabels returns the machines that match by their names and labels alone.
//
//nolint:contextcheck,nolintlint // The cost limit bounds its time.
func (e *Expr) SelectByLabels(names []string, labelsOf func(machine string) label.Set) (fit []string) {
	sieve := e.NewSieve()
	for _, name := range names {
		if v, _ := sieve.Judge(context.Background(), Machine{Name: name, Labels: labelsOf(name)}); v.Matches {
			fit = append(fit, name)
		}
	}
	return fit
}

// reduce copies a JSON object into buf without the members that the type lacks, which is many times faster than
// decoding them. It copies anything else whole.
func (o *object) reduce(buf, doc []byte) []byte {
	buf = append(buf[:0], '{')
	depth, start := 0, 1
	for i := 0; i < len(doc) && doc[0] == '{'; i++ {
		switch doc[i] {
		case '"':
			for i++; i < len(doc) && doc[i] != '"'; i++ {
				if doc[i] == '\\' {
					i++
				}
			}
			continue
		case '{', '[':
			depth++
		case '}', ']':
			depth--
		}

		if depth == 0 || depth == 1 && doc[i] == ',' {
			if o.mayHave(doc[start:i]) {
				buf = append(append(buf, doc[start:i]...), ',')
			}
			start = i + 1
		}
		if depth == 0 {
			return append(bytes.TrimSuffix(buf, []byte(",")), '}')
		}
	}
	return append(buf[:0], doc...)
}

// mayHave reports whether the name of a JSON member is that of a field, or has an escape.
func (o *object) mayHave(member []byte) bool {
	name, _, _ := bytes.Cut(member[bytes.IndexByte(member, '"')+1:], []byte(`"`))
	_, isField := o.fields[string(name)]
	return isField || slices.Contains(name, '\\')
}

// appendLabels appends the values of the labels that the expression spells out. No label has an empty value.
func (e *Expr) appendLabels(b []byte, labels map[string]string) []byte {
	for _, use := range e.labels.uses {
		b = appendSized(b, []byte(labels[use.Key]))
	}
	return b
}

func appendSized(b, value []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(value))), value...)
}

func readsName(tree *cel.Ast) bool {
	idents := ast.MatchDescendants(ast.NavigateAST(tree.NativeRep()), ast.KindMatcher(ast.IdentKind))
	return slices.ContainsFunc(idents, func(n ast.NavigableExpr) bool { return n.AsIdent() == "name" })
}
