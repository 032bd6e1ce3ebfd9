package blob

import (
	"bytes"
	"encoding/hex"
	"strconv"
	"strings"
)

// Most entries of a manifest are plain: files with a simple name, without an owner or holes. With encoding/json, their
// lines would take a quarter of the time of a copy that changes nothing. FuzzPlainEntry compares the two ways.

// appendPlain appends the line of a plain entry, as appendLine would. It returns false for any other entry.
func appendPlain(b []byte, e *Entry) ([]byte, bool) {
	isSpecial := func(r rune) bool { return r < ' ' || r > '~' || r == '"' || r == '\\' }
	if e.Type != File || e.Owner != nil || e.Sparse || e.Target != "" || e.Digest == nil ||
		e.Mode == 0 || e.Mtime == 0 || e.Size == 0 || strings.ContainsFunc(e.Path, isSpecial) {
		return b, false
	}
	b = append(append(b, `{"path":"`...), e.Path...)
	b = strconv.AppendInt(append(b, `","type":"file","mode":`...), int64(e.Mode), 10)
	b = strconv.AppendInt(append(b, `,"mtime_ns":`...), e.Mtime, 10)
	b = strconv.AppendInt(append(b, `,"size":`...), e.Size, 10)
	b = hex.AppendEncode(append(b, `,"digest":"`+digestPrefix...), e.Digest[:])
	return append(b, "\"}\n"...), true
}

// parsePlain reads a line that appendPlain has written. It ignores errors on the way, because it accepts only an entry
// that encodes back to the line.
func parsePlain(line []byte) (Entry, bool) {
	rest := bytes.TrimPrefix(line, []byte(`{"path":"`))
	cutAt := func(next string) (value []byte) {
		value, rest, _ = bytes.Cut(rest, []byte(next))
		return value
	}
	e := Entry{Type: File, Path: string(cutAt(`","type":"file","mode":`)), Digest: new(Digest)}
	mode, _ := strconv.ParseUint(string(cutAt(`,"mtime_ns":`)), 10, 32)
	e.Mode = uint32(mode)
	e.Mtime, _ = strconv.ParseInt(string(cutAt(`,"size":`)), 10, 64)
	e.Size, _ = strconv.ParseInt(string(cutAt(`,"digest":"`)), 10, 64)
	_ = e.Digest.UnmarshalText(cutAt(`"`))
	again, ok := appendPlain(make([]byte, 0, 256), &e)
	return e, ok && bytes.Equal(again, line)
}
