package filepattern

import (
	"errors"
	"strings"
	"testing"
)

// A system test compares random patterns with rsync. A final slash marks a directory here.
func TestExcludesMeanWhatRsyncMeans(t *testing.T) {
	for _, tt := range []struct{ pattern, yes, no string }{
		{"*.log", "a.log .log x/y/a.log a.log/ a.log/b a\n.log", "a.logs alog"},
		{"/tmp", "tmp tmp/ tmp/a", "a/tmp tmp2"},
		{"cache/", "cache/ a/cache/ cache/a", "cache a/cache"},
		{"a/b", "a/b x/a/b", "xa/b a/x/b b"},
		{"*/f", "a/f a/b/f", "f"},
		{"a/**", "a/b x/a/b/c", "a/ a"},
		{"a/***", "a/ a/b/c", "a ab/"},
		{"**/f", "f a/b/f", "af"},
		{"/**/f", "a/f", "f"},
		{"a/**/f", "a/b/f a/b/c/f", "a/f"},
		{"a**f", "af a/b/f x/ab/f", "xa/f"},
		{"a?b", "a-b a\xe9b", "a/b ab aéb"},
		{"/a[!x]b", "a-b", "axb a/b"},
		{"/a[+-9]b", "a.b a0b", "a/b"},
		{"[]a-c[:digit:]-]", "] b 7 -", "d ["},
		{`\*[\]]`, "*]", "a]"},
		{`a\b`, `a\b`, "ab"},
		{"{a,b}.c", "{a,b}.c", "a.c {a,b}xc"},
		{"é*", "été", "ete"},
	} {
		list, err := ParseExcludes([]string{tt.pattern})
		if err != nil {
			t.Fatal(err)
		}
		for want, paths := range map[bool]string{true: tt.yes, false: tt.no} {
			for path := range strings.SplitSeq(paths, " ") {
				if got := list.Covers(strings.CutSuffix(path, "/")); got != want {
					t.Errorf("%q covers %q: %t; want %t", tt.pattern, path, got, want)
				}
			}
		}
	}
}

func TestPatternsThatCannotMatchAreRefused(t *testing.T) {
	for _, pattern := range []string{
		"", "/", "./a", "a/../b", "a//b", "[a", "[]", "[!", "[z-a]", "[[:letter:]]", "[a/]", `*\`, "+ a", "- a", "!",
		"\xe9", "a\x00", strings.Repeat("a", MaxLength+1),
	} {
		if _, err := ParseExcludes([]string{"a", pattern}); !errors.Is(err, ErrPattern) {
			t.Errorf("ParseExcludes(%.20q) = %v; want ErrPattern", pattern, err)
		}
	}
	if _, err := ParseExcludes(strings.Fields(strings.Repeat("a ", MaxExcludes+1))); !errors.Is(err, ErrPattern) {
		t.Errorf("too many patterns give %v; want ErrPattern", err)
	}
	for _, pattern := range []string{"link/*", "*/../a", "/*", "*/", "[a", "*" + strings.Repeat("/a", maxGlobNames)} {
		if _, err := ParseGlob(pattern); !errors.Is(err, ErrPattern) {
			t.Errorf("ParseGlob(%.20q) = %v; want ErrPattern", pattern, err)
		}
	}
}

func TestGlobMeansWhatAShellMeans(t *testing.T) {
	for _, tt := range []struct{ path, dir, matches, leads, neither string }{
		{"/var/log/*.log", "/var/log", "a.log a.log/b a.log/.b", "", "a .a.log a/b.log"},
		{"/.?", "/", ".é", "", "ab .ab"},
		{"/home/*/.ssh/id_[a-e]*", "/home", "u/.ssh/id_ed", "u u/.ssh", ".u u/x u/.ssh/id_rsa"},
		{"/a/**/*.c", "/a", "x.c b/c/x.c", "b b/c", ".git .git/x.c"},
	} {
		dir, pattern := SplitGlob(tt.path)
		g, err := ParseGlob(pattern)
		if err != nil || dir != tt.dir {
			t.Fatalf("%s is split into %q and %q, %v", tt.path, dir, pattern, err)
		}
		for want, paths := range map[[2]bool]string{{true, false}: tt.matches, {false, true}: tt.leads, {}: tt.neither} {
			for path := range strings.FieldsSeq(paths) {
				if matches, mayLead := g.Match(path); [2]bool{matches, mayLead} != want {
					t.Errorf("%s: Match(%q) = %t, %t; want %v", tt.path, path, matches, mayLead, want)
				}
			}
		}
	}
}

func FuzzPattern(f *testing.F) {
	for _, seed := range []string{"*.log", "a/***", `a\[b`, `a\b`, "caf\xe9", "[[:alpha:]-]", "+ a", "[^]é]"} {
		f.Add(seed, "a/b.log")
	}
	f.Fuzz(func(t *testing.T, pattern, path string) {
		list, err := ParseExcludes([]string{pattern})
		g, globErr := ParseGlob(pattern)
		for _, err := range []error{err, globErr} {
			if err != nil && !errors.Is(err, ErrPattern) {
				t.Fatalf("error %v does not wrap ErrPattern", err)
			}
		}
		list.Covers(path, true)
		if g != nil {
			g.Match(path)
		}

		if len(pattern) > MaxLength/2 || checkNames(strings.ToValidUTF8(pattern, "x")) != nil {
			return
		}
		if quoted, err := ParseExcludes([]string{QuoteExclude(pattern)}); err != nil || !quoted.Match(pattern, false) {
			t.Fatalf("%q does not match %q, %v", QuoteExclude(pattern), pattern, err)
		}
	})
}
