package where

import (
	"encoding/json"
	"reflect"
	"testing"
)

func FuzzReducedFactsDecodeAsTheWholeOnes(f *testing.F) {
	for _, doc := range []string{
		``, `{}`, `null`, `[1]`, ` {"a":1}`, `{"a`, `{"a":"\`, `{ "x" : 1 , "a" : [1,{"b":2}] , "b":null }`,
		`{"x":{"y":0,"a":1},"b":"},\"a\":2"}`, `{"x":"\\","a":1,"a":2}`, `{"\u0061":1,"A":2,"x\"":3,"":4}`,
	} {
		f.Add([]byte(doc))
	}
	o := &object{fields: map[string]field{"a": {}, "b": {}}}
	f.Fuzz(func(t *testing.T, doc []byte) {
		reduced := o.reduce(nil, doc)
		got, gotErr := o.decode(reduced)
		want, wantErr := o.decode(doc)
		if json.Valid(doc) && (!reflect.DeepEqual(got, want) || (gotErr == nil) != (wantErr == nil)) {
			t.Errorf("%s becomes %s, which gives %v, %v; want %v, %v", doc, reduced, got, gotErr, want, wantErr)
		}
	})
}
