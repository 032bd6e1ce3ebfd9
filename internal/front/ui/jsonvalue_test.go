package ui

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strings"
	"testing"
)

func decodeExactly(text []byte) (v any, err error) {
	dec := json.NewDecoder(bytes.NewReader(text))
	dec.UseNumber()
	err = dec.Decode(&v)
	return v, err
}

func FuzzValueMeansWhatPackageJSONReads(f *testing.F) {
	for _, text := range []string{
		` {"b": [1, -2.5e3, true, null, {}, []], "a": {"": "x,:]}"} } `, `"\"\\\u00e9\ud800"`, "\"\xff\"", "12", "[1,",
		"1 2", "", strings.Repeat("[", 70) + strings.Repeat("]", 70),
	} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		v, err := parseValue(text)
		mayBeTooDeep := bytes.Count(text, []byte("["))+bytes.Count(text, []byte("{")) > maxDepth
		if err != nil && json.Valid(text) && !mayBeTooDeep {
			t.Fatalf("parseValue(%q) = %v", text, err)
		}
		if err != nil {
			return
		}

		got, _ := decodeExactly([]byte(v.json()))
		if want, err := decodeExactly(text); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("parseValue(%q) = %s; want %v, %v", text, v.json(), want, err)
		}
	})
}

func TestValueCostsNoAllocationForAPlainMember(t *testing.T) {
	text := []byte(`[` + strings.Repeat(`"name", 12, `, 500) + `null]`)
	if n := testing.AllocsPerRun(10, func() { _, _ = parseValue(text) }); n > 30 {
		t.Errorf("a list of 1,001 members takes %.0f allocations; want at most 30", n)
	}
}
