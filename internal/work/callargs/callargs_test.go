package callargs

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
)

func TestInterpreterComesFromFlagFirstLineOrName(t *testing.T) {
	for _, tt := range []struct{ file, content, flag, want string }{
		{"a.py", "#!/bin/sh\n", "bash -e -u", "bash|-e|-u"},
		{"a.py", "#! /usr/bin/env -S perl -w\n", "", "/usr/bin/env|-S perl -w"},
		{"a.PY", "pass\n", "", "python3"},
		{"a", "#!\n", "", "/bin/sh"},
	} {
		got, err := PrepareScript(tt.file, []byte(tt.content), tt.flag)
		if err != nil || strings.Join(got.Interpreter, "|") != tt.want {
			t.Errorf("PrepareScript(%q, %q, %q) = %+v, %v; want %s", tt.file, tt.content, tt.flag, got, err, tt.want)
		}
	}
}

func TestDigestCoversTheScriptWithUnixLineEnds(t *testing.T) {
	const content = "id\npwd\n"
	want := &ScriptIn{
		Name: "a_.sh", Interpreter: []string{"/bin/sh"}, Content: []byte(content), Size: int64(len(content)),
		Digest: fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(content))),
	}
	got, err := PrepareScript("dir/a\xff.sh", []byte("id\r\npwd\r\n"), "")
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("PrepareScript = %+v, %v; want %+v", got, err, want)
	}
}

func TestEmptyFileAndProgramAreNoScripts(t *testing.T) {
	for content, want := range map[string]string{"": "is empty", "\x7fELF\x00": "is not a text file"} {
		if _, err := PrepareScript("a", []byte(content), ""); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("PrepareScript(%q) = %v; want %q", content, err, want)
		}
	}
}

func TestPlainPutHasOnlyFieldsOfTheFirstRelease(t *testing.T) {
	const want = `{"path":"","manifest":"m","manifest_size":1,"checksum":false,"dry_run":false}`
	if got, err := json.Marshal(PutIn{Manifest: "m", ManifestSize: 1}); err != nil || string(got) != want {
		t.Errorf("PutIn is %s, %v; want %s", got, err, want)
	}
}
