// Package where parses and evaluates the conditions of --where. A condition is an expression in CEL (the
// Common Expression Language) over the data of one machine.
//
//	facts.os == "debian" && facts.memory_gb >= 64
//	"web" in groups && !name.startsWith("web0")
//	facts.disks.exists(d, d.mount == "/srv" && d.size_bytes > 1000000000000)
//
// # What an expression may use
//
//	name    string           the machine's name
//	groups  list(string)     the groups that it is in
//	labels  map(string)      the labels that operators gave it
//	facts   object           the facts that it reported, by the schema of facts.all
//
// and CEL's standard functions and macros (has, all, exists, exists_one, map, filter). Integers and floats
// may be compared with each other. An expression must be boolean.
//
// pkg("a") < version("1.2") holds if any installed version of the package does, and pkg("a") alone if it is installed.
// source("a") stands for all packages that are built from a source package. version(x) < version(y) compares any two
// texts as dpkg would. A version that is spelled out without a release is equal to each of its releases.
//
// CEL's string functions, such as trim and split, and version() exist everywhere but in a roster.
//
// # Likely mistakes
//
// FindTextOrderings and FindForgottenNewlines need only a condition's text. Other mistakes show in a machine's data:
// its overlord calls Expr.FindDoubts, and the operator's overlord calls Expr.Advise.
//
// # Errors
//
// An error describes the first problem, in words that need no knowledge of CEL. Its diagnosis may have guesses at the
// intended condition. Each guess is compiled, and corrected further if it fails. The error ends with the first that
// compiles.
//
// # Unknown and missing facts
//
// Compile checks an expression against the schema. An unknown fact is an error that wraps ErrCondition and
// suggests a similar name. The schema is the overlord's own, so that no machine can turn a typo into a known
// fact by sending it.
//
// A machine may lack a known fact, because its agent is older or it never sent facts. That is not an
// error. The machine does not match, however the expression uses the fact, unless the rest decides ("a ||
// b" is true when b is). has(facts.x) tests for a fact. A value of the wrong type counts as missing.
//
// # Limits
//
// An expression has at most 4 KiB and 512 nodes, nested 32 deep. A regular expression in it compiles to at
// most 1,000 instructions. One evaluation may cost at most 100,000 steps of CEL's cost model and 1 MiB. A
// caller that evaluates many machines limits the total time with the context.
package where
