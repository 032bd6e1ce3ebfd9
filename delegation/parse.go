package delegation

// Parse parses a map file leniently; see the package documentation. Map.Cuts lists the places left out:
// machines that are their own ancestors, and keys that are not machine names. Errors wrap ErrMap and name
// the line.
//
// It uses its own parser, because a general one builds the whole tree before anything can be counted: 64
// MiB of braces would become gigabytes.
func Parse(text []byte) (Map, error) {
	if len(text) > MaxFile {
		return Map{}, faultf("the file is larger than %d MiB", MaxFile>>20)
	}
	s, err := newScanner(string(text))
	if err != nil {
		return Map{}, err
	}
	if s.ahead.kind == end {
		return Map{}, faultf("the file is empty; for a map without machines, use \"--- {}\"")
	}
	p := &parser{scanner: s}
	if s.ahead.null() {
		return Map{}, p.unexpected("a mapping of machine names")
	}
	top, err := p.node(1)
	if err != nil {
		return Map{}, err
	}
	if s.ahead.kind != end {
		return Map{}, p.unexpected("the end of the file, or a name with the same indentation as the previous ones")
	}
	return New(Node{Below: top})
}

// maxKey is YAML's limit on the bytes from the start of a key to its colon, less a margin.
const maxKey = 1000

// parser reads nested mappings of names. Its methods take the depth of the names to read, 1 at the top.
type parser struct {
	*scanner
	names int
}

func (p *parser) unexpected(want string) error {
	if p.ahead.kind == end {
		return lineErrorf(p.ahead.line, "unexpected end of file; expected %s", want)
	}
	return lineErrorf(p.ahead.line, "unexpected %q; expected %s", p.ahead.shown(), want)
}

// enter counts a name and checks the limits.
func (p *parser) enter(t token, depth int) error {
	if p.names++; p.names > MaxNodes {
		return lineErrorf(t.line, "the map has more than %d machines", MaxNodes)
	}
	if len(t.text) > maxKey {
		return lineErrorf(t.line, "the name is too long (%d bytes)", len(t.text))
	}
	if depth > MaxDepth {
		return lineErrorf(t.line, "the map is nested more than %d levels deep", MaxDepth)
	}
	return nil
}

// keyed reports whether the next token is the colon after the name t.
func (p *parser) keyed(t token) bool {
	return p.ahead.kind == colon && p.ahead.line == t.line && p.ahead.col-t.col < maxKey
}

// node reads a value that starts on its own line.
func (p *parser) node(depth int) ([]Node, error) {
	t := p.ahead
	switch {
	case t.kind == opening:
		return p.braces(depth)
	case !t.word():
		return nil, p.unexpected("a name")
	}
	if _, err := p.next(); err != nil {
		return nil, err
	}
	if t.null() && p.ahead.kind != colon {
		return nil, nil
	}
	if !t.first {
		return nil, lineErrorf(t.line, "%q must be on its own line", t.shown())
	}
	return p.block(t, depth)
}

// block reads a block mapping, one name to a line. t is its first name.
func (p *parser) block(t token, depth int) ([]Node, error) {
	indent := t.col
	var nodes []Node
	for {
		if err := p.enter(t, depth); err != nil {
			return nil, err
		}
		if t.text == "~" && t.kind == plain {
			return nil, lineErrorf(t.line, "%q is not a valid machine name", t.text)
		}
		if !p.keyed(t) {
			return nil, lineErrorf(t.line, "missing \":\" after %q; follow it with the machines below it, or with "+
				"{} for none", t.shown())
		}
		if _, err := p.next(); err != nil {
			return nil, err
		}
		below, err := p.value(indent, depth+1)
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, Node{Name: t.text, Below: below})
		switch {
		case p.ahead.kind == end || p.ahead.first && p.ahead.col < indent:
			return nodes, nil
		case !p.ahead.first:
			return nil, p.unexpected("the end of the line")
		case p.ahead.col > indent:
			return nil, lineErrorf(p.ahead.line, "%q is indented by %d spaces, but %q on the same level by %d",
				p.ahead.shown(), p.ahead.col, t.shown(), indent)
		case !p.ahead.word():
			return nil, p.unexpected("a name")
		}
		if t, err = p.next(); err != nil {
			return nil, err
		}
	}
}

// value reads the value after a colon, on the same line or on indented ones.
func (p *parser) value(indent, depth int) ([]Node, error) {
	t := p.ahead
	switch {
	case t.kind == end || t.first && t.col <= indent:
		return nil, nil
	case t.first:
		return p.node(depth)
	case t.kind == opening:
		return p.braces(depth)
	case t.null():
		_, err := p.next()
		return nil, err
	}
	return nil, p.unexpected("{} or the end of the line")
}

// braces reads {name: {…}, …}.
func (p *parser) braces(depth int) ([]Node, error) {
	open, err := p.next()
	if err != nil {
		return nil, err
	}
	var nodes []Node
	for p.ahead.kind != closing {
		t := p.ahead
		if t.kind == end {
			return nil, lineErrorf(open.line, "missing closing brace")
		}
		if !t.word() || t.text == "~" && t.kind == plain {
			return nil, p.unexpected("a name or \"}\"")
		}
		if err := p.enter(t, depth); err != nil {
			return nil, err
		}
		if _, err := p.next(); err != nil {
			return nil, err
		}
		below, err := p.entry(t, depth+1)
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, Node{Name: t.text, Below: below})
		switch p.ahead.kind {
		case comma:
			if _, err := p.next(); err != nil {
				return nil, err
			}
		case closing:
		default:
			return nil, p.unexpected("\",\" or \"}\"")
		}
	}
	_, err = p.next()
	return nodes, err
}

// entry reads the value after a name within braces.
func (p *parser) entry(t token, depth int) ([]Node, error) {
	if !p.keyed(t) {
		return nil, nil
	}
	if _, err := p.next(); err != nil {
		return nil, err
	}
	switch {
	case p.ahead.kind == opening:
		return p.braces(depth)
	case p.ahead.null():
		_, err := p.next()
		return nil, err
	case p.ahead.kind == comma || p.ahead.kind == closing:
		return nil, nil
	}
	return nil, p.unexpected("\"{\"")
}
