package file

import "testing"

func TestReadWrongSize(t *testing.T) {
	for _, name := range []string{"/proc/version", "/sys/devices/system/cpu/possible"} {
		all := get(t, name)
		for offset, want := range map[int64]string{0: all, -2: all[len(all)-2:], -100_000: all} {
			got, err := read(t.Context(), nil, readIn{Path: name, Offset: offset, Limit: 4096})
			if err != nil || string(got.Content) != want || got.Size != int64(len(all)) || !got.End {
				t.Errorf("read(%s, %d) = %+v, %v; want %q of %d bytes", name, offset, got, err, want, len(all))
			}
		}
	}
}
