//go:build system && night

package packaging_test

import (
	"debug/macho"
	"runtime"
	"testing"
)

// The archive for macOS has a program for that system, those for upgrades, and no daemon's files. No test runs it.
func TestMacArchive(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	here(t, "tar -C "+dir+" --strip-components=1 -xvf "+built(t, "dominion-*-darwin-"+runtime.GOARCH+".tar.gz")+
		"; cd "+dir+"; test ! -e lib/systemd; test -x lib/dominion/dominion-linux-"+runtime.GOARCH+"; test ! -e bin/provisiond; test -x bin/dominion; grep purego share/doc/dominion/THIRD-PARTY-LICENCES",
		"/man1/dominion-install.1.gz", "/_dominion", "/LICENSE")
	f, err := macho.Open(dir + "/bin/dominion")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if want := map[string]macho.Cpu{"amd64": macho.CpuAmd64, "arm64": macho.CpuArm64}[runtime.GOARCH]; f.Cpu != want || f.Type != macho.TypeExec {
		t.Errorf("the program is a %v for %v; want an executable for %v", f.Type, f.Cpu, want)
	}
}
