package funccmd

import (
	"testing"

	"dominion/internal/func/python"
)

func TestFactQuery(t *testing.T) {
	for _, c := range []struct{ all, some, want string }{
		{"", "", "None"},
		{"runlevel<6,runlevel>2", "", "['AND', [['runlevel__lt', '6'], ['runlevel__gt', '2']]]"},
		{"", "runlevel=3,os>=a,os<=b", "['OR', [['runlevel__', '3'], ['os__gte', 'a'], ['os__lte', 'b']]]"},
		{"f9 in os,F9 ini os", "", "['AND', [['os__contains', 'f9'], ['os__icontains', 'F9']]]"},
		{"a=,b=1", "", "error"},
		{"=1", "", "error"},
		{"a=1,", "", "error"},
		{"x=1=2", "", "error"},
		{"x=<2", "", "error"},
		{"a = 1", "", "error"},
		{"a=1 2", "", "error"},
		{"f9 of os", "", "error"},
		{"os", "", "error"},
	} {
		q, err := factQuery(c.all, c.some)
		got := python.Repr(q)
		if err != nil {
			got = "error"
		}
		if got != c.want {
			t.Errorf("factQuery(%q, %q) = %s; want %s", c.all, c.some, got, c.want)
		}
	}
}

func TestWrittenOut(t *testing.T) {
	for target, want := range map[string]bool{
		"web1": true, "web1;DB1.example.org, x": true,
		"web*": false, "web[12]": false, "web[01-02]": false, "@web": false, "web1!web1": false, "web1;@db": false, "a&b": false,
	} {
		if got := writtenOut(target); got != want {
			t.Errorf("writtenOut(%q) = %v; want %v", target, got, want)
		}
	}
}
