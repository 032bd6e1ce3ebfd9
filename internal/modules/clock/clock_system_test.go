//go:build system

package clock

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestZone(t *testing.T) {
	rules, err := os.ReadFile("/usr/share/zoneinfo/Asia/Kolkata") // no summer time since 1945
	if err != nil {
		t.Skipf("SKIPPED %s: %v (Debian: tzdata)", t.Name(), err)
	}
	root := t.TempDir()
	m := machine{root}
	status := func() Status {
		t.Helper()
		s, err := m.status(t.Context(), nil, none{})
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	if s := status(); s.Zone != "UTC" || s.OffsetSeconds != 0 {
		t.Errorf("without a zone: %+v", s)
	}
	etc := filepath.Join(root, "etc")
	if err := errors.Join(os.Mkdir(etc, 0o755), os.WriteFile(etc+"/localtime", rules, 0o644)); err != nil {
		t.Fatal(err)
	}
	if s := status(); s.Zone != "" || s.OffsetSeconds != 19800 || s.Abbreviation != "IST" {
		t.Errorf("rules alone: %+v", s)
	}
	if err := os.WriteFile(etc+"/timezone", []byte("Asia/Kolkata\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if s := status(); s.Zone != "Asia/Kolkata" {
		t.Errorf("Debian's file: %+v", s)
	}
	if err := errors.Join(os.Remove(etc+"/localtime"), os.Symlink("/usr/share/zoneinfo/Asia/Tokyo", etc+"/localtime")); err != nil {
		t.Fatal(err)
	}
	if s := status(); s.Zone != "Asia/Tokyo" || s.OffsetSeconds != 32400 {
		t.Errorf("a link: %+v", s)
	}
	if err := errors.Join(os.Remove(etc+"/localtime"), os.WriteFile(etc+"/localtime", []byte("garbage"), 0o644)); err != nil {
		t.Fatal(err)
	}
	if s, err := m.status(t.Context(), nil, none{}); err == nil {
		t.Errorf("garbage: %+v", s)
	}
}
