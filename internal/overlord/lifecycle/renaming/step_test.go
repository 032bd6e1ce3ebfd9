package renaming

import (
	"testing"
)

func TestRenameGoesOnFromEachStepOfABackup(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name                     string
		oldKey, newKey           keyState
		isFromBackup, hasArrived bool
		want                     renameStep
	}{
		{"it restarts", keyValid, keyValid, false, false, stepWait},
		{"it has arrived", keyValid, keyValid, false, true, stepCarry},
		{"the grant failed", keyValid, keyUnrecorded, false, false, stepAbandon},
		{"an operator revoked it", keyGone, keyValid, false, true, stepAbandon},
		{"an operator gave that reason", keyRenamed, keyValid, false, true, stepAbandon},
		{"backup before the grant", keyValid, keyUnrecorded, true, true, stepWait},
		{"backup before the grant, finished", keyRenamed, keyUnrecorded, true, true, stepWait},
		{"backup after the grant, finished", keyRenamed, keyValid, true, true, stepCarry},
		{"finished, and offline now", keyRenamed, keyValid, true, false, stepCarry},
		{"finished, and removed since", keyRenamed, keyGone, true, false, stepAbandon},
		{"revoked after the backup", keyGone, keyValid, true, true, stepAbandon},
	} {
		f := renameFacts{oldKey: c.oldKey, newKey: c.newKey, isFromBackup: c.isFromBackup, hasArrived: c.hasArrived}
		if got := f.chooseStep(); got != c.want {
			t.Errorf("%s: chooseStep = %d; want %d", c.name, got, c.want)
		}
	}
}
