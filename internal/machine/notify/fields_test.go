package notify

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"dominion/internal/text/preview"
)

// A setting without a field could never be changed, since its change would count as a repetition.
func TestEverySettingIsComparedAndNoSecretShown(t *testing.T) {
	secrets := []string{"Password", "URL", "Key", "Headers", "Proxy"}
	for i := range reflect.TypeFor[Hook]().NumField() {
		var h Hook
		switch field := reflect.ValueOf(&h).Elem().Field(i); {
		case field.CanInt():
			field.SetInt(1)
		case field.CanUint():
			field.SetUint(1)
		case field.Kind() == reflect.Slice:
			field.Set(reflect.ValueOf([]string{"hunter2"}))
		default:
			field.SetString("https://ann:hunter2@host/hunter2")
		}

		name, p := reflect.TypeFor[Hook]().Field(i).Name, preview.Compare(Hook{}.ListFields(), h.ListFields())
		if !preview.Changes(p) || slices.Contains(secrets, name) && strings.Contains(p.String(), "hunter2") {
			t.Errorf("a change of %s gives %v", name, p)
		}
	}
}
