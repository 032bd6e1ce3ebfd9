//go:build system

package packaging_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
)

func TestContents(t *testing.T) {
	t.Parallel()
	want := []string{
		"/bin/dominion", "/bin/provisiond", "/lib/systemd/system/dominion-minion.service", "/man1/dominion-setup-overlord.1.gz",
		"/completions/dominion", "/_dominion", "/dominion.fish", "/LICENSE", "/THIRD-PARTY-LICENCES", "/examples/overlord.yaml", "/docs/start/install.md",
	}
	want = append(want, "/examples/nodescripts/init/all/20-capsule", "/contrib/ansible/dominion.py")
	want = append(want, "/contrib/prometheus/dominion-alerts.yml", "/contrib/grafana/dominion.json")
	want = append(want, "/contrib/uninstall/uninstall.sh", "/contrib/checks/check_certificate")
	dest := t.TempDir()
	here(t, "make -C .. -o build install DESTDIR='"+dest+"/a b' PREFIX=/opt; find "+dest+"; grep -r ^ExecStart=/opt/bin/dominion "+dest+"/*/opt/lib", want...)
	checkLinks(t, dest+"/a b/opt/share/doc/dominion")
	here(t, "make -C .. uninstall DESTDIR='"+dest+"/a b' PREFIX=/opt; ! find "+dest+" ! -type d | grep .")
	if night.On() {
		want = append(want, "/lib/dominion/dominion-linux-")
	}
	here(t, "tar -tf "+built(t, tarball), want...)
	want = append(want, "/etc/dominion/minion.yaml.example", override)
	here(t, "dpkg-deb -c "+built(t, deb), want...)
	for _, file := range []string{built(t, deb), built(t, "python3-dominion_*.deb")} { // Debian's policy demands these
		here(t, "dpkg-deb -f "+file+" Maintainer | grep '<.*@.*>'; dpkg-deb -c "+file, "/changelog.gz", "/copyright")
	}
	here(t, "rpm -qlp "+built(t, rpm()), want...)
	here(t, "PYTHONPATH="+built(t, "*.whl")+" /usr/bin/python3 -Sc 'import dominion.confd, func.overlord.groups, func.minion.host.loader'")
	here(t, "cd "+dist+"; sha256sum -c SHA256SUMS", "python3-dominion")
}

// checkLinks wants every link of the installed pages to lead to an installed file.
func checkLinks(t *testing.T, dir string) {
	t.Helper()
	link, code := regexp.MustCompile(`\]\(([^):#]+)[#)]`), regexp.MustCompile("`[^`]*`")
	for page := range strings.Lines(here(t, "find '"+dir+"' -name '*.md'", "/README.md")) {
		page = strings.TrimSpace(page)
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range link.FindAllSubmatch(code.ReplaceAll(text, nil), -1) {
			if _, err := os.Stat(filepath.Join(filepath.Dir(page), string(m[1]))); err != nil {
				t.Errorf("%s: %v", page, err)
			}
		}
	}
}

// Programs outside the tree build as the README says, with the checkout and with its URL.
func TestGoPrograms(t *testing.T) {
	night.Only(t) // Each commit is a new version to compile. TestFleetOutsideModule runs in CI.
	t.Parallel()
	top := program.Source(t)
	head := strings.TrimSpace(here(t, "git rev-parse HEAD"))
	// Git finds the README's URL in this checkout, and may use no network.
	env := "export GIT_CONFIG_COUNT=3 GIT_CONFIG_KEY_0=url.file://" + top + ".insteadOf GIT_CONFIG_VALUE_0=https://git.example.org/dominion" +
		" GIT_CONFIG_KEY_1=protocol.allow GIT_CONFIG_VALUE_1=never GIT_CONFIG_KEY_2=protocol.file.allow GIT_CONFIG_VALUE_2=always\n"
	for _, first := range []string{"-replace dominion=../dominion", "GOPRIVATE"} {
		commands := strings.NewReplacer("../dominion", top, "@main", "@"+head).Replace(blockWith(t, "README.md", first))
		here(t, env+"cd "+t.TempDir()+"; cp "+top+"/internal/testing/systemtest/testdata/outside/main.go .; go mod init example.org/outside\n"+commands+"test -x outside")
	}
	bin := t.TempDir()
	version := here(t, "cd ..; GOBIN="+bin+" go install -buildvcs=auto -ldflags=-s ./cmd/dominion; "+bin+"/dominion version")
	if info, err := os.Stat(top + "/.git"); err == nil && info.IsDir() && !strings.Contains(version, head[:12]) && here(t, "git tag --points-at") == "" {
		t.Errorf("the program calls itself %s; want commit %s", version, head)
	}
}
