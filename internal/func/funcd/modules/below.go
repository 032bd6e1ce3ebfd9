package modules

import (
	"context"
	"strings"
	"time"

	"dominion/delegation"
	"dominion/internal/func/funcd"
	"dominion/module"
)

// Fleet describes the machines below a machine that is also an overlord.
type Fleet interface {
	// Map queries all machines below. With alive it returns only those that answer.
	Map(ctx context.Context, alive bool) (delegation.Map, error)
	// Waiting names the machines that ask for a certificate, Enrolled those that have one.
	Waiting(ctx context.Context) ([]string, error)
	Enrolled(ctx context.Context) ([]string, error)
}

// overlord reports the machines below this one. fleet is nil unless this machine is an overlord.
func overlord(fleet Fleet) funcd.Module {
	return funcd.Module{
		Name: "overlord", Version: "0.0.1", APIVersion: "0.0.1", Doc: "Lists the machines below this one.",
		Methods: []funcd.Method{{
			Name: "map_minions", Doc: "Returns the machines below this one by name, each with the machines below it.", Effect: module.Read, Timeout: 10 * time.Minute,
			Args: []funcd.Arg{{Name: "get_only_alive", Type: "boolean", Optional: true, Default: false}},
			Run: func(ctx context.Context, _ *funcd.Env, args []any) (any, error) {
				if fleet == nil {
					return map[string]any{}, nil
				}
				m, err := fleet.Map(ctx, funcd.Args(args).Bool(0, false))
				return nested(m.Self.Below), err
			},
		}},
	}
}

func nested(nodes []delegation.Node) map[string]any {
	out := make(map[string]any, len(nodes))
	for _, n := range nodes {
		out[n.Name] = nested(n.Below)
	}
	return out
}

// certmastermod lists certificate requests and certificates. It grants none: operators do that, with
// orders that record who did it.
func certmastermod(fleet Fleet) funcd.Module {
	names := func(of func(Fleet, context.Context) ([]string, error)) func(context.Context, *funcd.Env, []any) (any, error) {
		return func(ctx context.Context, _ *funcd.Env, _ []any) (any, error) {
			if fleet == nil {
				return []any{}, nil
			}
			list, err := of(fleet, ctx)
			return plainList(list), err
		}
	}
	m := funcd.Module{
		Name: "certmastermod", Version: "0.0.1", APIVersion: "0.0.1", Doc: "Shows the certificates that this machine grants.",
		Methods: []funcd.Method{
			{Name: "get_hosts_to_sign", Doc: "Lists the machines that request a certificate.", Effect: module.Read, Run: names(Fleet.Waiting)},
			{Name: "get_signed_certs", Doc: "Lists the machines that have a certificate.", Effect: module.Read, Run: names(Fleet.Enrolled)},
			{Name: "peering_enabled", Doc: "Returns false: machines do not need each other's certificates.", Effect: module.Read, Run: func(context.Context, *funcd.Env, []any) (any, error) { return false, nil }},
			{Name: "known_peers", Doc: "Returns an empty list: machines do not need each other's certificates.", Effect: module.Read, Run: func(context.Context, *funcd.Env, []any) (any, error) { return []any{}, nil }},
		},
	}
	hosts := []funcd.Arg{{Name: "hosts", Type: "list"}}
	for _, x := range []struct {
		name, instead string
		args          []funcd.Arg
	}{
		{"sign_hosts", "only an operator can sign certificates; run on the overlord: dominion cert sign NAME", hosts},
		{"cleanup_hosts", "only an operator can revoke certificates; run on the overlord: dominion cert revoke " +
			"NAME; for a pending request: dominion cert reject NAME", hosts},
		{"remove_peer_certs", "machines do not store each other's certificates; to block a machine, run on the " +
			"overlord: dominion cert revoke NAME", hosts},
		{"copy_peer_cert", "machines do not need each other's certificates; to admit a machine, run on the " +
			"overlord: dominion cert sign NAME", []funcd.Arg{{Name: "host", Type: "string"}, {Name: "cert"}}},
	} {
		m.Methods = append(m.Methods, signpost(x.name, x.instead, x.args))
	}
	return m
}

// delegationModule only explains how orders reach machines below others. A method that forwarded any call
// would let its callers do everything below.
func delegationModule() funcd.Module {
	run := signpost("run", "", []funcd.Arg{
		{Name: "module", Type: "string"},
		{Name: "method", Type: "string"},
		{Name: "args", Type: "list"},
		{Name: "delegation_list", Type: "list"},
		{Name: "async", Type: "boolean", Optional: true},
		{Name: "nforks", Type: "int", Optional: true},
		{Name: "timeout", Type: "float", Optional: true},
	})
	run.Run = func(_ context.Context, _ *funcd.Env, args []any) (any, error) {
		a := funcd.Args(args)
		name := strings.Trim(a.Text(0, "")+"."+a.Text(1, ""), ".")
		return nil, funcd.Raise("overlords forward signed orders automatically; use: dominion call --delegate "+
			"TARGET %.80s", name)
	}
	return funcd.Module{Name: "delegation", Version: "0.0.1", APIVersion: "0.0.1", Doc: "Explains how to call " +
		"machines below sub-overlords.", Methods: []funcd.Method{run}}
}

// signpost returns a method that only names its replacement.
func signpost(name, what string, args []funcd.Arg) funcd.Method {
	return funcd.Method{
		Name: name, Doc: "Does nothing, and fails with a message that says what to use in Dominion instead.",
		Effect: module.Read, Args: args,
		Run: func(context.Context, *funcd.Env, []any) (any, error) { return nil, funcd.Raise("%s", what) },
	}
}
