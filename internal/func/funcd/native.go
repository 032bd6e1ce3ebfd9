package funcd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"dominion/call"
	"dominion/internal/func/xmlrpc"
	"dominion/module"
)

// native adapts a method of the minion's table to the Func face. Arguments fill its fields in order.
func native(m module.Method) *Method {
	schema := m.Schema()
	out := &Method{Name: baseName(schema.Name), Doc: schema.Doc, Effect: m.Effect(), Timeout: m.Timeout(), loose: true}
	out.Timeout = cmp.Or(out.Timeout, -1)
	for _, f := range schema.Fields {
		out.Args = append(out.Args, argOf(f))
		out.Secret = out.Secret || f.Secret
	}
	if schema.FuncName != "" {
		out.Name, out.Run = baseName(schema.FuncName), runHosted(m, schema)
		return out
	}
	out.Run = func(ctx context.Context, env *Env, args []any) (any, error) {
		doc, err := fieldsOf(schema, args)
		if err != nil {
			return nil, err
		}
		if err := env.checkFurtherRights(schema.Name, doc); err != nil {
			return nil, err
		}
		answer, err := env.run(ctx, m, doc)
		if err != nil {
			return nil, err
		}
		return fromJSON(answer)
	}
	return out
}

// argOf describes a field in Func's terms.
func argOf(f module.Field) Arg {
	a := Arg{Name: f.Name, Doc: f.Doc, Optional: !f.Required, Options: f.Enum, Validator: f.Pattern, Type: "string"}
	switch f.Type {
	case "int", "float":
		a.Type = f.Type
	case "bool":
		a.Type = "boolean"
	case "[]string":
		a.Type = "list"
	case "map[string]string":
		a.Type = "hash"
	case "any":
		a.Type = ""
	case "[]any":
		a.Type = "list*"
	}
	switch a.Type {
	case "int":
		a.Default, a.Min, a.Max = whole(f.Default), whole(f.Min), whole(f.Max)
	case "float":
		a.Default, a.Min, a.Max = double(f.Default), double(f.Min), double(f.Max)
	case "boolean":
		if f.Default != "" {
			a.Default = f.Default == "true"
		}
	case "string":
		if f.Default != "" {
			a.Default = f.Default
		}
		if f.Type == "string" {
			a.Min, a.Max = whole(f.Min), whole(f.Max)
		}
	}
	return a
}

// whole reads a bound of a schema; nil when there is none.
func whole(s string) any {
	v, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		return nil
	}
	return xmlrpc.Whole(v)
}

func double(s string) any {
	v, err := strconv.ParseFloat(s, 64)
	if err != nil {
		return nil
	}
	return v
}

// fieldsOf builds the JSON input of a method. Arguments fill the fields in the schema's order, and nil
// omits one. A single struct whose members are all field names sets them by name instead, unless the first
// field is a map. The schema refuses unsuitable values later.
func fieldsOf(schema module.Schema, args []any) ([]byte, error) {
	values := make(map[string]json.RawMessage, len(args))
	give := func(f module.Field, v any) error {
		raw, err := fieldJSON(f, v)
		if err != nil {
			return call.Errorf(call.Invalid, "%s: field %q: %v", schema.Name, f.Name, err)
		}
		if raw != nil {
			values[f.Name] = raw
		}
		return nil
	}
	if named, ok := byName(schema, args); ok {
		for _, f := range schema.Fields {
			if err := give(f, named[f.Name]); err != nil {
				return nil, err
			}
		}
		return json.Marshal(values)
	}
	if len(args) > len(schema.Fields) {
		return nil, &Exception{typeArguments, fmt.Sprintf("%s() takes at most %d arguments (%d given)", baseName(schema.Name), len(schema.Fields), len(args))}
	}
	for i, v := range args {
		if err := give(schema.Fields[i], v); err != nil {
			return nil, err
		}
	}
	return json.Marshal(values)
}

func byName(schema module.Schema, args []any) (map[string]any, bool) {
	if len(args) != 1 || len(schema.Fields) == 0 || schema.Fields[0].Type == "map[string]string" {
		return nil, false
	}
	m, ok := args[0].(map[string]any)
	for name := range m {
		if _, known := schema.Field(name); !known {
			return nil, false
		}
	}
	return m, ok
}

