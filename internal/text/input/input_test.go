package input_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/text/input"
)

// forms checks that each form gives its value, and that each refusal names the reason.
func forms[T comparable](t *testing.T, read func(string) (T, error), taken map[T][]string, refused map[string][]string) {
	t.Helper()
	for want, texts := range taken {
		for _, s := range texts {
			if got, err := read(s); err != nil || got != want {
				t.Errorf("%q = %v, %v; want %v", s, got, err, want)
			}
		}
	}
	for want, texts := range refused {
		for _, s := range texts {
			if got, err := read(s); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%q = %v, %v; want an error with %q", s, got, err, want)
			}
		}
	}
}

func TestDuration(t *testing.T) {
	forms(t, input.Duration, map[time.Duration][]string{
		0:                      {"0", "0s", "0d"},
		90 * time.Second:       {"90", "090", " 90 ", "90s", "90 sec", "1m30s", "1min 30s", "1.5m", "1 minute 30 seconds", "90S", "+90s", "90000ms"},
		500 * time.Millisecond: {".5", "0.5s", "500000us", "500000µs"},
		36 * time.Hour:         {"36h", "1d12h", "1.5 days", "12h 1d", "36 Hours"},
		14 * 24 * time.Hour:    {"2w", "2 weeks", "14d"},
		730 * 24 * time.Hour:   {"2y", "2 years", "1y 365d"},
	}, map[string][]string{
		"90s, 5min or 2d":  {"", "5M", "0.05y", "0y 5d", "1 month", "-5s", "1h30", "1 30", "1,5h", "1..5s", "s", ".", "1e3", "0x10", "1:30", strings.Repeat("1s", 60)},
		"under 292 years":  {"20000w"},
		"a no-break space": {"5\u00a0min"},
	})
}

func TestSize(t *testing.T) {
	forms(t, func(s string) (int64, error) { return input.Size(s, 1) }, map[int64][]string{
		10:       {"10", "010", "10B", "10 b"},
		20 << 30: {"20G", "20g", "20GB", "20gb", "20GiB", "20 G", "20480M", "020G"},
		3 << 29:  {"1.5G", "1.5 GiB"},
	}, map[string][]string{"500M or 20G": {"", "G", "20 Gbit", "1.000", "1,000", "-1", "1G 5M", "9999999999T", "20GG"}})
	forms(t, input.MiB, map[int64][]string{512: {"512", "512M", "0.5G"}, 1: {"1K"}}, nil)
}

func TestNumbers(t *testing.T) {
	forms(t, input.Whole, map[int64][]string{10: {"10", "010", " +10 ", "1_0", "01_0", "0xa", "1e1"}, -1: {"-1"}},
		map[string][]string{"5 or 1000": {"", "1.000", "1,000", "1e-1", "1e30", "_"}, "a typographic dash (U+2212)": {"\u22121"}})
	forms(t, input.Percent, map[float64][]string{80: {"80", "80%", "80 %", "080"}, 0.25: {"0.25%"}},
		map[string][]string{"80 or 80%": {"", "%", "101%", "-1", "80%%", "NaN"}})
	forms(t, input.Bool, map[bool][]string{true: {"true", "YES", "On", "1"}, false: {"False", "no", " off", "0"}},
		map[string][]string{"yes or no": {"", "y", "maybe", "2", "none"}})
}

func TestNames(t *testing.T) {
	forms(t, input.Name, map[string][]string{"w1.example.org": {"W1.Example.org", " w1.example.org.\n"}},
		map[string][]string{"not a valid machine name": {
			"", ".", "w1..",
			"w 1",
		}, "U+2011": {"web\u20111"}, "invisible": {"\ufeffw1"}})
	if got := input.List(" a,b , c\td,\n"); !slices.Equal(got, []string{"a", "b", "c", "d"}) {
		t.Errorf("List = %q", got)
	}
}

func TestAddresses(t *testing.T) {
	refused := map[string][]string{
		"from 1 to 65535":       {":999999", "999999", "dc1:", "dc1:-1", "dc1:port"},
		"not a valid host name": {"10.0.0.256", "10.0.0:1", "51234:80", "a b:1", "a:1:2", "root@dc1:1"},
		"://":                   {"https://dc1:51235"},
		"empty":                 {""},
	}
	forms(t, func(s string) (string, error) { return input.Listen(s, "7") }, map[string][]string{
		":51234": {"51234", ":51234", "*:51234", " :051234"}, "[::1]:7": {"::1", "[::1]"}, "dc1:0": {"dc1:0"}, "localhost:7": {"localhost"},
	}, refused)
	dial := func(s string) (string, error) { return input.Dial(s, "7") }
	forms(t, dial, map[string][]string{"dc1:7": {"dc1", "dc1:7"}, "a_b.org.:7": {"a_b.org."}, "[fe80::1%eth0]:7": {"fe80::1%eth0"}}, refused)
	forms(t, dial, nil, map[string][]string{"host is missing": {"51235", ":51235"}, "from 1 to 65535": {"dc1:0"}})
	if got, err := input.Listen("all", "7"); err == nil {
		t.Errorf("Listen(all) = %q", got)
	}
}

