package mount

import (
	"os"
	"strings"
	"testing"
)

func TestReplace(t *testing.T) {
	for _, tt := range []struct{ name, old, path, want string }{
		{"cleaned", "a /x t\n", "/x/", "b\t/x\tt\to\t0\t2\n"},
		{"replaced with CRLF", "a /x t\r\n", "/x", "b\t/x\tt\to\t0\t2\r\n"},
		{"added with CRLF", "#\r\n", "/x", "#\r\nb\t/x\tt\to\t0\t2\r\n"},
		{"there with CRLF", "b /x t o 0 2\r\n", "/x", "b /x t o 0 2\r\n"},
		{"more swap space", "a swap t\n", "swap", "a swap t\nb\tswap\tt\to\t0\t2\n"},
		{"the same swap space", "b swap t o 0 2\n", "none", "b swap t o 0 2\n"},
	} {
		e := Entry{"b", tt.path, "t", "o", 0, 2}
		if got, err := replace([]byte(tt.old), e, e.line(), nil); err != nil || string(got) != tt.want {
			t.Errorf("%s: replace = %q, %v; want %q", tt.name, got, err, tt.want)
		}
	}
}

func TestPasswords(t *testing.T) {
	for given, want := range map[string]string{
		"password=hidden,ro": "ro PASSWD=hidden", "ro,pass=a,,hidden,user=x": "ro,user=x PASSWD=a,hidden", "password=,ro": "password=,ro ",
	} {
		rest, env := mountIn{Type: "cifs", Options: given}.withoutPassword()
		if got := rest + " " + strings.Join(env, " "); got != want {
			t.Errorf("withoutPassword(%q) = %q; want %q", given, got, want)
		}
		got, err := testMachine(t.TempDir()).add(t.Context(), nil, addIn{Entry{"//a/b", "/x", "cifs", given, 0, 0}, true})
		if err != nil || strings.Contains(got.Diff, "hidden") || !strings.Contains(got.Diff, "=***") {
			t.Errorf("add with %q = %+v, %v", given, got, err)
		}
	}
}

func TestListedEntryHasNoPasswordAndCannotBeWrittenBack(t *testing.T) {
	for options, want := range map[string]string{
		"user=a,password=x,,y,ro":  "user=a,password=***,ro",
		`password="x,y",ro`:        "password=***,ro",
		`pass=x\040y`:              "pass=***",
		"username=a%x,ro":          "username=a%***,ro",
		"secret=x==,secretfile=/a": "secret=***,secretfile=/a",
	} {
		m := testMachine(t.TempDir())
		if err := os.WriteFile(m.fstab, []byte("//a/b /x cifs "+options+" 0 0\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := m.list(t.Context(), nil, none{})
		if err != nil || len(got.Entries) != 1 || got.Entries[0].Options != want {
			t.Errorf("list with %q = %+v, %v; want %q", options, got, err, want)
		}
		if _, err := m.add(t.Context(), nil, addIn{Entry{"//a/b", "/x", "cifs", want, 0, 0}, false}); err == nil {
			t.Errorf("add has replaced %q with %q", options, want)
		}
	}
}
