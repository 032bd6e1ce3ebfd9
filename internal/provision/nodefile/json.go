package nodefile

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"dominion/internal/text/input"
)

// decodeJSON returns the values in a text, one after the other. Lists at the top count as their items.
func (r *reader) decodeJSON(text string) (all []any) {
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	for {
		var value any
		start := d.InputOffset()
		err := d.Decode(&value)
		if errors.Is(err, io.EOF) {
			return all
		}
		if err != nil { // the earlier values become empty lines, so that the line's number is right
			rest := strings.Repeat("\n", strings.Count(text[:start], "\n")) + text[start:]
			r.fail(0, "%v", cmp.Or(input.CheckJSON([]byte(rest)), errors.New("the file is not valid JSON")))
			return nil
		}
		if list, ok := value.([]any); ok {
			all = append(all, list...)
		} else {
			all = append(all, value)
		}
	}
}

// flattenJSON adds a value to s. The items of a list are joined by line breaks.
func (r *reader) flattenJSON(s settings, key string, value any) {
	if !r.within(len(s), maxKeys) || !r.spend((len(key)+len(s[key]))/64) {
		return
	}
	switch v := value.(type) {
	case nil:
	case map[string]any:
		for k, inner := range v {
			r.flattenJSON(s, strings.TrimPrefix(key+"/"+k, "/"), inner)
		}
	case []any:
		for _, item := range v {
			r.flattenJSON(s, key, item)
		}
	default:
		s[key] = strings.TrimPrefix(s[key]+"\n"+fmt.Sprint(v), "\n")
	}
}
