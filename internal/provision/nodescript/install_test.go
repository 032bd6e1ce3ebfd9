package nodescript_test

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"dominion/internal/provision/nodescript"
)

func TestInstall(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "perceus")
	want := func(replace bool, begin, finish nodescript.Did) {
		t.Helper()
		got, err := nodescript.Install(dir, replace)
		if err != nil {
			t.Fatal(err)
		}
		if d := cmp.Diff([]nodescript.Installed{{Path: "init/all/00-init", Did: begin}, {Path: "init/all/90-finish", Did: finish}}, got); d != "" {
			t.Error(d)
		}
		entries, err := os.ReadDir(dir + "/nodescripts/init/all")
		if err != nil || len(entries) != 2 {
			t.Errorf("%v, %v; want two files", entries, err)
		}
	}
	want(false, nodescript.Wrote, nodescript.Wrote)
	want(true, nodescript.Unchanged, nodescript.Unchanged)
	if err := os.WriteFile(dir+"/nodescripts/init/all/00-init", []byte("#!/bin/sh\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(dir+"/nodescripts/init/all/90-finish", 0o644); err != nil {
		t.Fatal(err)
	}
	want(false, nodescript.Kept, nodescript.Kept)
	want(true, nodescript.Replaced, nodescript.Replaced)
	want(false, nodescript.Unchanged, nodescript.Unchanged)

	if err := os.RemoveAll(dir + "/nodescripts"); err != nil {
		t.Fatal(err)
	}
	elsewhere := t.TempDir()
	if err := os.Symlink(elsewhere, dir+"/nodescripts"); err != nil {
		t.Fatal(err)
	}
	if _, err := nodescript.Install(dir, true); err == nil {
		t.Error("it wrote through a link that leaves the directory")
	}
	if left, err := os.ReadDir(elsewhere); err != nil || len(left) > 0 {
		t.Errorf("it wrote %v, %v", left, err)
	}
}

// TestOwnScriptsAreClean: our own scripts have no traps.
func TestOwnScriptsAreClean(t *testing.T) {
	dir := t.TempDir()
	if _, err := nodescript.Install(dir, false); err != nil {
		t.Fatal(err)
	}
	tree, err := nodescript.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer tree.Close()
	for _, rules := range []nodescript.Rules{nodescript.Documented, nodescript.Perceus193} {
		if found, err := tree.Lint(rules, ""); err != nil || len(found) > 0 {
			t.Errorf("%v: %v, %v", rules, found, err)
		}
	}
}

// TestOwnScriptsUnderPerceus: our own scripts give the same under the old rules.
func TestOwnScriptsUnderPerceus(t *testing.T) {
	dir := t.TempDir()
	if _, err := nodescript.Install(dir, false); err != nil {
		t.Fatal(err)
	}
	var texts []string
	for _, rules := range []nodescript.Rules{nodescript.Documented, nodescript.Perceus193} {
		a, err := nodescript.New(nodescript.Config{Statedir: dir, Rules: rules, Transfer: nodescript.Transfer{Method: "http"}})
		if err != nil {
			t.Fatal(err)
		}
		s, err := a.Assemble(t.Context(), n1, "init")
		if err != nil {
			t.Fatal(err)
		}
		s.Text = regexp.MustCompile(`overlord_time=\d+`).ReplaceAll(s.Text, nil) // A second may pass.
		texts = append(texts, string(bytes.TrimSuffix(bytes.TrimPrefix(s.Text, []byte("# NODESCRIPT START\n")), []byte("# NODESCRIPT END\n"))))
	}
	if d := cmp.Diff(texts[0], texts[1]); d != "" {
		t.Error(d)
	}
}

func TestInstallAddsNothingToTheScriptsOfPerceus(t *testing.T) {
	dir := put(t, sh("init/all/00-init.sh", "echo first"))
	if _, err := nodescript.Install(dir, true); err == nil || !strings.Contains(err.Error(), "Perceus's 00-init.sh") {
		t.Errorf("Install = %v; want a refusal", err)
	}
	if entries, err := os.ReadDir(dir + "/nodescripts/init/all"); err != nil || len(entries) != 1 {
		t.Errorf("the scripts are %v, %v; want only the old one", entries, err)
	}
}
