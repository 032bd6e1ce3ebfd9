package packaging_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"dominion/internal/testing/repotest/pagetest"
)

// installedPath matches a file or folder that an installation of Dominion brings, below any prefix.
var installedPath = regexp.MustCompile(`/usr[\w/]*/(share/doc/dominion|lib/systemd/system/dominion)[\w/.-]*`)

// listInstalledPaths returns such paths from the pages of the manual.
func listInstalledPaths(t *testing.T) (paths []string) {
	t.Helper()
	for _, page := range pagetest.Written(t, "../docs") {
		paths = append(paths, installedPath.FindAllString(readPage(t, page[len("../"):]), -1)...)
	}
	if len(paths) == 0 {
		t.Fatal("the manual names no installed file")
	}
	return paths
}

// checkInstalledFiles looks for these paths on the server, which has had nothing but the README's make install.
func checkInstalledFiles(t *testing.T, r *reader) {
	t.Helper()
	for _, path := range listInstalledPaths(t) {
		r.script(t, "dc1", "ls -d "+path)
	}
}

func TestManualNamesThePathsOfMakeInstall(t *testing.T) {
	t.Parallel()
	inCheckout := strings.NewReplacer("/usr/local/share/doc/dominion", "..", "/usr/local/lib/systemd/system", "systemd")
	for _, path := range listInstalledPaths(t) {
		if !strings.HasPrefix(path, "/usr/local/") {
			t.Errorf("the manual names %s, but make install writes below /usr/local", path)
		} else if _, err := os.Stat(inCheckout.Replace(path)); err != nil {
			t.Errorf("the manual names %s: %v", path, err)
		}
	}
}
