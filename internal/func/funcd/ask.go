package funcd

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/modules/hosted"
	"dominion/internal/text/errtext"
	"dominion/module"
)

// Ask translates a Func call, such as "command.run", into the method and arguments of an order. It looks
// up the name as the XML-RPC server does: first among the methods with Func's shapes, then the machine's
// own, then those that every module has. schemas describe all methods of orders, and args are xmlrpc
// values. facts is a __fact__ query that guards the call, or nil. It is left out for a machine's own
// method, since only the module func accepts one.
//
// The error is an *Exception if the name is unknown or the arguments are invalid.
func Ask(schemas []module.Schema, name string, facts any, args []any) (method string, doc json.RawMessage, err error) {
	mod, base, ok := split(name)
	if !ok {
		return "", nil, &Exception{typeNoModule, fmt.Sprintf("%q is not a valid method name; expected MODULE.METHOD",
			name)}
	}
	find := func(method string) int {
		return slices.IndexFunc(schemas, func(s module.Schema) bool { return s.Name == method })
	}
	name = replaceSecondName(name)
	if method = OrderName(name); find(method) >= 0 {
		doc, err = listArgs(facts, args)
		return method, doc, err
	}
	if method, doc, err = askTwin(schemas, name, args); method != "" {
		return method, doc, err
	}
	if i := find(name); i >= 0 && mod != orderModule && !hosted.Is(schemas[i]) {
		doc, err = fieldsOf(schemas[i], args)
		return name, doc, err
	}
	for _, order := range hostedNames(mod, base) {
		if i := find(order); i >= 0 && hosted.Is(schemas[i]) {
			doc, err = hostedFields(schemas[i], base, args)
			return order, doc, err
		}
	}
	here := mod == baseModule || slices.ContainsFunc(schemas, func(s module.Schema) bool {
		return strings.HasPrefix(s.Name, mod+".") || strings.HasPrefix(s.Name, OrderName(mod+".")) ||
			strings.HasPrefix(twinName(s), mod+".") ||
			hosted.Is(s) && slices.Contains(hostedNames(mod, baseName(s.Name)), s.Name)
	})
	switch {
	case !here || mod == orderModule:
		return "", nil, &Exception{typeNoModule, "no machine has the module " + mod}
	case !slices.Contains(commonNames, base):
		return "", nil, &Exception{typeNoMethod, "no machine has the method " + name}
	}
	doc, err = listArgs(facts, append([]any{mod, base}, args...))
	return AboutName, doc, err
}

// replaceSecondName returns the usual name of the two methods that have two.
func replaceSecondName(name string) string {
	if old, ok := strings.CutPrefix(name, "system.list"); ok && (old == "Methods" || old == "Modules") {
		return "system.list_" + old
	}
	return name
}

// ListSources says which schemas Ask needs for a name: only that of order if it exists, and otherwise those of some
// modules. If Ask finds no method among those, or only AboutName, it needs all. An invalid order is empty.
func ListSources(name string) (order string, modules []string) {
	if order = OrderName(replaceSecondName(name)); call.CheckMethod(order) != nil {
		order = ""
	}
	mod, base, _ := split(name)
	for _, method := range append(hostedNames(mod, base), name, twinOf(name)) {
		if call.CheckMethod(method) == nil {
			modules = append(modules, method[:strings.IndexByte(method, '.')])
		}
	}
	return order, modules
}

// listArgs encodes the arguments for a method that Orders created.
func listArgs(facts any, args []any) (json.RawMessage, error) {
	marked, _ := markBinary(args).([]any)
	doc, err := encodeList(facts, marked)
	if len(doc) > call.MaxArgs { // as text, a Binary may still fit into an order
		return encodeList(facts, args)
	}
	return doc, err
}

func encodeList(facts any, args []any) (json.RawMessage, error) {
	args = slices.Concat([]any{}, args)
	if facts != nil {
		args = slices.Insert(args, 0, any(map[string]any{guardKey: facts}))
	}
	plain, err := toJSON(args)
	if err != nil {
		return nil, &Exception{typeArguments, err.Error()}
	}
	list, err := json.Marshal(markFloats(plain))
	if err != nil {
		return nil, &Exception{typeArguments, err.Error()}
	}
	return json.Marshal(map[string]string{"args": string(list)})
}

// Answer decodes the answer to an order from Ask into xmlrpc values. Their strings may hold characters
// that XML cannot carry (see xmlrpc.Text).
func Answer(method string, doc []byte) (any, error) {
	v, err := decode(doc, func(s string) any { return s })
	if err != nil {
		return nil, err
	}
	if strings.HasPrefix(method, orderModule+".") {
		m, ok := v.(map[string]any)
		if !ok {
			return nil, fmt.Errorf("the result of %s contains no value", method)
		}
		return m["value"], nil
	}
	return bareValue(v), nil
}

// Guarded splits the answer to a call that was guarded by facts into the method's value and whether the
// facts matched. ok reports whether v is such an answer.
func Guarded(v any) (value any, matched, ok bool) {
	list, _ := v.([]any)
	if len(list) == 0 || len(list) > 2 {
		return nil, false, false
	}
	head, _ := list[0].(map[string]any)
	found, _ := head[guardKey].([]any)
	if len(head) != 1 || len(found) != 2 {
		return nil, false, false
	}
	matched, ok = found[0].(bool)
	if !ok || matched != (len(list) == 2) {
		return nil, false, false
	}
	if matched {
		value = list[1]
	}
	return value, matched, true
}

// ErrorOf converts the error of a machine, or of Ask, to Func's form: ["REMOTE_ERROR", TYPE, MESSAGE,
// TRACE]. trace tells the user where to find more.
func ErrorOf(err error, trace string) []any {
	kind, message := typeFor(err)
	if e, ok := errors.AsType[*call.Error](err); ok {
		switch e.Code {
		case call.Failed, call.NotFound:
			if m := errtext.FuncException().FindStringSubmatch(e.Detail); m != nil {
				kind, message = m[1], e.Detail[len(m[0]):]
			} else if x, _ := hosted.ParseDetail(e.Detail); x.Place != "" {
				trace = "at " + x.Place + "; " + trace
			}
		case call.Denied, call.Revoked:
			kind, message = typeDenied, e.Detail
		case call.Timeout, call.NoAnswer:
			kind, message = "socket.timeout", e.Detail
		case call.NoSession, call.UnknownName, call.SessionLost, call.Unavailable:
			kind, message = "socket.error", e.Detail
		}
		if message == "" && e.Detail == "" {
			message = e.Code.String()
		}
	}
	return []any{"REMOTE_ERROR", kind, message, trace}
}
