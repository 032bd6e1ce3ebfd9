package delegation

// Append appends the map's file to b, in exactly the form that the package documentation shows. Parse
// returns the same tree from it, if the map has at most MaxNodes places.
func (m Map) Append(b []byte) []byte {
	if len(m.Self.Below) == 0 {
		return append(b, "--- {}\n"...)
	}
	return appendLevel(append(b, "---\n"...), m.Self.Below, 0)
}

// String returns the text of the map's file.
func (m Map) String() string { return string(m.Append(nil)) }

func appendLevel(b []byte, nodes []Node, depth int) []byte {
	for i := range nodes {
		n := &nodes[i]
		for range depth {
			b = append(b, "    "...)
		}
		if needsQuotes(n.Name) {
			b = append(append(append(b, '\''), n.Name...), '\'')
		} else {
			b = append(b, n.Name...)
		}
		if len(n.Below) == 0 {
			b = append(b, ": {}\n"...)
			continue
		}
		b = appendLevel(append(b, ":\n"...), n.Below, depth+1)
	}
	return b
}

// needsQuotes reports whether a name needs quotes: Func quotes names that begin with a digit, and YAML 1.1
// reads some words as null or booleans.
func needsQuotes(name string) bool {
	switch name {
	case "", "null", "true", "false", "yes", "no", "y", "n", "on", "off":
		return true
	}
	return name[0] >= '0' && name[0] <= '9'
}
