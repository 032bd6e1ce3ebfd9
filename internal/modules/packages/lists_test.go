package packages

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestANewListHidesNoOldOne(t *testing.T) {
	m := machine{root: t.TempDir()}
	const repos = "[base]\n[updates]\nenabled=1\n[retired]\nenabled=0\n"
	for file, year := range map[string]int{
		"/etc/yum.repos.d/a.repo": 2026, "/etc/zypp/repos.d/a.repo": 2026,

		"/var/cache/dnf/base-0123456789abcdef/repodata/primary.xml.gz":    2026,
		"/var/cache/dnf/updates-0123456789abcdef/repodata/primary.xml.gz": 2025,
		"/var/cache/dnf/updates-fedcba9876543210/repodata/primary.xml.gz": 2020, // It is from an earlier address.
		"/var/cache/dnf/retired-0123456789abcdef/repodata/primary.xml.gz": 2020,

		"/var/cache/zypp/raw/base/repodata/repomd.xml":    2026,
		"/var/cache/zypp/raw/updates/repodata/repomd.xml": 2025,
		"/var/cache/zypp/raw/retired/repodata/repomd.xml": 2020,

		"/var/lib/apt/lists/vendor_dists_stable_InRelease":          2026,
		"/var/lib/apt/lists/mirror_dists_stable-security_InRelease": 2025,
		"/var/lib/apt/lists/mirror_dists_stable_InRelease":          2020,
	} {
		file, date := m.root+file, time.Date(year, 1, 2, 12, 0, 0, 0, time.UTC)
		err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(repos), 0o644),
			os.Chtimes(file, date, date))
		if err != nil {
			t.Fatal(err)
		}
	}

	rpm := rpmDatabase{tools: tools{m: m}}
	for _, mgr := range []manager{&aptManager{tools: rpm.tools}, &dnfManager{rpmDatabase: rpm}, &zypperManager{rpmDatabase: rpm}} {
		if got := mgr.describeLists(t.Context()).formatDate(); got != "2025-01-02" {
			t.Errorf("the lists of %s are from %s; want 2025-01-02", mgr.name(), got)
		}
	}
}

func TestDnf5SaysWhichRepositoriesAreEnabled(t *testing.T) {
	m := machine{root: t.TempDir()}
	const lists = "/repodata/primary.xml.gz"
	for file, text := range map[string]string{
		"/dnf5":                   "#!/bin/sh\necho 'repo id repo name'; echo 'base    Fedora'\n",
		"/etc/yum.repos.d/a.repo": "[overridden]\n",

		"/var/cache/libdnf5/base-0123456789abcdef" + lists:       "",
		"/var/cache/libdnf5/overridden-0123456789abcdef" + lists: "",
	} {
		file = m.root + file
		err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o755))
		if err != nil {
			t.Fatal(err)
		}
	}
	date := time.Date(2025, 1, 2, 12, 0, 0, 0, time.UTC)
	if err := os.Chtimes(m.root+"/var/cache/libdnf5/base-0123456789abcdef"+lists, date, date); err != nil {
		t.Fatal(err)
	}

	d := dnfManager{rpmDatabase: rpmDatabase{tools: tools{m: m}}, dnf: m.root + "/dnf5"}
	d.dialect = dialectOf(d.dnf)
	if got := d.describeLists(t.Context()).formatDate(); got != "2025-01-02" {
		t.Errorf("the lists are from %s; want 2025-01-02", got)
	}
}
