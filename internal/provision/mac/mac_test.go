package mac

import (
	"errors"
	"path"
	"strings"
	"testing"
)

var forms = []string{
	"52:54:00:0a:34:56", "52:54:00:0A:34:56", "52-54-00-0A-34-56", "52 54 00 0a 34 56", " 52:54:00:0a:34:56\n",
	"52:54:0:a:34:56", "52-54-0-A-34-56", "5254.000a.3456", "5254-000A-3456", "5254:000a:3456", "525400-0a3456", "5254000A3456",
	"01-52-54-00-0a-34-56", "01:52:54:00:0A:34:56", "1:52:54:0:a:34:56", "0152.5400.0a34.56", "015254000a3456", "0x5254000a3456",
}

func TestParse(t *testing.T) {
	for _, s := range forms {
		if hw, err := Parse(s); err != nil || hw.String() != "52:54:00:0a:34:56" {
			t.Errorf("Parse(%q) = %s, %v; want 52:54:00:0a:34:56", s, hw, err)
		}
	}
	for _, s := range []string{
		"", ":", "52:54:00:0a:34", "52:54:00:0a:34:", "52:54::0a:34:56", "52:54:00:0a:34:56:", "52:54:00:0a:34:56:78", "52:54:00:0a:34:56:78:9a",
		"52:54-00:0a:34:56", "52:54:00:0a:345:6", "52:54:00:0g:34:56", "52:54:00:O1:34:56", "5254.a.3456", "525.400.0a3.456", "5254000a345",
		"82.84.10.18.52.86", "82 84 0 18 52 86", "192.0.2.1", "52–54–00–0a–34–56", "0x52:54:00:0a:34:56", "52:54:00:0a:34:56 x",
		"01-52-54-00-0a-34", "01:00:5e:00:00:01", "ff:ff:ff:ff:ff:ff", "00:00:00:00:00:00", "01-00-00-00-00-00-00",
	} {
		if hw, err := Parse(s); !errors.Is(err, ErrAddress) {
			t.Errorf("Parse(%q) = %s, %v; want an error", s, hw, err)
		}
	}
}

func TestInfiniBand(t *testing.T) {
	const want = "00:02:c9:03:00:0c:78:11"
	for _, s := range []string{
		want, "00-02-C9-03-00-0C-78-11", "0002:c903:000c:7811", "0x0002c903000c7811", "0002C903000C7811", "20:" + want,
		"80:00:02:08:fe:80:00:00:00:00:00:00:" + want, "ff:00:00:00:00:00:02:00:00:02:c9:00:" + want,
	} {
		if hw, err := ParseCard(s); err != nil || hw.String() != want || !IsInfiniBand(hw) {
			t.Errorf("ParseCard(%q) = %s, %v; want %s", s, hw, err, want)
		}
		if _, err := Parse(s); !errors.Is(err, ErrInfiniBand) || !errors.Is(err, ErrAddress) {
			t.Errorf("Parse(%q): %v; want ErrInfiniBand", s, err)
		}
	}
	for _, s := range []string{"00:00:00:00:00:00:00:00", "21:" + want, "fe80::2", "2001:db8:0:0:0:0:0:1", "ff:ff:ff:ff:ff:ff:ff:ff"} {
		if hw, err := ParseCard(s); !errors.Is(err, ErrAddress) {
			t.Errorf("ParseCard(%q) = %s, %v; want an error", s, hw, err)
		}
	}
	if hw, err := ParseCard(forms[0]); err != nil || IsInfiniBand(hw) {
		t.Errorf("ParseCard(%q) = %s, %v; want an Ethernet address", forms[0], hw, err)
	}
}

func TestGlob(t *testing.T) {
	const ours, other = "52:54:00:0A:34:56", "52:54:10:0B:34:57"
	for _, pattern := range append([]string{
		"52:54:00:*", "52-54-00-*", "52:54:0:*", "52:54:0*", "525400*", "52540*", "5254.00*", "5254.000a.*", "5254.000*", "525400-*",
		"01-52-54-00-*", "*:56", "*-56", "*.3456", "*:a:*", "*00*", "52-54-00-0[9-a]-*", "52:54:0?:*",
	}, forms...) {
		for addr, want := range map[string]bool{ours: true, other: false} {
			if got, err := path.Match(Glob(pattern), addr); err != nil || got != want {
				t.Errorf("Glob(%q) = %q, which matches %s: %t, %v; want %t", pattern, Glob(pattern), addr, got, err, want)
			}
		}
	}
	for _, pattern := range []string{"*", "5*", "52:*", "*0A", "[", "52:54:00", "01:*", "??:54:[0-3]*"} {
		if got := Glob(pattern); got != pattern {
			t.Errorf("Glob(%q) = %q; want it unchanged", pattern, got)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, s := range forms {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if card, err := ParseCard(s); err == nil {
			if again, err := ParseCard(card.String()); err != nil || again.String() != card.String() {
				t.Fatalf("ParseCard(%q) = %s, then %s, %v", s, card, again, err)
			}
		}
		glob := Glob(s)
		hw, err := Parse(s)
		if err != nil {
			if !errors.Is(err, ErrAddress) {
				t.Fatalf("error %v does not wrap ErrAddress", err)
			}
			return
		}
		if again, err := Parse(hw.String()); err != nil || len(hw) != 6 || again.String() != hw.String() || !strings.EqualFold(glob, hw.String()) {
			t.Fatalf("Parse(%q) = %s, then %s, %v; its glob is %q", s, hw, again, err, glob)
		}
	})
}
