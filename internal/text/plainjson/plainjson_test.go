package plainjson

import "testing"

func TestTextIsNotEscapedForHTML(t *testing.T) {
	got, err := Marshal(map[string]string{"b": "x\n", "a": "<a> && b"})
	if want := `{"a":"<a> && b","b":"x\n"}`; string(got) != want || err != nil {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestValueWithoutJSONIsAnError(t *testing.T) {
	if got, err := Marshal(make(chan int)); err == nil {
		t.Errorf("got %q, and no error", got)
	}
}
