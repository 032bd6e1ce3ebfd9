package funcd

import (
	"context"
	"fmt"
	"time"

	"dominion/module"
)

// Module is a module under its Func name, with the arguments and results that
// Func's programs know.
type Module struct {
	Name       string // may have dots: iptables.port
	Version    string
	APIVersion string
	Doc        string // module_description
	Methods    []Method
	// Missing returns why the module is unavailable on this machine, or "" if it is available. It is
	// called at each call, and may be nil.
	Missing func() string
}

// Method is a method of a Module.
type Method struct {
	Name string // without the module's
	Doc  string
	// Effect is the method's effect on the machine. It decides how orders are journalled, confirmed and
	// shown. Required.
	Effect module.Effect
	// Args are the arguments in order, the optional ones last. A call with too few or too many is refused.
	// The method checks the types itself.
	Args []Arg
	// Secret keeps the digest of the arguments out of the log, because a password could be guessed from
	// it.
	Secret bool
	// Timeout of a call; zero: 60 s; negative: none.
	Timeout time.Duration
	// Run carries out a call. args holds the given arguments. They and the result are xmlrpc values. An
	// *Exception keeps its type.
	Run func(ctx context.Context, env *Env, args []any) (any, error)

	loose bool // Run checks the number of arguments
}

// Arg is one argument, for get_method_args.
type Arg struct {
	Name string
	// Type is int, float, string, boolean, hash, list, or list* for all remaining arguments. Empty means
	// any type, and omits the method from get_method_args.
	Type     string
	Doc      string
	Optional bool
	Default  any      // nil: none
	Options  []string // the allowed values
	// Min and Max of a number, or of the bytes of a text; nil: none.
	Min, Max  any
	Validator string // a regular expression for strings, or for the elements of lists and maps
}

// Exception is an error with the type that Func's programs see.
type Exception struct {
	Type    string // codes.FuncException
	Message string
}

// Error implements error.
func (e *Exception) Error() string { return e.Type + ": " + e.Message }

// Names of exceptions.
const (
	TypeFuncException  = "func.minion.codes.FuncException"
	typeNoModule       = "func.minion.codes.ModuleNotFoundException"
	typeNoMethod       = "func.minion.codes.InvalidMethodException"
	typeArguments      = "exceptions.TypeError"
	typeDenied         = "func.minion.codes.AccessToMethodDenied"
	typeOverflow       = "exceptions.OverflowError"
	typeException      = "exceptions.Exception"
	typeMarshal        = "exceptions.TypeError"
	faultOverflow      = "<type '" + typeOverflow + "'>:int exceeds XML-RPC limits"
	defaultTimeout     = 60 * time.Second
	defaultVersion     = "0.0.0"
	defaultDescription = "No Description provided"
)

// Raise returns an *Exception of Func's general type.
func Raise(format string, args ...any) error {
	return &Exception{TypeFuncException, fmt.Sprintf(format, args...)}
}

// arity refuses a call with the wrong number of arguments, as Python would.
func (m *Method) arity(args []any) error {
	least, most := 0, len(m.Args)
	for _, a := range m.Args {
		if a.Type == "list*" {
			most = -1
		} else if !a.Optional {
			least++
		}
	}
	if m.loose || len(args) >= least && (most < 0 || len(args) <= most) {
		return nil
	}
	want := fmt.Sprint(least)
	if most < 0 {
		want = fmt.Sprintf("at least %d", least)
	} else if most > least {
		want = fmt.Sprintf("%d to %d", least, most)
	}
	return &Exception{typeArguments, fmt.Sprintf("%s() takes %s arguments (%d given)", m.Name, want, len(args))}
}

func (m *Method) timeout() time.Duration {
	switch {
	case m.Timeout == 0:
		return defaultTimeout
	case m.Timeout < 0:
		return 0
	}
	return m.Timeout
}
