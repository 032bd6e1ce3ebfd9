package ui

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

const maxDepth = 64 // An answer with deeper nesting is shown as JSON text.

// parseValue leaves the syntax to package json, and only cuts valid text apart. json.Decoder.Token, which also keeps
// the order of keys, would take most of the time of a long list.
func parseValue(b []byte) (value, error) {
	if !json.Valid(b) {
		return value{}, errors.New("the value is not valid JSON")
	}
	rest := validJSON(b)
	return rest.cutValue(0)
}

// validJSON is the unread end of a valid text.
type validJSON string

// peek skips space and separators, and returns the next byte.
func (s *validJSON) peek() byte {
	*s = validJSON(strings.TrimLeft(string(*s), " \t\r\n,:"))
	return (*s)[0]
}

func (s *validJSON) cut(n int) string {
	head := (*s)[:n]
	*s = (*s)[n:]
	return string(head)
}

func (s *validJSON) cutValue(depth int) (value, error) {
	if depth > maxDepth {
		return value{}, fmt.Errorf("the value is nested more than %d levels deep", maxDepth)
	}
	switch s.peek() {
	case '"':
		return value{scalar: s.cutString(), text: true}, nil
	case '[', '{':
		return s.cutMembers(depth)
	}

	end := strings.IndexAny(string(*s), " \t\r\n,]}")
	if end < 0 {
		end = len(*s)
	}
	return value{scalar: s.cut(end)}, nil
}

func (s *validJSON) cutMembers(depth int) (value, error) {
	v := value{list: s.cut(1) == "["}
	for next := s.peek(); next != ']' && next != '}'; next = s.peek() {
		if !v.list {
			v.keys = append(v.keys, s.cutString())
		}
		item, err := s.cutValue(depth + 1)
		if err != nil {
			return value{}, err
		}
		v.items = append(v.items, item)
	}
	s.cut(1)
	v.empty = len(v.items) == 0
	return v, nil
}

func (s *validJSON) cutString() string {
	end, hasEscapes := 1, false
	for ; (*s)[end] != '"'; end++ {
		if (*s)[end] == '\\' {
			hasEscapes = true
			end++
		}
	}
	quoted := s.cut(end + 1)
	if !hasEscapes && utf8.ValidString(quoted) {
		return quoted[1:end]
	}
	var text string
	_ = json.Unmarshal([]byte(quoted), &text) // It is valid.
	return text
}
