package sysctl

import (
	"path/filepath"
	"strings"
	"testing"

	"dominion/call"
)

func TestNamesWithDots(t *testing.T) {
	for name, want := range map[string][2]string{
		"a.b.c":                  {"a/b/c", "a.b.c"},
		"a/b/c":                  {"a/b/c", "a.b.c"},
		"net/conf/eth0.100/x":    {"net/conf/eth0.100/x", "net/conf/eth0.100/x"},
		"net.conf.eth0/100.x":    {"net/conf/eth0.100/x", "net/conf/eth0.100/x"},
		"kernel.core_pattern":    {"kernel/core_pattern", "kernel.core_pattern"},
		"net/ipv4/conf/all/x.y.": {"net/ipv4/conf/all/x.y.", "net/ipv4/conf/all/x.y."},
	} {
		if f, shown, err := file(name); err != nil || f != want[0] || shown != want[1] {
			t.Errorf("file(%q) = %q, %q, %v; want %q", name, f, shown, err, want)
		}
	}
}

func TestEdit(t *testing.T) {
	one := "1"
	for _, test := range []struct {
		name, old string
		value     *string
		want      string
	}{
		{"new", "", &one, head + "a.b = 1\n"},
		{"added", "x=2", &one, "x=2\na.b = 1\n"},
		{"in place", "# c\n a.b=0\nx = 2\n-a/b = 3\n", &one, "# c\na.b = 1\nx = 2\n"},
		{"gone", "x=1\na.b=1\n; a.b = 2\n", nil, "x=1\n; a.b = 2\n"},
		{"spelled otherwise", "-a/b=1\r\n", &one, "-a/b=1\r\n"},
		{"in place with CRLF", "a.b=0\r\nx=2\r\n", &one, "a.b = 1\r\nx=2\r\n"},
		{"added with CRLF", "x=2\r\ny=3", &one, "x=2\r\ny=3\r\na.b = 1\r\n"},
		{"not there", "x=1", nil, "x=1"},
	} {
		t.Run(test.name, func(t *testing.T) {
			if got := string(edit([]byte(test.old), "a/b", test.value)); got != test.want {
				t.Errorf("edit = %q; want %q", got, test.want)
			}
		})
	}
}

func TestRoundingIsToldFromLimiting(t *testing.T) {
	for _, tt := range []struct {
		written, actual string
		want            bool
	}{
		{"250", "252", true},
		{"1", "10", true},
		{"40000", "65536", true},
		{"250", "250", false},
		{"1024", "1023", false},
		{"1024", "2048", false},
		{"0", "4", false},
		{"70 80", "72", false},
		{"cubic", "reno", false},
	} {
		if got := wasRoundedUp(tt.actual, tt.written); got != tt.want {
			t.Errorf("wasRoundedUp(%q, %q) = %t; want %t", tt.actual, tt.written, got, tt.want)
		}
	}
}

func FuzzEdit(f *testing.F) {
	f.Add([]byte("a.b = 1\n# x\n"), "2")
	f.Fuzz(func(t *testing.T, old []byte, value string) {
		if strings.ContainsAny(value, "\n\r\x00") {
			return
		}
		got := edit(old, "a/b", &value)
		if again := edit(got, "a/b", &value); string(again) != string(got) {
			t.Fatalf("edit(%q) = %q; want it unchanged", got, again)
		}
	})
}

func FuzzFile(f *testing.F) {
	f.Add("net.ipv4.ip_forward")
	f.Add("net/ipv4/conf/eth0.100/x")
	f.Fuzz(func(t *testing.T, name string) {
		path, shown, err := file(name)
		if err != nil {
			if call.CodeOf(err) != call.Invalid {
				t.Fatalf("file(%q): %v", name, err)
			}
			return
		}
		if !filepath.IsLocal(path) || path == "." {
			t.Fatalf("file(%q) = %q, which leads elsewhere", name, path)
		}
		if again, _, err := file(shown); err != nil || again != path {
			t.Fatalf("file(%q) = %q, shown as %q, which is %q, %v", name, path, shown, again, err)
		}
	})
}
