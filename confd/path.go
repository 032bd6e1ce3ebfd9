package confd

import (
	"slices"
	"strconv"
	"strings"
)

// walk follows a path such as /cluster/tags/0, and returns nil if nothing is there.
//
// Ganeti uses the longest prefix that is a path and ignores the rest, so "/version~9" is "/version", and
// "/cluster/tags//x" is "/cluster/tags".
func (v *value) walk(path string) *value {
	parts, ok := split(path)
	if !ok {
		return nil
	}
	for _, p := range parts {
		if v = v.step(p); v == nil {
			return nil
		}
	}
	return v
}

func (v *value) step(part string) *value {
	switch v.kind {
	case packed:
		return v.unpack().step(part)
	case object:
		return v.get(part)
	case array:
		digits := part[:len(part)-len(strings.TrimLeft(part, "0123456789"))]
		i, err := strconv.Atoi(digits)
		if err != nil || i >= len(v.items) {
			return nil
		}
		return &v.items[i]
	}
	return nil
}

// split returns the parts of the longest prefix that is a valid path.
func split(path string) ([]string, bool) {
	var parts []string
	for strings.HasPrefix(path, "/") {
		part, rest, ok := token(path[1:])
		if !ok {
			break
		}
		parts, path = append(parts, part), rest
	}
	return slices.Clip(parts), len(parts) > 0
}

// token reads one part, in which ~1 is a slash and ~0 a tilde. Only the last part may be empty.
func token(s string) (part, rest string, ok bool) {
	if s == "" {
		return "", "", true
	}
	var b strings.Builder
	i := 0
	for i < len(s) && s[i] != '/' {
		if s[i] != '~' {
			b.WriteByte(s[i])
			i++
			continue
		}
		if i+1 == len(s) || s[i+1] != '0' && s[i+1] != '1' {
			break
		}
		b.WriteByte("~/"[s[i+1]-'0'])
		i += 2
	}
	return b.String(), s[i:], i > 0
}
