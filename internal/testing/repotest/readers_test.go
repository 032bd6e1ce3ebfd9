package repotest

import (
	"go/ast"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// opensFile matches the calls that open a file without marking a result.
var opensFile = regexp.MustCompile(`^(os\.(ReadFile|Open|OpenFile)|place\.ReadFile)\(|\.File\(os\.O_RD`)

// unmarkedReaders lists the files of modules that may do so, by the reason.
var unmarkedReaders = map[string]string{
	"what they read is open to all users, as /proc and unit files are": `clock/clock command/login disk/devices
		facts/cpu_x86 facts/gather metric/proc mount/spelling network/inventory network/look nextstart/command
		nextstart/unit packages/zypper reboot/kernels reboot/reboot reboot/wanted service/enable service/inforce
		service/observe sockets/sockets user/keyoptions user/servers`,
	"they only decide by the content, or show single facts": `account/account account/accounttest/root check/check
		copy/file copy/survey download/leftovers download/stage file/file file/link file/sshd guarded/snapshot
		guarded/times guarded/undo mount/prove nextstart/note packages/lists packages/lock site/load site/sources
		sysctl/confirm user/inventory user/lock`,
	"their method marks only those results that have a diff or a digest": `copy/report file/edit mount/fstab sysctl/set
		track/scan user/keyfiles`,
	"the content goes to the caller alone, or was made to be shown": `command/spool copy/get facts/site`,
}

// A method that forgets the mark shows a closed file to all who may read the outputs of jobs.
func TestModulesReadFilesThroughOpenShown(t *testing.T) {
	var allowed []string
	for _, files := range unmarkedReaders {
		allowed = append(allowed, strings.Fields(files)...)
	}
	for path, file := range parse(t, top, 0) {
		name, isModule := strings.CutPrefix(strings.TrimSuffix(path, ".go"), "internal/modules/")
		if !isModule || testOnly.MatchString(path) || slices.Contains(allowed, name) {
			continue
		}
		for n := range ast.Preorder(file) {
			if c, ok := n.(*ast.CallExpr); ok && opensFile.MatchString(types.ExprString(c)) {
				t.Errorf("%s has %s; use place.OpenShown, or list the file in unmarkedReaders", path, types.ExprString(c))
			}
		}
	}
}
