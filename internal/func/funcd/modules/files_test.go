package modules_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// binary is bytes as an order has them.
func binary(b []byte) map[string]string {
	return map[string]string{"base64": base64.StdEncoding.EncodeToString(b)}
}

// private returns a directory that only we can write to.
func private(t *testing.T) string {
	t.Helper()
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range []string{dir, filepath.Dir(dir)} {
		if err := os.Chmod(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// holds wants a file of that content and mode.
func holds(t *testing.T, file, want string, mode os.FileMode) {
	t.Helper()
	b, err := os.ReadFile(file)
	info, statErr := os.Stat(file)
	if err != nil || statErr != nil || string(b) != want || info.Mode().Perm() != mode {
		t.Errorf("%s has %q, %v, %v; want %q, %v", file, b, info, err, want, mode)
	}
}

func TestCopyfile(t *testing.T) {
	m, dir := newMachine(t), private(t)
	me := []any{os.Getuid(), os.Getgid()}
	const text, sum = "this is a func test file", "b36a8040e44c16605d7784cdf1b3d9ed04ea7f55"
	file := dir + "/new/deep/f"

	m.gives(t, `"`+sum+`"`, "copyfile.checksum", text)
	m.gives(t, `1`, "copyfile.copyfile", append([]any{file, binary([]byte(text)), 0o600}, me...)...)
	holds(t, file, text, 0o600)
	m.gives(t, `"`+sum+`"`, "copyfile.checksum", file)
	m.gives(t, `0`, "copyfile.copyfile", append([]any{file, text, "0644"}, me...)...)
	holds(t, file, text, 0o600)
	m.gives(t, `1`, "copyfile.copyfile", append(append([]any{file, text, "0640"}, me...), "1")...)
	m.gives(t, `1`, "copyfile.copyfile", append([]any{file, binary([]byte("\xff\x00")), "0644"}, me...)...)
	holds(t, file, "\xff\x00", 0o644)
	backups, _ := filepath.Glob(file + ".20??-??-??@??:??~")
	if len(backups) == 0 {
		t.Fatal("the old file was not kept")
	}
	holds(t, backups[len(backups)-1], text, 0o640)

	m.gives(t, `"`+dir+`/o/f"`, "copyfile.open", dir+"/o/f", 0o750)
	holds(t, dir+"/o/f", "", 0o750)
	m.gives(t, `1`, "copyfile.append", dir+"/o/f", binary([]byte("\xff1")))
	m.gives(t, `1`, "copyfile.append", dir+"/o/f", "2")
	holds(t, dir+"/o/f", "\xff12", 0o750)
	m.gives(t, `"`+dir+`/o/f"`, "copyfile.open", dir+"/o/f")
	holds(t, dir+"/o/f", "", 0o750)

	m.gives(t, `1`, "copyfile.copyfile", append([]any{dir + "/o/f", binary(nil), "0600"}, append(me, true)...)...)
	holds(t, dir+"/o/f", "", 0o600)

	m.gives(t, `-1`, "copyfile.append", dir+"/none", "x")
	m.gives(t, `-1`, "copyfile.open", dir)
	m.gives(t, `-1`, "copyfile.open", "relative")
	m.gives(t, `-1`, "copyfile.copyfile", dir+"/o/f/below", "x")
	m.fails(t, `failed: exceptions.ValueError: invalid literal for int(): "root"`, "copyfile.open", file, "0644", "root")
}

func TestGetfile(t *testing.T) {
	m, dir := newMachine(t), private(t)
	all := strings.Repeat("0123456789ab\xe2\x82\xac", 8200) // 123000 bytes, with characters that the pieces divide
	for name, text := range map[string]string{"f": all, "exact": all[:120000], "empty": ""} {
		if err := os.WriteFile(dir+"/"+name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	m.gives(t, `3`, "getfile.chunkslen", dir+"/f")
	m.gives(t, `2`, "getfile.chunkslen", dir+"/exact")
	m.gives(t, `0`, "getfile.chunkslen", dir+"/empty")
	m.gives(t, `1`, "getfile.chunkslen", "/proc/version")
	m.gives(t, `-1`, "getfile.chunkslen", dir+"/none")
	var got []byte
	for n := range 3 {
		answer, err := m.call(t, "getfile.getchunk", fmt.Sprint(n), dir+"/f")
		if err != nil {
			t.Fatal(err)
		}
		pair := answer.([]any)
		m.gives(t, fmt.Sprintf("%q", pair[0]), "copyfile.checksum", pair[1])
		b, err := base64.StdEncoding.DecodeString(pair[1].(string))
		if err != nil || n < 2 && len(b) != 60000 {
			t.Fatalf("piece %d has %d bytes, %v", n, len(b), err)
		}
		got = append(got, b...)
	}
	if string(got) != all {
		t.Error("the pieces are not the file")
	}
	m.gives(t, `["da39a3ee5e6b4b0d3255bfef95601890afd80709", ""]`, "getfile.getchunk", 3, dir+"/f")
	m.gives(t, `[-1, ""]`, "getfile.getchunk", 0, dir+"/none")
	m.gives(t, `[-1, ""]`, "getfile.getchunk", -1, dir+"/f")
}

func TestPullfile(t *testing.T) {
	m, dir := newMachine(t), private(t)
	s := httptest.NewServer(http.FileServerFS(os.DirFS(dir)))
	defer s.Close()
	if err := os.WriteFile(dir+"/here", []byte("text"), 0o600); err != nil {
		t.Fatal(err)
	}
	m.gives(t, `0`, "pullfile.get", s.URL+"/here", dir+"/there")
	holds(t, dir+"/there", "text", 0o644)
	m.gives(t, `0`, "pullfile.update", map[string]string{s.URL + "/here": dir + "/a", s.URL + "/there": dir + "/b"})
	holds(t, dir+"/a", "text", 0o644)
	holds(t, dir+"/b", "text", 0o644)
	const kind = "failed: func.minion.codes.FuncException: "
	m.fails(t, kind+"Error retrieving file: "+s.URL+"/none answers 404 Not Found", "pullfile.get", s.URL+"/none", dir+"/x")
	m.fails(t, kind+"Error opening local file: the directory "+dir+"/none does not exist", "pullfile.get",
		s.URL+"/here", dir+"/none/x")
}