// fieldJSON encodes one value for a field; nil for nil. Func's command line sends only strings, so a
// string is parsed if the field has another type.
func fieldJSON(f module.Field, v any) (json.RawMessage, error) {
	switch v := v.(type) {
	case nil:
		return nil, nil
	case string:
		if raw := typed(f.Type, v); raw != nil {
			return raw, nil
		}
	case int:
		switch f.Type {
		case "bool":
			if v == 0 || v == 1 {
				return json.Marshal(v == 1)
			}
		case "duration":
			return json.Marshal((time.Duration(v) * time.Second).String())
		}
	case []byte:
		if f.Type == "string" && utf8.Valid(v) {
			return json.Marshal(string(v))
		}
	}
	plain, err := toJSON(v)
	if err != nil {
		return nil, err
	}
	return json.Marshal(plain)
}

// typed parses a string for a field of another type. It returns nil if the string stays a string.
func typed(kind, text string) json.RawMessage {
	switch kind {
	case "int":
		if v, err := strconv.ParseInt(text, 10, 64); err == nil {
			return strconv.AppendInt(nil, v, 10)
		}
	case "float":
		if v, err := strconv.ParseFloat(text, 64); err == nil && v-v == 0 {
			return strconv.AppendFloat(nil, v, 'g', -1, 64)
		}
	case "bool":
		switch text = strings.ToLower(text); text {
		case "true", "false":
			return json.RawMessage(text)
		}
	}
	return nil
}

// toJSON converts an xmlrpc value for encoding/json.
func toJSON(v any) (any, error) {
	switch v := v.(type) {
	case []byte:
		return module.Bytes(v), nil
	case xmlrpc.DateTime:
		return string(v), nil
	case xmlrpc.Long:
		return int64(v), nil
	case []any:
		out := make([]any, len(v))
		for i, e := range v {
			var err error
			if out[i], err = toJSON(e); err != nil {
				return nil, err
			}
		}
		return out, nil
	case map[string]any:
		out := make(map[string]any, len(v))
		for k, e := range v {
			var err error
			if out[k], err = toJSON(e); err != nil {
				return nil, err
			}
		}
		return out, nil
	case float64:
		if v-v != 0 {
			return nil, fmt.Errorf("%v is not a number", v)
		}
	}
	return v, nil
}

// fromJSON decodes a method's answer. Numbers of more than 32 bits become Longs, which Python reads
// although Func could not send them. Strings that XML cannot carry become base64.
func fromJSON(doc []byte) (any, error) { return decode(doc, xmlrpc.Text) }

// decode parses JSON into xmlrpc values, and passes each string through given.
func decode(doc []byte, given func(string) any) (any, error) {
	d := json.NewDecoder(bytes.NewReader(doc))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil {
		return nil, fmt.Errorf("read the method's result: %w", err)
	}
	return plain(v, given), nil
}

func plain(v any, given func(string) any) any {
	switch v := v.(type) {
	case string:
		return given(v)
	case json.Number:
		if n, err := strconv.ParseInt(v.String(), 10, 64); err == nil {
			return xmlrpc.Whole(n)
		}
		f, err := v.Float64()
		if err != nil {
			return v.String()
		}
		return f
	case []any:
		for i := range v {
			v[i] = plain(v[i], given)
		}
		return v
	case map[string]any:
		if s, ok := v["base64"].(string); ok && len(v) == 1 {
			if b, err := base64.StdEncoding.DecodeString(s); err == nil {
				return b
			}
		}
		for k := range v {
			v[k] = plain(v[k], given)
		}
		return v
	}
	return v
}

func baseName(name string) string { return name[strings.LastIndexByte(name, '.')+1:] }

// split cuts a name on the wire at its last dot.
func split(name string) (mod, method string, ok bool) {
	i := strings.LastIndexByte(name, '.')
	if i <= 0 || i == len(name)-1 {
		return "", name, false
	}
	return name[:i], name[i+1:], true
}
