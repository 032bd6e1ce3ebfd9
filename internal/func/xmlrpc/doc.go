// Package xmlrpc reads and writes XML-RPC (xmlrpc.com/spec.md, with <nil/> and <i8>) in the dialect of
// Python's xmlrpc.client, which Func's programs use. It is a codec: it opens no connection.
//
// # Values
//
//	in XML                    in Go
//	<nil/>                    nil
//	<boolean>                 bool
//	<int>, <i4>               int, 32 bits
//	<i8>                      Long
//	<double>                  float64; inf, -inf and nan are written as Python writes them
//	<string>, or bare text    string
//	<base64>                  []byte
//	<dateTime.iso8601>        DateTime
//	<array>                   []any
//	<struct>                  map[string]any; written in the order of the names
//
// # Limits
//
// A document is UTF-8, with at most MaxDocument bytes, MaxValues values and MaxDepth levels of values. It
// has no document type, attribute, namespace or duplicate struct member, and no entity but XML's five and
// character references. Comments are skipped.
//
// XML cannot carry most control characters: see Text. A carriage return is written as a character
// reference, so that it survives. A literal one, as Python writes it, is read as a line feed by the rules
// of XML.
package xmlrpc
