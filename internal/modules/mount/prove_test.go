package mount

import (
	"strings"
	"testing"
)

func TestOptionsThatXFSJudgesLateMustBeKnown(t *testing.T) {
	options := strings.Fields("inode64 usrquota logbufs=8 logbsize=32k logbsize=512k sunit=512 norecovery")
	if got := strings.Join(listUnjudged("xfs", options), " "); got != "logbsize=512k sunit=512 norecovery" {
		t.Errorf("XFS leaves %q unjudged", got)
	}
	if got := listUnjudged("ext4", options); len(got) > 0 {
		t.Errorf("ext4 leaves %q unjudged", got)
	}
}
