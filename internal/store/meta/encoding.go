package meta

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"strconv"
	"strings"
)

// Encoding converts between a value and its stored text. An error of Decode means damage.
type Encoding[T any] struct {
	Encode func(value T) (string, error)
	Decode func(text string) (T, error)
}

// Text stores a string unchanged. Every text decodes.
func Text() Encoding[string] {
	keep := func(text string) (string, error) { return text, nil }
	return Encoding[string]{Encode: keep, Decode: keep}
}

// Decimal stores an integer in base 10.
func Decimal() Encoding[int64] {
	return Encoding[int64]{
		Encode: func(n int64) (string, error) { return strconv.FormatInt(n, 10), nil },
		Decode: func(text string) (int64, error) { return strconv.ParseInt(text, 10, 64) },
	}
}

// Base64 stores bytes in standard base64, with padding.
func Base64() Encoding[[]byte] {
	return Encoding[[]byte]{
		Encode: func(b []byte) (string, error) { return base64.StdEncoding.EncodeToString(b), nil },
		Decode: base64.StdEncoding.DecodeString,
	}
}

// JSON stores a value as encoding/json does.
func JSON[T any]() Encoding[T] {
	return Encoding[T]{
		Encode: func(value T) (string, error) {
			text, err := json.Marshal(value)
			return string(text), err
		},
		Decode: func(text string) (value T, err error) {
			err = json.Unmarshal([]byte(text), &value)
			return value, err
		},
	}
}

// Cursor is a position in a peer's feed.
type Cursor struct {
	Feed string // Feed is the feed's id, which has no space.
	Next int64  // Next is the index of the first entry that has not arrived.
}

// FeedAndIndex stores the two fields of a Cursor with a space between them.
func FeedAndIndex() Encoding[Cursor] {
	return Encoding[Cursor]{
		Encode: func(c Cursor) (string, error) { return c.Feed + " " + strconv.FormatInt(c.Next, 10), nil },
		Decode: func(text string) (Cursor, error) {
			feed, index, _ := strings.Cut(text, " ")
			next, err := strconv.ParseInt(index, 10, 64)
			return Cursor{feed, next}, err
		},
	}
}

// GetCursor is Key.Get for a peer that now sends the given feed. A cursor of another feed is about to be replaced, so
// damage to it only causes a warning, and it is found as the zero Cursor.
func GetCursor(ctx context.Context, r Reader, key Key[Cursor], feed string) (c Cursor, found bool, err error) {
	t := r.MetaForReading()
	text, found, err := t.readText(ctx, key.place)
	if !found {
		return c, false, err
	}

	if stored, _, _ := strings.Cut(text, " "); stored != feed {
		key.rule = Warn
	}
	c, _, err = key.decode(t.log, text)
	return c, err == nil, err
}
