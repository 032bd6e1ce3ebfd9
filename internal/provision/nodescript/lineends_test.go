package nodescript_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/provision/nodescript"
)

// Lint and show both name a script that an editor broke, and the command in their message mends it.
func TestEditorFormats(t *testing.T) {
	for name, tt := range map[string]struct{ text, want string }{
		"DOS":                {"#!/bin/sh\r\necho hello\r\n", "CR LF"},
		"DOS with an option": {"#!/bin/sh -e\r\necho hello\r\n", "CR LF"},
		"DOS with env":       {"#!/usr/bin/env bash\r\necho hello\r\n", "CR LF"},
		"DOS in Perl":        {"#!/usr/bin/perl\r\nprint \"hello\\n\";\r\n", "CR LF"},
		"DOS without #!":     {"echo hello\r\n", "CR LF"},
		"CR alone":           {"#!/bin/sh\recho hello\r", "CR alone"},
		"byte-order mark":    {"\xef\xbb\xbf#!/bin/sh\necho hello\n", "byte-order mark"},
		"UTF-16":             {"\xff\xfe" + strings.Join(strings.Split("#!/bin/sh\necho hello\n", ""), "\x00") + "\x00", "UTF-16"},
	} {
		dir := put(t, x("ready/all/10-a", tt.text))
		found, ran := lint(t, dir), assemble(t, nodescript.Config{Statedir: dir}).Ran[0]
		if len(found) != 1 || !strings.Contains(found[0].Text, tt.want) || !strings.Contains(ran.Problem+ran.Warning, found[0].Text) {
			t.Fatalf("%s: lint finds %v, and the run gives %+v; want %q in both", name, found, ran, tt.want)
		}
		_, remedy, _ := strings.Cut(found[0].Text, "with: ")
		cmd := exec.CommandContext(t.Context(), "sh", "-c", strings.ReplaceAll(remedy, "FILE", filepath.Join(dir, "nodescripts/ready/all/10-a")))
		cmd.Env = append(os.Environ(), "LC_ALL=C.UTF-8")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %s: %v: %s", name, remedy, err, out)
		}
		if s := assemble(t, nodescript.Config{Statedir: dir}); string(s.Text) != "hello\n" || len(lint(t, dir)) != 0 {
			t.Errorf("%s: after %s the script is %q, and lint finds %v", name, remedy, s.Text, lint(t, dir))
		}
	}
}

// Lint finds the scripts that cannot start.
func TestLintFindsWhatCannotStart(t *testing.T) {
	for _, text := range []string{"#!/nosuch/python\n", "#!sh\n", "#!/usr/bin/env nosuch\n", "#!/usr/bin/env sh -e\n", "#!/etc\n", "PK\x03\x04\x00"} {
		dir := put(t, x("ready/all/10-a", text))
		if s, found := assemble(t, nodescript.Config{Statedir: dir}), lint(t, dir); s.Failure == "" || len(found) != 1 {
			t.Errorf("%q: the failure is %q, and lint finds %v; want one of each", text, s.Failure, found)
		}
	}
}

func lint(t *testing.T, dir string) []nodescript.Finding {
	t.Helper()
	tree, err := nodescript.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer tree.Close()
	found, err := tree.Lint(nodescript.Documented, "")
	if err != nil {
		t.Fatal(err)
	}
	return found
}
