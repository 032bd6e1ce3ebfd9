package python_test

import (
	"strings"
	"testing"

	"dominion/internal/func/python"
	"dominion/internal/func/xmlrpc"
)

func TestPretty(t *testing.T) {
	long := strings.Repeat("a long line of words ", 5)
	for _, c := range []struct {
		v    any
		want string
	}{
		{map[string]any{"web1": []any{0, "up\n", ""}}, `{'web1': [0, 'up\n', '']}`},
		{python.Tuple{"web1", 3.0}, `('web1', 3.0)`},
		{xmlrpc.DateTime("20260101T00:00:00"), `'20260101T00:00:00'`},
		{map[string]any{"b": long, "a": 1}, `{'a': 1,
 'b': 'a long line of words a long line of words a long line of words a long '
      'line of words a long line of words '}`},
		{struct{ A int }{1}, `'{1}'`},
	} {
		if got := python.Pretty(c.v); got != c.want {
			t.Errorf("Pretty(%#v) =\n%s\nwant\n%s", c.v, got, c.want)
		}
	}
}

// A machine that gives a long key with many values below it does not fill our memory.
func TestPrettyIsBounded(t *testing.T) {
	list := make([]any, 100_000)
	for i := range list {
		list[i] = 7
	}
	got := python.Pretty(map[string]any{strings.Repeat("k", 500_000): list})
	if len(got) > 32<<20 {
		t.Errorf("%d bytes are made of 0.7 MB", len(got))
	}
	if n := strings.Count(got, "7"); n != len(list) {
		t.Errorf("%d of %d elements are there", n, len(list))
	}
}
