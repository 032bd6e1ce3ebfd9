package preview

import (
	"fmt"
	"testing"
)

func TestCompareNamesTheActionAndEachDifference(t *testing.T) {
	a, b := Field{Name: "a", Value: "1"}, Field{Name: "b", Value: "2"}
	for _, tt := range []struct {
		before, after []Field
		want          string
	}{
		{nil, nil, "none"},
		{[]Field{a, b}, []Field{b, a, {Name: "unset"}}, "none"},
		{nil, []Field{a}, "add a:>1"},
		{[]Field{a}, nil, "remove a:1>"},
		{[]Field{a}, []Field{b}, "change b:>2 a:1>"},
		{[]Field{Secret("a", "1")}, []Field{Secret("a", "2")}, "change a:(secret)>(secret) (changed)"},
		{[]Field{Secret("a", "1")}, []Field{Secret("a", "")}, "change a:(secret)>"},
	} {
		p := Compare(tt.before, tt.after)
		got := p.Action
		for _, d := range p.Differences {
			got += fmt.Sprintf(" %s:%s>%s", d.Field, d.Before, d.After)
		}
		if got != tt.want {
			t.Errorf("Compare(%v, %v) = %q; want %q", tt.before, tt.after, got, tt.want)
		}
	}
}
