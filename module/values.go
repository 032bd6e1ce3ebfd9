package module

import (
	"encoding/json"
	"fmt"
	"time"
)

// Values decodes arguments as the method would get them. A missing field has its default, or else the zero value of its
// type. Bytes become a string. The errors are those of Validate.
func (s Schema) Values(args []byte) (map[string]any, error) {
	sp, err := newSpec(&s)
	if err != nil {
		return nil, fmt.Errorf("%w: %v", ErrSchema, err)
	}
	given, err := sp.decode(args)
	if err != nil {
		return nil, err
	}
	zero := map[string]any{
		"string": "", "bytes": "", "bool": false, "int": int64(0), "float": 0.0, "duration": time.Duration(0),
		"[]string": []string{}, "map[string]string": map[string]string{}, typeAnyList: []any{},
	}
	out := make(map[string]any, len(given))
	for i, f := range sp.fields {
		if given[i] == nil {
			given[i] = f.def
		}
		switch v := given[i].(type) {
		case nil:
			out[f.Name] = zero[f.Type]
		case Bytes:
			out[f.Name] = string(v)
		case json.RawMessage:
			var plain any
			if err := json.Unmarshal(v, &plain); err != nil {
				return nil, sp.refuse(&f, string(v))
			}
			out[f.Name] = plain
		default:
			out[f.Name] = v
		}
	}
	return out, nil
}
