package funcd

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"dominion/call"
	"dominion/module"
)

// Ask finds the order that reaches the method of a name on Func's wire ("command.run"),
// and gives its method and its arguments: a machine's own methods come after those with
// Func's shapes, and what every module has comes last, as on the wire. schemas are those
// of all methods of orders; args are xmlrpc values. facts is a query as __fact__ has it,
// on which the call depends; nil: none. Only a method of the module func, which is all
// but a machine's own, takes one: for another one it is not in the arguments.
//
// When nothing answers to the name, or the arguments cannot be meant, the error is an
// *Exception.
func Ask(schemas []module.Schema, name string, facts any, args []any) (method string, doc json.RawMessage, err error) {
	mod, base, ok := split(name)
	if !ok {
		return "", nil, &Exception{typeNoModule, fmt.Sprintf("%q is no module and method", name)}
	}
	find := func(method string) int {
		return slices.IndexFunc(schemas, func(s module.Schema) bool { return s.Name == method })
	}
	if old, ok := strings.CutPrefix(name, "system.list"); ok && (old == "Methods" || old == "Modules") {
		name = "system.list_" + old // they have two names
	}
	if method = OrderName(name); find(method) >= 0 {
		doc, err = listArgs(facts, args)
		return method, doc, err
	}
	if i := find(name); i >= 0 && mod != orderModule {
		doc, err = fieldsOf(schemas[i], args)
		return name, doc, err
	}
	here := mod == baseModule || slices.ContainsFunc(schemas, func(s module.Schema) bool {
		return strings.HasPrefix(s.Name, mod+".") || strings.HasPrefix(s.Name, OrderName(mod+"."))
	})
	switch {
	case !here || mod == orderModule:
		return "", nil, &Exception{typeNoModule, "no machine has a module " + mod}
	case !slices.Contains(commonNames, base):
		return "", nil, &Exception{typeNoMethod, "no machine has a method " + name}
	}
	doc, err = listArgs(facts, append([]any{mod, base}, args...))
	return AboutName, doc, err
}

// listArgs returns the arguments of a method that Orders made.
func listArgs(facts any, args []any) (json.RawMessage, error) {
	args = slices.Concat([]any{}, args)
	if facts != nil {
		args = slices.Insert(args, 0, any(map[string]any{guardKey: facts}))
	}
	plain, err := toJSON(args)
	if err != nil {
		return nil, &Exception{typeArguments, err.Error()}
	}
	list, err := json.Marshal(pointed(plain))
	if err != nil {
		return nil, &Exception{typeArguments, err.Error()}
	}
	return json.Marshal(map[string]string{"args": string(list)})
}

// Answer returns the value in the answer to an order that Ask made: xmlrpc values, in
// which a text may have characters that XML cannot carry (xmlrpc.Text).
func Answer(method string, doc []byte) (any, error) {
	v, err := decode(doc, func(s string) any { return s })
	if err != nil {
		return nil, err
	}
	if strings.HasPrefix(method, orderModule+".") {
		m, ok := v.(map[string]any)
		if !ok {
			return nil, fmt.Errorf("the answer of %s has no value", method)
		}
		return m["value"], nil
	}
	return v, nil
}

// Guarded takes apart the answer to a call that depended on facts: whether they matched,
// and what the method then gave. ok says that v is such an answer.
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

// raised is how the failure of a method with Func's shape begins that was an *Exception.
var raised = regexp.MustCompile(`^((?:[A-Za-z_]\w*\.)+[A-Z]\w*):(?: |$)`)

// ErrorOf returns Func's form of an error, ["REMOTE_ERROR", TYPE, MESSAGE, TRACE], for a
// machine that did not answer an order, or an error of Ask. trace says where more is
// known.
func ErrorOf(err error, trace string) []any {
	kind, message := typeFor(err)
	if e, ok := errors.AsType[*call.Error](err); ok {
		switch e.Code {
		case call.Failed, call.NotFound:
			if m := raised.FindStringSubmatch(e.Detail); m != nil {
				kind, message = m[1], e.Detail[len(m[0]):]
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