func TestCheckWord(t *testing.T) {
	for _, dash := range "\u2010\u2011\u2012\u2013\u2014\u2015\u2212" {
		for _, format := range []string{"%cdry-run", "%c%[1]cdry-run", "-%cdry-run", "%c-dry-run", "%cn", "%cbatch=10%%", "%cdry\u2011run"} {
			word := fmt.Sprintf(format, dash)
			if err := input.CheckWord(word); err == nil || !strings.Contains(err.Error(), fmt.Sprintf("%U", dash)) {
				t.Errorf("CheckWord(%q) = %v", word, err)
			}
		}
	}
	if input.CheckWord("\u00a0--dry-run") == nil {
		t.Error("an option behind a no-break space passes")
	}
	for _, word := range []string{"", "--dry-run", "-", "–", "–5", "text=–x", "– a quote", "–a quote", "a–b", "\u00a0word"} {
		if err := input.CheckWord(word); err != nil {
			t.Errorf("CheckWord(%q) = %v", word, err)
		}
	}
}

func TestTextFiles(t *testing.T) {
	forms(t, func(s string) (string, error) { b, err := input.Text([]byte(s)); return string(b), err }, map[string][]string{
		"a\né": {"a\né", "\ufeffa\r\né", "a\ré", "\xff\xfea\x00\r\x00\n\x00\xe9\x00", "\xfe\xff\x00a\x00\n\x00\xe9"},
	}, map[string][]string{"save it as UTF-8": {"a\x00b\x00", "\xff\xfea\x00b"}})
	forms(t, func(s string) (string, error) {
		path := filepath.Join(t.TempDir(), "token")
		if err := os.WriteFile(path, []byte(s), 0o600); err != nil {
			t.Fatal(err)
		}
		return input.TokenFile(path)
	}, map[string][]string{"t": {"t", "\ufefft\r\n", "\xff\xfet\x00\r\x00\n\x00"}},
		map[string][]string{"one token": {"", "a b", "a\rb"}, "larger than": {strings.Repeat("t", 5000)}})
}

func TestCheckJSON(t *testing.T) {
	forms(t, func(s string) (bool, error) { return true, input.CheckJSON([]byte(s)) }, map[bool][]string{true: {`{"a": 1}`}}, map[string][]string{
		"line 1, character 9: remove the comma": {`{"a": 1,}`},
		"line 2, character 1: JSON requires":    {"{\n'a': 1}"},
		"a curly quote (U+201C)":                {"{“a”: 1}"},
		"remove the lines with ```":             {"```json\n{}\n```", "{}\n```"},
		"JSON does not allow comments":          {"// a\n{}", "{} # a"},
		"need double quotes":                    {"{a: 1}", `{"a": True}`},
		"for a backslash":                       {`{"a": "\d"}`},
		"unexpected end":                        {"", `{"a": 1`},
	})
}

func FuzzInput(f *testing.F) {
	for _, s := range []string{"1h30m", "1.5 GiB", "[::1]:80", "\xff\xfea\x00", `{"a":,}`, "–x"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		d, err := input.Duration(s)
		if again, _ := input.Duration(d.String()); d < 0 || again != d {
			t.Errorf("Duration(%q) = %v, which reads as %v", s, d, again)
		}
		if std, stdErr := time.ParseDuration(s); stdErr == nil && !strings.HasPrefix(s, "-") && len(s) <= 100 && (err != nil || (d-std).Abs() > time.Microsecond) {
			t.Errorf("Duration(%q) = %v, %v; Go reads %v", s, d, err, std)
		}
		if n, _ := input.Size(s, 1); n < 0 {
			t.Errorf("Size(%q) = %d", s, n)
		}
		if addr, err := input.Listen(s, "7"); err == nil {
			if again, err := input.Listen(addr, "8"); again != addr {
				t.Errorf("Listen(%q) = %q, which reads as %q, %v", s, addr, again, err)
			}
		}
		if b, _ := input.Text([]byte(s)); strings.ContainsAny(string(b), "\r\x00") {
			t.Errorf("Text(%q) = %q", s, b)
		}
		_, _ = input.CheckJSON([]byte(s)), input.CheckWord(s)
	})
}

func TestHint(t *testing.T) {
	known := []string{"listen", "pin"}
	for key, want := range map[string]string{
		"port": "did you mean listen? If not, the keys are listen, pin", "man": "the keys are listen, pin",
		"lisetn": "did you mean listen? If not, the keys are listen, pin", "colour": "the keys are listen, pin",
		"\u00a0pin": "it contains a no-break space (U+00A0); did you mean pin? If not, the keys are listen, pin",
	} {
		if got := input.Hint(key, known); got != want {
			t.Errorf("Hint(%q) = %q; want %q", key, got, want)
		}
	}
}
