package blob

import (
	"bytes"
	"reflect"
	"testing"
)

func FuzzPlainEntry(f *testing.F) {
	for _, name := range []string{"a/b c", "<&>%41", `a"b`, `a\x41`, "a\nb", "\x7f", "\u2028", "\xff"} {
		f.Add(name, uint32(0o644), int64(-1), int64(600))
	}
	f.Add("a", uint32(0), int64(1), int64(1))
	f.Add("a", uint32(1), int64(0), int64(1))
	f.Add("a", uint32(1), int64(1), int64(0))
	f.Fuzz(func(t *testing.T, name string, mode uint32, mtime, size int64) {
		plain := Entry{Path: name, Type: File, Mode: mode, Mtime: mtime, Size: size, Digest: &Digest{0xab}}
		owned, sparse := plain, plain
		owned.Owner, sparse.Sparse = new(Owner), true
		for _, e := range []Entry{plain, owned, sparse} {
			want, err := appendLine(nil, e.wire())
			line, isPlain := appendPlain(nil, &e)
			if err != nil || isPlain && !bytes.Equal(line, want) {
				t.Fatalf("appendPlain wrote %q; want %q, %v", line, want, err)
			}
			if got, ok := parsePlain(want); ok != isPlain || ok && !reflect.DeepEqual(got, e) {
				t.Fatalf("parsePlain(%q) = %+v, %v; want %+v, %v", want, got, ok, e, isPlain)
			}
		}
	})
}

func TestPlainLineMustBeCanonical(t *testing.T) {
	line, _ := appendPlain(nil, &Entry{Path: "a", Type: File, Mode: 7, Mtime: 8, Size: 9, Digest: &Digest{0xab}})
	if _, ok := parsePlain(line); !ok {
		t.Fatalf("parsePlain refuses %q", line)
	}
	for old, changed := range map[string]string{":7": ":4294967303", ":8": ":08", ":9": ":+9", "ab": "AB", "}": "} "} {
		if _, ok := parsePlain(bytes.Replace(line, []byte(old), []byte(changed), 1)); ok {
			t.Errorf("parsePlain accepts %q for %q", changed, old)
		}
	}
}
