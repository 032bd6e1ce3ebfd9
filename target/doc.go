// Package target parses the expressions that name machines, resolves them, and folds sets of names
// back into short text.
//
// # Grammar
//
//	expression = term { operator term }
//	operator   = "," | ";"       union
//	           | "&"             intersection
//	           | "!"             difference
//	term       = pattern | "@" [ source "/" ] group [ ":" pattern ]
//	pattern    = { text | "*" | "?" | bracket }
//	bracket    = "[" number [ "-" number ] { "," number [ "-" number ] } "]"
//	           | "[" [ "!" ] characters "]"
//
// Operators have equal precedence and apply left to right: "a,b&c" is (a or b) and c. White space around
// a term is ignored, and an empty term is an error. Case never matters. "*" also matches dots.
//
// A bracket is a range of numbers if it holds a comma, or a dash and a number of two or more digits.
// Otherwise it is a character class. So web[1-2] and web[12] are classes, while web[1,2], web[1-10] and
// web[01-02] are ranges. A leading "!" negates a class.
//
// A range with leading zeros is padded, and both its ends must have the same width: web1, web01 and
// web001 are three machines. A number in a bracket has at most 16 digits.
//
// # What a term names
//
// An unknown name is reported in Result.Unknown, and so is an unknown member of a range or group. A
// pattern with "*", "?" or a class matches only known machines, possibly none. An unknown group is an error.
//
// Operators apply to unknown names too: "web[1-9]!web5*" does not report web5. A name that appears only
// after "!" is never reported.
//
// # Limits
//
// An expression or pattern has at most 64 KiB, and a folded list 16 MiB. One text expands to at most
// call.MaxMachines names and 128 MiB. An expression holds at most 1,024 globs, groups and intersections.
// The limits are checked before anything is expanded.
package target
