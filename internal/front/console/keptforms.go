package console

import (
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync"
)

// maxKeptForms limits each list of forms that the console remembers.
const maxKeptForms = 100

// keptForms remembers the forms of orders, without their secrets. They are only in the console's memory, because a
// browser writes its history and its storage to the disk.
type keptForms struct {
	mu    sync.Mutex
	forms []keptForm
}

type keptForm struct {
	key     string
	values  url.Values
	lacking []string // lacking names the arguments that were given, and are not kept.
}

func isArgumentKey(key string) bool {
	return strings.HasPrefix(key, argumentPrefix) || strings.HasPrefix(key, emptyPrefix)
}

// remember keeps a form under a key. Of a private order it keeps no argument.
func (k *keptForms) remember(key string, form url.Values, fields []formField) {
	kept := keptForm{key: key, values: maps.Clone(form)}
	maps.DeleteFunc(kept.values, func(name string, _ []string) bool {
		return name == "force" || isArgumentKey(name)
	})
	for _, f := range fields {
		switch {
		case f.IsEmpty:
			kept.values.Set(emptyPrefix+f.Name, "on")
		case !f.Given:
		case f.Secret, form.Has("private"):
			kept.lacking = append(kept.lacking, f.Name)
		default:
			kept.values.Set(f.Key, f.Value)
		}
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	k.forms = slices.DeleteFunc(k.forms, func(f keptForm) bool { return f.key == key })
	k.forms = append(k.forms[max(0, len(k.forms)+1-maxKeptForms):], kept)
}

// recall returns a copy of the form with a key.
func (k *keptForms) recall(key string) (form keptForm, isKept bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	at := slices.IndexFunc(k.forms, func(f keptForm) bool { return f.key == key })
	if at < 0 {
		return form, false
	}
	form = k.forms[at]
	form.values = maps.Clone(form.values)
	return form, true
}

// copyCall sets the method and the arguments in another form. With another method, they could mean something else.
func (f keptForm) copyCall(form url.Values) {
	for key, value := range f.values {
		if key == "method" || isArgumentKey(key) {
			form[key] = value
		}
	}
}

func (f keptForm) tellLacking(told *notes) {
	if len(f.lacking) > 0 {
		told.Tell("The console does not store secrets. Fill in again: %s.", strings.Join(f.lacking, ", "))
	}
}
